"""Decides when the held calls to one model are sent again. Pure: the caller supplies the time.

A call is *held* while the gate's egress proxy keeps the agent waiting and retries the call, instead of returning the
provider's error. In an outage, many calls are held at once. If failures persist, the model's circuit breaker *opens*.

Question: may this call be retried now, without adding to the provider's overload?

After a server error, a call's first two retries are *free*. Any other retry costs a *token*, which has nothing to do
with a model's tokens, and successful calls earn tokens. Without a token, or while the breaker is open, only an
occasional call is sent as a *probe*, to find out whether the provider works again.

Invariant: while no call succeeds, the retries beyond each call's free ones are at most the saved tokens and the probes,
however many calls are held.

Example: 30 calls have used their free retries, and the budget has 10 tokens. The 10 oldest are retried. If they fail,
one call at a time follows, at intervals that grow to 5 s. When a probe succeeds, all waiting calls get a token.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import Final

MAX_TOKENS: Final = 10.0
"""The most tokens that ordinary successes save up. It bounds the burst of retries when an outage begins."""
REFILL: Final = 0.5
"""The tokens that one success earns. In the long run, there is thus one paid retry for every two successes."""
FREE_RETRIES: Final = 2
"""The retries of each call after a server error that need no token. An SDK would send this many anyway."""
BLIP_SECONDS: Final = 3.0
"""For this long after failures begin, not even an open breaker delays the free retries, as an outage can be brief."""
PROBE_SECONDS: Final = 1.0
"""The shortest time between two probes. The interval grows with the duration of the failures."""
MAX_PROBE_SECONDS: Final = 5.0
"""The longest time between two probes in an outage, and so the longest delay before the gate sees a recovery."""
MAX_THROTTLED_PROBE_SECONDS: Final = 10.0
"""The same for a rate limit. It is longer, because a provider may count refused calls against the limit."""


@dataclass(eq=False, slots=True)
class Turn:
    """One held call, as the budget sees it when it chooses which call goes next."""

    arrived_at: float
    due_at: float
    """The earliest time for its next attempt."""
    failures: int = 0
    """The number of its failed attempts."""


@dataclass(slots=True)
class RetryBudget:
    """The retries of the calls to one model with one credential.

    Attributes:
        waiting: The calls that wait for their next attempt.
        is_throttled: Whether the latest failure was a rate limit.
    """

    waiting: set[Turn] = field(default_factory=set)
    is_throttled: bool = False
    _tokens: float = MAX_TOKENS
    _granted_at: float = -math.inf
    """When the budget last let a call through, with a token or as a probe."""
    _failing_since: float = math.inf
    """The time of the first failure since the last success, or infinity."""

    def succeeded(self, *, ends_outage: bool) -> None:
        """Record a successful attempt. The end of an outage pays for one retry of every held call."""
        refilled = min(self._tokens + REFILL, MAX_TOKENS)
        for_held_calls = len(self.waiting) if ends_outage else 0
        # After an outage, there can be more than `MAX_TOKENS`. A later success must not cut them back to that maximum.
        self._tokens = max(self._tokens, refilled, for_held_calls)
        self._failing_since = math.inf

    def failed(self, now: float, *, is_throttled: bool) -> None:
        """Record a failed attempt."""
        self.is_throttled = is_throttled
        self._failing_since = min(self._failing_since, now)

    def grants(self, turn: Turn, now: float) -> bool:
        """Return whether a call may be sent now while the breaker is closed, and charge it. Older calls go first.

        Example: there are 2 tokens, and 5 calls without free retries are due. A call is sent only if fewer than 2 of
        the due calls are older, so the two oldest get the tokens.
        """
        if now < turn.due_at:
            return False
        # Under a rate limit, no retry is free, because a provider may count refused calls against the limit.
        free_retries = 0 if self.is_throttled else FREE_RETRIES
        if turn.failures <= free_retries:  # this includes every first attempt
            return True
        allowed_calls = int(self._tokens)
        # Without a token, one call is sent as a probe in each interval.
        if not allowed_calls:
            if now < self._granted_at + self._probe_interval_seconds():
                return False
            allowed_calls = 1
        older_due_calls = sum(other.due_at <= now and other.arrived_at < turn.arrived_at for other in self.waiting)
        if older_due_calls >= allowed_calls:
            return False
        if self._tokens >= 1:  # otherwise the call is a probe
            self._tokens -= 1
        self._granted_at = now
        return True

    def _probe_interval_seconds(self) -> float:
        """Return the time from the last probe to the next one.

        It equals the time for which calls had been failing at the last probe, so it doubles until it reaches its
        maximum. In an outage that begins at 0 s, probes follow at about 1, 2, 4, 8, 13 and 18 s.
        """
        longest_seconds = MAX_THROTTLED_PROBE_SECONDS if self.is_throttled else MAX_PROBE_SECONDS
        return min(max(PROBE_SECONDS, self._granted_at - self._failing_since), longest_seconds)

    def probes(self, turn: Turn, now: float, interval_seconds: float) -> bool:
        """Return whether a call may be sent now while the breaker is open, and record it as the probe.

        The probe is the call with the fewest failures, and among those the newest. A call that has failed often may
        have a fault of its own, so its failure would not show whether the provider has recovered.
        """
        has_free_retry = 0 < turn.failures <= FREE_RETRIES and not self.is_throttled
        if has_free_retry and now < self._failing_since + BLIP_SECONDS:
            return now >= turn.due_at  # the outage may be brief, so the retry does not wait for a probe
        if now < max(turn.due_at, self._granted_at + interval_seconds):
            return False
        rank = _probe_rank(turn)
        if any(other.due_at <= now and _probe_rank(other) < rank for other in self.waiting):
            return False
        self._granted_at = now
        return True


def _probe_rank(turn: Turn) -> tuple[int, float]:
    """Return a sort key by which the best probe comes first."""
    return turn.failures, -turn.arrived_at
