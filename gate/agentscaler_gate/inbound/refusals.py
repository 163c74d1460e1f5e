"""Finds the concurrency above which the agent refuses runs. No I/O.

Some agents have a limit of their own on concurrent runs. If the gate has more workers than that, the excess runs fail
instead of waiting in the queue. The gate therefore exports the limit, and the operator uses it as a ceiling.

Question: does the agent have such a limit, and what is it?

A *refusal* is a response of 429 or 503 within 2 s. A *search* (`limit_search.py`) compares each refusal with the number
of runs that the agent was serving at that moment. That number must leave out the runs that the agent is about to
refuse, because a burst or a retrying client adds many of those. This module therefore delays each start of a run until
it knows whether the run was refused, which takes at most 2 s. Later starts and ends wait behind it.

Invariant: the searches see all starts and ends in order of time.

Example: run A starts at 0 s. Run B starts at 0.5 s and is refused at 0.6 s. At 2 s, A is still open, so the agent is
serving it. Only then do the searches learn that A started, and that B was refused while the agent served one run.
"""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from agentscaler_gate.inbound.limit_search import REFUSAL_SECONDS, LimitSearch, Ticket


class _TimeScale(NamedTuple):
    """The assumptions of one search for a limit."""

    brief_seconds: float
    """A shorter request is *brief*, and does not count among the runs that the agent is serving."""
    race_seconds: float
    """The time by which the gate and the agent may disagree about the start or the end of a run."""


FORGET_SECONDS: Final = 600.0
"""How long a limit is reported after its last refusal. It bridges a pause in the overload, but a stale limit ends."""
_TIME_SCALES: Final = (
    _TimeScale(brief_seconds=0.02, race_seconds=0.01),
    _TimeScale(brief_seconds=0.15, race_seconds=0.02),
    _TimeScale(brief_seconds=REFUSAL_SECONDS, race_seconds=0.2),
)
"""The assumptions of three searches that run side by side. The first one that has confirmed a limit decides.

An agent may answer some requests, such as cache hits, without counting them toward its limit. They would seem to
disprove the limit. The gate does not know how long such requests take, so each search ignores those below another
duration.
"""


class Refusals:
    """Collects the starts and ends of one agent's runs, and passes them to the searches in order of time.

    Args:
        clock: A monotonic clock, in seconds.
    """

    def __init__(self, clock: Callable[[], float] = time.monotonic) -> None:
        self._clock = clock
        self._searches = [LimitSearch(scale.brief_seconds, scale.race_seconds) for scale in _TIME_SCALES]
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
            # A run that is still open can stay the first event for many calls. Advancing to it once is enough.
            if event is not self._advanced_to_event:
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
