"""One election per shard, among the members of the main Lease."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from agentscaler.kube.client.election import Election, Work
from agentscaler.kube.client.leadership import Leadership
from agentscaler.kube.client.lease import Candidate, Lease, shard_lease_names
from agentscaler.kube.shards.assignment import assign, shard_of
from agentscaler.kube.shards.membership import Membership

SETTLE_RETRIES: Final = 1.5
"""A new member asks for shards after this many retry periods, so that replicas that start together see each other."""


class Shards:
    """The shards that this process holds. It is also the fence for writes.

    Args:
        candidate: This process.
        name: Name of the main Lease.
        count: The number of shards, at least two.

    Attributes:
        membership: The main Lease.
        held: The shards that this process holds now.
    """

    def __init__(self, candidate: Candidate, name: str, count: int) -> None:
        self.membership = Membership(candidate, name, count)
        self.held: set[int] = set()
        self._identity = candidate.identity
        self._member = Leadership(candidate.clock)
        self._leases = [Lease(candidate, each) for each in shard_lease_names(name, count)]
        self._leaderships = [Leadership(candidate.clock, within=self._member) for _ in self._leases]
        self._asks_from = 0.0

    def of(self, namespace: str) -> Leadership:
        """Return the leadership that a write to this namespace needs."""
        return self._leaderships[shard_of(namespace, len(self._leases))]

    def owns(self, namespace: str) -> bool:
        """Return whether this process holds the shard of a namespace."""
        return shard_of(namespace, len(self._leases)) in self.held

    def holder_address(self, namespace: str) -> str | None:
        """Return the address of the replica that holds a namespace: None for this one, and "" if it is unknown."""
        if self.owns(namespace):
            return None
        holder = self._leases[shard_of(namespace, len(self._leases))].holder
        return "" if holder == self._identity else self.membership.members.get(holder, "")

    async def run(self, stop: asyncio.Event, lead: Work, changed: Callable[[], Awaitable[None]]) -> None:
        """Take part in the elections until `stop` is set, then release the shards and leave.

        Args:
            stop: Ends the elections. `lead` must watch it too, and keeps the shards until it returns.
            lead: The work on the held shards. It runs for as long as this process is a member, and is called again for
                each term of membership.
            changed: Called whenever `held` has changed. It returns when the work on lost shards has ended.
        """
        finished = asyncio.Event()

        async def as_member() -> None:
            self._asks_from = (
                self.membership.candidate.clock() + SETTLE_RETRIES * self.membership.candidate.timings.retry_seconds
            )
            try:
                await lead()
            finally:
                self.held.clear()
            # The main Lease is released last, when no write to any shard is in flight.
            finished.set()
            await asyncio.wait(elections)

        async with asyncio.TaskGroup() as group:
            elections = [
                group.create_task(
                    Election(lease, self._leaderships[shard], partial(self._wants, shard)).run(
                        finished, partial(self._hold, shard, finished, changed)
                    )
                )
                for shard, lease in enumerate(self._leases)
            ]
            await Election(self.membership, self._member).run(stop, as_member)
            finished.set()

    def close(self) -> None:
        """Close the connections."""
        for lease in (self.membership, *self._leases):
            lease.close()

    def _wants(self, shard: int) -> bool:
        if not self._member.is_held or self.membership.candidate.clock() < self._asks_from:
            return False
        return assign(self.membership.members, [lease.holder for lease in self._leases])[shard] == self._identity

    async def _hold(self, shard: int, finished: asyncio.Event, changed: Callable[[], Awaitable[None]]) -> None:
        try:
            self.held.add(shard)
            await changed()
            await finished.wait()
        finally:
            self.held.discard(shard)
            await changed()
