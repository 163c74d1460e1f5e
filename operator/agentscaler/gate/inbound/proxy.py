"""The inbound proxy of one pod. It limits concurrent runs and forwards all other requests immediately."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext, suppress
from typing import Final

from aiohttp import web

from agentscaler.gate import standby_messages
from agentscaler.gate.client_id import client_id
from agentscaler.gate.inbound.cancellations import CanceledInQueueError, Cancellations
from agentscaler.gate.inbound.exchange import Exchange
from agentscaler.gate.inbound.nested import NestedRuns, Tracked
from agentscaler.gate.inbound.overload import Overload
from agentscaler.gate.inbound.progress import Progress
from agentscaler.gate.inbound.refusals import REFUSAL_SECONDS
from agentscaler.gate.inbound.relay import AgentRelay
from agentscaler.gate.inbound.upload import Upload
from agentscaler.gate.peers.readiness import is_probe
from agentscaler.gate.peers.sessions import Sessions, names_sse_session
from agentscaler.gate.protocols.quiet import QuietRequests
from agentscaler.gate.protocols.upgrade import is_websocket
from agentscaler.gate.transport.agent import Agent
from agentscaler.gate.transport.http import REFUSAL_STATUSES, Written, refusal
from agentscaler.gate.transport.queued import watched_in_queue
from agentscaler.gate.transport.request_body import RequestBody
from agentscaler.gate.work.activity import Activity
from agentscaler.gate.work.tracker import Work
from agentscaler_runtime import RejectedError, Run, Runs, Runtime, json_rpc, signature
from agentscaler_runtime.limiter import HandedOverError
from agentscaler_runtime.quick_lane import Phase
from agentscaler_runtime.run_queue import ORDINARY, Admission

WAITED: Final = "X-Queue-Wait-Seconds"
"""Response header with the time that a run waited for a worker."""


class InboundProxy:
    """Handles client requests. With peers, `sharing.SharingProxy` wraps it and calls its steps."""

    def __init__(
        self,
        runtime: Runtime,
        agent: Agent,
        runs: Runs,
        work: Work,
        sessions: Sessions,
        *,
        nested: NestedRuns,
        on_success: Callable[[str, float], None],
        timeout_seconds: float | None,
        ignored_paths: Sequence[str] = (),
        caller_header: str | None = None,
    ) -> None:
        self._runtime = runtime
        self._relay = AgentRelay(runtime, agent, sessions)
        self._runs = runs
        self._work = work
        self._sessions = sessions
        self._nested = nested
        self._on_success = on_success
        """Takes the route and the start time of each run that has succeeded."""
        self._timeout_seconds = timeout_seconds
        self._caller_header = caller_header
        self._tool_errors = runtime.metrics.tool_errors
        self._cancellations = Cancellations()
        self._quiet = QuietRequests(ignored_paths)
        self._activity = Activity(runtime.metrics.registry, work, sessions.may_be_live)
        self._overload = Overload(runtime, work, lambda: agent.listens)
        nested.accepted = self._overload.accepted_concurrency

    def handle(self, request: web.BaseRequest) -> Awaitable[web.StreamResponse]:
        """Forward a request to the agent, or reject it."""
        return self.receive(request, self._serve)

    async def receive(
        self,
        request: web.BaseRequest,
        serve: Callable[[Exchange], Awaitable[web.StreamResponse]],
        *,
        known_run: bool = False,
    ) -> web.StreamResponse:
        """Classify a request, and track it while `serve` handles it. With `known_run`, it is a run in any case."""
        if request.method == standby_messages.CHECK_METHOD and request.path == standby_messages.CHECK_PATH:
            return web.Response(status=204, headers={standby_messages.CHECK_HEADER: "1"})
        socket = is_websocket(request.headers)
        exchange = Exchange(request, RequestBody(request), socket, can_idle=socket)
        progress = exchange.progress = Progress(self._work, self._sessions.streams, request.raw_path, exchange.close)
        is_use = False
        # Monitoring is no work. Otherwise an idle pod counts as busy whenever a scrape of the gate coincides with a
        # probe, a health check or a scrape of the agent. With equal periods, that can be every time.
        if not self._quiet.is_monitoring(request.method, request.path, request.headers):
            self._work.opened(progress)
        try:
            selected = self._runs.include(request.method, request.path, socket=socket)
            if selected:
                exchange.messages = await exchange.body.messages(mcp=names_sse_session(request.raw_path))
            messages = exchange.messages
            if is_probe(request.method, request.headers):
                self._quiet.probed(request.path)
            elif is_use := self._quiet.kind(request.method, request.path, request.headers, messages) is None:
                self._activity.began()
            is_run = exchange.is_run = known_run or (selected and not json_rpc.only_control(messages))
            progress.classified(messages, is_run=is_run)
            exchange.session = self._sessions.of_request(request.headers, request.raw_path, messages)
            exchange.client = client_id(request.headers, self._caller_header)
            if is_run:
                self._identify(exchange)
            return await serve(exchange)
        finally:
            self._work.closed(progress)
            progress.ended()
            if is_use:
                self._activity.ended()

    def _identify(self, exchange: Exchange) -> None:
        request = exchange.request
        route = exchange.route = signature.route_of(request.path)
        if exchange.socket:
            kind = signature.of_socket(route)
        else:
            query = request.raw_path.partition("?")[2]
            kind = signature.of_request(request.method, route, query, request.headers.get, exchange.body.prefix)
        if self._runs.measures(request.path, kind):
            exchange.timed = self._runtime.limiter.lane.request(kind, exchange.client)
            exchange.can_idle = exchange.timed.kind.signature.can_idle

    async def _serve(self, exchange: Exchange) -> web.StreamResponse:
        with self._sessions.serving(exchange.session):
            return await (self.run if exchange.is_run else self.pass_at_once)(exchange, self._relay)

    async def pass_at_once(self, exchange: Exchange, relay: AgentRelay) -> web.StreamResponse:
        """Forward a request that is no run."""
        if exchange.session is not None:
            self._cancellations.apply(exchange.session, exchange.messages)
        probed = is_probe(exchange.request.method, exchange.request.headers)
        with self._overload.probes.probe(exchange.upstream_status) if probed else nullcontext():
            return self.last(await relay.transfer(exchange))

    async def run(self, exchange: Exchange, relay: AgentRelay, admission: Admission = ORDINARY) -> web.StreamResponse:
        """Wait for a worker, and execute a run.

        Raises:
            HandedOverError: `admission` made the run movable, and it was handed over.
        """
        tracked, can_idle = Tracked(exchange.can_idle), exchange.can_idle
        admission = admission.of_run(exchange.route, exchange.client, tracked, exchange.timed)
        try:
            async with exchange.worker:
                run = await self._wait_for_worker(exchange, admission)
                exchange.run, admitted_at, response = run, time.monotonic(), exchange.response
                response.headers[WAITED] = f"{run.queue_wait_seconds:.3f}"
                self._follow_upload(exchange, admission)
                handled = None
                try:
                    # An open WebSocket is a run only while it is active, so it says nothing about a limit on runs.
                    handled = await (relay.transfer(exchange) if can_idle else self._execute(exchange, relay, tracked))
                except asyncio.CancelledError:
                    if not response.prepared:
                        raise
                    # No failure in itself: many clients close a stream at its last event, before the agent does.
                    return Written(status=response.status)
                finally:
                    status = _conclude(exchange, run, relay, handled)
                    if exchange.progress.outcome is not None and exchange.progress.outcome.is_tool_error:
                        self._tool_errors.inc()
                if status == 429 and time.monotonic() - admitted_at >= REFUSAL_SECONDS:
                    run.abandon()  # it waited inside the agent in vain, so it must not count as a fast run
                # A quick request does not show that runs need no provider.
                if status in range(200, 300) and not run.is_quick and not run.abandoned:
                    self._on_success(exchange.route, admitted_at)
                return self.last(handled)
        except RejectedError as refused:
            return rejection(refused)
        except CanceledInQueueError:
            return web.Response(status=202)  # a canceled MCP request gets no JSON-RPC response

    def _follow_upload(self, exchange: Exchange, admission: Admission) -> None:
        # An agent without room for an extra run may count the upload as one, and refuse the run that takes its worker.
        has_room = self._runtime.settings.workers.max_extra_runs > 0
        if has_room and exchange.timed is not None and not exchange.request.content.is_eof():
            exchange.upload = exchange.body.listener = Upload(self._runtime.limiter, admission, exchange.timed)

    async def _execute(self, exchange: Exchange, relay: AgentRelay, tracked: Tracked) -> web.StreamResponse:
        def track(is_run: bool) -> None:
            if is_run:
                self._nested.started(tracked)
                return
            status = exchange.final_status()
            succeeded = status is not None and status < 400
            self._nested.ended(tracked, succeeded=succeeded, refused=status in REFUSAL_STATUSES)

        timed = exchange.timed
        if timed is None or timed.phase is Phase.RUNNING:
            track(True)
        if timed is not None:
            timed.on_run = track
        ticket = self._overload.run_started()
        try:
            if self._timeout_seconds is None:
                return await relay.transfer(exchange)
            return await self._in_time(exchange, relay, self._timeout_seconds * tracked.turns)
        finally:
            self._overload.run_ended(ticket, exchange.upstream_status())
            if timed is not None:
                timed.on_run = None
            if timed is None or timed.phase is Phase.RUNNING:
                track(False)

    async def _wait_for_worker(self, exchange: Exchange, admission: Admission) -> Run:
        if exchange.session is None or len(exchange.messages) != 1:
            return await self._queue(exchange, admission)
        async with self._cancellations.waiting(exchange.session, exchange.messages[0]):
            return await self._queue(exchange, admission)

    async def _queue(self, exchange: Exchange, admission: Admission) -> Run:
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

    def last(self, response: web.StreamResponse) -> web.StreamResponse:
        """Close the connection after the response during a drain, so that the next request goes to another pod."""
        if not self._runtime.ready:
            response.force_close()
        return response

    async def _in_time(self, exchange: Exchange, relay: AgentRelay, seconds: float) -> web.StreamResponse:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds) as timeout:
                if exchange.upload is not None:
                    exchange.upload.timeout = timeout
                return await relay.transfer(exchange)
        if not exchange.response.prepared:
            what = f"The run did not finish within {seconds:g} s."
            return refusal(504, f"{what} To wait longer, raise spec.gate.runTimeoutSeconds.", None)
        if exchange.request.transport is not None:
            exchange.request.transport.abort()  # otherwise the client would take the response for complete
        return Written(status=504)


def _conclude(exchange: Exchange, run: Run, relay: AgentRelay, handled: web.StreamResponse | None) -> int | None:
    """Record the outcome of an admitted request for the metrics, its kind and the pod's health, and return it."""
    if exchange.upload is not None:
        exchange.upload.ended()
    status = exchange.final_status(handled)
    if status is None or status >= 500:
        run.fail()
    if exchange.progress.abandoned:
        run.abandon()
    elif exchange.timed and exchange.response.prepared and (not exchange.can_idle or status in REFUSAL_STATUSES):
        exchange.timed.status = status  # a connection that closes early, such as a health check, has not been idle
    if status is not None and not run.is_quick:  # a quick request does not show that runs work
        relay.ran(status)
    return status


def rejection(error: RejectedError) -> web.Response:
    """Return the response to a run that was not admitted."""
    response = refusal(503, error.message, error.retry_after_seconds)
    response.force_close()  # so that the retry can reach another pod
    return response
