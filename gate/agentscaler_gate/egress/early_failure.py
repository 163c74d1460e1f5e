"""Decides whether a call that is not held may fail before its timeout. Pure: the caller supplies the time.

Question: does the agent handle an *early failure*? While a provider hangs, the gate closes the connection of such a
call at once, so that the agent can fall back without waiting. No response can make an SDK raise its timeout error. A
closed connection raises the base class of that error, which most agents catch. An agent that catches only timeouts
would fail its run, and must get real timeouts.

Invariant: early failures stop for a day as soon as more than about one in ten of them is followed by a failed run.

Example: 12 calls fail early, which earns 12 credits. A run fails just after one of them, which leaves 2. If another run
does so before the credit is back at 10, early failures stop.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Final

SUSPENDED_SECONDS: Final = 86_400.0
"""How long early failures stop. Each new attempt would cost a run, and the agent's code does not change in a pod."""
_REACTION_SECONDS: Final = 1.0
"""A run that fails within this time after an early failure is taken to have failed because of it."""
_RUN_COST: Final = 10
"""The credit that such a run costs. Each call earns 1, so one run in ten may fail for another reason."""
_MAX_CREDIT: Final = 20
"""The most credit that can be saved, which pays for two failed runs. A long good record must not hide a change."""


@dataclass(slots=True)
class EarlyFailures:
    """Stops early failures if runs fail with them."""

    _credit: int = 0
    _failed_at: float = -math.inf
    _suspended_until: float = -math.inf

    def are_allowed(self, now: float) -> bool:
        """Return whether the agent seems to handle early failures."""
        return now >= self._suspended_until

    def call_failed(self, now: float, *, is_retry: bool) -> None:
        """Record an attempt that the gate has ended before its timeout."""
        self._failed_at = now
        if not is_retry:
            self._credit = min(self._credit + 1, _MAX_CREDIT)

    def run_failed(self, now: float) -> None:
        """Record that the agent has answered a run with a server error."""
        if now - self._failed_at < _REACTION_SECONDS:
            self._credit -= _RUN_COST
            if self._credit < 0:
                self._credit = 0
                self._suspended_until = now + SUSPENDED_SECONDS
