"""Transfers one request to a server, and its response to the client.

Question: what does the client receive, whatever the server and the client do in between?

The *server* is this pod's agent or the gate of another pod. `Relay` has the steps that are the same for both, and
`AgentRelay` adds those for the agent. `active_periods.py` takes over a WebSocket after its handshake, and the body of a
*subscription*, which is a GraphQL response that stays open for later results.

Invariant: the gate reports a broken transfer. If the server fails before its response headers, the client gets an error
status. If it fails after them, the gate aborts the connection, so that the client cannot take a part for the whole.

Example: the client gets 503 if the agent does not accept connections, and 502 if the agent closes the connection
without a response. If the agent sends status 200 and then crashes, the client sees 200 and a broken connection, and the
gate counts the run as failed.
"""

from __future__ import annotations

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from aiohttp import ClientError, ClientResponse, web

from agentscaler_gate.inbound.active_periods import pass_on_subscription, pass_on_websocket
from agentscaler_gate.inbound.exchange import Exchange
from agentscaler_gate.peers.sessions import Sessions
from agentscaler_gate.transport.agent import Agent, AgentAwayError
from agentscaler_gate.transport.http import Written, end_to_end, pass_on, reason, refusal
from agentscaler_runtime import Runtime
from agentscaler_runtime.outcome import Outcome

_RETRY_AGENT_AWAY_SECONDS: Final = 5
"""The `Retry-After` if the agent has not been listening for some time. It is unlikely to be back at once."""
_RETRY_NO_RESPONSE_SECONDS: Final = 1
"""The `Retry-After` if the server has closed one connection. The next request may well succeed."""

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
                        await pass_on_websocket(self._runtime, exchange, response)
                    return Written(status=101)
                return await self._stream(exchange, response)
        except asyncio.CancelledError:
            agent_has_whole_request = self._agent.listens and exchange.body.forwarded
            if agent_has_whole_request:  # only then can it still be working for the client that has left
                exchange.progress.client_left()
            raise
        except AgentAwayError:
            message = "The request was not forwarded because the agent is not accepting connections. Retry later."
            return refusal(503, message, _RETRY_AGENT_AWAY_SECONDS)
        except (ClientError, OSError) as error:
            log.warning("The %s did not respond to a %s request: %s", self.name, exchange.request.method, reason(error))
            message = f"The {self.name_for_client} closed the connection without a response."
            return refusal(502, message, _RETRY_NO_RESPONSE_SECONDS)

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
        if exchange.is_run:  # a run can report a failure in its body, despite status 200
            progress.outcome = Outcome(upstream.status, upstream.headers.get)
        examine_chunk = self.reader(exchange, upstream)
        response.set_status(upstream.status, upstream.reason)
        response.headers.extend(end_to_end(upstream.headers))
        # During a drain, or if this pod is busy, the client should reconnect to another pod. The response headers must
        # announce that with `Connection: close`. Otherwise the client could send its next request just as the gate
        # closes the connection, and that request would fail.
        if not self._runtime.ready or self.should_rebalance(exchange):
            response.force_close()
        # An accepted WebSocket does not get here. If a subscription runs in another pod, that pod's gate counts it.
        is_admitted_here = exchange.run is not None
        is_subscription = exchange.can_idle and is_admitted_here and upstream.status == 200
        try:
            if is_subscription and exchange.timed is not None:
                await pass_on_subscription(self._runtime, exchange, upstream, exchange.timed.kind)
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
