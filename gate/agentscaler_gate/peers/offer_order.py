"""Chooses which peer, the gate of another pod, is asked next for a free worker. No I/O.

With the shared queue, a gate whose pod is full *offers* its queued runs (agent requests) to one peer after another.

Question: which peer is the most likely to accept? First come the *promising* peers, which have just become ready, or
had another free worker when they last accepted a run. All others take turns in a random order, the *rotation*.

Invariant: the rotation reaches every usable peer once in each pass, so a single free peer is found within one pass.

Example: a new pod D becomes ready while pods A, B and C are full. D is promising, so it gets the next offer, and the
following ones for as long as it has another free worker. After that, the offers go to all four in turn.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable

from agentscaler_gate.peers.members import Members, Peer, State


class OfferOrder:
    """The order in which peers get offers.

    Args:
        members: The peers.
        preferred_runs: Returns the number of runs that a pod should exceed only if the other pods have reached it too.
    """

    def __init__(self, members: Members, preferred_runs: Callable[[], float]) -> None:
        self._members = members
        self._preferred_runs = preferred_runs
        self._rotation: deque[Peer] = deque()
        """The peers that are left in the current pass."""
        self._promising: list[Peer] = []
        """The promising peers, with the latest addition first."""

    def mark_promising(self, peer: Peer) -> None:
        """Ask a peer before the others, until it has got one offer."""
        others = [other for other in self._promising if other is not peer and other.state is State.READY]
        self._promising = [peer, *others]

    def asked(self, peer: Peer) -> None:
        """Record that a peer gets an offer. Only its reply can make it promising again."""
        if peer in self._promising:
            self._promising.remove(peer)

    def next(self, usable: Callable[[Peer], bool], *, is_first_try: bool) -> Peer | None:
        """Return the peer to ask next, or None if no peer is usable.

        `is_first_try` says that no peer has been asked yet in this attempt to place a run.
        """
        least_loaded = min(filter(usable, self._promising), key=lambda peer: peer.runs, default=None)
        # If even the least loaded promising peer has the preferred number of runs, a peer in the rotation may have
        # fewer. That peer gets the first try, and the promising one gets the next.
        if least_loaded is not None and (not is_first_try or least_loaded.runs < self._preferred_runs()):
            return least_loaded
        return self._next_in_rotation(lambda peer: usable(peer) and peer not in self._promising) or least_loaded

    def _next_in_rotation(self, usable: Callable[[Peer], bool]) -> Peer | None:
        for _ in range(2):  # the rest of the current pass, and then a new one
            while self._rotation:
                if usable(peer := self._rotation.popleft()):
                    return peer
            ready = self._members.ready()
            self._rotation.extend(random.sample(ready, len(ready)))
        return None
