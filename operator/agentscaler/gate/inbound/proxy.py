"""The inbound proxy. It limits concurrent runs and forwards all other requests immediately."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Awaitable
from contextlib import AbstractContextManager, AsyncExitStack, nullcontext, suppress
from dataclasses import dataclass, field, replace
from typing import Final, cast

from aiohttp import ClientError, ClientResponse, web

from agentscaler.gate.inbound.progress import Progress
from agentscaler.gate.peers import protocol
from agentscaler.gate.peers.group import Group
from agentscaler.gate.peers.link import NotSentError, RefusedError
from agentscaler.gate.peers.locator import OwnerSilentError
from agentscaler.gate.peers.members import Peer
from agentscaler.gate.peers.offers import Grant
from agentscaler.gate.peers.protocol import Forwarded
from agentscaler.gate.peers.readiness import is_probe
from agentscaler.gate.peers.sessions import Session, Sessions
from agentscaler.gate.protocols.socket_activity import SocketActivity
from agentscaler.gate.transport.agent import Agent, AgentAwayError
from agentscaler.gate.transport.http import ProxiedResponse, Written, end_to_end, pass_on, reason, refusal
from agentscaler.gate.transport.queued import watched_in_queue
from agentscaler.gate.transport.request_body import RequestBody
from agentscaler.gate.transport.tunnel import tunnel
from agentscaler.gate.work.tracker import Work
from agentscaler_runtime import RejectedError, RejectReason, Run, Runs, Runtime, json_rpc
from agentscaler_runtime.limiter import ORDINARY, Admission, HandedOverError

WAITED: Final = "X-Queue-Wait-Seconds"
"""Response header with the time that a run waited for a worker."""
_SERVICE_RESTART: Final = b"\x88\x02\x03\xf4"
"""A WebSocket close frame with code 1012, which tells the client to reconnect."""

log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Exchange:
    """One request and its response."""

    request: web.BaseRequest
    body: RequestBody
    socket: bool
    progress: Progress = field(init=False)
    activity: SocketActivity | None = None
    response: ProxiedResponse = field(default_factory=ProxiedResponse)
    is_run: bool = False
    session: Session | None = None
    from_peer: Forwarded | None = None
    to_peer: tuple[Peer, Forwarded] | None = None
    grant: Grant | None = None
    """The worker that a peer has reserved for this run."""
    run: Run | None = None
    worker: AsyncExitStack = field(default_factory=AsyncExitStack)
    """Holds the run. Closing it releases the worker."""

    @property
    def upstream(self) -> str:
        """The server that the request goes to, for messages."""
        return "agent" if self.to_peer is None else f"gate at {self.to_peer[0].address}"

    def granted(self, destination: object) -> None:
        """Record the destination of a handover."""
        self.grant = cast("Grant", destination)

    def close(self) -> None:
        """Close the client's connection. Buffered data is still sent."""
        if (transport := self.request.transport) is None or transport.is_closing():
            return
        if self.activity is not None and self.activity.from_agent.between_frames:
            transport.write(_SERVICE_RESTART)
        transport.close()


class InboundProxy:
    """Handles client requests. Paths are never logged, because they can contain tokens or names."""

    def __init__(
        self, runtime: Runtime, agent: Agent, runs: Runs, work: Work, sessions: Sessions, *, group: Group | None
    ) -> None:
        self._runtime = runtime
        self._agent = agent
        self._runs = runs
        self._work = work
        self._sessions = sessions
        self._group = group

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Forward a request to the agent or to a peer, or reject it."""
        group = self._group
        if group is not None and (reply := group.endpoint.intercept(request)) is not None:
            return self._last(reply)
        # Only WebSocket upgrades are honored. Clients that offer HTTP/2 accept an ordinary response too.
        socket = request.headers.get("Upgrade", "").lower() == "websocket"
        exchange = _Exchange(request, RequestBody(request), socket)
        if group is not None and protocol.KEY in request.headers:
            exchange.from_peer = Forwarded.read(request.headers)
        progress = exchange.progress = Progress(self._work, self._sessions.streams, request.raw_path, exchange.close)
        with self._work.tracking(progress):
            try:
                selected = self._runs.include(request.method, request.path, socket=socket)
                messages = await exchange.body.messages() if selected else ()
                # During a rollout, the gate that offered a run can have other rules for what a run is.
                offered = exchange.from_peer is not None and bool(exchange.from_peer.ticket)
                is_run = exchange.is_run = offered or (selected and not json_rpc.only_control(messages))
                progress.classified(messages, is_run=is_run)
                exchange.session = self._sessions.of_request(request.headers, request.raw_path, json_rpc=bool(messages))
                if group is not None and (routed := await self._route(exchange, group, messages)) is not None:
                    return routed
                with self._sessions.serving(exchange.session):
                    if not is_run:
                        with self._watching_probe(exchange):
                            return self._last(await self._pass(exchange))
                    return await (self._run(exchange) if group is None else self._share(exchange, group))
            finally:
                progress.ended()

    def _watching_probe(self, exchange: _Exchange) -> AbstractContextManager[None]:
        request, response = exchange.request, exchange.response
        if self._group is None or not is_probe(request.method, request.headers):
            return nullcontext()
        return self._group.readiness.probe(lambda: response.status if response.prepared else None)

    async def _route(
        self, exchange: _Exchange, group: Group, messages: tuple[json_rpc.Message, ...]
    ) -> web.StreamResponse | None:
        """Forward a request to the pod of its session. Return None if this pod must serve it."""
        began = time.monotonic()
        try:
            while exchange.from_peer is None and (peer := await group.destination(exchange.session, messages)):
                # The peer decides when its WebSocket is a run. Here it is an open connection like any other.
                exchange.progress.classified(messages, is_run=exchange.is_run and not exchange.socket)
                with suppress(NotSentError):  # the peer now counts as unreachable, so the next result differs
                    return await self._forward(exchange, group, peer, Forwarded(time.monotonic() - began))
                exchange.progress.classified(messages, is_run=exchange.is_run)
        except OwnerSilentError:
            return refusal(503, "The request was not forwarded because its session's pod is not responding.", 5)
        return None

    async def _share(self, exchange: _Exchange, group: Group) -> web.StreamResponse:
        """Execute a run in this pod, or at a peer that reserves a worker when the run arrives or while it waits."""
        if exchange.session is not None and group.obligations.refuses_sessions:
            self._runtime.metrics.rejected.labels(RejectReason.DRAINING.value).inc()
            return _rejection(RejectedError(RejectReason.DRAINING, 1))
        began = time.monotonic()
        if exchange.from_peer is not None:
            admission = group.receive_run(exchange.from_peer)
        else:  # a WebSocket would tie up both gates for its whole life
            movable = exchange.session is None and not exchange.socket
            admission = Admission(movable=movable, on_hand_over=exchange.granted)
        grant = None
        try:
            if admission.movable and group.early_offers.hold_worker():
                grant = exchange.grant = await group.early_offers.search()
                admission = replace(admission, waited_seconds=time.monotonic() - began, reserved=grant is None)
            while True:
                if grant is None:
                    try:
                        with group.obligations.local_run():
                            return await self._run(exchange, admission)
                    except HandedOverError as handed:
                        grant = cast("Grant", handed.destination)
                with suppress(NotSentError):
                    forwarded = Forwarded(time.monotonic() - began, grant.ticket)
                    return await self._forward(exchange, group, grant.peer, forwarded)
                grant = None
                admission = replace(admission, waited_seconds=time.monotonic() - began, returning=True)
        finally:
            # The oldest run is the one that moves, and its client is the most likely to give up on the way.
            if exchange.grant is not None and not exchange.response.prepared:
                group.offers.release(exchange.grant)

    async def _forward(self, exchange: _Exchange, group: Group, peer: Peer, forwarded: Forwarded) -> web.StreamResponse:
        """Let a peer serve a request. The peer counts the run.

        Raises:
            NotSentError: The request is untouched, and can still go elsewhere.
        """
        exchange.to_peer = peer, forwarded
        began, sent = time.monotonic() - forwarded.waited_seconds, True
        try:
            with group.obligations.forwarded_run() if exchange.is_run and not exchange.socket else nullcontext():
                handled = await self._pass(exchange)
        except NotSentError:
            exchange.to_peer, sent = None, False
            raise
        finally:
            if sent and exchange.is_run:
                group.metrics.runs.labels("sent").inc()
            if sent and exchange.session is not None:
                self._sessions.requests.labels("forwarded").inc()
        if exchange.is_run and isinstance(handled, web.Response):  # this gate's own error, which no peer has counted
            self._runtime.metrics.count_run("error", time.monotonic() - began)
        return self._last(handled)

    async def _run(self, exchange: _Exchange, admission: Admission = ORDINARY) -> web.StreamResponse:
        response = exchange.response
        try:
            async with exchange.worker:
                run = exchange.run = await self._wait_for_worker(exchange, admission)
                response.headers[WAITED] = f"{run.queue_wait_seconds:.3f}"
                try:
                    handled = await self._pass(exchange)
                except asyncio.CancelledError:
                    if response.prepared and response.status < 500:
                        # Not a failure: many clients close a stream at its last event, before the agent does.
                        return Written(status=response.status)
                    raise
                finally:
                    if exchange.progress.abandoned:
                        run.abandon()
                if handled.status >= 500:
                    run.fail()
                return self._last(handled)
        except RejectedError as refused:
            return _rejection(refused)

    async def _wait_for_worker(self, exchange: _Exchange, admission: Admission) -> Run:
        if exchange.request.content.is_eof():  # the server is still reading, so it sees a disconnect by itself
            return await exchange.worker.enter_async_context(self._runtime.run(admission))
        async with watched_in_queue(exchange.request):
            try:
                run = await exchange.worker.enter_async_context(self._runtime.run(admission))
            except HandedOverError as error:
                handed = error  # raised below, so that the run of a client that has left is not forwarded
            else:
                return run
        raise handed

    def _last(self, response: web.StreamResponse) -> web.StreamResponse:
        """Close the connection after the response during a drain, so that the next request goes to another pod."""
        if not self._runtime.ready:
            response.force_close()
        return response

    async def _pass(self, exchange: _Exchange) -> web.StreamResponse:
        request, socket, progress = exchange.request, exchange.socket, exchange.progress
        if exchange.to_peer is None:
            progress.sending(request.method, request.content_length)
        try:
            async with await self._open(exchange) as agent_response:
                self._note_sessions(exchange, agent_response)
                if socket and agent_response.status == 101:
                    with suppress(asyncio.CancelledError):  # a disconnect is a normal end of a WebSocket
                        await self._tunnel(exchange, agent_response)
                    return Written(status=101)
                return await self._relay(exchange, agent_response)
        except asyncio.CancelledError:
            if self._agent.listens and exchange.body.forwarded:  # otherwise the agent never got the whole request
                progress.client_left()
            raise
        except AgentAwayError:
            return refusal(
                503, "The request was not forwarded because the agent is not accepting connections. Retry later.", 5
            )
        except RefusedError:
            return refusal(503, "The request was not started because the pod that it was sent to has restarted.", 1)
        except (ClientError, OSError) as error:
            log.warning("The %s did not respond to a %s request: %s", exchange.upstream, request.method, reason(error))
            server = "agent" if exchange.to_peer is None else "pod that the request was forwarded to"
            return refusal(502, f"The {server} closed the connection without a response.", 1)

    async def _relay(self, exchange: _Exchange, agent_response: ClientResponse) -> web.StreamResponse:
        request, response, progress = exchange.request, exchange.response, exchange.progress
        if exchange.to_peer is None or not exchange.is_run:  # the work of a forwarded run is the peer's
            progress.responded(agent_response.status, agent_response.headers, local=exchange.to_peer is None)
        response.set_status(agent_response.status, agent_response.reason)
        response.headers.extend(end_to_end(agent_response.headers))
        self._last(response)
        # Decided only here, before the headers are sent. A close that they did not announce would race with
        # the client's next request.
        if self._should_rebalance(exchange):
            response.force_close()
        try:
            await pass_on(request, agent_response, response, progress.read)
        except ConnectionError:  # the client disconnected; an agent's disconnect raises ClientError
            progress.client_left()
            return Written(status=response.status)
        except ClientError as error:
            log.warning(
                "The %s closed the connection in the middle of its response to a %s request: %s",
                exchange.upstream,
                request.method,
                reason(error),
            )
            if request.transport is not None:
                request.transport.abort()  # otherwise the client would take the response for complete
            return Written(status=502)
        progress.completed()
        return response

    def _open(self, exchange: _Exchange) -> Awaitable[ClientResponse]:
        request, body, upgrade = exchange.request, exchange.body, "websocket" if exchange.socket else ""
        if self._group is not None and exchange.to_peer is not None:
            return self._group.link.forward(*exchange.to_peer, request, body, upgrade=upgrade)
        added = () if exchange.from_peer is None else protocol.REQUEST_HEADERS
        return self._agent.send(request, body, upgrade=upgrade, peer_headers=added)

    def _note_sessions(self, exchange: _Exchange, agent_response: ClientResponse) -> None:
        if self._group is None or exchange.to_peer is None:
            self._sessions.responded(
                exchange.session, exchange.request.method, agent_response.status, agent_response.headers
            )
        elif agent_response.status < 400:
            for session in self._sessions.named_in(agent_response.headers):
                self._group.locator.remember(session, exchange.to_peer[0])

    def _should_rebalance(self, exchange: _Exchange) -> bool:
        """Return whether to close the client's connection, so that its next request can reach a pod without a queue."""
        if exchange.to_peer is not None:
            return bool(exchange.to_peer[1].ticket)
        run = exchange.run
        return run is not None and exchange.from_peer is None and self._runtime.should_close_connection(run)

    async def _tunnel(self, exchange: _Exchange, agent_response: ClientResponse) -> None:
        activity = exchange.activity = SocketActivity()
        exchange.progress.upgraded(activity)
        counting = None if exchange.run is None else asyncio.create_task(self._count_runs(activity, exchange.worker))
        try:
            await tunnel(exchange.request, agent_response, activity.from_client.feed, activity.from_agent.feed)
        finally:
            if counting is not None:
                counting.cancel()

    async def _count_runs(self, activity: SocketActivity, first_run: AsyncExitStack) -> None:
        """Count each active period of a WebSocket as one run.

        Messages are never queued, because heartbeats and cancellations would wait behind them on the same connection.
        """
        await activity.wait_idle()
        await first_run.aclose()
        while True:
            await activity.wait_active()
            with self._runtime.unqueued_run():
                try:
                    await activity.wait_idle()
                except asyncio.CancelledError:  # the connection has closed, which is a normal end of the run
                    return


def _rejection(error: RejectedError) -> web.Response:
    rejection = refusal(503, error.message, error.retry_after_seconds)
    rejection.force_close()  # so that the retry can reach another pod
    return rejection
