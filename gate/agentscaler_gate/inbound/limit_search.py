"""Searches for the agent's own limit on concurrent runs, by testing one supposed limit at a time. No I/O.

Question: at which load does the agent refuse runs?

The *load* is the number of runs that this pod's agent is serving. A *refusal* is a response of 429 or 503 within 2 s.
A quota, a rate limit and an outage also cause refusals, and more pods do not help against them. With those causes, the
agent refuses a run at some load, and serves another at the same or a higher load. With a concurrency limit, it does
not.

The first refusal suggests the limit: the load at that moment. Further refusals at that load earn the limit *credit*. A
run that is served above the limit, or refused below it, is a *counterexample*, and costs credit. `supposed_limit.py`
keeps that score, and decides when the limit is confirmed.

Invariant: a limit whose credit falls below zero is *disproved*. The search drops it, and a refusal suggests a new one.

Example: the agent refuses a run at a load of 10, so the supposed limit is 10, with 1 credit. It then serves 11 runs at
once. That counterexample costs 3 credits, and disproves the limit.
"""

from __future__ import annotations

import math
from collections import deque
from dataclasses import dataclass, field
from typing import Final

from agentscaler_gate.inbound.supposed_limit import SupposedLimit

REFUSAL_SECONDS: Final = 2.0
"""The longest time that a refusal takes. A later 429 or 503 is no refusal, because the run has occupied the agent."""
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
class LimitSearch:
    """Tests one limit at a time. It must get the starts and ends of runs in order of time."""

    brief_seconds: float
    """A shorter request, such as a cache hit, is *brief*. The agent may not count it, so it adds no load here."""
    race_seconds: float
    """The time by which the gate and the agent may disagree about the start or the end of a run."""
    limit: SupposedLimit | None = None
    _load: int = 0
    _unjudged_starts: deque[float] = field(default_factory=deque)
    """The start times of served runs that are younger than `race_seconds`."""
    _recent_ends: deque[float] = field(default_factory=deque)
    """The end times of served runs that can still explain a refusal."""
    _loads_refused_since_last_end: set[int] = field(default_factory=set)
    """The loads at which the agent has refused a run since a served run last ended."""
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
        # A refusal that ends now has started at most `REFUSAL_SECONDS` ago, so earlier ends cannot explain it.
        while self._recent_ends and self._recent_ends[0] < now - REFUSAL_SECONDS - self.race_seconds:
            self._recent_ends.popleft()

    def started(self, run: Ticket) -> None:
        """Record the start of a run, of which it is already known whether it was refused or brief."""
        if run.refused:
            return  # it adds no load, and `ended` judges it
        if run.seconds >= self.brief_seconds:
            self._load += 1
            self._unjudged_starts.append(run.started_at)
        elif self.limit is not None:  # a brief request is no counterexample, but it counts in the test against chance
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
            self._loads_refused_since_last_end.clear()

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
        # A client that retries is refused again and again at the same load. Only the first time changes the credit.
        is_new_evidence = load not in self._loads_refused_since_last_end
        self._loads_refused_since_last_end.add(load)
        if load == 0:  # no concurrency limit explains a refusal by an idle agent
            if is_new_evidence:
                self._disprove(now)
            return
        if limit is not None and load < limit.runs and is_new_evidence:
            self._count_counterexample(limit, now)  # this can drop the limit
        if self.limit is None:
            # The runs that the agent is serving all started below this limit.
            self.limit = SupposedLimit(load, served_below_limit=load)
        if load == self.limit.runs:
            # Each disproved limit makes the test stricter, because one of many attempts would succeed by chance.
            strictness = 1 + math.log1p(self._disproofs_at(now))
            self.limit.count_refusal_when_full(now, strictness, earns_credit=is_new_evidence)

    def _raced_with_ending_runs(self, refused_run: Ticket) -> bool:
        """Return whether the agent may have been full, because it still counted runs that had just ended.

        For example, the limit is 10 and the load is 8. If the last 2 runs ended no earlier than `race_seconds` before
        the refused run started, the agent may still have counted 10. The refusal then proves nothing.
        """
        # Without a supposed limit, a single such run already makes the load unfit to suggest one.
        runs_short_of_full = 1 if self.limit is None else max(self.limit.runs - self._load, 0)
        if not 0 < runs_short_of_full <= len(self._recent_ends):
            return False  # the pod is full anyway, or too few runs have ended to fill it
        return self._recent_ends[-runs_short_of_full] >= refused_run.started_at - self.race_seconds

    def _count_counterexample(self, limit: SupposedLimit, now: float) -> None:
        limit.count_counterexample()
        if limit.is_disproved:
            self._disprove(now)

    def _disprove(self, now: float) -> None:
        self.limit = None
        self._disproofs = self._disproofs_at(now) + 1
        self._disproved_at = now

    def _disproofs_at(self, now: float) -> float:
        return self._disproofs * math.exp((self._disproved_at - now) / _DISPROOF_DECAY_SECONDS)
