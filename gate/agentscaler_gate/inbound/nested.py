"""Ends the deadlock that occurs when the runs of a service call that same service.

A *parent* is a run that calls its own Service, for example to start a sub-agent. That request reaches a gate as a new
run, the *child*, which needs a worker of its own. The parent keeps its worker while it waits for the response. If
parents hold all workers, their children stay in the queue and no run can finish.

Question: do the runs that hold all workers wait for runs in the queue, and if so, for which one?

A child looks like any other request, so the gate has to guess from timing. The kernel shows it the agent's outgoing TCP
connections, here named *calls*, and when each of them last sent and received data. The gate then takes these steps:

1. It suspects a deadlock, here named a *stall*, if runs are queued, the runs that hold the workers are all older than
   the *stall time*, and the agent's calls have been silent for that time. The stall time is normally at least 20 s.
2. It starts one queued run above the worker limit, as an *extra run*. It prefers a run that arrived at the moment when
   the agent sent a call, and otherwise takes the newest. The oldest would often be one more parent. It also keeps a
   list of the next most likely children, the *candidates*.
3. If the extra run ends while an older run is still in flight, it has *helped*: it was probably the child of that run.
   The next candidate then starts at once, without another stall time.
4. If no further extra run is allowed and the stall lasts for 11 minutes, the gate rejects a likely child with 503. Its
   parent then gets a response, and can end.

Invariant: no extra run takes the pod more than `workers.maxExtraRuns` above its limit. The operator sets that number,
which is lower if memory is short. Nor does an extra run exceed the concurrency at which the agent is known to refuse
runs.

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
"""The shortest stall time. The stall time is twice the duration of the longest recent run, but at least this.

A lower value would end a deadlock sooner, but start more needless extra runs in a pod that is merely full.
"""
MAX_STALL_SECONDS: Final = 120.0
"""The longest stall time, if a queued run arrived at the moment of a call and so is probably a child.

Without this cap, one recent run of an hour would let a deadlock last for two hours. If no queued run arrived at the
moment of a call, the evidence is weaker, and the cap does not apply. The gate also forgets its candidates if it has not
used them for this time.
"""
REPEAT_SECONDS: Final = 2.0
"""The stall time while the gate still has candidates from an earlier stall.

An extra run can be a parent itself, and stall again. This short time saves a full stall time for each level of nesting.
It doubles with each run above the limit, so that a wrong guess does not start many extra runs in quick succession.
"""
_MAX_DOUBLINGS: Final = 4
"""How often `REPEAT_SECONDS` can double, which gives at most 32 seconds."""
REJECT_SECONDS: Final = 660.0
"""The shortest stall after which the gate rejects a run.

A long call to a model is silent too, and looks like a stall. The SDKs of most providers end such a call with a timeout
before this time has passed.
"""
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
    """The factor by which the gate multiplies the run's timeout.

    It is above 1 for an extra run. An agent with a fixed pool of threads may start that run only after the runs ahead
    of it. For example, the third run in a pod with 2 workers gets twice the timeout.
    """


@dataclass(frozen=True, slots=True)
class _Candidates:
    """The queued runs that could be children of the stalled runs."""

    likeliest_first: list[Waiter]
    """All queued runs that may start, by how close their arrival was to a call. In a tie, the newest is first."""
    newer: list[Waiter]
    """Those that arrived after all stalled runs had started, in the order of the queue.

    A child arrives after its parent has started. In a deadlock, the child of the newest parent is therefore such a run
    in some pod. A pod without one leaves it to the other pods to end the deadlock.
    """
    matching: list[Waiter]
    """Those of `newer` that arrived within `_TRANSIT_SECONDS` of a call, the newest first."""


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
        """The WebSockets that have started as extra runs since a regular run last ended.

        An idle WebSocket releases its worker, but can become active at any time. It therefore still counts as an extra
        run.
        """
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
        """Record the end of a run, before it releases its worker, and learn from it whether the stall was a deadlock.

        `refused` says that the agent responded with 429 or 503, and so had no room for the run.
        """
        now = self._clock()
        started_at = self._started_at.pop(run)
        if not run.is_extra:
            self._extra_sockets = 0
        elif refused:
            self._refused_at = now

        # A child ends before its parent. An extra run that ends before an older run was therefore probably a child.
        has_helped = run.is_extra and bool(self._next_extra_runs) and self._has_run_older_than(started_at)
        if has_helped:
            self._helped_at = now
            if succeeded:
                self._replace_ending_extra_run()
            return

        # A run that was in flight when an extra run helped may have spent most of its time in the deadlock. Its
        # duration would lengthen the stall time, and its end does not show that the stall was harmless.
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
        """Start the next candidate in place of an extra run that is ending.

        Do nothing if another extra run is in flight. That run may be a parent too, and its child would need the room.
        """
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
        """Return the start times of the runs that block the queue, oldest first, if all are older than the stall time.

        Return an empty list if one of them is younger, or if they do not fill the workers.
        """
        limiter = self._limiter
        blocking_runs = max(limiter.limit, limiter.running)
        # A fair queue can keep the last worker from a client with many queued runs, so that other clients can use it.
        # That client's children cannot get this worker, so its parents are deadlocked although they hold one worker
        # fewer than the limit. The runs of other clients on the last worker must not count as progress.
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
        """Start an extra run or reject a child, if the agent's calls confirm the stall.

        Old runs alone prove no deadlock, because they may just be slow. A parent also has a silent call. The gate
        therefore multiplies the duration of the stall by a *weight*, the number of silent calls per stalled run, and
        acts when the product reaches the stall time.

        Example: 2 runs have held both workers since 0 s, a newer run is queued, and the stall time is 20 s.

        - With 2 silent calls, the weight is 1. An extra run starts as soon as both have been silent for 20 s.
        - With 1 silent call, the weight is 1/2, and the extra run starts at 40 s.
        - With no silent call, for example because both calls stream tokens, the weight is 0 and nothing happens.
        - If the gate cannot list the calls (`calls` is None), the weight is 1/4, and the extra run starts at 80 s.
        """
        starts = self._starts_of_stalled_runs()
        if not starts:  # a run has ended while the gate was listing the calls
            return
        now = self._clock()
        stall_seconds = self._stall_seconds()
        uncapped_stall_seconds = self._stall_seconds(maximum=math.inf)
        newest_start = starts[-1]
        silent_calls = _silent_calls(calls or (), stall_seconds, oldest_run_seconds=now - starts[0])

        # Two parents can share one connection, or one can wait for a free connection. Fewer silent calls than runs
        # therefore only delay the response, and do not rule out a deadlock.
        weight = 1 / _UNKNOWN_CALLS_FACTOR if calls is None else min(len(silent_calls) / len(starts), 1)
        # The stall began when the newest of these runs started. It begins again whenever the gate responds to it.
        weighted_seconds = (now - max(newest_start, self._stalled_at)) * weight

        candidates = self._rank_candidates([now - call.sent_seconds_ago for call in calls or ()], newest_start)
        if self._has_room_for_extra_run(self._limiter.running):
            # A run that arrived at the moment of a call is good evidence, so `MAX_STALL_SECONDS` caps the wait.
            required_seconds = stall_seconds if candidates.matching else uncapped_stall_seconds
            if candidates.newer and weighted_seconds >= required_seconds:
                self._stalled_at = now
                first = candidates.matching[0] if candidates.matching else candidates.newer[-1]
                # Each stalled run may have a child, so keep that many candidates for the time after `first`.
                self._next_extra_runs = [first, *candidates.likeliest_first[: len(starts)]]
                self._start_next_extra_run()
        elif weighted_seconds >= max(REJECT_SECONDS, uncapped_stall_seconds):
            # No extra run is allowed, and the stall has lasted very long. Only a rejection can end it.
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
        # Each child has a call of its own. If more runs match than there are calls, they are probably a burst from an
        # outside client that arrived at that moment by chance, and none is rejected.
        are_plausible = 0 < len(children) <= len(unanswered_sent_at)
        # Rejecting a real child answers its parent's call or ends the parent, and either changes this state. If the
        # state is the same as at the last rejection, that guess was wrong, so the gate does not fail another run.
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
        """Return whether a run is still queued, and is not being kept there because its model provider is failing."""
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
        # When a regular worker becomes free, either the extra run takes it over, or the oldest queued run gets it.
        # Normally the extra run keeps its place in the order of arrival (`in_turn`), so that a wrong guess delays no
        # older run. But if an extra run has helped a parent that is still in flight, the deadlock was real. The extra
        # run then takes the next free worker, because the oldest queued run would probably be another parent.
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
