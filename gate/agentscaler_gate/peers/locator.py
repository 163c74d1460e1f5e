"""The search for the pod that owns a session, and the choice of a pod for a new one.

Invariant: a session is treated as unowned only after every ready peer has denied it, and no peer is in doubt.
All gates then choose the same pod for it, so concurrent first requests meet.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections import OrderedDict
from collections.abc import Callable, Iterable
from typing import Final

from agentscaler_gate.peers.link import CALL_SECONDS, Link
from agentscaler_gate.peers.members import Members, Peer, State
from agentscaler_gate.peers.protocol import Call, Reply, digest
from agentscaler_gate.peers.sessions import Session, Sessions, SessionType
from agentscaler_gate.peers.tasks import Tasks

HOLD_SECONDS: Final = 20.0
"""How long requests wait for a peer in doubt. It outlasts the doubt about a peer that refuses connections."""
_MAX_REMEMBERED: Final = 10_000
_MAX_CALLS: Final = 32
_POLL_SECONDS: Final = 0.1
_NEW_SESSION_PEERS: Final = 3
_NEW_SESSION_SECONDS: Final = 0.25


class OwnerSilentError(Exception):
    """A pod that may own a session does not respond, but it may come back."""


def place(session: Session, gates: Iterable[str]) -> str:
    """Choose one of the gate IDs by rendezvous hashing. Gates with slightly different lists mostly agree."""
    return max(gates, key=lambda each: digest(each + session), default="")


class Locator:
    """Finds the pods of sessions. `accepting` returns whether this pod would take a new session."""

    def __init__(
        self, sessions: Sessions, members: Members, link: Link, tasks: Tasks, accepting: Callable[[], bool]
    ) -> None:
        self._sessions = sessions
        self._members = members
        self._link = link
        self._tasks = tasks
        self._accepting = accepting
        self._owners: OrderedDict[Session, str] = OrderedDict()
        self._calls = asyncio.Semaphore(_MAX_CALLS)

    def remember(self, session: Session, peer: Peer) -> None:
        """Record the owner of a session."""
        self._owners[session] = peer.id
        self._owners.move_to_end(session)
        if len(self._owners) > _MAX_REMEMBERED:
            self._owners.popitem(last=False)

    async def locate(self, session: Session) -> Peer | None:
        """Return the peer that must get a request of a session, or None for this pod.

        Raises:
            OwnerSilentError: A peer that may own the session has not responded for as long as a request waits.
        """
        replies: dict[Peer, Reply] = {}
        until = time.monotonic() + HOLD_SECONDS
        while not self._sessions.owns(session):
            now = time.monotonic()
            owner = self._members.with_id(self._owners.get(session, ""))
            if owner is not None and owner.state is State.READY:
                self._owners.move_to_end(session)
                return owner
            if now >= until:
                raise OwnerSilentError
            if owner is not None and owner.in_doubt(now):
                await asyncio.sleep(_POLL_SECONDS)
            elif unasked := [each for each in self._members.ready() if each not in replies]:
                await self._ask(unasked, session, replies, enough=_confirms)
                for peer in [peer for peer, reply in replies.items() if _confirms(reply)]:
                    self.remember(session, peer)
            elif self._members.complete and (earlier := self._earlier_owners(session, replies)):
                return self._choose(session, earlier)
            elif (
                session.kind != SessionType.HANDLE and self._in_doubt()
            ):  # no pod claims a handle, so none needs to wait
                await self._wait_for_news(until)
                replies.clear()
            else:
                return self._unowned(session, replies)
        return None

    async def better_pod(self) -> Peer | None:
        """Return a peer for a session that the agent has yet to create, when this pod is full or cannot take it."""
        ready = [each for each in self._members.ready() if each.health.takes_runs(time.monotonic())]
        # A pod that is only full can keep the session. One that is about to stop would lose it, so it looks longer.
        count, seconds = (_NEW_SESSION_PEERS, _NEW_SESSION_SECONDS) if self._accepting() else (len(ready), CALL_SECONDS)
        sampled = random.sample(ready, min(len(ready), count))
        replies: dict[Peer, Reply] = {}
        await self._ask(sampled, "", replies, enough=lambda reply: reply.free, seconds=seconds)
        usable = [peer for peer, reply in replies.items() if reply.free]
        if not usable and not self._accepting():
            usable = [peer for peer, reply in replies.items() if reply.accepting]
        return random.choice(usable) if usable else None  # noqa: S311 (it only spreads load)

    def _unowned(self, session: Session, replies: dict[Peer, Reply]) -> Peer | None:
        self._owners.pop(session, None)
        if session.kind != SessionType.CUSTOM:
            return None  # the agent's own 404 tells the client to start a new session
        gates: dict[str, Peer | None] = {self._members.own_id: None} if self._accepting() else {}
        gates |= {peer.id: peer for peer, reply in replies.items() if reply.accepting and peer.state is State.READY}
        return self._choose(session, gates)

    def _earlier_owners(self, session: Session, replies: dict[Peer, Reply]) -> dict[str, Peer | None]:
        gates: dict[str, Peer | None] = {self._members.own_id: None} if self._sessions.is_unconfirmed(session) else {}
        return gates | {peer.id: peer for peer, reply in replies.items() if reply.owns and peer.state is State.READY}

    def _choose(self, session: Session, gates: dict[str, Peer | None]) -> Peer | None:
        chosen = gates.get(place(session, gates))
        if chosen is not None:
            self.remember(session, chosen)
        return chosen

    def _in_doubt(self) -> set[Peer | None]:
        """Return the peers in doubt. None stands for those that this gate has yet to meet."""
        now = time.monotonic()
        peers: set[Peer | None] = {each for each in self._members if each.in_doubt(now)}
        return peers if self._members.complete else peers | {None}

    async def _wait_for_news(self, until: float) -> None:
        before = self._in_doubt()
        while self._in_doubt() >= before and time.monotonic() < until:  # noqa: ASYNC110 (doubt also ends with time)
            await asyncio.sleep(_POLL_SECONDS)

    async def _ask(
        self,
        peers: Iterable[Peer],
        subject: str,
        replies: dict[Peer, Reply],
        *,
        enough: Callable[[Reply], bool],
        seconds: float | None = None,
    ) -> None:
        """Add the peers' replies to `replies`, until one is enough or all calls have ended."""
        wanted = True

        async def ask(peer: Peer) -> bool:
            async with self._calls:
                if (
                    wanted
                    and peer.state is State.READY
                    and (reply := await self._link.call(peer, Call.LOCATE, subject))
                ):
                    replies[peer] = reply
                    return enough(reply)
            return False

        # Calls in progress are not canceled: their results show the health of the peers, and keep connections open.
        try:
            for each in asyncio.as_completed([self._tasks.start(ask(peer)) for peer in peers], timeout=seconds):
                if await each:
                    return
        except TimeoutError:
            return
        finally:
            wanted = False


def _confirms(reply: Reply) -> bool:
    return reply.owns and not reply.unconfirmed
