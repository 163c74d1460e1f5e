"""One Lease on the API server, with the protocol of client-go: read it, acquire or renew it, release it.

The holder counts its Lease from before it sent the renewal, and a candidate from when it saw that renewal. Both use
only their own clock, so clock skew does no harm.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import uuid
from collections import Counter
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from typing import Final

from kubernetes import client

from agentscaler.kube.client.connection import Body, Connection, Request
from agentscaler.kube.client.errors import Conflict, Forbidden, KubeError, NotFound
from agentscaler.kube.client.leadership import boot_seconds
from agentscaler.kube.client.micro_time import micro_time
from agentscaler.kube.client.paths import LEASES, Access

_RELEASE_ATTEMPTS: Final = 3

logger = logging.getLogger(__name__)


class Result(Enum):
    """The result of one attempt to acquire or renew the Lease."""

    HELD = auto()
    TAKEN = auto()
    """Another replica holds the Lease, or may still assume that it does."""
    FAILED = auto()
    """The request failed, so the holder is unknown."""


def new_identity() -> str:
    """Return an identity that is unique across processes and restarts: the pod name plus a random suffix."""
    return f"{socket.gethostname()}_{uuid.uuid4().hex[:12]}"


def shard_lease_names(name: str, count: int) -> list[str]:
    """Return the names of the shards' Leases. With one shard, the main Lease `name` is the only one."""
    return [f"{name}-shard-{shard}" for shard in range(count)] if count > 1 else []


@dataclass(frozen=True, slots=True)
class Timings:
    """The timings of an election, in seconds. The defaults are those of client-go."""

    lease_seconds: int = 15
    """How long candidates wait for a holder that has stopped renewing."""
    renew_deadline_seconds: float = 10.0
    """The holder steps down after this long without a renewal. The rest of the Lease is for writes in flight."""
    retry_seconds: float = 2.0
    """The pause between two attempts to acquire or renew the Lease."""


@dataclass(frozen=True, slots=True)
class Candidate:
    """This process as a candidate for the Leases in one namespace."""

    configuration: client.Configuration
    namespace: str
    identity: str = field(default_factory=new_identity)
    requests: Counter[tuple[str, str]] = field(default_factory=Counter)
    """Counts the requests sent, by (verb, resource)."""
    denied: set[Access] = field(default_factory=set)
    """Collects the operations that RBAC denies."""
    clock: Callable[[], float] = boot_seconds
    timings: Timings = field(default_factory=Timings)
    failures: Counter[str] = field(default_factory=Counter)
    """Counts the failed requests (`request`), and the terms that ended without a renewal in time (`deadline`)."""


class Lease:
    """A Lease that one process holds at a time. It connects on the first request.

    Attributes:
        path: Its path on the API server.
        holder: The holder that was last seen, whether or not it still renews; empty if there is none.
        renewed_at: The time on the candidate's clock just before the last successful renewal was sent.
    """

    def __init__(self, candidate: Candidate, name: str) -> None:
        self.candidate = candidate
        self.path = LEASES.path(candidate.namespace, name)
        self.holder = ""
        self.renewed_at = 0.0
        self._name = name
        self._identity = candidate.identity
        # A connection and a thread of its own: renewals do not queue behind a thousand writes.
        timeout = max(
            candidate.timings.renew_deadline_seconds / 2, 1.0
        )  # A request that hangs leaves time for another.
        self._connection = Connection(candidate.configuration, connections=1, timeout_seconds=(timeout, timeout))
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="lease")
        self._own: Body | None = None
        # `_own` is unknown after a write that failed or was cancelled, but the Lease may still name this process.
        self._may_hold = False
        self._seen: Body = {}
        self._seen_at = 0.0
        self._logged_failure = ""

    async def attempt(self) -> Result:
        """Acquire or renew the Lease if it is free or ours."""
        lease, self._own = self._own, None
        try:
            if lease is None:
                lease = await self._read()
                if not self._is_free(lease):
                    return Result.TAKEN
            self._may_hold, began = True, self.candidate.clock()
            self._own = await self._hold(lease)
        except Conflict:
            return Result.FAILED  # another replica wrote first; the next attempt shows which
        except KubeError as error:
            self._note_failure(str(error))
            return Result.FAILED
        self.holder, self.renewed_at, self._logged_failure = self._identity, began, ""
        return Result.HELD

    async def observe(self) -> None:
        """Read the Lease without acquiring it, so that its expiry is already known when this process wants it."""
        try:
            lease = await self._read()
        except KubeError as error:
            self._note_failure(str(error))
            return
        self._own = lease if self.holder == self._identity else None

    async def release(self) -> None:
        """Release the Lease if it is ours, so that a candidate takes over at once instead of waiting for expiry."""
        if self._own is None and not self._may_hold:
            return
        self._may_hold = False
        for attempt in range(1, _RELEASE_ATTEMPTS + 1):
            try:
                await self._release_once()
            except KubeError as error:
                if attempt == _RELEASE_ATTEMPTS:
                    logger.warning("the Lease could not be released", extra={"lease": self.path, "error": str(error)})
            else:
                return

    def close(self) -> None:
        """Close the connection."""
        self._thread.shutdown(wait=True)
        self._connection.close()

    async def _release_once(self) -> None:
        lease, self._own = self._own, None
        if lease is None:
            lease = await self._read()
            if lease is None or self.holder != self._identity:
                return
        await self._give_up(lease)
        self.holder = ""
        logger.info("released the leader Lease", extra={"lease": self.path})

    async def _hold(self, lease: Body | None) -> Body:
        return await self._write(lease, self._identity)

    async def _give_up(self, lease: Body) -> None:
        await self._write(lease, "")

    async def _read(self) -> Body | None:
        """Read the Lease, and note when it last changed."""
        try:
            lease = await self._send(Request("GET", self.path))
        except NotFound:
            self.holder = ""
            return None
        spec = lease.get("spec") or {}
        self.holder = spec.get("holderIdentity", "")
        if self.holder not in {"", self._identity} and spec != self._seen:
            self._seen, self._seen_at = spec, self.candidate.clock()
        return lease

    def _is_free(self, lease: Body | None) -> bool:
        """Return whether the Lease that was just read is released, ours, or was not renewed for its whole duration."""
        if lease is not None and self.holder in {"", self._identity}:
            return True
        if not self._seen:
            return True  # no Lease has existed yet
        # Deleting the Lease does not stop its holder before the duration has passed.
        duration = float(self._seen.get("leaseDurationSeconds") or self.candidate.timings.lease_seconds)
        return self.candidate.clock() - self._seen_at >= duration

    async def _write(self, lease: Body | None, holder: str, annotations: Mapping[str, str] | None = None) -> Body:
        """Write the Lease, conditional on the resourceVersion that was read. `annotations` replaces all of them."""
        before = (lease or {}).get("spec") or {}
        now = micro_time()
        changes = before.get("holderIdentity", "") != holder
        spec = {
            "holderIdentity": holder,
            "leaseDurationSeconds": self.candidate.timings.lease_seconds,
            "acquireTime": now if changes else before.get("acquireTime", now),
            "renewTime": now,
            "leaseTransitions": int(before.get("leaseTransitions") or 0) + (changes and bool(holder) and bool(before)),
        }
        body: Body = lease or {
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {"name": self._name},
        }
        metadata = body["metadata"] if annotations is None else {**body["metadata"], "annotations": annotations}
        method, path = ("POST", LEASES.path(self.candidate.namespace)) if lease is None else ("PUT", self.path)
        return await self._send(
            Request(method, path, {}, {**body, "metadata": metadata, "spec": spec}, "application/json")
        )

    async def _send(self, request: Request) -> Body:
        attempted = request.access
        self.candidate.requests[attempted.verb, attempted.kind] += 1
        try:
            return await asyncio.get_running_loop().run_in_executor(self._thread, self._connection.call, request)
        except Forbidden:
            self.candidate.denied.add(replace(attempted, name=""))
            raise

    def _note_failure(self, error: str) -> None:
        """Count a failure, and log it once until it changes or ends."""
        self.candidate.failures["request"] += 1
        if error != self._logged_failure:
            self._logged_failure = error
            logger.warning("the Lease cannot be read or written; trying again", extra={"error": error})
