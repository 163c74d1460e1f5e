"""Decides whether the egress proxy may fail a provider call before its timeout. Pure: the caller supplies the time.

This concerns the calls that `spec.gate.neverHold` names. The proxy does not retry them, because the agent has a
fallback of its own. While their provider hangs, the proxy closes the agent's connection at once, so that the agent can
fall back without waiting for its timeout. That is an *early failure*.

Question: does the agent handle an early failure? Its SDK raises a connection error, which is the base class of its
timeout error, and most agents catch that. An agent that catches only timeouts would fail its run (the agent request),
so it must get real timeouts. The gate detects such an agent by runs that fail right after an early failure.

Invariant: early failures stop for a day as soon as more than about one in ten of them is followed by a failed run.

Example: each early failure earns 1 *credit*, and each run that fails right after one costs 10. After 12 early failures
and one failed run, 2 credits are left. If another run fails before the credit is back at 10, early failures stop.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Final

SUSPENDED_SECONDS: Final = 86_400.0
"""How long early failures stop. It is long, as each new try would fail a run, and a pod's code does not change."""
_REACTION_SECONDS: Final = 1.0
"""A run that fails within this time after an early failure is taken to have failed because of it."""
_RUN_COST: Final = 10
"""The credit that such a run costs. Each call earns 1, so one run in ten may fail for another reason."""
_MAX_CREDIT: Final = 20
"""The most credit that can be saved. It pays for two failed runs, so that a long good record cannot hide many more."""


@dataclass(slots=True)
class EarlyFailures:
    """Stops early failures if runs fail with them."""

    _credit: int = 0
    _failed_at: float = -math.inf
    """The time of the latest early failure."""
    _suspended_until: float = -math.inf

    def are_allowed(self, now: float) -> bool:
        """Return whether the agent seems to handle early failures."""
        return now >= self._suspended_until

    def call_failed(self, now: float, *, is_retry: bool) -> None:
        """Record an attempt that the gate has ended before its timeout."""
        self._failed_at = now
        if not is_retry:  # a call can fail its run only once, so its SDK's retries earn no further credit
            self._credit = min(self._credit + 1, _MAX_CREDIT)

    def run_failed(self, now: float) -> None:
        """Record that the agent has answered a run with a server error."""
        if now - self._failed_at < _REACTION_SECONDS:
            self._credit -= _RUN_COST
            if self._credit < 0:
                self._credit = 0
                self._suspended_until = now + SUSPENDED_SECONDS
