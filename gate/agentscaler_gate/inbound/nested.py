"""Ends the deadlock of nested runs.

Question: do the runs that hold all workers wait for runs in the queue, and if so, for which one?

A *parent* is a run that calls its own Service. That *call* is an outgoing connection of the agent, and it reaches a
gate as a new run, the *child*. If parents hold all workers, their children stay in the queue and no run can finish.

The gate cannot see which run is a child, so it goes by timing:

1. The pod *stalls* if no run ends for a long time, and the agent's calls stay silent.
2. The gate then starts one queued run above the worker limit, as an *extra run*. It prefers a run that arrived at the
   moment when the agent sent a call, and otherwise takes the newest. The oldest would often be one more parent.
3. If the extra run ends while an older run is still in flight, it has *helped*: it was probably a child. The next
   candidate then starts in its place.
4. If no further extra run is allowed and the stall lasts for `REJECT_SECONDS`, the gate rejects a likely child.

Invariant: no extra run takes the pod more than `workers.maxExtraRuns` above its limit, or above the concurrency at
which the agent is known to refuse runs.

Example: a pod has 2 workers. Two parents start at 0 s and send their calls at 1 s, so two children enter the queue. At
21 s both calls have been silent for 20 s, and one child starts as an extra run. It ends at 26 s, before its parent, so
the other child starts at once.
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

from agentscaler_gate.transport.socket_diag import TcpSocket
from agentscaler_runtime import RejectReason, Runtime
from agentscaler_runtime.run_queue import Waiter

TICK_SECONDS: Final = 1.0
"""The time between two checks for a stall. It is short compared with every stall time below."""
MIN_STALL_SECONDS: Final = 20.0
"""The shortest time without progress that counts as a stall. Above it, the time is twice the longest recent run.

A lower value would end a deadlock sooner, but start more needless extra runs in a pod that is merely full.
"""
MAX_STALL_SECONDS: Final = 120.0
"""The longest stall time if a queued run arrived together with a call, so that one long run prolongs no deadlock.

Without such a run, the stall time has no upper bound. Candidates also expire after this time without use.
"""
REPEAT_SECONDS: Final = 2.0
"""The stall time while the gate has candidates from an earlier stall. It is short, because a child can be a parent too.

Each run above the limit doubles it.
"""
_MAX_DOUBLINGS: Final = 4
"""How often `REPEAT_SECONDS` can double, which gives at most 32 seconds."""
REJECT_SECONDS: Final = 660.0
"""The shortest stall before a rejection. The SDKs of most providers end a healthy, silent call before that."""
REFUSED_SECONDS: Final = 1800.0
"""How long no extra run starts after the agent has refused one. It is long, because each attempt can fail a run."""
_SILENT_SECONDS: Final = 5.0
"""A call that has received data within this time is a stream in progress. Heartbeats are usually rarer."""
_TRANSIT_SECONDS: Final = 0.1
"""How long a request may take from the agent to this queue. More would also match runs that arrive by coincidence."""
_UNKNOWN_CALLS_FACTOR: Final = 4
"""How many times longer a stall must last if the gate cannot list the calls, and so has only time as evidence."""
_RECENT_RUNS: Final = 100
"""The number of run durations that the gate remembers. An unusually long run stops counting after this many others."""


@dataclass(eq=False, slots=True)
class Tracked:
    """What this module knows about one run. While the run waits, the queue carries it as `Admission.context`."""

    is_socket: bool = False
    """Whether the run is a WebSocket or a subscription, which holds a worker only while it is active."""
    is_extra: bool = False
    """Whether the gate has started the run above the worker limit."""
    turns: int = 1
    """The factor for the run's timeout.

    It is above 1 for an extra run, because an agent with a pool of its own may first finish the runs ahead of it.
    """


@dataclass(frozen=True, slots=True)
class _Candidates:
    """The queued runs that could be children of the stalled runs."""

    likeliest_first: list[Waiter]
    """All that may start, by how close their arrival was to a call. Among equally close ones, the newest is first."""
    newer: list[Waiter]
    """Those that arrived after all stalled runs had started, in the order of the queue.

    In a deadlock, at least one pod has such a run.
    """
    matching: list[Waiter]
    """Those of `newer` that arrived together with a call, the newest first."""


class NestedRuns:
    """Watches the runs of one pod for a stall.

    Args:
        runtime: The pod's worker limiter, settings and metrics.
        calls: Returns the agent's outgoing connections, or None if the gate cannot list them.
        clock: A monotonic clock, in seconds.
    """

    def __init__(
        self,
        runtime: Runtime,
        calls: Callable[[], Awaitable[Sequence[TcpSocket] | None]],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._runtime = runtime
        self._limiter = runtime.limiter
        self._list_calls = calls
        self._clock = clock
        self.accepted_concurrency: Callable[[], float | None] = lambda: None
        """Returns the number of concurrent runs above which the agent refuses runs, if it is known."""
        self._started_at: dict[Tracked, float] = {}
        """The runs in flight with their start times, oldest first."""
        self._recent_run_seconds: deque[float] = deque(maxlen=_RECENT_RUNS)
        """The durations of the latest runs that succeeded without help from an extra run."""
        self._next_extra_runs: list[Waiter] = []
        """The candidates of the last stall, in the order in which they may start. Empty once that stall is over."""
        self._stalled_at = -math.inf
        """When the gate last responded to a stall with an extra run."""
        self._helped_at = -math.inf
        """When an extra run last ended while an older run was in flight."""
        self._refused_at = -math.inf
        """When the agent last refused an extra run."""
        self._extra_sockets = 0
        """The WebSockets that this stall has started. They stay counted, because an idle one can become active."""
        self._state_at_rejection = (0, 0.0)
        """The number of unanswered calls and the start of the newest stalled run, at the last rejection."""
        self._extra_runs_total = Counter(
            "agent_extra_runs",
            "Runs that were started above the limit, because the runs in flight seemed to wait for them.",
            registry=runtime.metrics.registry,
        )
        runtime.metrics.rejected.labels(RejectReason.DEADLOCK.value)  # exports the series with the value 0

    def started(self, run: Tracked) -> None:
        """Record that a run has got a worker. Do not report WebSockets, which release theirs when they fall silent."""
        self._started_at[run] = self._clock()

    def ended(self, run: Tracked, *, succeeded: bool, refused: bool = False) -> None:
        """Record the end of a run, before it releases its worker. With `refused`, the agent had no room for it."""
        now = self._clock()
        started_at = self._started_at.pop(run)
        if not run.is_extra:
            self._extra_sockets = 0
        elif refused:
            self._refused_at = now

        has_helped = run.is_extra and bool(self._next_extra_runs) and self._has_run_older_than(started_at)
        if has_helped:
            self._helped_at = now
            if succeeded:
                self._replace_ending_extra_run()
            return

        ended_without_help = self._helped_at < started_at
        if ended_without_help:
            if started_at < self._stalled_at:
                self._next_extra_runs = []  # a run from before the stall has ended by itself, so it was no deadlock
            if succeeded:
                self._recent_run_seconds.append(now - started_at)

    def _has_run_older_than(self, started_at: float) -> bool:
        oldest_started_at = next(iter(self._started_at.values()), math.inf)
        return oldest_started_at < started_at

    def _replace_ending_extra_run(self) -> None:
        """Start the next candidate, unless another extra run is in flight, whose own children may need the room."""
        other_runs = self._limiter.running - 1
        if other_runs <= self._limiter.limit and self._has_room_for_extra_run(other_runs):
            self._start_next_extra_run()

    async def watch(self) -> None:
        """Check for a stall until canceled."""
        while True:
            await asyncio.sleep(TICK_SECONDS)
            last_used_at = max(self._stalled_at, self._helped_at)
            if self._clock() > last_used_at + MAX_STALL_SECONDS:
                self._next_extra_runs = []
            if self._limiter.waiting and self._starts_of_stalled_runs():
                self._respond_to_stall(await self._list_calls())

    def _starts_of_stalled_runs(self) -> list[float]:
        """Return the start times of the oldest runs that together block the queue. Empty unless all are overdue."""
        limiter = self._limiter
        blocking_runs = max(limiter.limit, limiter.running)
        # A fair queue keeps a spare worker for other clients. They can keep it busy with runs that end, while the
        # children of the stalled client cannot get it.
        if limiter.queue.keeps_spare and not any(run.is_extra for run in self._started_at):
            blocking_runs -= 1
        starts = list(self._started_at.values())[:blocking_runs]
        are_overdue = len(starts) == blocking_runs and self._clock() - starts[-1] >= self._stall_seconds()
        return starts if are_overdue else []

    def _stall_seconds(self, maximum: float = MAX_STALL_SECONDS) -> float:
        """Return how long runs and calls must make no progress to count as stalled."""
        if self._next_extra_runs:
            runs_above_limit = max(self._limiter.running - self._limiter.limit, 0)
            return REPEAT_SECONDS * 2.0 ** min(runs_above_limit, _MAX_DOUBLINGS)
        longest_run_seconds = max(self._recent_run_seconds, default=0.0)
        return min(max(MIN_STALL_SECONDS, 2 * longest_run_seconds), maximum)

    def _respond_to_stall(self, calls: Sequence[TcpSocket] | None) -> None:
        """Start an extra run or reject a child, if the agent's calls confirm the stall."""
        starts = self._starts_of_stalled_runs()
        if not starts:  # a run has ended while the gate was listing the calls
            return
        now = self._clock()
        stall_seconds = self._stall_seconds()
        uncapped_stall_seconds = self._stall_seconds(maximum=math.inf)
        newest_start = starts[-1]
        silent_calls = _silent_calls(calls or (), stall_seconds, oldest_run_seconds=now - starts[0])

        # Ideally, each stalled run has one silent call. But runs can share a connection, or wait for one. Fewer silent
        # calls therefore do not rule out a deadlock: the time of the stall only counts for less.
        weight = 1 / _UNKNOWN_CALLS_FACTOR if calls is None else min(len(silent_calls) / len(starts), 1)
        weighted_seconds = (now - max(newest_start, self._stalled_at)) * weight

        candidates = self._rank_candidates([now - call.sent_seconds_ago for call in calls or ()], newest_start)
        if self._has_room_for_extra_run(self._limiter.running):
            required_seconds = stall_seconds if candidates.matching else uncapped_stall_seconds
            if candidates.newer and weighted_seconds >= required_seconds:
                self._stalled_at = now
                first = candidates.matching[0] if candidates.matching else candidates.newer[-1]
                self._next_extra_runs = [first, *candidates.likeliest_first[: len(starts)]]
                self._start_next_extra_run()
        elif weighted_seconds >= max(REJECT_SECONDS, uncapped_stall_seconds):
            unanswered_sent_at = [now - call.sent_seconds_ago for call in silent_calls if _awaits_response(call)]
            self._reject_a_child(candidates.matching, unanswered_sent_at, newest_start)

    def _rank_candidates(self, calls_sent_at: Sequence[float], newest_start: float) -> _Candidates:
        """Compare the arrival of each queued run with the times of the calls, and with the newest stalled run."""
        seconds_from_call = {
            waiter: _seconds_from_nearest_call(waiter, calls_sent_at)
            for waiter in self._limiter.queue
            if self._may_start(waiter)
        }
        likeliest_first = sorted(
            seconds_from_call, key=lambda waiter: (max(seconds_from_call[waiter], _TRANSIT_SECONDS), -waiter.arrived_at)
        )
        newer = [waiter for waiter in seconds_from_call if waiter.arrived_at >= newest_start]
        matching = [
            waiter
            for waiter in likeliest_first
            if waiter.arrived_at >= newest_start and seconds_from_call[waiter] <= _TRANSIT_SECONDS
        ]
        return _Candidates(likeliest_first, newer, matching)

    def _reject_a_child(self, matching: list[Waiter], unanswered_sent_at: list[float], newest_start: float) -> None:
        """Reject one queued run that arrived together with an unanswered call, so that its parent stops waiting."""
        children = [
            waiter for waiter in matching if _seconds_from_nearest_call(waiter, unanswered_sent_at) <= _TRANSIT_SECONDS
        ]
        # Each child has a call of its own. More matches than calls are a burst from a client.
        are_plausible = 0 < len(children) <= len(unanswered_sent_at)
        # The rejection of a real child answers a call or ends a run. If neither happened, the last guess was wrong.
        state = (len(unanswered_sent_at), newest_start)
        if are_plausible and state != self._state_at_rejection:
            self._state_at_rejection = state
            self._limiter.refuse(children[0], RejectReason.DEADLOCK, TICK_SECONDS)

    def _has_room_for_extra_run(self, runs_in_flight: int) -> bool:
        configured_bound = self._limiter.limit + self._runtime.settings.workers.max_extra_runs
        bound = min(configured_bound, self.accepted_concurrency() or math.inf)
        is_below_bound = runs_in_flight + self._extra_sockets < bound
        return is_below_bound and self._clock() >= self._refused_at + REFUSED_SECONDS

    def _may_start(self, waiter: Waiter) -> bool:
        """Return whether a run still waits, and the limiter does not hold back the runs of its route."""
        return not waiter.turn.done() and not self._limiter.holds(waiter.admission.route)

    def _start_next_extra_run(self) -> None:
        waiter = next(filter(self._may_start, self._next_extra_runs), None)
        if waiter is None:
            return
        run = cast("Tracked", waiter.admission.context)
        run.is_extra = True
        run.turns = 1 + self._limiter.running // self._limiter.limit
        self._extra_sockets += run.is_socket
        self._extra_runs_total.inc()
        # An extra run normally takes over a regular worker only in its turn, so a wrong guess delays no older run. But
        # while a parent that has had help is in flight, it takes the next free worker, or a new parent would get that.
        has_helped_parent = any(
            not other.is_extra and started_at <= self._helped_at for other, started_at in self._started_at.items()
        )
        self._limiter.start_early(waiter, in_turn=not has_helped_parent)


def _seconds_from_nearest_call(waiter: Waiter, calls_sent_at: Sequence[float]) -> float:
    return min((abs(waiter.arrived_at - sent_at) for sent_at in calls_sent_at), default=math.inf)


def _silent_calls(calls: Sequence[TcpSocket], stall_seconds: float, *, oldest_run_seconds: float) -> list[TcpSocket]:
    """Return the silent calls that a stalled run can have sent. Older ones are idle connections of earlier runs."""
    max_age_seconds = oldest_run_seconds + 1  # with a margin of one second
    return [call for call in calls if _is_silent(call, stall_seconds) and call.sent_seconds_ago <= max_age_seconds]


def _is_silent(call: TcpSocket, stall_seconds: float) -> bool:
    """Return whether a call has sent nothing during the stall time, and is not receiving a stream."""
    received_seconds_ago = math.inf if call.received_seconds_ago is None else call.received_seconds_ago
    return call.sent_seconds_ago >= stall_seconds and received_seconds_ago >= min(stall_seconds, _SILENT_SECONDS)


def _awaits_response(call: TcpSocket) -> bool:
    """Return whether a call has received nothing since it last sent data."""
    return call.received_seconds_ago is None or call.received_seconds_ago > call.sent_seconds_ago
