"""Transfers one request to a server, and its response to the client. `proxy.py` has decided that it may go.

Question: what does the client receive, whatever the server and the client do in between?

The *server* is this pod's agent or the gate of another pod. `Relay` has the steps that are the same for both, and
`AgentRelay` adds those for the agent.

A WebSocket can stay open for hours, and so can a *subscription*, which is a GraphQL response that waits for later
results. The relay therefore counts each period in which messages flow as one run, and frees the worker in between. A
*kind* is a group of similar requests, for which the gate remembers how they usually behave.

Invariant: the gate reports a broken transfer. If the server fails before its response headers, the client gets an error
status. If it fails after them, the gate aborts the connection, so that the client cannot take a part for the whole.

Example: the client gets 503 if the agent does not accept connections, and 502 if the agent closes the connection
without a response. If the agent sends status 200 and then crashes, the client sees 200 and a broken connection, and the
gate counts the run as failed.
"""

from __future__ import annotations

import asyncio
import logging
import math
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from aiohttp import ClientError, ClientResponse, web

from agentscaler_gate.inbound.exchange import Exchange
from agentscaler_gate.peers.sessions import Sessions
from agentscaler_gate.protocols.socket_activity import SocketActivity
from agentscaler_gate.transport.agent import Agent, AgentAwayError
from agentscaler_gate.transport.http import Written, end_to_end, pass_on, reason, refusal
from agentscaler_gate.transport.tunnel import tunnel
from agentscaler_runtime import Runtime
from agentscaler_runtime.kinds import Kind
from agentscaler_runtime.outcome import Outcome
from agentscaler_runtime.socket_activity import HEARTBEAT_BYTES, MessageActivity

THINKING_SECONDS: Final = 8.0
"""How long the gate waits for the first token on a new, silent connection, before it treats the connection as idle.

A shorter time would release the worker of a chat that is still thinking. A longer one would let idle connections, such
as logins, block workers for longer.
"""

log = logging.getLogger(__name__)


class Relay(ABC):
    """The steps of a transfer to any server. It never logs a path, because a path can contain tokens or names.

    Attributes:
        name: What the log calls the server.
        name_for_client: What an error response calls the server.
    """

    name = "agent"
    name_for_client = "agent"

    def __init__(self, runtime: Runtime, agent: Agent) -> None:
        self._runtime = runtime
        self._agent = agent

    async def transfer(self, exchange: Exchange) -> web.StreamResponse:
        """Send the request, and stream the response. If that fails, return the error for the client."""
        try:
            async with await self.open(exchange) as response:
                await self.responded(exchange, response)
                if exchange.socket and response.status == 101:
                    with suppress(asyncio.CancelledError):  # a disconnect is a normal end of a WebSocket
                        await self._tunnel(exchange, response)
                    return Written(status=101)
                return await self._stream(exchange, response)
        except asyncio.CancelledError:
            agent_has_whole_request = self._agent.listens and exchange.body.forwarded
            if agent_has_whole_request:  # only then can it still be working for the client that has left
                exchange.progress.client_left()
            raise
        except AgentAwayError:
            return refusal(
                503, "The request was not forwarded because the agent is not accepting connections. Retry later.", 5
            )
        except (ClientError, OSError) as error:
            log.warning("The %s did not respond to a %s request: %s", self.name, exchange.request.method, reason(error))
            return refusal(502, f"The {self.name_for_client} closed the connection without a response.", 1)

    @abstractmethod
    def open(self, exchange: Exchange) -> Awaitable[ClientResponse]:
        """Send the request, and wait for the response headers."""

    @abstractmethod
    async def responded(self, exchange: Exchange, response: ClientResponse) -> None:
        """Examine the headers of any response, including an upgrade."""

    @abstractmethod
    def reader(self, exchange: Exchange, response: ClientResponse) -> Callable[[bytes], None]:
        """Return the function that examines each chunk of a response before the client gets it."""

    @abstractmethod
    def should_rebalance(self, exchange: Exchange) -> bool:
        """Return whether to close the client's connection, so that its next request can reach a pod without a queue."""

    async def _stream(self, exchange: Exchange, upstream: ClientResponse) -> web.StreamResponse:
        """Pass on the server's status, headers and body."""
        request = exchange.request
        response = exchange.response
        progress = exchange.progress
        if exchange.is_run:
            progress.outcome = Outcome(upstream.status, upstream.headers.get)
        examine_chunk = self.reader(exchange, upstream)
        response.set_status(upstream.status, upstream.reason)
        response.headers.extend(end_to_end(upstream.headers))
        # During a drain, or if this pod is busy, the client should reconnect to another pod. The response headers must
        # announce that with `Connection: close`. Otherwise the client could send its next request just as the gate
        # closes the connection, and that request would fail.
        if not self._runtime.ready or self.should_rebalance(exchange):
            response.force_close()
        is_subscription = exchange.can_idle and exchange.run is not None and upstream.status == 200
        try:
            if is_subscription and exchange.timed is not None:
                await self._stream_subscription(exchange, upstream, exchange.timed.kind)
            else:
                await pass_on(request, upstream, response, examine_chunk)
        except ConnectionError:  # the client disconnected; a server's disconnect raises ClientError
            progress.client_left()
            return Written(status=response.status)
        except ClientError as error:
            log.warning(
                "The %s closed the connection in the middle of its response to a %s request: %s",
                self.name,
                request.method,
                reason(error),
            )
            if request.transport is not None:
                request.transport.abort()  # otherwise the client would take the response for complete
            return Written(status=502)
        if progress.outcome is not None and not exchange.can_idle:  # nothing reads the events of a subscription
            progress.outcome.completed()
        progress.completed()
        return response

    async def _tunnel(self, exchange: Exchange, response: ClientResponse) -> None:
        """Pass on the frames of a WebSocket in both directions, until one side closes it."""
        activity = SocketActivity()
        exchange.activity = activity
        with self._counting_active_periods(activity, exchange):
            await tunnel(exchange.request, response, activity.from_client.feed, activity.from_agent.feed)

    async def _stream_subscription(self, exchange: Exchange, upstream: ClientResponse, kind: Kind) -> None:
        """Pass on a GraphQL subscription. Like a WebSocket, it holds a worker only while results arrive."""
        activity = MessageActivity()
        is_compressed = "Content-Encoding" in upstream.headers
        activity.client_sent(0)  # a drain waits for the first result, as for the reply to a message

        def examine_chunk(chunk: bytes) -> None:
            # Every GraphQL result has the member "data", and no heartbeat does. A compressed chunk could be either.
            if is_compressed or b'"data"' in chunk:
                activity.agent_sent(HEARTBEAT_BYTES + 1)  # this size makes it count as a real message

        with self._counting_active_periods(activity, exchange):
            await pass_on(exchange.request, upstream, exchange.response, examine_chunk)
        has_sent_result = activity.message_at > -math.inf
        if has_sent_result:
            kind.stop_idling()  # the agent sent a result and ended the stream, so this kind is an ordinary run

    @contextmanager
    def _counting_active_periods(self, activity: MessageActivity, exchange: Exchange) -> Iterator[None]:
        """Run `_count_active_periods` in the background during the context, if the connection is a run."""
        exchange.progress.upgraded(activity)
        task = None if exchange.run is None else asyncio.create_task(self._count_active_periods(activity, exchange))
        try:
            yield
        finally:
            if task is not None:
                task.cancel()

    async def _count_active_periods(self, activity: MessageActivity, exchange: Exchange) -> None:
        """Count each active period of a WebSocket or a subscription as one run.

        The first period uses the worker for which the request has waited. Each later one takes a worker without
        waiting, because heartbeats and cancellations would be stuck behind a queued message on the same connection.

        Example: a chat opens a WebSocket, asks a question, and receives tokens for 10 s. When the connection has fallen
        idle, the first run ends and its worker is free. A second question, five minutes later, begins a second run at
        once, even if all workers are busy.
        """
        timed = exchange.timed
        waited_seconds = 0.0 if timed is None else await _wait_for_first_token(activity, timed.kind)
        await activity.wait_idle()
        if timed is not None:
            timed.started_at += waited_seconds  # the gate's own wait is not part of the run's duration
            timed.status = 101  # with a status, the duration counts toward whether this kind is quick
        await exchange.worker.aclose()
        while True:
            await activity.wait_active()
            with self._runtime.unqueued_run(exchange.client):
                try:
                    await activity.wait_idle()
                except asyncio.CancelledError:  # the connection has closed, which is a normal end of the run
                    return


async def _wait_for_first_token(activity: MessageActivity, kind: Kind) -> float:
    """Keep the worker of a new connection while the agent may still be preparing its first token.

    A silent new connection is either a chat whose model is thinking, or a connection that is simply idle. The gate
    waits for `THINKING_SECONDS` to find out. It skips the wait for a *quick* kind, whose connections have usually
    fallen idle at once.

    Return the seconds by which this wait has prolonged the run.
    """
    seconds = 0.0 if kind.is_quick else THINKING_SECONDS
    if not isinstance(activity, SocketActivity):  # a subscription
        await asyncio.sleep(seconds)
        return seconds
    # On this kind of WebSocket, the agent is known to reply late to the first message. That message then keeps the
    # connection active until its reply is due, like any later message, so no further wait is needed.
    if kind.replies_late:
        return 0.0
    return await activity.outwait_opening(seconds, kind.replied_late)


class AgentRelay(Relay):
    """The relay to this pod's agent."""

    def __init__(self, runtime: Runtime, agent: Agent, sessions: Sessions) -> None:
        super().__init__(runtime, agent)
        self._sessions = sessions

    def record_run_status(self, status: int) -> None:
        """Record the outcome of a run for the pod's health. Only a gate with peers needs it, and overrides this."""

    def open(self, exchange: Exchange, peer_headers: tuple[str, ...] = ()) -> Awaitable[ClientResponse]:
        """Send the request to the agent without `peer_headers`, and wait for the response headers."""
        request = exchange.request
        mcp_version = request.headers.get("MCP-Protocol-Version", "")
        exchange.progress.sending(request.method, request.content_length, mcp_version)
        return self._agent.send(request, exchange.body, upgrade=exchange.upgrade, peer_headers=peer_headers)

    async def responded(self, exchange: Exchange, response: ClientResponse) -> None:
        """Tell an unfinished upload that the agent is working, and record whether a session began or ended."""
        if exchange.upload is not None:
            exchange.upload.responded()
        self._sessions.responded(exchange.session, exchange.request.method, response.status, response.headers)

    def reader(self, exchange: Exchange, response: ClientResponse) -> Callable[[bytes], None]:
        """Return the function that examines each chunk of the response."""
        exchange.progress.responded(response.status, response.headers)
        return exchange.progress.read

    def should_rebalance(self, exchange: Exchange) -> bool:
        """Return whether this is a run, and the pod is so busy that the client should reconnect to another pod."""
        return exchange.run is not None and self._runtime.should_close_connection(exchange.run)
