"""Ends the deadlock of nested runs: the runs that hold all workers wait for runs in a queue.

A pod *stalls* if no run ends and the agent's outgoing calls stay silent. Each time that a stall has lasted long enough,
the gate starts one queued run above the limit. At the bound, it rejects a run instead, but only on evidence of a child.
A pod that is merely full of long calls stalls too, so the fewer signs of a child a run shows, the later the step comes.

A *candidate* is a queued run that arrived after the last stalled run had started. No other run needs a step: each
deadlocked run has a queued descendant that arrived after its start, so the newest of these is a candidate in its pod.

Invariants:
- At most `workers.maxExtraRuns` runs are in flight that this module has started above the limit.
- An extra run takes a worker only in its turn, so a wrong guess delays no other run.
- Until `GUESS_SECONDS`, a pod starts no extra run unless it has seen that runs nest.
- Time alone rejects no run.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Final, Protocol, cast

from prometheus_client import Counter

from agentscaler.gate.transport.socket_diag import TcpSocket
from agentscaler_runtime import RejectReason, Runtime
from agentscaler_runtime.run_queue import Waiter

MIN_STALL_SECONDS: Final = 20.0
"""Runs are overdue after this time, half of the measurement horizon, or twice the longest recent run."""
PROVEN_STALL_SECONDS, PROOF_SECONDS = 1.0, 3600.0
"""An extra run that ends before the ordinary stalled runs shows that runs nest. The first time then applies for the
second, to candidates with a sign."""
GUESS_SECONDS: Final = 600.0
"""The stall after which a pod acts although it has not seen that runs nest. A guess cannot be taken back: the agent
may refuse the run, or let it wait where no peer can take it. Most SDKs of providers end a call within this time."""
GUESS_AGAIN_SECONDS: Final = 1800.0
"""After this time, an extra run needs no other sign. Long runs end, and a deadlock does not."""
REJECT_SECONDS, GIVE_UP_SECONDS = 300.0, 3600.0
"""The stall before the rejection of a known child, and before that of a run with less evidence."""
TICK_SECONDS: Final = 1.0
_SILENT_SECONDS: Final = 5.0
"""A call that has received data within this time is a stream in progress. Heartbeats are usually rarer."""
_CLOCK_ERROR_SECONDS, _TRANSIT_SECONDS = 0.05, 0.1
"""The error of the kernel's timestamps, and how long a request may take from the agent to this queue."""
_RETURN_SECONDS: Final = 2.0
"""How long a request may take to come back to this queue through another pod."""
_BLIND_FACTOR: Final = 4
"""How much longer a stall must last if the connections are unknown."""
_RECENT_RUNS: Final = 100

log = logging.getLogger(__name__)


class _Sign(IntEnum):
    """The best evidence that a queued run is a child."""

    NONE = 0
    PROGRAM = 1
    """It comes from another program than a stalled run, or from that of the last child. Clients differ too."""
    OVERDUE = 2
    """The stalled runs have been in flight for `GUESS_AGAIN_SECONDS`."""
    CALL = 3
    """It arrived just after this pod's agent had sent a request that is still silent."""
    KNOWN = 4
    """It also continues the trace of a stalled run from another program. The runs of a batch can share a trace."""


_JUSTIFIED_EXTRAS: Final = {_Sign.NONE: 1, _Sign.PROGRAM: 2}
"""The most extra runs that a weak sign justifies."""


class Request(Protocol):
    """What shows where a run comes from."""

    @property
    def headers(self) -> Mapping[str, str]:
        """The request headers."""


@dataclass(eq=False, slots=True)
class Tracked:
    """One run. It is the `context` of its admission."""

    request: Request
    is_socket: bool = False
    is_extra: bool = False
    turns: int = 1
    """Above 1 for an extra run: an agent with a pool of its own may first finish the runs that are ahead of it."""
    stalled: bool = False
    """Whether it was overdue when an extra run started. Its duration then says nothing about the service."""

    @property
    def trace(self) -> str:
        """The trace ID of W3C Trace Context, or an empty string."""
        return self.request.headers.get("traceparent", "")[3:35]

    @property
    def program(self) -> str:
        """The client's program."""
        return self.request.headers.get("User-Agent", "")


@dataclass(frozen=True, slots=True)
class _Silence:
    """How many calls had been silent since a moment."""

    calls: int
    since: float

    def lasts(self, calls: Sequence[TcpSocket], now: float) -> bool:
        return sum(_is_silent(each, now - self.since) for each in calls) >= self.calls


class NestedRuns:
    """Watches the runs of one pod.

    Args:
        runtime: Holds the workers and the queue.
        calls: Returns the agent's outgoing connections, or None if they are unknown.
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
        self._calls = calls
        self._clock = clock
        self._runs: dict[Tracked, float] = {}
        """The runs in flight with their start times, oldest first."""
        self._run_seconds: deque[float] = deque(maxlen=_RECENT_RUNS)
        self._moved_at = self._proven_at = -math.inf
        self._seen_at = -math.inf
        """The latest evidence that runs nest. Unlike a proof, it outlasts a deadlock that another pod has ended."""
        self._in_vain = 0
        """The extra runs that have started since the pod last moved. Each run that ends takes one off."""
        self._spent = 0
        """The refused runs and the WebSockets among the extra runs of this stall. They count against the bound."""
        self._child_program: str | None = None
        self._suspects: list[Waiter] | None = None
        """The likely children. None unless it is still open whether the latest extra run was needed."""
        self._silence = _Silence(0, 0.0)
        """The silent calls at the start of the latest extra run."""
        self._doubts_promotion = False
        self._extra_runs = Counter(
            "agent_extra_runs",
            "Runs that were started above the limit, because the runs in flight seemed to wait for them.",
            registry=runtime.metrics.registry,
        )
        runtime.metrics.rejected.labels(RejectReason.DEADLOCK.value)

    def started(self, run: Tracked) -> None:
        """Record that a run has got a worker. Leave out WebSockets, which release theirs when they fall silent."""
        self._runs[run] = self._clock()

    def ended(self, run: Tracked, *, succeeded: bool, refused: bool = False) -> None:
        """Record the end of a run, before it releases its worker. With `refused`, the agent had no room for it."""
        now, started_at = self._clock(), self._runs.pop(run)
        if self._in_vain:
            self._in_vain -= 1
        if succeeded and not run.stalled and not run.is_extra:
            self._run_seconds.append(now - started_at)
        if not run.is_extra and not run.stalled:
            return
        self._moved_at = now
        if refused and not run.stalled:  # it is still open whether an extra run is needed
            self._spent += 1
            return
        self._spent, suspects, self._suspects = 0, self._suspects, None
        if suspects is not None and not run.is_extra:  # it has not needed the extra run
            self._proven_at = -math.inf
            # Another pod may have ended a real deadlock, so the next stall time is this duration and not twice that.
            self._run_seconds.append((now - started_at) / 2)
        elif suspects is not None and succeeded:
            self._proven_at, self._seen_at, self._child_program = now, now, run.program
            self._limiter.queue.promote(suspects)  # otherwise a new parent would take each worker that becomes free
            self._doubts_promotion = bool(suspects)

    async def watch(self) -> None:
        """Call `tick` until canceled."""
        while True:
            await asyncio.sleep(TICK_SECONDS)
            await self.tick()

    async def tick(self) -> None:
        """Take the next step if it is due."""
        await self._check_promotion()
        if not self._limiter.waiting or self._stall_seconds() < self._patience_seconds(_Sign.KNOWN):
            return
        connections = await self._calls()
        if not (runs := self._stalled()):  # one has ended meanwhile
            return
        now, limiter, last_start = self._clock(), self._limiter, self._runs[runs[-1]]
        calls = [each for each in connections or () if each.sent_seconds_ago <= now - self._runs[runs[0]] + 1]
        free = [each for each in limiter.queue if not each.turn.done() and not limiter.holds(each.admission.route)]
        if not (candidates := [each for each in free if each.arrived_at >= last_start]):
            return
        signs = self._signs(free, runs, calls)
        is_harmless = limiter.running < limiter.limit  # the run would only take the spare worker
        if now - last_start < GUESS_SECONDS and not is_harmless and not self._has_seen_nesting(signs, runs):
            return
        head = limiter.queue.next(limiter.holds, is_last=False)
        sent_at = [now - each.sent_seconds_ago for each in calls]  # that of the newest child may not be silent yet
        nests = any(_follows(each, sent_at, _TRANSIT_SECONDS) for each in free)
        ranked = self._likeliest_first(signs, runs, head, nests=nests)
        if not self._may_start_extra():
            if not (children := _evident_children(candidates, runs, calls, now)):
                return
            chosen = next(each for each in ranked if each in children)
        elif now - last_start >= GUESS_AGAIN_SECONDS and all(signs[each] < _Sign.KNOWN for each in candidates):
            chosen = candidates[0]  # the oldest, or new runs could pass the child for ever
            signs[chosen] = _Sign.OVERDUE
        else:
            chosen = next(x for x in ranked if x.arrived_at >= last_start or (x is head and signs[x] < _Sign.CALL))
        patience = self._patience_seconds(signs[chosen])
        silent = len(runs) / _BLIND_FACTOR if connections is None else sum(_is_silent(x, patience) for x in calls)
        # Runs can share a connection, or wait for one. Fewer silent calls therefore only take longer to convince.
        if self._stall_seconds() * min(silent, len(runs)) < patience * len(runs):
            return
        if self._may_start_extra():
            self._start_extra(chosen, runs)
            self._silence = _Silence(sum(_is_silent(each, patience) for each in calls), now - patience)
            # A short run that passes long ones looks like a child too. Runs without a sign must not pass older ones.
            likely = (each for each in ranked[: max(len(calls), len(runs))] if each is not chosen)
            self._suspects = [each for each in likely if signs[each] >= _Sign.CALL]
        else:
            limiter.refuse(chosen, RejectReason.DEADLOCK, TICK_SECONDS)

    async def _check_promotion(self) -> None:
        """Withdraw a promotion if the end of the extra run has answered no call. Then no run has waited for it."""
        if self._doubts_promotion:
            self._doubts_promotion = False
            if self._silence.lasts(await self._calls() or (), self._clock()):
                self._limiter.queue.promote(())

    def _start_extra(self, waiter: Waiter, stalled: Sequence[Tracked]) -> None:
        if not self._is_proven():
            log.warning(
                "All runs have been waiting for outgoing calls for a long time, and may be waiting for queued runs. "
                "One queued run is started above the limit. If the agent calls its own Service, let it call its own "
                "port instead."
            )
        for each in stalled:
            each.stalled = True
        run, limiter = _run(waiter), self._limiter
        run.is_extra, run.turns = True, 1 + limiter.running // limiter.limit
        self._in_vain += not run.is_socket
        self._spent += run.is_socket  # it leaves when it falls silent, and can take a worker again at any time
        self._moved_at = self._clock()
        self._extra_runs.inc()
        limiter.start_early(waiter)

    def _stalled(self) -> list[Tracked]:
        """Return the oldest runs that together keep the queue from moving, or nothing if something else does."""
        limiter = self._limiter
        # Other clients can keep a spare worker busy, while the children of the stalled client cannot get it.
        spare = limiter.queue.keeps_spare and not self._extras()
        needed = max(limiter.limit, limiter.running) - spare
        return list(self._runs)[:needed] if len(self._runs) >= needed else []

    def _stall_seconds(self) -> float:
        runs = self._stalled()
        return self._clock() - max(self._runs[runs[-1]], self._moved_at) if runs else 0.0

    def _patience_seconds(self, sign: _Sign) -> float:
        """Return how long a stall must last before the next step."""
        horizon, longest = self._runtime.settings.measurement.horizon_seconds, max(self._run_seconds, default=0.0)
        usual = max(MIN_STALL_SECONDS, horizon / 2, 2 * longest)
        steps = min(self._in_vain, self._extras()) + self._spent
        if not self._may_start_extra():
            return max(usual, REJECT_SECONDS if sign is _Sign.KNOWN else GIVE_UP_SECONDS)
        if steps >= _JUSTIFIED_EXTRAS.get(sign, math.inf):
            return math.inf  # until the run is overdue
        first = PROVEN_STALL_SECONDS if sign and self._is_proven() else usual
        return min(first * 2.0**steps, max(first, GUESS_AGAIN_SECONDS))  # the earlier steps have not helped

    def _may_start_extra(self) -> bool:
        return self._extras() + self._spent < self._runtime.settings.workers.max_extra_runs

    def _is_proven(self) -> bool:
        return self._clock() < self._proven_at + PROOF_SECONDS

    def _has_seen_nesting(self, signs: Mapping[Waiter, _Sign], runs: Sequence[Tracked]) -> bool:
        if any(each >= _Sign.CALL for each in signs.values()) or _traced_children(signs, runs):
            self._seen_at = self._clock()
        return self._clock() < self._seen_at + PROOF_SECONDS

    def _extras(self) -> int:
        return min(sum(each.is_extra for each in self._runs), max(self._limiter.running - self._limiter.limit, 0))

    def _signs(
        self, waiters: Sequence[Waiter], runs: Sequence[Tracked], calls: Sequence[TcpSocket]
    ) -> dict[Waiter, _Sign]:
        # A connection that sends often, such as that of a telemetry exporter, would match some arrival by chance.
        now, quiet_seconds = self._clock(), self._patience_seconds(_Sign.KNOWN) / 2
        sent_at = [now - each.sent_seconds_ago for each in calls if _is_silent(each, quiet_seconds)]
        programs, root_programs = {each.program for each in runs}, _root_programs(runs)

        def sign(waiter: Waiter) -> _Sign:
            run = _run(waiter)
            program = run.program
            if _follows(waiter, sent_at, _TRANSIT_SECONDS):
                return _Sign.CALL if root_programs.get(run.trace, program) == program else _Sign.KNOWN
            return _Sign.PROGRAM if programs != {program} or program == self._child_program else _Sign.NONE

        return {each: sign(each) for each in waiters}

    def _likeliest_first(
        self, signs: Mapping[Waiter, _Sign], runs: Sequence[Tracked], head: Waiter | None, *, nests: bool
    ) -> list[Waiter]:
        """Sort queued runs. The newest is the deepest in a tree. Without a sign of one, they keep their order."""
        traces, programs = {each.trace for each in runs} - {""}, {each.program for each in runs}

        def likelihood(waiter: Waiter) -> tuple[int, bool, float]:
            run = _run(waiter)
            links = (run.trace in traces) + (signs[waiter] >= _Sign.CALL)
            # If some stalled runs are children themselves, a difference from them would point to a new parent.
            fits = run.program not in programs if self._child_program is None else run.program == self._child_program
            return links, fits, waiter.arrived_at if links or nests else waiter is head

        return sorted(reversed(list(signs)) if nests else signs, key=likelihood, reverse=True)


def _evident_children(
    candidates: Sequence[Waiter], runs: Sequence[Tracked], calls: Sequence[TcpSocket], now: float
) -> list[Waiter]:
    """Return the runs that continue a trace from another program, or else those that follow an unanswered call."""
    traced = _traced_children(candidates, runs)
    if traced and (len(traced) <= len(calls) or not calls):  # each child has a call, unless the calls are unknown
        return traced
    sent_at = [now - each.sent_seconds_ago for each in calls if _awaits_response(each)]
    following = [each for each in candidates if _follows(each, sent_at, _RETURN_SECONDS)]
    return following if len(following) <= len(sent_at) else []  # more runs than calls are a client's burst


def _traced_children(waiters: Iterable[Waiter], runs: Sequence[Tracked]) -> list[Waiter]:
    """Return the queued runs that continue the trace of a stalled run from another program."""
    programs = _root_programs(runs)
    return [x for x in waiters if programs.get(_run(x).trace, _run(x).program) != _run(x).program]


def _root_programs(runs: Sequence[Tracked]) -> dict[str, str]:
    """Return the program of the oldest run of each trace."""
    return {each.trace: each.program for each in reversed(runs) if each.trace}


def _follows(waiter: Waiter, sent_at: Sequence[float], within_seconds: float) -> bool:
    return any(-_CLOCK_ERROR_SECONDS <= waiter.arrived_at - each <= within_seconds for each in sent_at)


def _run(waiter: Waiter) -> Tracked:
    return cast("Tracked", waiter.admission.context)


def _is_silent(call: TcpSocket, seconds: float) -> bool:
    received = math.inf if call.received_seconds_ago is None else call.received_seconds_ago
    return call.sent_seconds_ago >= seconds and received >= min(seconds, _SILENT_SECONDS)


def _awaits_response(call: TcpSocket) -> bool:
    """Return whether a call has had no response for so long that the gate may give up."""
    received = math.inf if call.received_seconds_ago is None else call.received_seconds_ago
    return received > call.sent_seconds_ago >= GIVE_UP_SECONDS
