"""The parts of the shared queue, combined for the inbound proxy."""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Sequence
from typing import Final, Self

from agentscaler.gate.peers.discovery import Discovery
from agentscaler.gate.peers.drain import Obligations
from agentscaler.gate.peers.early_offers import EarlyOffers
from agentscaler.gate.peers.endpoint import Endpoint
from agentscaler.gate.peers.link import Link
from agentscaler.gate.peers.locator import Locator
from agentscaler.gate.peers.members import Members, Peer, State
from agentscaler.gate.peers.metrics import PeerMetrics
from agentscaler.gate.peers.offers import Offers
from agentscaler.gate.peers.protocol import Forwarded, Reply, digest
from agentscaler.gate.peers.readiness import Readiness
from agentscaler.gate.peers.reservations import Reservations
from agentscaler.gate.peers.sessions import Session, Sessions
from agentscaler.gate.peers.tasks import Tasks
from agentscaler.gate.transport.address import Address
from agentscaler.gate.transport.agent import Agent
from agentscaler_runtime import Runtime
from agentscaler_runtime.json_rpc import Message
from agentscaler_runtime.limiter import Admission

_POLL_SECONDS: Final = 0.1


class Group:
    """This gate as a member of a group. Use it as an async context manager.

    Args:
        listed: The value of `--peers`.
        port: The port on which this gate accepts runs.
        runtime: Holds the workers and the queue.
        agent: The agent of this pod.
        sessions: The sessions of this pod.
        session_drain_seconds: How long a drain waits for sessions at most.
    """

    def __init__(
        self,
        listed: Sequence[Address],
        port: int,
        runtime: Runtime,
        agent: Agent,
        sessions: Sessions,
        *,
        session_drain_seconds: float,
    ) -> None:
        key = secrets.token_hex(32)
        self._runtime = runtime
        self._agent = agent
        self._members = members = Members(digest(key))
        self._tasks = tasks = Tasks()
        self._reservations = Reservations(runtime)
        self.readiness = Readiness()
        self.link = link = Link(key, members)
        self.discovery = discovery = Discovery(listed, port, members, link, tasks)
        self.endpoint = Endpoint(members, discovery, self._reservations, sessions, self._status)
        self.locator = Locator(sessions, members, link, tasks, self._accepting)
        self.obligations = Obligations(sessions, session_drain_seconds, lambda: runtime.draining_since)
        self.metrics = PeerMetrics(runtime.metrics.registry, members, lambda: discovery.failing)
        self.metrics.forwarded_runs.set_function(lambda: self.obligations.forwarded_runs)
        self.offers = Offers(
            runtime.limiter,
            members,
            link,
            tasks,
            self.metrics,
            preferred=lambda: runtime.settings.workers.preferred_concurrent,
        )
        self.early_offers = EarlyOffers(runtime, members, self.offers, tasks)
        link.on_change = self._changed

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._tasks.stop()
        await self.link.close()

    def start(self) -> None:
        """Contact the peers. The gate must be listening, because they call back."""
        self.discovery.start()
        self.offers.start()

    @property
    def is_free(self) -> bool:
        """Whether a new run would find a worker in this pod."""
        limiter = self._runtime.limiter
        return self._accepting() and not limiter.waiting and limiter.running < limiter.limit

    async def destination(self, session: Session | None, messages: Sequence[Message]) -> Peer | None:
        """Return the peer that gets a client's request without waiting in this gate's queue, if there is one.

        Raises:
            OwnerSilentError: The pod of the session does not respond.
        """
        if session is not None:
            return await self.locator.locate(session)
        # A session stays where it is created, and `initialize` is never queued, so it could not be offered later.
        if len(messages) == 1 and messages[0].method == "initialize" and not self.is_free:
            return await self.locator.better_pod()
        return None

    def receive_run(self, forwarded: Forwarded) -> Admission:
        """Return the admission of a run from a peer. The caller must pass it to `Runtime.run` without delay."""
        self.metrics.runs.labels("received").inc()
        return Admission(forwarded.waited_seconds, reserved=self._reservations.claim(forwarded.ticket))

    async def wait_drained(self) -> None:
        """Wait until a drain has ended the runs of this pod, its forwarded runs and the use of its sessions."""
        while True:
            await self._runtime.wait_drained()
            if not self.obligations.pending():
                return
            await asyncio.sleep(_POLL_SECONDS)

    def _accepting(self) -> bool:
        return self._runtime.ready and self._agent.listens and self.readiness.ready

    def _status(self) -> Reply:
        runs = self._runtime.running + self._runtime.limiter.waiting
        return Reply(self._members.own_id, accepting=self._accepting(), free=self.is_free, runs=runs)

    def _changed(self, peer: Peer) -> None:
        self.discovery.wake()
        if peer.state is State.READY:
            self.offers.prefer(peer)
