"""The work of an agent that is not an open run request. A drain waits for it too."""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Awaitable, Callable, Hashable, Iterator
from contextlib import contextmanager
from typing import Final, Protocol, cast

from aiohttp import web
from prometheus_client import CollectorRegistry, Counter, Gauge

from agentscaler_gate.protocols.polling import PollingSessions
from agentscaler_gate.protocols.upgrade import is_websocket
from agentscaler_gate.transport.http import REFUSAL_STATUSES
from agentscaler_gate.work.background import BackgroundRuns
from agentscaler_gate.work.patience import Patience
from agentscaler_runtime.socket_activity import MessageActivity

UNSEEN_SECONDS: Final = 60.0
"""How long work is assumed to continue when the gate cannot see its end."""
QUIET_SECONDS: Final = 15.0
"""How long work is assumed to continue after its last event, message or provider call."""
_BACKGROUND_AGENT_SECONDS: Final = 600.0
"""How long after a sign of background work the agent's provider calls are attributed to such work."""
_MAX_ASSUMED: Final = 1_000
_RECENT_RUNS: Final = 100
_RUN_TIME_MARGIN: Final = 1.5
_TOGETHER_SECONDS: Final = 0.1

Handler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]


def busy_until(socket: MessageActivity) -> float:
    """Return the time until which the messages of a WebSocket or a polling session are assumed to cause work."""
    return max(socket.message_at + QUIET_SECONDS, socket.asked_at + UNSEEN_SECONDS)


class OpenRequest(Protocol):
    """A request whose response has not ended."""

    def pending(self) -> int:
        """Return the number of results that the client is waiting for, not counting a run that has a worker."""

    def close(self) -> None:
        """End the response, because it is idle and the agent is about to stop."""


class Work:
    """Tracks open requests, background work and provider calls.

    Args:
        registry: The registry of the gate's metrics.
        running: Returns the number of runs in flight.
        clock: A monotonic clock, in seconds.
    """

    def __init__(
        self, registry: CollectorRegistry, running: Callable[[], int], clock: Callable[[], float] = time.monotonic
    ) -> None:
        self.clock = clock
        self.background = BackgroundRuns(running, clock)
        self.polling = PollingSessions(clock)
        self.call_refused_at = -math.inf
        """When the egress proxy last responded to a provider call with 429 or 503."""
        self.ended_runs = 0
        self.on_server_error: Callable[[float], None] = lambda _: None
        """Takes the time at which the agent has answered a run with a server error."""
        self._running = running
        self._open: dict[OpenRequest, float] = {}
        self._assumed: dict[Hashable, float] = {}
        self._run_seconds: deque[float] = deque(maxlen=_RECENT_RUNS)
        self._abandoned: deque[tuple[float, float]] = deque(maxlen=_RECENT_RUNS)
        self._patience = Patience()
        self._runs: dict[object, float] = {}
        """The runs that have reached the agent, with the time. The oldest is first."""
        self._calls = 0
        self._call_ended_at = self._background_at = self._failed_at = -math.inf
        Gauge(
            "agent_background_work",
            "Work outside of runs that a drain would wait for: open responses, background jobs and provider calls.",
            registry=registry,
        ).set_function(self.pending)
        Gauge(
            "agent_oldest_run_seconds", "Time for which the agent has had its oldest open run.", registry=registry
        ).set_function(self.oldest_run_seconds)
        self._early = Counter(
            "agent_early_responses", "Runs whose response ended before their work did.", registry=registry
        )

    def pending(self, opened_before: float = math.inf) -> int:
        """Return the amount of unfinished work, ignoring requests that arrived at or after `opened_before`."""
        now = self.clock()
        requests = sum(each.pending() for each, opened_at in self._open.items() if opened_at < opened_before)
        assumed = sum(until > now for until in (*self._assumed.values(), *map(busy_until, self.polling)))
        # Calls usually belong to the work that is already counted.
        return max(requests + assumed, self._background_calls(now))

    def busy_until(self) -> float:
        """Return when the work outside of requests has ended, or is assumed to end."""
        called_at = math.inf if self._calls else self._call_ended_at
        return max((called_at, *self._assumed.values(), *map(busy_until, self.polling)))

    @contextmanager
    def tracking(self, request: OpenRequest) -> Iterator[None]:
        """Track a request for the duration of the context."""
        self.opened(request)
        try:
            yield
        finally:
            self.closed(request)

    def opened(self, request: OpenRequest) -> None:
        """Begin to track a request."""
        self._open[request] = self.clock()

    def closed(self, request: OpenRequest) -> None:
        """Stop tracking a request, if it was tracked."""
        self._open.pop(request, None)

    def close_idle(self) -> None:
        """End all idle streams. Many servers do not exit while a connection is open."""
        for each in list(self._open):
            each.close()

    def run_started(self, run: object) -> None:
        """Record that a run request has reached the agent."""
        self._runs[run] = self.clock()
        self.background.run_started(run)

    def run_ended(self, run: object, *, failed: bool, status: int = 0) -> None:
        """Record the end of a request, which need not have started."""
        if self._runs.pop(run, None) is not None:
            self.ended_runs += 1
            self.background.run_ended(run)
            if failed:
                self._failed_at = self.clock()
            if status >= 500:
                self.on_server_error(self.clock())

    def only_new_runs_since(self, at: float) -> bool:
        """Return whether all work of the agent began after a time, and no run has failed since then."""
        oldest = next(iter(self._runs.values()), -math.inf)
        return max(self._failed_at, self._background_at + UNSEEN_SECONDS) < at < oldest

    def is_orphaned(self, at: float) -> bool:
        """Return whether no run that was open at a time still is, and a client has left one without a response."""
        oldest = next(iter(self._runs.values()), math.inf)
        return at < oldest and any(began <= at <= left for began, left in self._abandoned)

    def is_overdue(self, at: float) -> bool:
        """Return whether the runs that were open at a time can no longer finish before their clients leave.

        The run that started last has the most time left. Of several that left the queue together, the oldest decides,
        because their calls cannot be told apart.
        """
        if (useful_seconds := self.useful_wait_seconds()) == math.inf:
            return False
        since = max((began for began in self._runs.values() if began <= at), default=at) - _TOGETHER_SECONDS
        return any(
            since < began <= at and self._waited_seconds(run) > useful_seconds for run, began in self._runs.items()
        )

    def useful_wait_seconds(self) -> float:
        """Return for how long a run can wait and still finish before its client leaves. Infinity if that is unknown."""
        self._patience.client_waits(self._waited_seconds(next(iter(self._runs), None)))
        if (seconds := self._patience.seconds(self.clock())) == math.inf:
            return seconds
        runs = sorted(self._run_seconds) or [math.inf]
        return max(seconds / 2, seconds - _RUN_TIME_MARGIN * runs[len(runs) // 2])

    def oldest_run_seconds(self) -> float:
        """Return the age of the oldest open run, or 0 if there is none."""
        now = self.clock()
        return now - next(iter(self._runs.values()), now)

    def longest_run_seconds(self) -> float:
        """Return the duration of the longest recent run, or infinity if none has completed."""
        return max(self._run_seconds, default=math.inf)

    def responded_early(self) -> None:
        """Record that a run has responded and its work continues."""
        self._early.inc()
        self._background_at = self.clock()

    def assume(self, job: Hashable, seconds: float = UNSEEN_SECONDS) -> None:
        """Assume that a job continues for some time, or until `finished` is called."""
        self._assumed.pop(job, None)
        self._assumed[job] = self.clock() + seconds
        if len(self._assumed) > _MAX_ASSUMED:
            del self._assumed[next(iter(self._assumed))]

    def still_running(self, job: Hashable) -> None:
        """Extend a job that this pod accepted. Another job may be running in any pod that shares the agent's store."""
        if job in self._assumed:
            self.assume(job)

    def finished(self, job: Hashable) -> None:
        """Record the end of a job."""
        self._assumed.pop(job, None)

    def run_completed(self, seconds: float) -> None:
        """Record how long the agent took for a run."""
        self._run_seconds.append(seconds)

    def run_abandoned(self, seconds: float, *, has_responded: bool = False, run: object = None) -> None:
        """Record that a client left after the agent had worked on its run for some time.

        Many servers continue after a disconnect, and nothing shows when they finish. Recent runs give an estimate.
        """
        longest = max(self._run_seconds, default=0.0)
        self.assume(object(), _RUN_TIME_MARGIN * longest - seconds if seconds < longest else UNSEEN_SECONDS)
        self._background_at = now = self.clock()
        if not has_responded:  # otherwise the client may resume the run, instead of sending it again
            self._abandoned.append((now - seconds, now))
            self._patience.client_left(now, self._waited_seconds(run))

    def counting_calls(self, handler: Handler) -> Handler:
        """Wrap the handler of the egress proxy, so that provider calls outside of runs count as work."""

        async def handle(request: web.BaseRequest) -> web.StreamResponse:
            if is_websocket(request.headers):
                return await handler(request)  # it can stay open for the life of the agent
            with self.provider_call():
                response = await handler(request)
            if response.status in REFUSAL_STATUSES:
                self.call_refused_at = self.clock()
            return response

        return handle

    @contextmanager
    def provider_call(self) -> Iterator[None]:
        """Track a provider call for the duration of the context."""
        outside = self._running() == 0
        self._calls += 1
        try:
            with self.background.call():
                yield
        finally:
            self._calls -= 1
            self._call_ended_at = self.clock()
            if outside:
                self._background_at = self._call_ended_at

    def open_calls(self) -> int:
        """Return the provider calls in flight, including those that the gate holds."""
        return self._calls

    def _waited_seconds(self, run: object) -> float:
        """Return the time since a request arrived, including its time in the queue."""
        now = self.clock()
        return now - self._open.get(cast("OpenRequest", run), now)

    def _background_calls(self, now: float) -> int:
        """Count the calls that no run explains. A pause between calls counts only after signs of background work."""
        recent = now < min(self._call_ended_at + QUIET_SECONDS, self._background_at + _BACKGROUND_AGENT_SECONDS)
        return 0 if self._running() else max(self._calls, recent)
