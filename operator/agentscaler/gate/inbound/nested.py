"""Ends the deadlock of nested runs: the runs that hold all workers wait for runs in a queue.

A pod *stalls* if no run ends and the agent's outgoing calls stay silent. The gate then starts a queued run above the
limit: one that arrived together with a call, or else the newest. Order alone would fill the bound with new parents.
If that run ends before an older one, it has *helped*, and another queued run takes its place.

Invariant: no extra run exceeds the limit by more than `workers.maxExtraRuns`, or a limit at which the agent refuses.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Final, cast

from prometheus_client import Counter

from agentscaler.gate.transport.socket_diag import TcpSocket
from agentscaler_runtime import RejectReason, Runtime
from agentscaler_runtime.run_queue import Waiter

TICK_SECONDS: Final = 1.0
MIN_STALL_SECONDS, MAX_STALL_SECONDS = 20.0, 120.0
"""Between these, the stall time is twice the longest recent run. The maximum needs a run that matches a call."""
REPEAT_SECONDS: Final = 2.0
"""The stall time after an extra run, until a run ends without help. Each run above the limit doubles it."""
REJECT_SECONDS: Final = 660.0
"""The shortest stall before a rejection. The SDKs of most providers end a healthy, silent call before that."""
REFUSED_SECONDS: Final = 1800.0
"""How long no extra run starts after the agent has refused one."""
_SILENT_SECONDS: Final = 5.0
"""A call that has received data within this time is a stream in progress. Heartbeats are usually rarer."""
_TRANSIT_SECONDS: Final = 0.1
"""How long a request may take from the agent to this queue."""
_BLIND_FACTOR: Final = 4
"""How much longer a stall must last if the connections are unknown."""


@dataclass(eq=False, slots=True)
class Tracked:
    """One run. It is the `context` of its admission."""

    is_socket: bool = False
    is_extra: bool = False
    turns: int = 1
    """Above 1 for an extra run: an agent with a pool of its own may first finish the runs that are ahead of it."""


class NestedRuns:
    """Watches the runs of one pod. `calls` returns the agent's outgoing connections, or None if they are unknown."""

    def __init__(
        self,
        runtime: Runtime,
        calls: Callable[[], Awaitable[Sequence[TcpSocket] | None]],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._runtime, self._limiter, self._calls, self._clock = runtime, runtime.limiter, calls, clock
        self.accepted: Callable[[], float | None] = lambda: None
        """Returns the number of concurrent runs above which the agent refuses runs, if it is known."""
        self._runs: dict[Tracked, float] = {}
        """The runs in flight with their start times, oldest first."""
        self._run_seconds: deque[float] = deque(maxlen=100)
        self._closest: list[Waiter] = []
        """The queued runs of the last stall, in the order in which they may start."""
        self._stalled_at = self._helped_at = self._refused_at = -math.inf
        self._sockets = 0
        """The WebSockets that this stall has started. An idle one can take a worker again at any time."""
        self._rejected_for = 0, 0.0
        """The unanswered calls and the last start at the last rejection. That of a child changes one of them."""
        meaning = "Runs that were started above the limit, because the runs in flight seemed to wait for them."
        self._extra_runs = Counter("agent_extra_runs", meaning, registry=runtime.metrics.registry)
        runtime.metrics.rejected.labels(RejectReason.DEADLOCK.value)

    def started(self, run: Tracked) -> None:
        """Record that a run has got a worker. Leave out WebSockets, which release theirs when they fall silent."""
        self._runs[run] = self._clock()

    def ended(self, run: Tracked, *, succeeded: bool, refused: bool = False) -> None:
        """Record the end of a run, before it releases its worker. With `refused`, the agent had no room for it."""
        now, started_at = self._clock(), self._runs.pop(run)
        if not run.is_extra:
            self._sockets = 0
        elif refused:
            self._refused_at = now
        if run.is_extra and self._closest and next(iter(self._runs.values()), now) < started_at:
            self._helped_at, others = now, self._limiter.running - 1
            if succeeded and others <= self._limiter.limit and self._has_room(others):  # deeper levels need the rest
                self._start_closest()
        elif self._helped_at < started_at:
            if started_at < self._stalled_at:
                self._closest = []
            if succeeded:
                self._run_seconds.append(now - started_at)

    async def watch(self) -> None:
        """Check for a stall until canceled."""
        while True:
            await asyncio.sleep(TICK_SECONDS)
            if self._clock() > max(self._stalled_at, self._helped_at) + MAX_STALL_SECONDS:
                self._closest = []
            if self._limiter.waiting and self._stalled():
                self._check(await self._calls())

    def _stalled(self) -> list[float]:
        """Return the start times of the oldest runs that together block the queue, if they are overdue."""
        limiter = self._limiter
        # Other clients can keep a spare worker busy, while the children of the stalled client cannot get it.
        spare = limiter.queue.keeps_spare and not any(each.is_extra for each in self._runs)
        needed = max(limiter.limit, limiter.running) - spare
        starts = list(self._runs.values())[:needed]
        return starts if len(starts) == needed and self._clock() - starts[-1] >= self._stall_seconds() else []

    def _stall_seconds(self, maximum: float = MAX_STALL_SECONDS) -> float:
        if self._closest:
            return REPEAT_SECONDS * 2.0 ** min(max(self._limiter.running - self._limiter.limit, 0), 4)
        return min(max(MIN_STALL_SECONDS, 2 * max(self._run_seconds, default=0.0)), maximum)

    def _check(self, calls: Sequence[TcpSocket] | None) -> None:
        if not (starts := self._stalled()):  # a run has ended meanwhile
            return
        now, needed = self._clock(), self._stall_seconds()
        silent = [x for x in calls or () if _is_silent(x, needed) and x.sent_seconds_ago <= now - starts[0] + 1]
        # Runs can share a connection, or wait for one. Fewer silent calls therefore only take longer to convince.
        share = 1 / _BLIND_FACTOR if calls is None else min(len(silent) / len(starts), 1)
        lasted = (now - max(starts[-1], self._stalled_at)) * share
        sent_at = [now - each.sent_seconds_ago for each in calls or ()]
        waiting = {each: _distance(each, sent_at) for each in self._limiter.queue if self._may_start(each)}
        closest = sorted(waiting, key=lambda each: (max(waiting[each], _TRANSIT_SECONDS), -each.arrived_at))
        # In a deadlock, some pod has a queued run that is newer than all its runs in flight.
        newer = [each for each in waiting if each.arrived_at >= starts[-1]]
        matching = [each for each in closest if each.arrived_at >= starts[-1] and waiting[each] <= _TRANSIT_SECONDS]
        if self._has_room(self._limiter.running):
            if newer and lasted >= (needed if matching else self._stall_seconds(math.inf)):
                self._stalled_at = now
                self._closest = [matching[0] if matching else newer[-1], *closest[: len(starts)]]
                self._start_closest()
        elif lasted >= max(REJECT_SECONDS, self._stall_seconds(math.inf)):
            unanswered = [now - each.sent_seconds_ago for each in silent if _awaits_response(each)]
            children = [each for each in matching if _distance(each, unanswered) <= _TRANSIT_SECONDS]
            if 0 < len(children) <= len(unanswered) and (len(unanswered), starts[-1]) != self._rejected_for:
                self._rejected_for = len(unanswered), starts[-1]
                self._limiter.refuse(children[0], RejectReason.DEADLOCK, TICK_SECONDS)

    def _has_room(self, running: int) -> bool:
        bound = min(self._limiter.limit + self._runtime.settings.workers.max_extra_runs, self.accepted() or math.inf)
        return running + self._sockets < bound and self._clock() >= self._refused_at + REFUSED_SECONDS

    def _may_start(self, waiter: Waiter) -> bool:
        return not waiter.turn.done() and not self._limiter.holds(waiter.admission.route)

    def _start_closest(self) -> None:
        if waiter := next(filter(self._may_start, self._closest), None):
            run = cast("Tracked", waiter.admission.context)
            run.is_extra, run.turns = True, 1 + self._limiter.running // self._limiter.limit
            self._sockets += run.is_socket
            self._extra_runs.inc()
            # It takes the worker of a run that has had help. In its turn, a new parent would get each of these.
            passes = any(not each.is_extra and at <= self._helped_at for each, at in self._runs.items())
            self._limiter.start_early(waiter, in_turn=not passes)


def _distance(waiter: Waiter, sent_at: Sequence[float]) -> float:
    return min((abs(waiter.arrived_at - each) for each in sent_at), default=math.inf)


def _is_silent(call: TcpSocket, seconds: float) -> bool:
    received = math.inf if call.received_seconds_ago is None else call.received_seconds_ago
    return call.sent_seconds_ago >= seconds and received >= min(seconds, _SILENT_SECONDS)


def _awaits_response(call: TcpSocket) -> bool:
    return call.received_seconds_ago is None or call.received_seconds_ago > call.sent_seconds_ago
