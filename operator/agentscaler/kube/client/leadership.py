"""Tracks whether this process may write, and for how long. Every write to the API server checks it."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from typing import Final, Protocol, TypeVar

from agentscaler.kube.client.errors import NotLeader, Unavailable
from agentscaler.kube.client.paths import Access

MARGIN_SECONDS: Final = 0.5
"""Safety margin at the end of a Lease, for clock drift and network latency."""
MIN_WRITE_SECONDS: Final = 1.0
"""A write is not started with less time than this."""
MAX_WRITE_SECONDS: Final = 10.0
TIMED_OUT: Final = frozenset({0, 504})
"""Statuses (0: no response) after which it is unknown whether a write was applied."""

_T = TypeVar("_T")
_CLOCK: Final[int] = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


def boot_seconds() -> float:
    """Return the seconds since boot, including time in suspend, during which a Lease also expires."""
    return time.clock_gettime(_CLOCK)


class Fence(Protocol):
    """Says which leadership a write needs."""

    def of(self, namespace: str) -> Leadership:
        """Return the leadership that covers a namespace."""


class Leadership:
    """Leadership in numbered terms. A write is valid only in the term in which it was decided.

    Any thread may read it and send writes; only one may begin, extend and end terms.
    """

    def __init__(self, clock: Callable[[], float] = boot_seconds, *, within: Leadership | None = None) -> None:
        """Start as a follower.

        Args:
            clock: A monotonic clock, in seconds.
            within: A leadership that must be held as well. Each term ends with the term of `within` in which it began.
        """
        self._clock = clock
        self._within = within
        self._term = 0
        self._outer_term = 0
        self._until = -math.inf
        self._lock = threading.Lock()
        self._sending = 0
        self._in_doubt_until = -math.inf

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
        return self._clock() < self._end()

    @property
    def is_sending(self) -> bool:
        """Whether a write is waiting for its response."""
        return self._sending > 0

    @property
    def is_in_doubt(self) -> bool:
        """Whether the API server may still apply a write that got no response."""
        return self._clock() < self._in_doubt_until

    def of(self, namespace: str) -> Leadership:  # noqa: ARG002 (the signature of Fence)
        """Return this leadership, which covers all namespaces."""
        return self

    def begin(self, until: float) -> None:
        """Begin a new term.

        Args:
            until: The time on the clock at which it ends unless it is extended.
        """
        self._term += 1
        self._outer_term = 0 if self._within is None else self._within.term
        self._until = until

    def extend(self, until: float) -> None:
        """Extend the current term. One that has expired stays ended."""
        if self.is_held:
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
        left = self._end() - self._clock() - MARGIN_SECONDS
        if term != self._term or left < MIN_WRITE_SECONDS:
            raise NotLeader(f"did not {access}: this process does not hold the Lease", access=access)
        return min(left, MAX_WRITE_SECONDS)

    def send(self, write: Callable[[], _T]) -> _T:
        """Run a write in the calling thread, and track it so that the Lease is not released while it may be applied."""
        with self._lock:
            self._sending += 1
        try:
            return write() if self._within is None else self._within.send(write)
        except Unavailable as error:
            if error.status in TIMED_OUT:
                self._in_doubt_until = self._clock() + MAX_WRITE_SECONDS
            raise
        finally:
            with self._lock:
                self._sending -= 1

    def _end(self) -> float:
        if self._within is None:
            return self._until
        outer = self._within._end()  # noqa: SLF001 (the same class)
        return min(self._until, outer) if self._within.term == self._outer_term else -math.inf
