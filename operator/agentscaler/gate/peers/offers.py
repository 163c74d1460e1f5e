"""The search for free workers at peers while runs are waiting.

Invariant: a run keeps its place in the local queue until a peer has reserved a worker, so a slow peer delays no run. An
offer names no run, so the rate of declined offers does not depend on the length of the queue.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections import deque
from dataclasses import dataclass
from typing import Final

from agentscaler.gate.peers.link import Link
from agentscaler.gate.peers.members import Members, Peer, State
from agentscaler.gate.peers.metrics import PeerMetrics
from agentscaler.gate.peers.protocol import Call
from agentscaler.gate.peers.tasks import Tasks
from agentscaler_runtime.limiter import WorkerLimiter

PEERS_PER_ROUND: Final = 3
_REPLY_SECONDS: Final = 0.05
"""How long an offer may take before the next peer is asked. A later acceptance is still used."""
_MIN_PAUSE_SECONDS: Final = 0.02
MAX_PAUSE_SECONDS: Final = 0.2


@dataclass(frozen=True, slots=True)
class Grant:
    """A worker that a peer has reserved."""

    peer: Peer
    ticket: str


def pause_seconds(declined_seconds: float) -> float:
    """Return the pause after a round of declined offers. It grows, because offers cannot help if all pods are full."""
    return min(MAX_PAUSE_SECONDS, max(_MIN_PAUSE_SECONDS, declined_seconds / 10))


class Offers:
    """Hands queued runs over to peers. It does nothing while the queue is empty."""

    def __init__(
        self, limiter: WorkerLimiter, members: Members, link: Link, tasks: Tasks, metrics: PeerMetrics
    ) -> None:
        self._limiter = limiter
        self._members = members
        self._link = link
        self._tasks = tasks
        self._metrics = metrics
        self._queued = asyncio.Event()
        self._turns: deque[Peer] = deque()
        self._asked: set[Peer] = set()

    def start(self) -> None:
        """Start the background work."""
        self._limiter.on_movable = self._queued.set
        self._tasks.start(self._keep_offering())

    def prefer(self, peer: Peer) -> None:
        """Ask a peer first, because it is likely to have free workers."""
        if peer in self._turns:
            self._turns.remove(peer)
        self._turns.appendleft(peer)

    def release(self, grant: Grant) -> None:
        """Return a worker that no run will use. The peer ignores this if the run has reached it."""
        if grant.peer.state is State.READY:
            self._tasks.start(self._link.call(grant.peer, Call.RELEASE, grant.ticket))

    async def _keep_offering(self) -> None:
        while True:
            await self._queued.wait()
            accepted_at = time.monotonic()
            while self._limiter.has_movable:
                if await self._round():
                    accepted_at = time.monotonic()
                else:
                    await asyncio.sleep(pause_seconds(time.monotonic() - accepted_at))
            self._queued.clear()

    async def _round(self) -> bool:
        """Ask a few peers, one after the other. Return whether one of them took a run."""
        tried: set[Peer] = set()
        while len(tried) < PEERS_PER_ROUND and self._limiter.has_movable and (peer := self._next(tried)):
            tried.add(peer)
            self._asked.add(peer)
            done, _ = await asyncio.wait([self._tasks.start(self._offer(peer))], timeout=_REPLY_SECONDS)
            if any(each.exception() is None and each.result() for each in done):
                return True
        return False

    def _next(self, tried: set[Peer]) -> Peer | None:
        """Go through the peers in random order, so that a single free one is found within one pass."""
        for _ in range(2):
            while self._turns:
                peer = self._turns.popleft()
                if peer.state is State.READY and peer not in self._asked and peer not in tried:
                    return peer
            ready = self._members.ready()
            self._turns.extend(random.sample(ready, len(ready)))
        return None

    async def _offer(self, peer: Peer) -> bool:
        try:
            reply = await self._link.call(peer, Call.OFFER)
        finally:
            self._asked.discard(peer)
        self._metrics.offers.labels("failed" if reply is None else "accepted" if reply.ticket else "declined").inc()
        if reply is None or not reply.ticket:
            return False
        grant = Grant(peer, reply.ticket)
        if not self._limiter.hand_over(grant):  # a local worker was faster, or the client left
            self.release(grant)
        elif reply.free:
            self.prefer(peer)
        return True
