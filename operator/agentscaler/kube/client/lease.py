"""Leader election with a Lease, as in client-go: at most one operator replica writes.

The holder counts its Lease from before it sent the renewal, and a candidate from when it saw that renewal. Both use
only their own clock, so clock skew does no harm.
"""

from __future__ import annotations

import asyncio
import logging
import random
import socket
import uuid
from collections import Counter
from collections.abc import Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from datetime import UTC, datetime
from enum import Enum, auto
from pathlib import Path
from typing import Any, Final

from kubernetes import client

from agentscaler.kube.client.connection import Body, Connection, Request
from agentscaler.kube.client.errors import Conflict, Forbidden, KubeError, NotFound
from agentscaler.kube.client.leadership import Leadership, boot_seconds
from agentscaler.kube.client.paths import LEASES, Access

LEASE_SECONDS: Final = 8.0
"""How long candidates wait for a holder that has stopped renewing."""
RENEW_DEADLINE_SECONDS: Final = 5.0
"""The holder steps down after this long without a renewal. The rest of the Lease is for writes in flight."""
RETRY_SECONDS: Final = 1.0
_TIMEOUT_SECONDS: Final = (1.0, 1.5)  # (connect, read): two attempts fit into the renew deadline
_OWN_NAMESPACE: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount/namespace")

logger = logging.getLogger(__name__)

Clock = Callable[[], float]


class _Result(Enum):
    """The result of one attempt to acquire or renew the Lease."""

    HELD = auto()
    TAKEN = auto()
    """Another replica holds the Lease, or may still assume that it does."""
    FAILED = auto()
    """The request failed, so the holder is unknown."""


def own_namespace() -> str:
    """Return the namespace of this process's pod; empty outside a cluster."""
    try:
        return _OWN_NAMESPACE.read_text(encoding="utf-8").strip()
    except OSError:
        return ""


def new_identity() -> str:
    """Return an identity that is unique across processes and restarts: the pod name plus a random suffix."""
    return f"{socket.gethostname()}_{uuid.uuid4().hex[:12]}"


class Election:
    """Acquires the Lease, leads while holding it, and returns to standby when it is lost."""

    def __init__(
        self,
        configuration: client.Configuration,
        leadership: Leadership,
        *,
        namespace: str,
        name: str,
        requests: Counter[tuple[str, str]] | None = None,
        denied: set[Access] | None = None,
        clock: Clock = boot_seconds,
    ) -> None:
        """Create the election. It connects when `run` starts.

        Args:
            configuration: From `load_configuration`.
            leadership: Its terms are begun and ended only here.
            namespace: Namespace of the Lease.
            name: Name of the Lease.
            requests: Counts the requests sent, by (verb, resource).
            denied: Collects the operations that RBAC denies.
            clock: The clock that `leadership` uses.
        """
        self.identity = new_identity()
        self._leadership = leadership
        self._collection = LEASES.path(namespace)
        self._path = LEASES.path(namespace, name)
        self._name = name
        self._clock = clock
        self._requests = requests if requests is not None else Counter()
        self._denied = denied if denied is not None else set()
        # A connection and a thread of its own: renewals do not queue behind a thousand writes.
        self._connection = Connection(configuration, connections=1, timeout_seconds=_TIMEOUT_SECONDS)
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="lease")
        self._own: Body | None = None
        self._renewed_at = 0.0
        self._seen: Body = {}
        self._seen_at = 0.0
        self._logged_failure = ""

    async def run(self, stop: asyncio.Event, lead: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Alternate between standby and leading until `stop` is set, then release the Lease.

        Args:
            stop: Ends the election. `lead` must watch it too, and keeps the Lease until it returns.
            lead: The leader's work. It is cancelled when the Lease is lost, and called again for each term.
        """
        try:
            while not stop.is_set():
                if await self._attempt() is _Result.HELD:
                    await self._term(lead)
                else:
                    await _wait(stop, RETRY_SECONDS * random.uniform(1.0, 1.2))  # noqa: S311 (jitter, not security)
        finally:
            await self._release()

    def close(self) -> None:
        """Close the connection."""
        self._thread.shutdown(wait=True)
        self._connection.close()

    async def _term(self, lead: Callable[[], Coroutine[Any, Any, None]]) -> None:
        self._leadership.begin(self._renewed_at + LEASE_SECONDS)
        logger.info("leading", extra={"lease": self._path, "identity": self.identity})
        leading = asyncio.create_task(lead())
        try:
            lost = await self._keep(leading)
            # From here on all writes are refused, even from tasks that still run.
            self._leadership.end()
            if not lost:
                await leading
                return
            logger.warning("lost the leader Lease; standing by", extra={"lease": self._path, "why": lost})
        finally:
            self._leadership.end()
            leading.cancel()
            # Wait for this term's work to end before the next term, and do not hide its exception.
            (ended,) = await asyncio.gather(leading, return_exceptions=True)
        if isinstance(ended, Exception):
            raise ended

    async def _keep(self, leading: asyncio.Task[None]) -> str:
        """Renew the Lease until `leading` ends. Return why the Lease was lost, or "" if it was not."""
        while True:
            await asyncio.wait({leading}, timeout=RETRY_SECONDS)
            if leading.done():
                return ""
            left = self._renewed_at + RENEW_DEADLINE_SECONDS - self._clock()
            if left <= 0:
                return f"no renewal within {RENEW_DEADLINE_SECONDS:g} s"
            try:
                result = await asyncio.wait_for(self._attempt(), left)
            except TimeoutError:
                return f"no renewal within {RENEW_DEADLINE_SECONDS:g} s"
            if result is _Result.TAKEN:
                return "another replica holds it"
            if result is _Result.HELD:
                self._leadership.extend(self._renewed_at + LEASE_SECONDS)

    async def _attempt(self) -> _Result:
        """Acquire or renew the Lease if it is free or ours."""
        began = self._clock()
        lease, self._own = self._own, None
        try:
            if lease is None:
                lease = await self._read()
                if not self._is_free(lease):
                    return _Result.TAKEN
            self._own = await self._write(lease)
        except Conflict:
            return _Result.FAILED  # another replica wrote first; the next attempt shows which
        except KubeError as error:
            self._log_failure(str(error))
            return _Result.FAILED
        self._renewed_at = began
        self._logged_failure = ""
        return _Result.HELD

    def _is_free(self, lease: Body | None) -> bool:
        """Return whether the Lease is released, ours, or has not been renewed for its whole duration."""
        now = self._clock()
        if lease is not None:
            spec = lease.get("spec") or {}
            if spec.get("holderIdentity", "") in {"", self.identity}:
                return True
            if spec != self._seen:
                self._seen, self._seen_at = spec, now
        elif not self._seen:
            return True  # no Lease has existed yet
        # Deleting the Lease does not stop its holder before the duration has passed.
        return now - self._seen_at >= float(self._seen.get("leaseDurationSeconds") or LEASE_SECONDS)

    async def _read(self) -> Body | None:
        try:
            return await self._send(Request("GET", self._path))
        except NotFound:
            return None

    async def _write(self, lease: Body | None, holder: str | None = None) -> Body:
        """Write the Lease, conditional on the resourceVersion that was read."""
        before = (lease or {}).get("spec") or {}
        holder = self.identity if holder is None else holder
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        changes = before.get("holderIdentity", "") != holder
        spec = {
            "holderIdentity": holder,
            "leaseDurationSeconds": int(LEASE_SECONDS),
            "acquireTime": now if changes else before.get("acquireTime", now),
            "renewTime": now,
            "leaseTransitions": int(before.get("leaseTransitions") or 0) + (changes and bool(holder) and bool(before)),
        }
        if lease is None:
            body = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": self._name}}
            return await self._send(Request("POST", self._collection, {}, {**body, "spec": spec}, "application/json"))
        return await self._send(Request("PUT", self._path, {}, {**lease, "spec": spec}, "application/json"))

    async def _release(self) -> None:
        """Release the Lease so that a standby takes over at once. If this fails, the standby waits for expiry."""
        if self._own is None:
            return
        try:
            await self._write(self._own, "")
        except KubeError as error:
            logger.warning("the Lease could not be released", extra={"lease": self._path, "error": str(error)})
        else:
            logger.info("released the leader Lease", extra={"lease": self._path})
        self._own = None

    async def _send(self, request: Request) -> Body:
        asked = request.access
        self._requests[asked.verb, asked.kind] += 1
        try:
            return await asyncio.get_running_loop().run_in_executor(self._thread, self._connection.call, request)
        except Forbidden:
            self._denied.add(replace(asked, name=""))
            raise

    def _log_failure(self, error: str) -> None:
        """Log a failure once, until it changes or ends."""
        if error != self._logged_failure:
            self._logged_failure = error
            logger.warning("the Lease cannot be read or written; trying again", extra={"error": error})


async def _wait(stop: asyncio.Event, seconds: float) -> None:
    try:
        await asyncio.wait_for(stop.wait(), seconds)
    except TimeoutError:
        return
