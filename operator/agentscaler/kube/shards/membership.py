"""The main Lease, held together by all replicas that have the same shard count.

Each member renews the Lease for itself, and counts it from its own last renewal. To an operator with another count it
looks like any Lease with a live holder. With each renewal a member also updates its own annotation, from which the
others learn that it is alive.
"""

from __future__ import annotations

import hashlib
import json
from dataclasses import dataclass
from typing import Any, Final

from agentscaler.kube.client.api import JSON
from agentscaler.kube.client.connection import Body, Request
from agentscaler.kube.client.errors import Conflict, Invalid
from agentscaler.kube.client.lease import Candidate, Lease
from agentscaler.kube.client.micro_time import micro_time

_MEMBER: Final = "member.agentscaler.dev/"
_COUNT: Final = "agentscaler.dev/shards"
"""Also keeps the map of annotations in existence, which a JSON patch needs in order to add to it."""


@dataclass(frozen=True, slots=True)
class _Heartbeat:
    text: str
    first_seen_at: float


class Membership(Lease):
    """A Lease that is shared with the other replicas that have `count` shards.

    Attributes:
        address: Where the other members reach this one's HTTP server, as `host:port`; empty if unknown.
        members: The address of each live member by identity, as of this member's last renewal.
    """

    def __init__(self, candidate: Candidate, name: str, count: int) -> None:
        super().__init__(candidate, name)
        self.address = ""
        self.members: dict[str, str] = {}
        self._count = count
        self._lease_seconds = candidate.timings.lease_seconds
        self._identity = f"shards-{count}"
        # An identity can be longer than an annotation's name.
        self._key = _MEMBER + hashlib.sha256(candidate.identity.encode()).hexdigest()[:16]
        self._heartbeats: dict[str, _Heartbeat] = {}
        self._expired: dict[str, str] = {}

    async def _hold(self, lease: Body | None) -> Body:
        own = {"identity": self.candidate.identity, "address": self.address, "seconds": self._lease_seconds}
        beat = json.dumps({**own, "renewTime": micro_time()})
        if lease is None or self.holder != self._identity or _COUNT not in _annotations(lease):
            # Members of an earlier holder have left or expired, or the Lease would not be free.
            ours = self.holder == self._identity
            kept = {key: text for key, text in _annotations(lease).items() if ours or not key.startswith(_MEMBER)}
            held = await self._write(lease, self._identity, {**kept, _COUNT: str(self._count), self._key: beat})
        else:
            held = await self._renew(lease, beat)
        self._note_members(held)
        return held

    async def _renew(self, lease: Body, beat: str) -> Body:
        """Renew the Lease, and remove the members that have expired unless they have just renewed."""
        expired, self._expired = self._expired, {}
        changes: list[Body] = [
            {"op": "add", "path": "/spec/renewTime", "value": micro_time()},
            {"op": "add", "path": _pointer(self._key), "value": beat},
        ]
        # Members differ while a rollout changes the timings. A candidate must wait for the one that counts longest.
        if (stated := lease["spec"].get("leaseDurationSeconds") or 0) < self._lease_seconds:
            duration = {"path": "/spec/leaseDurationSeconds"}
            changes += [
                {"op": "test", **duration, "value": stated},
                {"op": "add", **duration, "value": self._lease_seconds},
            ]
        for key, text in expired.items():
            changes += [{"op": "test", "path": _pointer(key), "value": text}, {"op": "remove", "path": _pointer(key)}]
        return await self._patch(changes)

    async def _give_up(self, lease: Body) -> None:
        """Leave. Only the last live member releases the Lease, because any other may still be writing."""
        if self._key in _annotations(lease):
            lease = await self._patch([{"op": "remove", "path": _pointer(self._key)}])
        self._note_members(lease)
        # Without the count, the annotations were edited and may not list every member.
        if _COUNT in _annotations(lease) and self._heartbeats.keys() == self._expired.keys():
            # If an expired member has renewed since, this write conflicts.
            kept = {key: text for key, text in _annotations(lease).items() if key not in {_COUNT, *self._expired}}
            await self._write(lease, "", kept)

    async def _patch(self, changes: list[Body]) -> Body:
        """Change the Lease if the members still hold it. Unlike updates, their patches do not conflict."""
        held = {"op": "test", "path": "/spec/holderIdentity", "value": self._identity}
        try:
            return await self._send(Request("PATCH", self.path, {}, [held, *changes], JSON))
        except Invalid as error:  # how the API server reports a failed test
            raise Conflict("another replica has changed the Lease", access=error.access) from error

    def _note_members(self, lease: Body) -> None:
        now = self.candidate.clock()
        before, self._heartbeats = self._heartbeats, {}
        self.members, self._expired = {}, {}
        for key, text in _annotations(lease).items():
            if not key.startswith(_MEMBER):
                continue
            known = before.get(key)
            beat = self._heartbeats[key] = known if known and known.text == text else _Heartbeat(text, now)
            if now - beat.first_seen_at >= _seconds(text, self._lease_seconds):
                self._expired[key] = text
            else:
                self.members.update(_member(text))


def _annotations(lease: Body | None) -> dict[str, str]:
    return dict((lease or {}).get("metadata", {}).get("annotations") or {})


def _pointer(key: str) -> str:
    return "/metadata/annotations/" + key.replace("/", "~1")


def _member(text: str) -> dict[str, str]:
    """Return the address by identity, or nothing if the annotation was not written by an operator."""
    try:
        beat: Any = json.loads(text)
        return {str(beat["identity"]): str(beat["address"])}
    except (ValueError, TypeError, KeyError):
        return {}


def _seconds(text: str, default: float) -> float:
    """Return how long a member counts on its last renewal."""
    try:
        return float(json.loads(text)["seconds"])
    except (ValueError, TypeError, KeyError):
        return default
