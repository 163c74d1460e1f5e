"""Looks for a better pod for a new run (an agent request), although the run could start in this pod.

This is a part of the shared queue, in which a gate can forward a run to a *peer*, the gate of another pod.

Question: should this run go to a peer before it has waited at all? An *early offer* asks a peer to reserve a worker for
it. The operator sends the gates two settings that make a peer better than this pod:

- `workers.trialConcurrent` is set while the operator tests whether a pod can handle more runs at once. One pod, the
  *scout*, then gets new runs first, until it has that many.
- `workers.preferredConcurrent` is the number of runs that a pod should exceed only if the other pods have reached it
  too. Once this pod has that many runs, a peer with fewer is better.

A pod has *room* if it has a free worker, and fewer runs than the number that applies to it.

Invariant: the run keeps a local worker during the search. If no peer takes it, it starts here without queuing.

Example: pods have 8 workers and prefer 4 runs. This pod has 4 runs when a fifth arrives, and a peer last reported 2.
The gate offers the run to that peer, which accepts only if it still has fewer than 4. If the peer has not replied
within 0.1 s, the run starts here.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections import Counter
from collections.abc import Callable
from typing import Final

from agentscaler_gate.peers.members import Members, Peer, State
from agentscaler_gate.peers.offers import MAX_PAUSE_SECONDS, PEERS_PER_ROUND, Grant, Offers
from agentscaler_gate.peers.protocol import Offer
from agentscaler_gate.peers.scout import Scout
from agentscaler_gate.peers.tasks import Tasks
from agentscaler_runtime import Runtime

SEARCH_SECONDS: Final = 0.1
"""The longest delay of a run, for all of its offers together. It is small compared with a run."""
DECLINED_SECONDS: Final = 1.0
"""How long a peer gets no early offer after it has declined one or has reported enough runs."""


class EarlyOffers:
    """Offers runs that could start in this pod to the scout, and to peers with fewer runs than the preferred number.

    Args:
        runtime: Has this pod's workers and the operator's settings.
        members: The peers, with the number of runs that each has last reported.
        offers: Sends the offers.
        tasks: Owns the background work.
        scout: Tells which pod is the scout.
        search_seconds: The longest delay of a run.
        clock: A monotonic clock, in seconds.
    """

    def __init__(
        self,
        runtime: Runtime,
        members: Members,
        offers: Offers,
        tasks: Tasks,
        scout: Scout,
        *,
        search_seconds: float = SEARCH_SECONDS,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._runtime = runtime
        self._members = members
        self._offers = offers
        self._tasks = tasks
        self._scout = scout
        self._search_seconds = search_seconds
        self._clock = clock
        self._open_offers: Counter[Peer] = Counter()
        """The offers that await a reply. They count as runs of the peer, so that a burst is spread."""
        self._late_peers: set[Peer] = set()
        """The peers that have not replied in time. They get no further offer until that call has ended."""
        self._search_failed_at = -math.inf

    def take_worker(self, client: str = "") -> bool:
        """Return whether a new run should be offered to peers first, and if so, take a local worker for it.

        The caller must then await `search` at once. `client` identifies the run's client if workers are shared fairly.
        """
        workers = self._runtime.settings.workers
        running = self._runtime.running
        scout_id = self._scout_id()
        # The scout keeps its own runs, even beyond the preferred number. It could not reach the tested one otherwise.
        is_scout_with_room = scout_id == self._members.own_id and running < (workers.trial_concurrent or 0)
        if is_scout_with_room:
            return False
        # If no scout wants the run, the only other reason to move it is a peer with fewer runs.
        if self._scout_with_room(scout_id) is None:
            preferred = workers.preferred_concurrent
            has_better_peer = running >= preferred and self._least_loaded_peer(preferred) is not None
            if not has_better_peer:
                return False
        return self._runtime.reserve_worker(client)

    async def search(self, client: str = "", route: str = "") -> Grant | None:
        """Exchange the local worker for one at a peer. If the result is None, the caller still has the local one."""
        keeps_worker = False  # so that the local worker is also released if the client leaves during the search
        try:
            grant = await self._ask_peers(client, route)
            keeps_worker = grant is None
            return grant
        finally:
            if not keeps_worker:
                self._runtime.limiter.release()

    async def _ask_peers(self, client: str, route: str) -> Grant | None:
        """Ask the scout, and then a few of the least loaded peers, until one reserves a worker or time is up.

        `route` is the run's path without its IDs. Peers use it to compare their run durations with this pod's.
        """
        workers = self._runtime.settings.workers
        preferred = workers.preferred_concurrent
        deadline = self._clock() + self._search_seconds
        if (scout := self._scout_with_room(self._scout_id())) is not None:
            terms = Offer(workers.trial_concurrent, client, route=route)
            if (grant := await self._ask(scout, terms, deadline, to_scout=True)) is not None:
                return grant
            # The scout has not replied in time, which has used up the search. Send it no runs for a while.
            if scout in self._late_peers:
                self._scout.pause(scout.id)
                return None
            # The scout has declined. Other peers are better only if this pod is beyond the preferred number of runs.
            # `running` includes the worker that this run has.
            has_room_here = self._runtime.running <= preferred
            if has_room_here:
                return None
        for _ in range(PEERS_PER_ROUND):
            if self._clock() >= deadline or (peer := self._least_loaded_peer(preferred)) is None:
                break
            if (grant := await self._ask(peer, Offer(preferred, client, route=route), deadline)) is not None:
                return grant
            if peer in self._late_peers:  # waiting for it has used up the time
                break
        self._search_failed_at = self._clock()
        return None

    async def _ask(self, peer: Peer, terms: Offer, deadline: float, *, to_scout: bool = False) -> Grant | None:
        """Make one offer. If the peer accepts only after `deadline`, the worker that it has reserved is released."""
        self._open_offers[peer] += 1
        # The call is never canceled, because its result shows the health of the peer.
        offer = self._tasks.start(self._offer(peer, terms, to_scout=to_scout))
        try:
            await asyncio.wait([offer], timeout=deadline - self._clock())
        except asyncio.CancelledError:
            offer.add_done_callback(self._release_unused_grant)
            raise
        if offer.done():
            return _grant_of(offer)
        self._late_peers.add(peer)
        offer.add_done_callback(self._release_unused_grant)
        return None

    async def _offer(self, peer: Peer, terms: Offer, *, to_scout: bool) -> Grant | None:
        """Send an offer, and record the reply, however late it is."""
        try:
            reply = await self._offers.ask(peer, fewer_than=terms.fewer_than, client=terms.client, route=terms.route)
        finally:
            self._open_offers -= Counter([peer])  # this also removes an entry that reaches zero
            self._late_peers.discard(peer)
        if reply is not None and reply.ticket:
            return Grant(peer, reply.ticket, to_scout)
        # The scout's pod is starting or draining, so another pod becomes the scout.
        if to_scout and reply is not None and not reply.accepting:
            self._scout.pass_over(peer.id)
        # Treat the peer as full, even if its reply says that it has a free worker. The reply does not show every reason
        # to decline, such as an open circuit breaker.
        peer.free = False
        return None

    def _scout_id(self) -> str | None:
        """Return the ID of the scout's gate, or None if no pod should take more runs than the others now."""
        return None if self._runtime.settings.workers.trial_concurrent is None else self._scout.current()

    def _scout_with_room(self, scout_id: str | None) -> Peer | None:
        """Return the scout if it is a peer that may take a run."""
        tested_runs = self._runtime.settings.workers.trial_concurrent
        if scout_id is None or tested_runs is None or (peer := self._members.with_id(scout_id)) is None:
            return None
        if peer.state is not State.READY or peer in self._late_peers or not self._offers.is_healthy(peer):
            return None
        has_room = peer.free and peer.runs + self._open_offers[peer] < tested_runs
        # A report of a full scout goes stale, so one offer at a time may test it again.
        may_ask_again = not self._open_offers[peer] and self._clock() >= peer.reported_at + DECLINED_SECONDS
        return peer if has_room or may_ask_again else None

    def _release_unused_grant(self, offer: asyncio.Task[Grant | None]) -> None:
        if (grant := _grant_of(offer)) is not None:
            self._offers.release(grant)

    def _least_loaded_peer(self, preferred: int) -> Peer | None:
        """Return the peer that is most likely to have fewer than `preferred` runs, or None if no offer is worthwhile.

        The gate knows a peer's runs only from its last reply. A peer that had no room then is asked again once that
        reply is `DECLINED_SECONDS` old.

        Example: `preferred` is 4. Peer B reported 1 run and has 2 unanswered offers, so it counts as 3. Peer C reported
        2 runs, and peer D reported 6 two seconds ago, which counts as 4. The result is C.
        """
        now = self._clock()
        # After a failed search, no peer that had no room is asked for a moment. That bounds the rate of offers when all
        # pods are busy, however many peers and runs there are.
        may_ask_again = now >= self._search_failed_at + MAX_PAUSE_SECONDS

        def may_have_room(peer: Peer) -> bool:
            if peer in self._late_peers or not self._offers.is_healthy(peer):
                return False
            if peer.free and peer.runs + self._open_offers[peer] < preferred:
                return True
            # With a stale report, the peer may have no runs at all, but it cannot take more than `preferred` offers.
            is_report_stale = now >= peer.reported_at + DECLINED_SECONDS
            return may_ask_again and is_report_stale and self._open_offers[peer] < preferred

        def rank(peer: Peer) -> tuple[float, float]:
            # All peers that had no room count as having `preferred` runs. The time of the report then decides between
            # them, because the one with the oldest report is the most likely to have room now.
            had_room = peer.free and peer.runs < preferred
            assumed_runs = peer.runs if had_room else preferred
            return assumed_runs + self._open_offers[peer], peer.reported_at

        return min(filter(may_have_room, self._members.ready()), key=rank, default=None)


def _grant_of(offer: asyncio.Task[Grant | None]) -> Grant | None:
    return None if offer.cancelled() or offer.exception() is not None else offer.result()
