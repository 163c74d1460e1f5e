"""Lets quick requests pass the runs of a pod. No I/O.

The *lane* is a few places beside the workers. It is open only while there are runs to pass, so the workers alone limit
a service whose requests are all quick. A request of a kind that is not known to be quick can get a place as a *guess*,
because a pod's first stop or approval is likely to come when the pod is full.

Invariant: a request keeps its place until it ends or has a worker. Wrong guesses of any sort therefore exceed the limit
by at most `places`. The last place is for a kind without a request in the agent, so kinds that turn slow leave it
free.

A connection of a kind that falls idle at once needs no place, because the messages of open connections have no limit
either. Its bound is `CONNECTIONS_PER_SAMPLE` times the square of `SAMPLES` for each kind.
"""

import math
import time
from collections import deque
from collections.abc import Callable, Collection
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

from cachetools import LRUCache

from agentscaler_runtime.kinds import QUICK_SECONDS, Kind
from agentscaler_runtime.signature import Signature

MAX_KINDS: Final = 1024
MIN_PLACES: Final = 3
"""A pod that has no room for another run still has to serve stops and quick tools."""
CONNECTIONS_PER_SAMPLE: Final = 8
"""How many connections can open at once after one was measured. One idle tab says little about a burst, and several
say much, so the bound grows with the square of their number."""
FAMILY_GUESSES: Final = 2
"""The most guesses for one family of kinds, so that endless new names leave a guess for the first stop."""
PAUSE_SECONDS, REFUSED_GUESS_SECONDS = 30.0, 600.0
"""How long a kind waits for workers after the agent has refused a quick request or a guess above the limit."""
REFUSED_GUESSES: Final = 2
"""All guesses pause after this many refusals, because each of those runs would have succeeded in its turn."""


class Phase(Enum):
    """Where a request is."""

    ABSENT = auto()
    """It has not arrived, is waiting for its client's upload, or has ended."""
    WAITING = auto()
    PASSING = auto()
    """It is in the agent, but is no run."""
    RUNNING = auto()


@dataclass(eq=False, slots=True)
class Timed:
    """One request whose duration is measured.

    Attributes:
        lane: The lane of its pod.
        kind: Its kind.
        client: The client that has sent it, if that is known.
        status: The agent's status code. Set it only if the request is complete, or its connection has fallen idle.
        on_run: Called with True when it becomes a run, and with False when it no longer is one.
        phase: Where it is.
        started_at: When the agent began to execute it.
        is_guess: Whether it got a place although its kind was not known to be quick.
        was_run: Whether it has been a run. It then counts in the metrics of runs.
        is_counted: Whether its arrival as a run has been counted.
    """

    lane: "QuickLane"
    kind: Kind
    client: str = ""
    status: int | None = None
    on_run: Callable[[bool], None] | None = None
    phase: Phase = Phase.ABSENT
    started_at: float = 0.0
    is_guess: bool = False
    was_run: bool = False
    is_counted: bool = False

    @property
    def expects_place(self) -> bool:
        """Whether it waits for a place rather than for a worker."""
        return self.lane.expects_place(self.kind)


class QuickLane:
    """The kinds and the places of one process.

    Args:
        workers: Returns the limit on concurrent runs.
        runs_elsewhere: Returns whether another process of the pod has long runs.
        clock: A monotonic clock, in seconds.

    Attributes:
        extra_runs: The value of `workers.maxExtraRuns`.
        untimed_runs: The number of runs without a kind, such as the active periods of open WebSockets.
        own_runs: The start times of those that the program has started itself, oldest first.
    """

    def __init__(
        self,
        workers: Callable[[], int],
        runs_elsewhere: Callable[[], bool] = lambda: False,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.extra_runs = self.untimed_runs = 0
        self.own_runs: list[float] = []
        self._workers = workers
        self._runs_elsewhere = runs_elsewhere
        self._clock = clock
        self.kinds: LRUCache[int, Kind] = LRUCache(MAX_KINDS)
        self._present: dict[Kind, None] = {}
        """The kinds that have a waiting or running request."""
        self._young: dict[Timed, None] = {}
        """The requests in the agent that are not overdue."""
        self._placed: set[Timed] = set()
        self._refused_until = deque([-math.inf] * REFUSED_GUESSES, maxlen=REFUSED_GUESSES)

    @property
    def places(self) -> int:
        """The number of places."""
        return max(self.extra_runs + 1, MIN_PLACES)

    @property
    def waiting(self) -> int:
        """The number of requests that wait for a place rather than for a worker."""
        # A copy, because a metrics server may read from another thread.
        return sum(each.waiting for each in list(self._present) if each.waiting and self.expects_place(each))

    @property
    def waiting_beside_runs(self) -> int:
        """The number of waiting requests that take no room from the runs in the queue."""
        return sum(x.waiting for x in self._present if x.waiting and (x.may_fall_idle or self.expects_place(x)))

    @property
    def is_passing(self) -> bool:
        """Whether a request has a place and has not become a run."""
        return any(each.phase is Phase.PASSING for each in self._placed)

    def request(self, signature: Signature, client: str = "") -> Timed:
        """Return a new request of a kind."""
        try:
            kind = self.kinds[signature.key]
        except KeyError:
            kind = self.kinds[signature.key] = Kind(signature)
        return Timed(self, kind, client)

    def admits_upload(self, kind: Kind) -> bool:
        """Return whether a completed upload may pass, even a long one. It can occupy a thread that runs wait for."""
        few = sum(each.kind is kind for each in self._placed) < FAMILY_GUESSES
        return self.admits(kind) or (few and len(self._placed) < self.places - 1)

    def admits(self, kind: Kind) -> bool:
        """Return whether a request may pass now."""
        if kind.signature.can_idle and kind.is_quick:
            return kind.running < CONNECTIONS_PER_SAMPLE * len(kind.seconds) ** 2 and self._clock() >= kind.paused_until
        if not self._is_open_to(kind) or len(self._placed) >= self.places - bool(kind.running):
            return False
        return kind.is_quick or (not kind.running and self._may_guess(kind, self._placed))

    def is_control(self, kind: Kind) -> bool:
        """Return whether a kind is quick, has runs to pass, and opens no lasting connection."""
        return self._is_open_to(kind) and kind.is_quick and not kind.signature.can_idle

    def expects_place(self, kind: Kind) -> bool:
        """Return whether the waiting requests of a kind will pass if those in the lane turn out to be quick."""
        if not self._is_open_to(kind):
            return False
        if not kind.is_quick:
            wrong = [each for each in list(self._placed) if each.phase is Phase.RUNNING]
            return len(wrong) < self.places and self._may_guess(kind, wrong)
        # If quick requests have most of the workers too, they wait for each other, and the pod needs help.
        return 2 * sum(x.phase is Phase.RUNNING and x.kind.is_quick for x in list(self._young)) <= self._workers()

    def admitted_kinds(self) -> set[Kind]:
        """Return the kinds of which a waiting request may pass now."""
        return {each for each in self._present if each.waiting and self.admits(each)}

    def share(self, request: Timed) -> int:
        """Return how much of the lane a request's client and kind have. The request with the least goes first."""
        return sum((each.client == request.client) + (each.kind is request.kind) for each in self._placed)

    def move(self, request: Timed, phase: Phase) -> None:
        """Record that a request waits, starts or leaves."""
        kind, before = request.kind, request.phase
        if before is Phase.WAITING:
            kind.waiting -= 1
        elif before is not Phase.ABSENT:
            kind.running -= 1
            kind.overdue -= request not in self._young
            self._young.pop(request, None)
            self._placed.discard(request)
        if phase is Phase.WAITING:
            kind.waiting += 1
        elif phase is not Phase.ABSENT:
            kind.running += 1
            request.started_at, self._young[request] = self._clock(), None
        if phase is Phase.PASSING:
            request.is_guess = not kind.is_quick
            if request.is_guess or not kind.signature.can_idle:
                self._placed.add(request)
        if kind.waiting or kind.running:
            self._present[kind] = None
        else:
            self._present.pop(kind, None)
        _enter(request, phase)

    def expire(self) -> list[Timed]:
        """Note the requests that have become overdue. Return those that were passing, which are runs from now on."""
        now, passing = self._clock(), []
        for each in [x for x in self._young if x.kind.work_seconds(now - x.started_at) >= QUICK_SECONDS]:
            del self._young[each]
            each.kind.overdue += 1
            if each.phase is Phase.PASSING:
                _enter(each, Phase.RUNNING)
                passing.append(each)
        return passing

    def got_worker(self, request: Timed) -> None:
        """Free the place of a request that has turned out to be a run."""
        self._placed.discard(request)

    def learn(self, request: Timed, *, is_full: bool) -> None:
        """Record the result of a request that is about to leave the agent. `is_full` says that no worker is free."""
        now, kind, status = self._clock(), request.kind, request.status
        seconds = kind.work_seconds(now - request.started_at)
        if seconds >= QUICK_SECONDS or (status is not None and status < 400):  # a quick error proves nothing
            kind.record(seconds)
        elif status in (429, 503) and is_full and request.phase is Phase.PASSING:
            kind.paused_until = now + (REFUSED_GUESS_SECONDS if request.is_guess else PAUSE_SECONDS)
            if request.is_guess:
                self._refused_until.append(kind.paused_until)

    def _is_open_to(self, kind: Kind) -> bool:
        has_runs = self._has_untimed_runs(kind) or self._runs_elsewhere() or self._has_other_runs(kind)
        return bool(has_runs) and self._clock() >= kind.paused_until

    def _has_untimed_runs(self, kind: Kind) -> bool:
        # A program's own runs can be short, so only an overdue one is worth a guess above the limit.
        if self.untimed_runs > (0 if kind.is_quick else len(self.own_runs)):
            return True
        return any(self._clock() - each >= QUICK_SECONDS for each in self.own_runs[:1])

    def _has_other_runs(self, kind: Kind) -> bool:
        if len(self._present) == (kind in self._present):
            return False
        return any(each is not kind and each.keeps_workers for each in list(self._present))

    def _may_guess(self, kind: Kind, placed: Collection[Timed]) -> bool:
        guesses = [each.kind.signature.family for each in placed if each.is_guess]
        if not kind.may_be_quick or self._clock() < self._refused_until[0]:
            return False
        most = max(self.extra_runs, 0 if kind.signature.has_prompt else 1)  # a likely run needs room for one
        return len(guesses) < most and guesses.count(kind.signature.family) < FAMILY_GUESSES


def _enter(request: Timed, phase: Phase) -> None:
    was_run, is_run = request.phase is Phase.RUNNING, phase is Phase.RUNNING
    request.phase = phase
    if was_run != is_run and request.on_run is not None:
        request.on_run(is_run)
