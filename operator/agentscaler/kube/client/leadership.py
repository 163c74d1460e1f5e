"""Tracks whether this process may write, and for how long. Every write to the API server checks it."""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from typing import Final

from agentscaler.kube.client.errors import NotLeader
from agentscaler.kube.client.paths import Access

MARGIN_SECONDS: Final = 0.5
"""Safety margin at the end of a Lease, for clock drift and network latency."""
MIN_WRITE_SECONDS: Final = 1.0
"""A write is not started with less time than this."""
MAX_WRITE_SECONDS: Final = 10.0

_CLOCK: Final[int] = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


def boot_seconds() -> float:
    """Return the seconds since boot, including time in suspend, during which a Lease also expires."""
    return time.clock_gettime(_CLOCK)


class Leadership:
    """Leadership in numbered terms. A write is valid only in the term in which it was decided.

    Any thread may read it; only one may change it.
    """

    def __init__(self, clock: Callable[[], float] = boot_seconds) -> None:
        """Start as a standby.

        Args:
            clock: A monotonic clock, in seconds.
        """
        self._clock = clock
        self._term = 0
        self._until = -math.inf

    @classmethod
    def without_end(cls) -> Leadership:
        """Return the permanent leadership of a process that runs without leader election."""
        alone = cls()
        alone.begin(math.inf)
        return alone

    @property
    def term(self) -> int:
        """Number of the current or last term."""
        return self._term

    @property
    def is_held(self) -> bool:
        """Whether this process is the leader now."""
        return self._clock() < self._until

    def begin(self, until: float) -> None:
        """Begin a new term.

        Args:
            until: The time on the clock at which it ends unless it is extended.
        """
        self._term += 1
        self._until = until

    def extend(self, until: float) -> None:
        """Extend the current term."""
        self._until = until

    def end(self) -> None:
        """End the current term."""
        self._until = -math.inf

    def budget_seconds(self, term: int, access: Access) -> float:
        """Return the time limit for a write that starts now.

        Args:
            term: The term in which the write was decided.
            access: The operation, for the error message.

        Raises:
            NotLeader: The term has ended, or too little of it is left.
        """
        left = self._until - self._clock() - MARGIN_SECONDS
        if term != self._term or left < MIN_WRITE_SECONDS:
            raise NotLeader(f"did not {access}: this process does not hold the Lease", access=access)
        return min(left, MAX_WRITE_SECONDS)
