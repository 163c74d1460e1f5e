"""The inbound proxy of one pod. It limits concurrent runs, and forwards all other requests immediately.

Question: does this request need a worker, and if so, when may it go to the agent?

Each request takes these steps:

1. `receive` classifies it: is it a run, and to which session and client does it belong?
2. `pass_at_once` forwards a request that is not a run. `run` first waits for a worker, or rejects the run.
3. A `Relay` sends the request to the agent, and streams the response to the client.
4. The proxy records the outcome of a run, and releases its worker.

Terms:

- The *route* of a run is its path without the IDs in it.
- A *kind* is a group of similar requests, by their route and by features of their query, headers and body. If the
  requests of a kind end quickly, as logins do, they are *quick requests* and may skip the queue.
- A *session* is a series of requests that must reach the same pod, such as those with one `Mcp-Session-Id`.
- A *peer* is the gate of another pod of the service. It can take over a queued run.
- A *subscription* is a GraphQL response that stays open for later results. Like a WebSocket, it *can idle*: it holds a
  worker only while messages flow.

Invariant: a run releases its worker however it ends, and its outcome is recorded before that. If a client disconnects,
the server cancels the task of its request, so every `await` in this module can raise `CancelledError`.

Example: a pod has 2 workers, and three runs of 10 s arrive together. Two start at once. The third starts after 10 s,
and its response reports that wait in `X-Queue-Wait-Seconds`. A GET request passes at any time.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext, suppress
from typing import Final

from aiohttp import web

from agentscaler_gate import standby_messages
from agentscaler_gate.client_id import client_id
from agentscaler_gate.inbound.cancellations import CanceledInQueueError, Cancellations
from agentscaler_gate.inbound.exchange import Exchange
from agentscaler_gate.inbound.nested import NestedRuns, Tracked
from agentscaler_gate.inbound.overload import Overload
from agentscaler_gate.inbound.progress import Progress
from agentscaler_gate.inbound.refusals import REFUSAL_SECONDS
from agentscaler_gate.inbound.relay import AgentRelay
from agentscaler_gate.inbound.upload import Upload
from agentscaler_gate.peers.readiness import is_probe
from agentscaler_gate.peers.sessions import Sessions, names_sse_session
from agentscaler_gate.protocols.quiet import QuietRequests
from agentscaler_gate.protocols.upgrade import is_websocket
from agentscaler_gate.transport.agent import Agent
from agentscaler_gate.transport.http import REFUSAL_STATUSES, Written, refusal
from agentscaler_gate.transport.queued import watched_in_queue
from agentscaler_gate.transport.request_body import RequestBody
from agentscaler_gate.work.activity import Activity
from agentscaler_gate.work.tracker import Work
from agentscaler_runtime import RejectedError, Run, Runs, Runtime, json_rpc, signature
from agentscaler_runtime.limiter import HandedOverError
from agentscaler_runtime.quick_lane import Phase
from agentscaler_runtime.run_queue import ORDINARY, Admission

WAITED: Final = "X-Queue-Wait-Seconds"
"""Response header with the time that a run waited for a worker."""


class InboundProxy:
    """Handles client requests. If the gate has peers, `sharing.SharingProxy` wraps it and calls its public steps.

    Args:
        runtime: The pod's worker limiter, settings and metrics.
        agent: The connection to this pod's agent.
        runs: The methods and paths that can be runs.
        work: The work that a drain waits for.
        sessions: The sessions that this pod serves.
        nested: The detector of deadlocks between nested runs.
        on_success: Called with the route and the start time of each run that has succeeded.
        timeout_seconds: The longest time that the agent may take for a run, or None for no limit.
        ignored_paths: Paths whose requests do not count as use of the agent, and so do not prevent scaling to zero.
        caller_header: The request header that identifies a client, so that the queue can share workers among clients.
    """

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
        self._timeout_seconds = timeout_seconds
        self._caller_header = caller_header
        self._tool_errors = runtime.metrics.tool_errors
        self._cancellations = Cancellations()
        self._quiet_requests = QuietRequests(ignored_paths)
        self._activity = Activity(runtime.metrics.registry, work, sessions.may_be_live)
        self._overload = Overload(runtime, work, lambda: agent.listens)
        nested.accepted_concurrency = self._overload.accepted_concurrency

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
            # The standby, which holds requests while a service has no pods, checks whether it can reach this gate.
            return web.Response(status=204, headers={standby_messages.CHECK_HEADER: "1"})
        is_socket = is_websocket(request.headers)
        exchange = Exchange(request, RequestBody(request), is_socket, can_idle=is_socket)
        progress = Progress(self._work, self._sessions.streams, request.raw_path, exchange.close)
        exchange.progress = progress
        counts_as_use = False
        # An open request normally counts as work, and the gate's metrics then report the pod as busy. Probes, health
        # checks and scrapes must not count. If one of them had the same period as the scrape of the gate, it could be
        # open at every scrape, and an idle pod would always look busy.
        if not self._quiet_requests.is_monitoring(request.method, request.path, request.headers):
            self._work.opened(progress)
        try:
            may_be_run = self._runs.include(request.method, request.path, socket=is_socket)
            if may_be_run:
                exchange.messages = await exchange.body.messages(mcp=names_sse_session(request.raw_path))
            messages = exchange.messages
            if is_probe(request.method, request.headers):
                self._quiet_requests.probed(request.path)
            elif self._quiet_requests.kind(request.method, request.path, request.headers, messages) is None:
                counts_as_use = True  # it keeps the service from scaling to zero
                self._activity.began()
            exchange.is_run = known_run or (may_be_run and not json_rpc.only_control(messages))
            progress.classified(messages, is_run=exchange.is_run)
            exchange.session = self._sessions.of_request(request.headers, request.raw_path, messages)
            exchange.client = client_id(request.headers, self._caller_header)
            if exchange.is_run:
                self._identify_kind(exchange)
            return await serve(exchange)
        finally:
            self._work.closed(progress)
            progress.ended()
            if counts_as_use:
                self._activity.ended()

    def _identify_kind(self, exchange: Exchange) -> None:
        """Find the route and the kind of a run. The limiter times each kind, and lets quick kinds pass the queue."""
        request = exchange.request
        route = signature.route_of(request.path)
        exchange.route = route
        if exchange.socket:
            kind_signature = signature.of_socket(route)
        else:
            query = request.raw_path.partition("?")[2]
            body_prefix = exchange.body.prefix
            kind_signature = signature.of_request(request.method, route, query, request.headers.get, body_prefix)
        if self._runs.measures(request.path, kind_signature):
            exchange.timed = self._runtime.limiter.lane.request(kind_signature, exchange.client)
            exchange.can_idle = exchange.timed.kind.signature.can_idle

    async def _serve(self, exchange: Exchange) -> web.StreamResponse:
        with self._sessions.serving(exchange.session):
            if exchange.is_run:
                return await self.run(exchange, self._relay)
            return await self.pass_at_once(exchange, self._relay)

    async def pass_at_once(self, exchange: Exchange, relay: AgentRelay) -> web.StreamResponse:
        """Forward a request that is not a run. It can be a readiness probe, or the cancellation of a queued run."""
        if exchange.session is not None:
            self._cancellations.apply(exchange.session, exchange.messages)
        is_readiness_probe = is_probe(exchange.request.method, exchange.request.headers)
        with self._overload.probes.probe(exchange.upstream_status) if is_readiness_probe else nullcontext():
            return self.close_if_draining(await relay.transfer(exchange))

    async def run(self, exchange: Exchange, relay: AgentRelay, admission: Admission = ORDINARY) -> web.StreamResponse:
        """Wait for a worker, let the agent execute a run, and record its outcome.

        Example: a run waits for 3 s, and the agent then streams its response for 10 s. The client gets the header
        `X-Queue-Wait-Seconds: 3.000`, and the worker is free again at 13 s. If the queue is full, the client gets 503
        instead. If the client disconnects at 5 s, before the response has begun, the run counts as failed, and the
        worker is free at once.

        Args:
            exchange: The request, which `receive` has classified as a run.
            relay: Transfers the request to the agent.
            admission: The terms on which the run waits, such as whether it may move to a peer.

        Raises:
            HandedOverError: `admission` allowed the run to move, and a peer has reserved a worker for it.
        """
        can_idle = exchange.can_idle
        tracked = Tracked(is_socket=can_idle)
        admission = admission.of_run(exchange.route, exchange.client, tracked, exchange.timed)
        try:
            async with exchange.worker:
                run = await self._wait_for_worker(exchange, admission)
                exchange.run = run
                admitted_at = time.monotonic()
                response = exchange.response
                response.headers[WAITED] = f"{run.queue_wait_seconds:.3f}"
                self._watch_for_slow_upload(exchange, admission)
                result = None
                try:
                    if can_idle:
                        # An open WebSocket is a run only while it is active. It has no timeout, and its duration says
                        # nothing about a deadlock or about the agent's own limit on runs.
                        result = await relay.transfer(exchange)
                    else:
                        result = await self._transfer_and_observe(exchange, relay, tracked)
                except asyncio.CancelledError:
                    if not response.prepared:
                        raise
                    # The client disconnected after the response had begun. That is not a failure in itself: many
                    # clients close a stream at its last event, before the agent does.
                    return Written(status=response.status)
                finally:
                    status = self._record_outcome(exchange, run, relay, result)
                # A late 429 means that the run waited inside the agent and was then turned away. Its duration is not
                # that of a served run, so it must not count as a run that was fast enough.
                if status == 429 and time.monotonic() - admitted_at >= REFUSAL_SECONDS:
                    run.abandon()
                # While a model provider fails, the gate keeps runs in the queue. A run that succeeds anyway can show
                # that its route does not need that provider. A quick request says nothing about the route's runs.
                if status in range(200, 300) and not run.is_quick and not run.abandoned:
                    self._on_success(exchange.route, admitted_at)
                return self.close_if_draining(result)
        except RejectedError as error:
            return rejection(error)
        except CanceledInQueueError:
            return web.Response(status=202)  # a canceled MCP request gets no JSON-RPC response

    async def _wait_for_worker(self, exchange: Exchange, admission: Admission) -> Run:
        """Wait in the queue. If the run is a single JSON-RPC call of a session, its client can cancel the wait."""
        if exchange.session is None or len(exchange.messages) != 1:
            return await self._wait_in_queue(exchange, admission)
        async with self._cancellations.waiting(exchange.session, exchange.messages[0]):
            return await self._wait_in_queue(exchange, admission)

    async def _wait_in_queue(self, exchange: Exchange, admission: Admission) -> Run:
        """Wait until `exchange.worker` holds a worker, or until the client disconnects."""
        if exchange.request.content.is_eof():
            # The whole body has arrived, so the server keeps reading the socket and sees a disconnect by itself.
            return await exchange.worker.enter_async_context(self._runtime.run(admission))
        async with watched_in_queue(exchange.request):
            try:
                run = await exchange.worker.enter_async_context(self._runtime.run(admission))
            except HandedOverError as error:
                # Leave the context normally, so that it checks the client once more. Otherwise the gate could forward
                # the run of a client that has left.
                handed_over = error
            else:
                return run
        raise handed_over

    def _watch_for_slow_upload(self, exchange: Exchange, admission: Admission) -> None:
        """Let a run whose body is still arriving give up its worker if the client is slow."""
        # A slow upload stays open in the agent while another run uses its worker, so the agent sees one request more
        # than the limit. If the operator allows no runs above the limit, the agent might refuse that request, so the
        # upload keeps its worker.
        has_room = self._runtime.settings.workers.max_extra_runs > 0
        if has_room and exchange.timed is not None and not exchange.request.content.is_eof():
            upload = Upload(self._runtime.limiter, admission, exchange.timed)
            exchange.upload = upload
            exchange.body.listener = upload

    async def _transfer_and_observe(
        self, exchange: Exchange, relay: AgentRelay, tracked: Tracked
    ) -> web.StreamResponse:
        """Transfer a run within its timeout, and report it to the detectors of deadlocks and of overload."""

        def report_to_deadlock_detector(is_run: bool) -> None:
            if is_run:
                self._nested.started(tracked)
                return
            status = exchange.final_status()
            succeeded = status is not None and status < 400
            self._nested.ended(tracked, succeeded=succeeded, refused=status in REFUSAL_STATUSES)

        # The deadlock detector must know which requests hold a worker, and that can change during the transfer. A quick
        # request gets a worker if it takes too long, and a slow upload gives up its worker. The limiter reports these
        # changes through `on_run`.
        timed = exchange.timed
        if timed is None or timed.phase is Phase.RUNNING:
            report_to_deadlock_detector(is_run=True)
        if timed is not None:
            timed.on_run = report_to_deadlock_detector
        ticket = self._overload.run_started()
        try:
            if self._timeout_seconds is None:
                return await relay.transfer(exchange)
            return await self._transfer_with_timeout(exchange, relay, self._timeout_seconds * tracked.turns)
        finally:
            self._overload.run_ended(ticket, exchange.upstream_status())
            if timed is not None:
                timed.on_run = None
            if timed is None or timed.phase is Phase.RUNNING:
                report_to_deadlock_detector(is_run=False)

    async def _transfer_with_timeout(self, exchange: Exchange, relay: AgentRelay, seconds: float) -> web.StreamResponse:
        """Transfer a run. After `seconds`, respond with 504, or abort a response that has already begun."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds) as timeout:
                if exchange.upload is not None:
                    exchange.upload.timeout = timeout
                return await relay.transfer(exchange)
        if not exchange.response.prepared:
            problem = f"The run did not finish within {seconds:g} s."
            return refusal(504, f"{problem} To wait longer, raise spec.gate.runTimeoutSeconds.", None)
        if exchange.request.transport is not None:
            exchange.request.transport.abort()  # otherwise the client would take the response for complete
        return Written(status=504)

    def _record_outcome(
        self, exchange: Exchange, run: Run, relay: AgentRelay, result: web.StreamResponse | None
    ) -> int | None:
        """Record how an admitted request ended, for the metrics, its kind and the pod's health.

        `result` is None if the transfer was interrupted. Return the status of `Exchange.final_status`.
        """
        if exchange.upload is not None:
            exchange.upload.ended()
        status = exchange.final_status(result)
        if status is None or status >= 500:
            run.fail()
        if exchange.progress.abandoned:
            run.abandon()
        elif exchange.timed is not None and exchange.response.prepared:
            # The limiter learns from a request's duration whether its kind is quick, but only if it gets a status here.
            # A kind of WebSocket is quick if its connections soon fall idle, which the relay reports. A connection that
            # merely closes early, as a health check does, has not shown that. Its end is therefore reported only if the
            # agent refused it.
            is_informative = not exchange.can_idle or status in REFUSAL_STATUSES
            if is_informative:
                exchange.timed.status = status
        if status is not None and not run.is_quick:  # a quick request does not show that runs work
            relay.record_run_status(status)
        if exchange.progress.outcome is not None and exchange.progress.outcome.is_tool_error:
            self._tool_errors.inc()
        return status

    def close_if_draining(self, response: web.StreamResponse) -> web.StreamResponse:
        """Close the connection after the response during a drain, so that the next request goes to another pod."""
        if not self._runtime.ready:
            response.force_close()
        return response


def rejection(error: RejectedError) -> web.Response:
    """Return the response to a run that was not admitted."""
    response = refusal(503, error.message, error.retry_after_seconds)
    response.force_close()  # so that the retry can reach another pod
    return response
