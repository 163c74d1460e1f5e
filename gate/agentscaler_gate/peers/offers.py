"""Looks for free workers in other pods while runs (agent requests) are waiting in this pod.

This is the sending side of the shared queue. The gates of the service's other pods are this gate's *peers*. The
*limiter* manages this pod's workers and queue. A queued run is *movable* if it depends on no state in this pod.

Question: which peer can start one of the queued runs now? An *offer* asks one peer to reserve a worker. The gate sends
offers in *rounds* of a few peers. If a peer accepts, the limiter hands it the next queued run that may move.

Invariant: a run keeps its place in the local queue until a peer has reserved a worker, so a slow peer delays no run. An
offer names at most a client and no run, so the rate of declined offers does not depend on the queue's length.

Example: all pods are full. The gate asks 3 peers, pauses for 0.02 s, and asks the next 3. After 1 s of declined offers
the pause is 0.1 s, and from 2 s on it is 0.2 s.
"""

from __future__ import annotations

import asyncio
import logging
import math
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from agentscaler_gate.peers.health import is_success
from agentscaler_gate.peers.link import Link
from agentscaler_gate.peers.members import Members, Peer, State
from agentscaler_gate.peers.metrics import PeerMetrics
from agentscaler_gate.peers.offer_order import OfferOrder
from agentscaler_gate.peers.protocol import Call, Offer, Reply
from agentscaler_gate.peers.tasks import Tasks
from agentscaler_runtime.limiter import WorkerLimiter

PEERS_PER_ROUND: Final = 3
"""The most peers that are asked between two pauses. It bounds the offers of a gate, however large the group is."""
_CLIENTS_PER_PEER: Final = 3
"""The most clients for which one peer is asked in a round. In an outage, a peer with a free worker may decline all."""
_REPLY_SECONDS: Final = 0.05
"""How long an offer may take before the next peer is asked. A later acceptance is still used."""
_MIN_PAUSE_SECONDS: Final = 0.02
"""The pause after the first declined rounds. It is short, because a worker can become free at any moment."""
MAX_PAUSE_SECONDS: Final = 0.2
"""The longest pause between two rounds. A longer one would save calls, but leave a peer's free worker unused."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Grant:
    """A worker that a peer has reserved.

    Attributes:
        peer: The peer.
        ticket: Names the reservation. The gate sends it with the run.
        to_scout: Whether the run moves because the peer is the *scout*, the one pod that tries a higher concurrency.
    """

    peer: Peer
    ticket: str
    to_scout: bool = False


def pause_seconds(declined_seconds: float) -> float:
    """Return the pause after a round of declined offers: a tenth of the time without an acceptance, within bounds.

    The longer the peers have declined, the more likely all pods are full, in which case offers cannot help.
    """
    return min(MAX_PAUSE_SECONDS, max(_MIN_PAUSE_SECONDS, declined_seconds / 10))


class Offers:
    """Hands queued runs over to peers. It does nothing while the queue is empty.

    Args:
        limiter: Has this pod's queue.
        members: The peers.
        link: Sends the offers.
        tasks: Owns the background work.
        metrics: Counts the offers, and the times that a peer got no more offers because its runs failed.
        preferred: Returns the number of runs that a pod should exceed only if the other pods have reached it too.
        longest_run: Returns the seconds that the longest recent run has taken.
        usual: Describes how long the runs of a *route*, a path without its IDs, take in this pod. See `Pace.usual`.
    """

    def __init__(
        self,
        limiter: WorkerLimiter,
        members: Members,
        link: Link,
        tasks: Tasks,
        metrics: PeerMetrics,
        *,
        preferred: Callable[[], float] = lambda: math.inf,
        longest_run: Callable[[], float] = lambda: math.inf,
        usual: Callable[[str], str] = lambda _: "",
    ) -> None:
        self._usual = usual
        self._longest_run = longest_run
        self._limiter = limiter
        self._order = OfferOrder(members, preferred)
        self._link = link
        self._tasks = tasks
        self._metrics = metrics
        self._run_was_queued = asyncio.Event()
        self._awaiting_reply: set[Peer] = set()
        """The peers with an offer in progress. They get no second one meanwhile."""

    def start(self) -> None:
        """Start the background work."""
        self._limiter.on_movable = self._run_was_queued.set
        self._tasks.start(self._keep_offering())

    def prefer(self, peer: Peer) -> None:
        """Ask a peer first, because it is likely to have free workers."""
        self._order.mark_promising(peer)

    def is_healthy(self, peer: Peer) -> bool:
        """Return whether a peer may get offers, which it may not if its runs keep failing or it seems to hang."""
        # The longest run takes time to compute, and matters only while the peer has a run without a response.
        longest_run_seconds = self._longest_run() if peer.health.unanswered else math.inf
        return peer.health.takes_runs(time.monotonic(), longest_run_seconds)

    def sent(self, peer: Peer) -> Callable[[int | None], None]:
        """Record that a run is on its way to a peer.

        Call the result with the status of the response, or with None if the client has left before it.
        """
        health = peer.health
        sent_at = time.monotonic()
        health.unanswered.append(sent_at)

        def answered(status: int | None) -> None:
            health.unanswered.remove(sent_at)
            now = time.monotonic()
            if status is not None and is_success(status):
                health.responded(now)
            # The client has left without a response. That counts against the peer only if the client waited longer than
            # any recent run took. Otherwise the client may just have been impatient.
            elif status is None and now - sent_at > self._longest_run():
                self.ended(peer, succeeded=False)

        return answered

    def ended(self, peer: Peer, succeeded: bool | None) -> None:
        """Record the outcome of a run at a peer. `succeeded` is None if the outcome says nothing about the peer."""
        if succeeded is None:
            return
        has_lost_offers = peer.health.record(succeeded=succeeded, now=time.monotonic())
        if has_lost_offers:
            self._metrics.ejections.inc()
            log.warning("Runs fail in the pod at %s, so it gets no offers for a while.", peer.address)

    async def ask(
        self, peer: Peer, *, fewer_than: int | None = None, client: str = "", route: str = ""
    ) -> Reply | None:
        """Send one offer. With `fewer_than`, the peer accepts only if it has fewer runs."""
        offer = Offer(fewer_than, client, self._limiter.queue.has_batch(client))
        reply = await self._link.call(peer, Call.OFFER, offer.encode(), self._usual(route))
        if reply is None:
            self._metrics.offers.labels("failed").inc()
        else:
            self._metrics.offers.labels("accepted" if reply.ticket else "declined").inc()
        return reply

    def release(self, grant: Grant) -> None:
        """Return a worker that no run will use. The peer ignores this if the run has reached it."""
        if grant.peer.state is State.READY:
            self._tasks.start(self._link.call(grant.peer, Call.RELEASE, grant.ticket))

    async def _keep_offering(self) -> None:
        while True:
            await self._run_was_queued.wait()
            accepted_at = time.monotonic()
            while self._limiter.has_movable:
                if await self._round():
                    accepted_at = time.monotonic()
                else:
                    await asyncio.sleep(pause_seconds(time.monotonic() - accepted_at))
            self._run_was_queued.clear()

    async def _round(self) -> bool:
        """Ask a few peers, one after the other. Return whether one of them took a run."""
        tried: set[Peer] = set()
        while len(tried) < PEERS_PER_ROUND and self._limiter.has_movable and (peer := self._next_peer(tried)):
            tried.add(peer)
            self._awaiting_reply.add(peer)
            self._order.asked(peer)
            # After the timeout, the offer continues in the background while the next peer is asked.
            done, _ = await asyncio.wait([self._tasks.start(self._offer(peer))], timeout=_REPLY_SECONDS)
            if any(offer.exception() is None and offer.result() for offer in done):
                return True
        return False

    def _next_peer(self, tried: set[Peer]) -> Peer | None:
        """Return the peer to ask next, given those that this round has asked."""

        def usable(peer: Peer) -> bool:
            return (
                peer.state is State.READY
                and peer not in self._awaiting_reply
                and peer not in tried
                and self.is_healthy(peer)
            )

        return self._order.next(usable, is_first_try=not tried)

    async def _offer(self, peer: Peer) -> bool:
        """Make an offer to a peer, and hand a run over if it accepts. Return whether it has accepted."""
        try:
            reply, client = await self._ask_for_a_client(peer)
        finally:
            self._awaiting_reply.discard(peer)
        if reply is None or not reply.ticket:
            return False
        grant = Grant(peer, reply.ticket)
        if not self._limiter.hand_over(grant, client):  # a local worker was faster, or the client left
            self.release(grant)
        elif reply.free:  # it has another free worker
            self.prefer(peer)
        return True

    async def _ask_for_a_client(self, peer: Peer) -> tuple[Reply | None, str]:
        """Ask for a worker for the next run's client. Return the last reply, and the client that it is for.

        If the workers are shared fairly between clients, a peer keeps its last worker from a client with many queued
        runs. So if a peer declines although it has a free worker, the gate asks again for another waiting client.
        Without fair sharing, the client is the empty string, and there is one offer.
        """
        asked_for: list[str] = []
        while (waiter := self._limiter.queue.next_movable(without=asked_for)) is not None:
            client = waiter.admission.client
            reply = await self.ask(peer, client=client, route=waiter.admission.route)
            asked_for.append(client)
            declined_despite_free_worker = reply is not None and not reply.ticket and reply.free
            may_accept_another_client = bool(client) and declined_despite_free_worker
            if not may_accept_another_client or len(asked_for) == _CLIENTS_PER_PEER:
                return reply, client
        return None, ""
