"""When the held calls of one target are sent. Pure: the caller supplies the time."""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import Final

MAX_TOKENS, REFILL = 10.0, 0.5
"""A retry costs one token, and each success adds half of one."""
FREE_RETRIES, BLIP_SECONDS = 2, 3.0
"""An SDK would send this many retries after a server error anyway. At first, not even an open breaker delays them."""
PROBE_SECONDS: Final = 1.0
"""Without a token, one call is retried this often. The interval grows while no call succeeds."""
MAX_PROBE_SECONDS, MAX_THROTTLED_PROBE_SECONDS = 5.0, 10.0
"""Probes of a rate limit are rarer, because a provider may count refused calls against the limit."""


@dataclass(eq=False, slots=True)
class Turn:
    """A call's place among the held calls. `failures` counts its failed attempts."""

    arrived_at: float
    due_at: float
    failures: int = 0


@dataclass(slots=True)
class RetryBudget:
    """The retries that one target allows.

    Attributes:
        waiting: The calls that wait for their next attempt.
        is_throttled: Whether the latest failure was a rate limit.
    """

    waiting: set[Turn] = field(default_factory=set)
    is_throttled: bool = False
    _tokens: float = MAX_TOKENS
    _probed_at: float = -math.inf
    _failing_since: float = math.inf

    def succeeded(self, *, ends_outage: bool) -> None:
        """Record a successful attempt. The end of an outage pays for one retry of every held call."""
        earned = len(self.waiting) if ends_outage else 0
        self._tokens = max(self._tokens, min(self._tokens + REFILL, MAX_TOKENS), earned)
        self._failing_since = math.inf

    def failed(self, now: float, *, is_throttled: bool) -> None:
        """Record a failed attempt."""
        self.is_throttled, self._failing_since = is_throttled, min(self._failing_since, now)

    def grants(self, turn: Turn, now: float) -> bool:
        """Return whether a call may be sent now. The first attempts are free, and older calls go first."""
        if now < turn.due_at or turn.failures <= (0 if self.is_throttled else FREE_RETRIES):
            return now >= turn.due_at
        longest = MAX_THROTTLED_PROBE_SECONDS if self.is_throttled else MAX_PROBE_SECONDS
        interval = min(max(PROBE_SECONDS, self._probed_at - self._failing_since), longest)
        places = int(self._tokens) or int(now >= self._probed_at + interval)
        older = (each.due_at <= now and each.arrived_at < turn.arrived_at for each in self.waiting)
        if not places or sum(older) >= places:
            return False
        self._tokens, self._probed_at = self._tokens - (self._tokens >= 1), now
        return True

    def probes(self, turn: Turn, now: float, interval_seconds: float) -> bool:
        """Return whether a call is the next probe of an open breaker.

        The newest of the least tried calls goes first, because the others may fail for a reason of their own.
        """
        if 0 < turn.failures <= FREE_RETRIES and not self.is_throttled and now < self._failing_since + BLIP_SECONDS:
            return now >= turn.due_at
        if now < max(turn.due_at, self._probed_at + interval_seconds):
            return False
        rank = turn.failures, -turn.arrived_at
        if any(each.due_at <= now and (each.failures, -each.arrived_at) < rank for each in self.waiting):
            return False
        self._probed_at = now
        return True
