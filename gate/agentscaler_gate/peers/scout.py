"""The choice of the scout: the one pod that takes new runs first, up to `workers.trialConcurrent`. No I/O.

Every gate ranks the same IDs by the same hash, so the gates agree without messages. If their lists or clocks differ,
two pods are scouts for a moment. Each still checks its own number of runs before it accepts an offer.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from functools import lru_cache
from typing import Final

from agentscaler_gate.peers.members import Members
from agentscaler_gate.peers.protocol import digest

PAUSE_SECONDS: Final = 5.0
"""How long a gate leaves the scout alone after a bad experience."""


class Scout:
    """One gate's view of the scout.

    Args:
        members: The group.
        term_seconds: Returns how long one pod stays the scout.
        accepting: Returns whether this gate's own pod is ready and not draining.
        clock: A monotonic clock, in seconds.
        wall_clock: The Unix time, which the gates have in common.
    """

    def __init__(
        self,
        members: Members,
        term_seconds: Callable[[], float],
        accepting: Callable[[], bool],
        clock: Callable[[], float] = time.monotonic,
        wall_clock: Callable[[], float] = time.time,
    ) -> None:
        self._members = members
        self._term_seconds = term_seconds
        self._accepting = accepting
        self._clock = clock
        self._wall_clock = wall_clock
        self._paused_until = -math.inf
        self._absent_until: dict[str, float] = {}

    def current(self) -> str | None:
        """Return the ID of the scout, which can be this gate's own, or None if no pod should try more now."""
        now = self._clock()
        members = self._members
        if now < self._paused_until:
            return None
        self._absent_until = {gate: until for gate, until in self._absent_until.items() if now < until}
        gates = [each.id for each in members.ready() if not each.leaving]
        gates += [members.own_id] if self._accepting() else []
        term = math.floor(self._wall_clock() / self._term_seconds())
        present = (gate for gate in gates if gate not in self._absent_until)
        return min(present, key=lambda gate: _rank(gate, term), default=None)

    def pass_over(self, gate: str) -> None:
        """Let the next pod be the scout for a while, because this one is starting or draining."""
        self._absent_until[gate] = self._clock() + PAUSE_SECONDS

    def pause(self, gate: str) -> None:
        """Leave `gate` alone for a while if it is the scout. No pod replaces it, because its load may be the cause."""
        if gate == self.current():
            self._paused_until = self._clock() + PAUSE_SECONDS


@lru_cache(maxsize=2048)
def _rank(gate: str, term: int) -> str:
    return digest(f"{term} {gate}")
