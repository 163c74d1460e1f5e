"""Chooses the *scout*: the one pod that tries a higher concurrency than the others. No I/O.

To find out whether a pod can handle more runs (agent requests) at once, the operator sets `workers.trialConcurrent`.
The gates then send new runs to the scout first, until it has that many. If that is too much, only one pod is slow.

The scout is chosen again for each *term*, a fixed period of the wall clock. Every gate hashes the term's number with
the ID of each gate, and takes the lowest hash, so the gates agree without messages. If their lists of gates or their
clocks differ, two pods are scouts for a moment. Each still checks its own number of runs before it accepts another.

Example: with terms of 60 s, the Unix times 600 to 659 are term 10. If pod B has the lowest hash for 10, it is the scout
in that minute. If B is draining, the pod with the next lowest hash takes its place.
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
"""How long a gate sends the scout no extra runs after it has refused a run, replied late, or was not ready."""
_CACHED_RANKS: Final = 2_048
"""The most hashes that are cached. Each gate needs one for each term."""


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
        """The IDs of the gates that cannot be the scout for now, with the time at which that ends."""

    def current(self) -> str | None:
        """Return the ID of the scout, which can be this gate's own, or None if no pod should try more now."""
        now = self._clock()
        members = self._members
        if now < self._paused_until:
            return None
        self._absent_until = {gate: until for gate, until in self._absent_until.items() if now < until}
        gates = [peer.id for peer in members.ready() if not peer.leaving]
        if self._accepting():
            gates.append(members.own_id)
        term = math.floor(self._wall_clock() / self._term_seconds())
        present = (gate for gate in gates if gate not in self._absent_until)
        return min(present, key=lambda gate: _rank(gate, term), default=None)

    def pass_over(self, gate: str) -> None:
        """Let the next pod be the scout for a while, because this one is starting or draining."""
        self._absent_until[gate] = self._clock() + PAUSE_SECONDS

    def pause(self, gate: str) -> None:
        """Use no scout for a while, if `gate` is the scout and has refused a run or replied late.

        No other pod takes its place, because the higher concurrency may be the cause.
        """
        if gate == self.current():
            self._paused_until = self._clock() + PAUSE_SECONDS


@lru_cache(maxsize=_CACHED_RANKS)
def _rank(gate: str, term: int) -> str:
    """Return a gate's hash for a term. It is cached, because each new run needs the hashes of all gates."""
    return digest(f"{term} {gate}")
