"""Sends the *hellos* with which a gate finds out whether its peers, the gates of the service's other pods, respond.

The reply to a hello identifies the gate at an address, and says whether that gate knows the sender. If it does, the
peer is *ready*. `members` records each result, and sets the time of the next hello to a peer that is not ready.

Question: which hellos must be sent now? Those whose time has come, and one per second to a ready peer, so that the gate
notices a failure even if it has nothing else to send.

Invariant: a peer has at most one hello in progress.

Example: a gate has 10 ready peers, and one that is unreachable. Each ready peer gets a hello about every 10 s. The
unreachable one gets hellos after growing pauses, and finally every 5 s.
"""

from __future__ import annotations

import asyncio
import math
import time
from contextlib import suppress
from typing import Final

from agentscaler_gate.peers.link import Link
from agentscaler_gate.peers.members import Members, Peer
from agentscaler_gate.peers.protocol import Call
from agentscaler_gate.peers.tasks import Tasks

_HEALTH_CHECK_SECONDS: Final = 1.0
"""One ready peer gets a hello in this time, so the cost for a gate does not grow with the number of peers."""
_MAX_HELLOS: Final = 16
"""The most hellos in progress. A starting gate with many peers would otherwise not read the replies in time."""


class Hellos:
    """Sends each hello when it is due.

    Args:
        port: The port on which this gate accepts runs. A hello names it, so that the peer can call back.
        members: The peers.
        link: Sends the hellos, and records their results in `members`.
        tasks: Owns the background work.
    """

    def __init__(self, port: int, members: Members, link: Link, tasks: Tasks) -> None:
        self._own_id_and_port = f"{members.own_id} {port}"
        self._members = members
        self._link = link
        self._tasks = tasks
        self._wake = asyncio.Event()
        self._awaiting_reply: set[Peer] = set()

    def wake(self) -> None:
        """Make `keep_sending` look again which hellos are due. Call this after a peer was added or has changed."""
        self._wake.set()

    async def keep_sending(self) -> None:
        """Send the hellos until canceled."""
        health_check_at = 0.0
        while True:
            self._wake.clear()
            now = time.monotonic()
            if now >= health_check_at:
                health_check_at = now + _HEALTH_CHECK_SECONDS
                self._schedule_health_check()
            next_due_at = self._send_due(now)
            with suppress(TimeoutError):
                async with asyncio.timeout(min(health_check_at, next_due_at) - now):
                    await self._wake.wait()

    def _schedule_health_check(self) -> None:
        """Schedule a hello to the ready peer whose last one was longest ago."""
        if ready := self._members.ready():
            min(ready, key=lambda peer: peer.last_hello_at).send_hello_soon()

    def _send_due(self, now: float) -> float:
        """Send the hellos that are due, the most overdue first. Return when the next one is due."""
        next_due_at = math.inf
        for peer in sorted(self._members, key=lambda member: member.next_hello_at):
            # A skipped peer needs no timer, because the end of any hello wakes the loop.
            if peer in self._awaiting_reply or len(self._awaiting_reply) >= _MAX_HELLOS:
                continue
            if peer.next_hello_at <= now:
                self._awaiting_reply.add(peer)
                peer.last_hello_at = now
                peer.next_hello_at = math.inf  # the result schedules the next one
                self._tasks.start(self._send(peer))
            next_due_at = min(next_due_at, peer.next_hello_at)
        return next_due_at

    async def _send(self, peer: Peer) -> None:
        try:
            await self._link.call(peer, Call.HELLO, self._own_id_and_port)
        finally:
            self._awaiting_reply.discard(peer)
            self.wake()
