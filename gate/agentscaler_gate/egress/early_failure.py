"""Whether a call that is not held may fail before its timeout. Pure: the caller supplies the time."""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import Final

SUSPENDED_SECONDS: Final = 86_400.0
"""Each new attempt would cost a run, and the agent's code does not change while its pod runs."""
_REACTION_SECONDS: Final = 1.0
_RUN_COST, _MAX_CREDIT = 10, 20
"""One run in ten may fail for another reason."""


@dataclass(slots=True)
class EarlyFailures:
    """Stops early failures if runs fail with them.

    No response makes an SDK raise its timeout error. A closed connection raises the base class of that error, which
    most agents catch. An agent that catches only timeouts must get real ones.
    """

    _credit: int = 0
    _failed_at: float = -math.inf
    _suspended_until: float = -math.inf

    def are_allowed(self, now: float) -> bool:
        """Return whether the agent seems to handle early failures."""
        return now >= self._suspended_until

    def call_failed(self, now: float, *, is_retry: bool) -> None:
        """Record an attempt that the gate has ended before its timeout."""
        self._failed_at, self._credit = now, min(self._credit + (not is_retry), _MAX_CREDIT)

    def run_failed(self, now: float) -> None:
        """Record that the agent has answered a run with a server error."""
        if now - self._failed_at < _REACTION_SECONDS:
            self._credit -= _RUN_COST
            if self._credit < 0:
                self._credit, self._suspended_until = 0, now + SUSPENDED_SECONDS
