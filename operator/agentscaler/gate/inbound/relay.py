"""The transfer of one request to a server, and of its response to the client."""

from __future__ import annotations

import asyncio
import logging
import math
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from aiohttp import ClientError, ClientResponse, web

from agentscaler.gate.inbound.exchange import Exchange
from agentscaler.gate.peers.sessions import Sessions
from agentscaler.gate.protocols.socket_activity import SocketActivity
from agentscaler.gate.transport.agent import Agent, AgentAwayError
from agentscaler.gate.transport.http import Written, end_to_end, pass_on, reason, refusal
from agentscaler.gate.transport.tunnel import tunnel
from agentscaler_runtime import Runtime
from agentscaler_runtime.kinds import Kind
from agentscaler_runtime.outcome import Outcome
from agentscaler_runtime.socket_activity import HEARTBEAT_BYTES, MessageActivity

THINKING_SECONDS: Final = 8.0
"""How long a silent connection of a new kind is taken for a chat that has yet to send its first token."""

log = logging.getLogger(__name__)


class Relay(ABC):
    """What is the same for every server. Paths are never logged, because they can contain tokens or names.

    Attributes:
        name: What the log calls the server.
        name_for_client: What an error response calls the server.
    """

    name = name_for_client = "agent"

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
            if self._agent.listens and exchange.body.forwarded:  # otherwise the agent never got the whole request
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
        request, response, progress = exchange.request, exchange.response, exchange.progress
        if exchange.is_run:
            progress.outcome = Outcome(upstream.status, upstream.headers.get)
        read = self.reader(exchange, upstream)
        response.set_status(upstream.status, upstream.reason)
        response.headers.extend(end_to_end(upstream.headers))
        # Decided only here, before the headers are sent. A close that they did not announce would race with
        # the client's next request.
        if not self._runtime.ready or self.should_rebalance(exchange):
            response.force_close()
        try:
            if exchange.can_idle and exchange.run is not None and exchange.timed is not None and upstream.status == 200:
                await self._subscription(exchange, upstream, exchange.timed.kind)
            else:
                await pass_on(request, upstream, response, read)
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
        activity = exchange.activity = SocketActivity()
        with self._counting_runs(activity, exchange):
            await tunnel(exchange.request, response, activity.from_client.feed, activity.from_agent.feed)

    async def _subscription(self, exchange: Exchange, upstream: ClientResponse, kind: Kind) -> None:
        activity, is_opaque = MessageActivity(), "Content-Encoding" in upstream.headers
        activity.client_sent(0)  # a drain waits for the first result, as for the reply to a message

        def read(chunk: bytes) -> None:
            if is_opaque or b'"data"' in chunk:  # every GraphQL result has this member, and no heartbeat does
                activity.agent_sent(HEARTBEAT_BYTES + 1)

        with self._counting_runs(activity, exchange):
            await pass_on(exchange.request, upstream, exchange.response, read)
        if activity.message_at > -math.inf:
            kind.stop_idling()

    @contextmanager
    def _counting_runs(self, activity: MessageActivity, exchange: Exchange) -> Iterator[None]:
        exchange.progress.upgraded(activity)
        counting = None if exchange.run is None else asyncio.create_task(self._count_runs(activity, exchange))
        try:
            yield
        finally:
            if counting is not None:
                counting.cancel()

    async def _count_runs(self, activity: MessageActivity, exchange: Exchange) -> None:
        """Count each active period of a WebSocket or a subscription as one run.

        Messages are never queued, because heartbeats and cancellations would wait behind them on the same connection.
        """
        waited_seconds = 0.0 if exchange.timed is None else await _outwait_thinking(activity, exchange.timed.kind)
        await activity.wait_idle()
        if exchange.timed is not None:
            exchange.timed.started_at += waited_seconds  # the gate's wait is no part of its duration
            exchange.timed.status = 101
        await exchange.worker.aclose()
        while True:
            await activity.wait_active()
            with self._runtime.unqueued_run(exchange.client):
                try:
                    await activity.wait_idle()
                except asyncio.CancelledError:  # the connection has closed, which is a normal end of the run
                    return


async def _outwait_thinking(activity: MessageActivity, kind: Kind) -> float:
    """Give a new connection time for its first token, unless its kind falls idle. Return the time that this added."""
    seconds = 0.0 if kind.is_quick else THINKING_SECONDS
    if isinstance(activity, SocketActivity):
        return 0.0 if kind.replies_late else await activity.outwait_opening(seconds, kind.replied_late)
    await asyncio.sleep(seconds)
    return seconds


class AgentRelay(Relay):
    """The relay to this pod's agent."""

    def __init__(self, runtime: Runtime, agent: Agent, sessions: Sessions) -> None:
        super().__init__(runtime, agent)
        self._sessions = sessions

    def ran(self, status: int) -> None:
        """Record the outcome of a run that has ended. A gate that works alone has no use for it."""

    def open(self, exchange: Exchange, peer_headers: tuple[str, ...] = ()) -> Awaitable[ClientResponse]:
        """Send the request, and wait for the response headers."""
        request = exchange.request
        mcp_version = request.headers.get("MCP-Protocol-Version", "")
        exchange.progress.sending(request.method, request.content_length, mcp_version)
        return self._agent.send(request, exchange.body, upgrade=exchange.upgrade, peer_headers=peer_headers)

    async def responded(self, exchange: Exchange, response: ClientResponse) -> None:
        """Examine the response headers."""
        if exchange.upload is not None:
            exchange.upload.responded()
        self._sessions.responded(exchange.session, exchange.request.method, response.status, response.headers)

    def reader(self, exchange: Exchange, response: ClientResponse) -> Callable[[bytes], None]:
        """Return the function that examines each chunk of the response."""
        exchange.progress.responded(response.status, response.headers)
        return exchange.progress.read

    def should_rebalance(self, exchange: Exchange) -> bool:
        """Return whether to close the client's connection."""
        return exchange.run is not None and self._runtime.should_close_connection(exchange.run)
