"""The peers of a gate and their health. Pure: the caller supplies the time.

Invariant: a peer is ready only if its last response showed that both gates list each other. Only ready peers get
offers, and only IDs that were learned at a listed address are trusted. A peer that is not ready but may own sessions is
*in doubt*, for a bounded time.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from enum import Enum, StrEnum, auto
from typing import Final

from agentscaler_gate.peers.health import Health
from agentscaler_gate.peers.protocol import Reply
from agentscaler_gate.transport.address import Address

UNLISTED_SECONDS: Final = 60.0
"""How long a healthy peer is kept after DNS last returned it. DNS servers cache different answers for up to 30 s."""
LOST_SECONDS: Final = 60.0
"""How long a silent peer stays in doubt."""
RESTART_SECONDS: Final = 15.0
"""The same for a peer that refuses connections or has left DNS. The kubelet restarts a container within this time."""
_FIRST_RETRY_SECONDS: Final = 0.1
_MAX_RETRY_SECONDS: Final = 5.0
_INCOMPATIBLE_RETRY_SECONDS: Final = 30.0
"""Longer, because each hello to an older gate reaches its agent."""


class State(StrEnum):
    """The `state` label of `agent_peers`."""

    PENDING = "pending"
    READY = "ready"
    UNREACHABLE = "unreachable"
    INCOMPATIBLE = "incompatible"


class Failure(Enum):
    """Why a call has no reply."""

    GONE = auto()
    """Nothing listens at the address."""
    SILENT = auto()
    """The call timed out or was cut off. The peer may still be alive."""
    FOREIGN = auto()
    """The response is not from a gate that shares its queue."""


@dataclass(eq=False, slots=True)
class Peer:
    """One listed address.

    Attributes:
        address: Its IP address and port.
        listed_at: When the list last contained it.
        listed: Whether the latest list contains it.
        in_list: Whether any complete list has contained it. DNS may not show a new pod yet.
        id: The ID of the gate that last responded there, or an empty string.
        state: The result of the last call.
        doubt_until: Until when it may own sessions although it cannot be asked.
        leaving: Whether it has announced that its agent stops.
        health: The results of the runs that it took from this gate's queue.
        check_at: When the next hello is due.
        checked_at: When the last hello was sent.
        failures: Number of calls in a row that did not show it ready.
        runs: The number of runs that it last reported.
        free: Whether it had a free worker then. A new gate is assumed to be idle.
        reported_at: When it last reported its runs.
    """

    address: Address
    listed_at: float
    listed: bool = True
    in_list: bool = False
    id: str = ""
    state: State = State.PENDING
    doubt_until: float = -math.inf
    leaving: bool = False
    health: Health = field(default_factory=Health)
    check_at: float = -math.inf
    checked_at: float = -math.inf
    failures: int = 0
    runs: int = 0
    free: bool = True
    reported_at: float = -math.inf

    def check_soon(self) -> None:
        """Bring the next hello forward. Anyone can cause this, so hellos keep a minimum distance."""
        self.check_at = min(self.check_at, self.checked_at + _FIRST_RETRY_SECONDS)

    def in_doubt(self, now: float) -> bool:
        """Return whether the peer may own sessions although it cannot be asked."""
        return now < self.doubt_until and not self.leaving


class Members:
    """All peers. The gate's own address is recognized by its ID and left out.

    Attributes:
        complete: Whether the gate has met the peers that were there before it. Later ones own no session at first.
    """

    def __init__(self, own_id: str) -> None:
        self.own_id = own_id
        self.complete = False
        self._peers: dict[Address, Peer] = {}
        self._own: set[Address] = set()

    def __iter__(self) -> Iterator[Peer]:
        return iter(list(self._peers.values()))

    @property
    def has_own_address(self) -> bool:
        """Whether the list has contained this gate, which shows that it is not older than the pod."""
        return bool(self._own)

    def ready(self) -> list[Peer]:
        """Return the peers that share with this gate."""
        return [each for each in self._peers.values() if each.state is State.READY]

    def at(self, address: Address) -> Peer | None:
        """Return the peer at an address."""
        return self._peers.get(address)

    def with_id(self, gate: str) -> Peer | None:
        """Return the peer with an ID."""
        return next((each for each in self._peers.values() if gate and each.id == gate), None)

    def add(self, address: Address, now: float) -> None:
        """Record that an address belongs to the group."""
        if address not in self._own:
            doubt_until = -math.inf if self.complete else now + LOST_SECONDS
            peer = self._peers.setdefault(address, Peer(address, now, doubt_until=doubt_until))
            peer.listed, peer.listed_at = True, now

    def replace(self, addresses: Collection[Address], now: float) -> None:
        """Apply a complete list. A peer that is missing from it stays for a while if it still responds."""
        for address in addresses:
            self.add(address, now)
        for peer in self:
            if peer.address in addresses:
                peer.in_list = True
                continue
            if peer.listed:
                peer.listed = False
                peer.check_soon()
            gone = peer.state in {State.UNREACHABLE, State.INCOMPATIBLE}
            if gone:
                peer.doubt_until = min(peer.doubt_until, now + RESTART_SECONDS)
            if (gone and not peer.in_doubt(now)) or now - peer.listed_at > UNLISTED_SECONDS:
                self._remove(peer)

    def record(self, peer: Peer, result: Reply | Failure, now: float) -> None:
        """Update a peer with the result of a call."""
        if self._peers.get(peer.address) is not peer:
            return
        if peer.state is State.READY:
            peer.doubt_until = now + LOST_SECONDS  # unless the result shows that it is still ready
        if isinstance(result, Failure):
            _failed(peer, result, now)
        elif result.id == self.own_id:
            self._own.add(peer.address)
            self._remove(peer)
        elif not peer.listed and peer.id not in {"", result.id} and (peer.leaving or peer.in_list):
            self._remove(peer)  # the address now belongs to another pod
        elif result.knows_sender:
            _note_load(peer, result, now)
            peer.id, peer.state, peer.doubt_until, peer.failures = result.id, State.READY, -math.inf, 0
            peer.check_at, peer.leaving = math.inf, result.leaving
        else:
            if peer.in_doubt(now) and peer.state is State.UNREACHABLE:  # it has restarted, and waits for DNS
                peer.doubt_until = now + LOST_SECONDS
            peer.id = result.id
            _retry(peer, State.PENDING, now)

    def _remove(self, peer: Peer) -> None:
        peer.state, peer.doubt_until = State.UNREACHABLE, -math.inf  # for requests that still refer to it
        del self._peers[peer.address]


def _failed(peer: Peer, failure: Failure, now: float) -> None:
    if failure is Failure.FOREIGN:
        peer.id = ""
    if failure is not Failure.SILENT:  # a gate that has never responded is starting, not restarting
        peer.doubt_until = min(peer.doubt_until, now + RESTART_SECONDS) if peer.id else -math.inf
    _retry(peer, State.INCOMPATIBLE if failure is Failure.FOREIGN else State.UNREACHABLE, now)


def _note_load(peer: Peer, reply: Reply, now: float) -> None:
    if reply.runs is not None:
        peer.runs, peer.free, peer.reported_at = reply.runs, reply.free, now


def _retry(peer: Peer, state: State, now: float) -> None:
    if state is not peer.state:
        peer.failures = 0
    longest = _INCOMPATIBLE_RETRY_SECONDS if state is State.INCOMPATIBLE else _MAX_RETRY_SECONDS
    first = _MAX_RETRY_SECONDS if state is State.INCOMPATIBLE else _FIRST_RETRY_SECONDS
    peer.state, peer.check_at = state, now + min(longest, first * 2 ** min(peer.failures, 10))
    peer.failures += 1
