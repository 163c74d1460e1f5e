"""Finds the concurrency above which the agent refuses runs. No I/O.

Some agents have a limit of their own on concurrent runs. If the gate has more workers than that, the excess runs fail
instead of waiting in the queue. The gate therefore exports the limit, and the operator uses it as a ceiling.

Question: does the agent have such a limit, and what is it?

A *refusal* is a response of 429 or 503 within 2 s. A quota, a rate limit and an outage also cause refusals, and more
pods do not help against them. With those causes, the agent refuses a run at some load, and serves another at the same
or a higher load. With a concurrency limit, it does not.

The *load* is the number of runs that this pod's agent is serving. It leaves out the runs that the agent is about to
refuse, because a burst or a retrying client adds many of those. The gate therefore evaluates the start of a run only
when it knows whether the run was refused, which takes at most 2 s.

A *search* tests one supposed limit at a time. The first refusal suggests the limit: the load at that moment. The pod is
*full* at that load. Each refusal by a full pod earns the limit one point of *credit*, if a run has ended since the
previous one. A run that is served above the limit, or refused below it, is a *counterexample* and costs three points.

Invariant: the gate reports a limit only after it has earned enough credit, and chance cannot explain why the refusals
fall on a full pod. A limit whose credit falls below zero is *disproved*, and the next refusal suggests a new one.

Example: an agent serves 10 runs and refuses the 11th. Each time that a run ends, it serves one new run and refuses the
next. A limit of 10 needs 3.5 + 8 / 10^2 = 3.58 credits, which the fourth refusal provides. After the fifth, the agent
has served 14 runs below the limit. The chance that 5 random refusals among 19 runs hit exactly those that met a full
pod is 1 in 11,628. That is less than 1 in 10,000, so the gate reports 10.
"""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, NamedTuple


class _TimeScale(NamedTuple):
    """The assumptions of one search for a limit."""

    brief_seconds: float
    """A shorter request is *brief*, and does not count as load."""
    race_seconds: float
    """The time by which the gate and the agent may disagree about the start or the end of a run."""


REFUSAL_SECONDS: Final = 2.0
"""The longest time that a refusal takes. A later 429 or 503 is no refusal, because the run has occupied the agent."""
FORGET_SECONDS: Final = 600.0
"""How long a limit is reported after its last refusal. It bridges a pause in the overload, but a stale limit ends."""
_TIME_SCALES: Final = (
    _TimeScale(brief_seconds=0.02, race_seconds=0.01),
    _TimeScale(brief_seconds=0.15, race_seconds=0.02),
    _TimeScale(brief_seconds=REFUSAL_SECONDS, race_seconds=0.2),
)
"""The assumptions of three searches that run side by side. The first one that has confirmed a limit decides.

An agent may answer some requests, such as cache hits, without counting them toward its limit. They would look like
counterexamples. The gate does not know how long such requests take, so each search ignores those below another
duration.
"""
_MIN_CREDIT: Final = 3.5
"""The credit that every limit needs, which takes four refusals. More would be safer, but each refusal fails a run."""
_SMALL_LIMIT_CREDIT: Final = 8.0
"""The additional credit that a limit of 1 needs. For other limits, it is divided by the square of the limit.

A rate limit resembles a small concurrency limit, because it too refuses a run just after another one has started.
"""
_COUNTEREXAMPLE_PENALTY: Final = 3.0
"""The credit that one counterexample costs. A limit therefore survives rare races, but not regular exceptions."""
_MIN_SURPRISE: Final = math.log(1e4)
"""The least `surprise` that confirms a limit. It stands for a chance of 1 in 10,000 that the pattern is random."""
_DISPROOF_DECAY_SECONDS: Final = 3600.0
"""The time constant with which a search forgets its disproved limits, so that an outage does not count for ever."""


@dataclass(slots=True)
class Ticket:
    """A run between `Refusals.start` and `Refusals.finish`."""

    started_at: float
    seconds: float = math.inf
    """The duration of the run. It is infinite until the run ends."""
    refused: bool = False


@dataclass(slots=True)
class _SupposedLimit:
    """A limit under test, with the evidence since the refusal that suggested it."""

    runs: int
    """The load at which the pod is supposed to be full."""
    credit: float = 0.0
    refused_at: float = -math.inf
    """The time of the last refusal at this load."""
    refused_when_full: int = 0
    refused_below_limit: int = 0
    served_when_full: int = 0
    """Counts only brief requests. A longer run that a full pod serves is a counterexample."""
    served_below_limit: int = 0
    confirmed: bool = False
    """Whether the evidence has been sufficient at some time. It stays true until the limit is dropped."""

    @property
    def surprise(self) -> float:
        """How unlikely it is that the refusals fall on a full pod by chance, as minus the logarithm of that chance.

        Suppose that refusals did not depend on the load. Every choice of the refused runs among all runs would then be
        equally likely. The chance is the share of those choices that give the four observed counts, as in Fisher's
        exact test. For example, there are 11,628 ways to choose 5 of 19 runs, and only one of them picks exactly the 5
        runs that met a full pod. The surprise is then ln(11,628) = 9.4.
        """
        refusals_favor_full_pod = (
            self.refused_when_full * self.served_below_limit > self.refused_below_limit * self.served_when_full
        )
        if not refusals_favor_full_pod:
            return 0.0
        refused = self.refused_when_full + self.refused_below_limit
        served = self.served_when_full + self.served_below_limit
        return (
            _log_arrangements(refused, served)
            - _log_arrangements(self.refused_when_full, self.served_when_full)
            - _log_arrangements(self.refused_below_limit, self.served_below_limit)
        )


def _log_arrangements(refused: int, served: int) -> float:
    """Return the logarithm of the number of ways to choose the refused runs among all runs."""
    return math.lgamma(refused + served + 1) - math.lgamma(refused + 1) - math.lgamma(served + 1)


@dataclass(slots=True)
class _Search:
    """Tests one limit at a time, on one `_TimeScale`. It must get the starts and ends of runs in order of time.

    An *epoch* is the time between the ends of two served runs. Within an epoch, only the first refusal at each load
    changes the credit, because a client that retries adds no new evidence.
    """

    brief_seconds: float
    race_seconds: float
    limit: _SupposedLimit | None = None
    _load: int = 0
    _unjudged_starts: deque[float] = field(default_factory=deque)
    """The start times of served runs that are younger than `race_seconds`."""
    _recent_ends: deque[float] = field(default_factory=deque)
    """The end times of served runs that can still explain a refusal."""
    _loads_refused_in_epoch: set[int] = field(default_factory=set)
    _disproofs: float = 0.0
    """The decayed number of disproved limits, as of `_disproved_at`."""
    _disproved_at: float = -math.inf

    def advance(self, now: float) -> None:
        """Move on to the time `now`, and check whether the runs that started meanwhile were served above the limit.

        A run is checked only `race_seconds` after its start. The agent may already have finished another run whose end
        the gate has not seen yet, and the load would then seem one too high.
        """
        while self._unjudged_starts and self._unjudged_starts[0] + self.race_seconds <= now:
            self._unjudged_starts.popleft()
            if (limit := self.limit) is not None:
                load_without_newer_runs = self._load - len(self._unjudged_starts)
                if load_without_newer_runs <= limit.runs:
                    limit.served_below_limit += 1
                else:
                    self._count_counterexample(limit, now)
        while self._recent_ends and self._recent_ends[0] < now - REFUSAL_SECONDS - self.race_seconds:
            self._recent_ends.popleft()

    def started(self, run: Ticket) -> None:
        """Record the start of a run, of which it is already known whether it was refused or brief."""
        if run.refused:
            return
        if run.seconds >= self.brief_seconds:
            self._load += 1
            self._unjudged_starts.append(run.started_at)
        elif self.limit is not None:
            if self._load >= self.limit.runs:
                self.limit.served_when_full += 1
            else:
                self.limit.served_below_limit += 1

    def ended(self, run: Ticket, now: float) -> None:
        """Record the end of a run."""
        if run.refused:
            self._judge_refusal(run, now)
        elif run.seconds >= self.brief_seconds:
            self._load -= 1
            self._recent_ends.append(now)
            self._loads_refused_in_epoch.clear()

    def _judge_refusal(self, run: Ticket, now: float) -> None:
        """Let a refusal suggest a limit, support the current one, or count against it.

        Example: the supposed limit is 10, with 2 credits. A refusal at a load of 10 raises the credit to 3. A refusal
        at a load of 6 instead lowers it to -1. That disproves the limit, and 6 becomes the new supposed limit.
        """
        load = self._load
        limit = self.limit
        if limit is not None and load < limit.runs:
            limit.refused_below_limit += 1
        if self._raced_with_ending_runs(run):
            return
        is_first_in_epoch = load not in self._loads_refused_in_epoch
        self._loads_refused_in_epoch.add(load)
        if load == 0:  # no concurrency limit explains a refusal by an idle agent
            if is_first_in_epoch:
                self._disprove(now)
            return
        if limit is not None and load < limit.runs and is_first_in_epoch:
            self._count_counterexample(limit, now)  # this can drop the limit
        if self.limit is None:
            self.limit = _SupposedLimit(load, served_below_limit=load)
        if load == self.limit.runs:
            self._support(self.limit, now, earns_credit=is_first_in_epoch)

    def _raced_with_ending_runs(self, refused_run: Ticket) -> bool:
        """Return whether the agent may have been full, because it still counted runs that had just ended.

        For example, the limit is 10 and the load is 8. If the last 2 runs ended no earlier than `race_seconds` before
        the refused run started, the agent may still have counted 10. The refusal then proves nothing.
        """
        runs_short_of_full = 1 if self.limit is None else max(self.limit.runs - self._load, 0)
        if not 0 < runs_short_of_full <= len(self._recent_ends):
            return False
        return self._recent_ends[-runs_short_of_full] >= refused_run.started_at - self.race_seconds

    def _support(self, limit: _SupposedLimit, now: float, *, earns_credit: bool) -> None:
        """Count a refusal at exactly the limit, and confirm the limit if the evidence is now sufficient."""
        limit.refused_when_full += 1
        limit.refused_at = now
        # Each disproved limit makes the test stricter, because one of many attempts would succeed by chance.
        strictness = 1 + math.log1p(self._disproofs_at(now))
        required_credit = strictness * (_MIN_CREDIT + _SMALL_LIMIT_CREDIT / limit.runs**2)
        # Without a cap, an old limit would collect so much credit that it would outlast a change of the agent's
        # configuration. With the cap, a few counterexamples disprove it.
        limit.credit = min(limit.credit + earns_credit, required_credit + _COUNTEREXAMPLE_PENALTY)
        if limit.credit >= required_credit and limit.surprise >= strictness * _MIN_SURPRISE:
            limit.confirmed = True

    def _count_counterexample(self, limit: _SupposedLimit, now: float) -> None:
        limit.credit -= _COUNTEREXAMPLE_PENALTY
        if limit.credit < 0:
            self._disprove(now)

    def _disprove(self, now: float) -> None:
        self.limit = None
        self._disproofs = self._disproofs_at(now) + 1
        self._disproved_at = now

    def _disproofs_at(self, now: float) -> float:
        return self._disproofs * math.exp((self._disproved_at - now) / _DISPROOF_DECAY_SECONDS)


class Refusals:
    """Collects the starts and ends of one agent's runs, and passes them to the searches in order of time.

    Args:
        clock: A monotonic clock, in seconds.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._searches = [_Search(scale.brief_seconds, scale.race_seconds) for scale in _TIME_SCALES]
        self._pending_events: deque[tuple[Ticket, float | None]] = deque()
        """The events that the searches have not seen. A run appears with None at its start, then with its end time."""
        self._advanced_to_event: object = None
        """The event to whose time the searches were last advanced."""

    def start(self) -> Ticket:
        """Record that a run has got a worker."""
        run = Ticket(self._clock())
        self._pending_events.append((run, None))
        return run

    def finish(self, ticket: Ticket, refused: bool) -> None:
        """Record the end of a run. `refused` says whether the agent itself responded with 429 or 503."""
        now = self._clock()
        ticket.seconds = now - ticket.started_at
        ticket.refused = refused and ticket.seconds < REFUSAL_SECONDS
        self._pending_events.append((ticket, now))
        self._process_events(now)

    @property
    def accepted_concurrency(self) -> int | None:
        """The number of concurrent runs above which the agent refuses, or None if no such limit is known."""
        now = self._clock()
        self._process_events(now)
        for search in self._searches:
            limit = search.limit
            if limit is not None and limit.confirmed and now < limit.refused_at + FORGET_SECONDS:
                return limit.runs
        return None

    def _process_events(self, now: float) -> None:
        """Pass the pending events to the searches, up to the start of the first run that can still be refused."""
        while self._pending_events:
            event = self._pending_events[0]
            run, ended_at = event
            if event is not self._advanced_to_event:  # an open run can stay the first event for many calls
                self._advanced_to_event = event
                for search in self._searches:
                    search.advance(run.started_at if ended_at is None else ended_at)
            can_still_be_refused = run.seconds == math.inf and now - run.started_at < REFUSAL_SECONDS
            if can_still_be_refused:
                return
            self._pending_events.popleft()
            for search in self._searches:
                if ended_at is None:
                    search.started(run)
                else:
                    search.ended(run, ended_at)
        for search in self._searches:
            search.advance(now)
