"""Resynchronizes the store with a LIST: before the first reconcile pass, and then every few minutes.

kopf never reports objects that were deleted while its watch was down. Without a resync they would stay cached.

A resync also finds out that etcd was restored from a backup. The store then starts again from the LIST.
"""

from __future__ import annotations

import asyncio
import logging
import math
import random
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from functools import partial
from typing import Final

from agentscaler.kube.client.api import KubeApi, Listing
from agentscaler.kube.client.connection import Body
from agentscaler.kube.client.errors import Forbidden, KubeError, NotFound, Unauthorized
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS
from agentscaler.kube.watch.reflector import Reflector
from agentscaler.kube.watch.store import AgentDeploymentRecord, Store, project
from agentscaler.kube.watch.stream import Watcher

_MAX_BACKOFF_SECONDS = 30.0
_UNREADY_AFTER_SECONDS = 60.0
_OUTAGE_POLL_SECONDS = 2.0

logger = logging.getLogger(__name__)


MISSING_CRD: Final = (
    "The AgentDeployment CRD is not installed. Install it with "
    "`agentscaler crds | kubectl apply --server-side -f -` or `kubectl apply --server-side -f crds/`."
)


class CannotStart(Exception):  # noqa: N818 (reads as the log message)
    """The operator cannot start until the user acts. The message says what to do."""


class Resync:
    """Keeps the store in sync with the API server.

    Attributes:
        tried_at: Monotonic time of the last attempt, successful or not.
        failure: Why the last attempt failed; empty if it succeeded.
    """

    def __init__(
        self,
        api: KubeApi,
        store: Store,
        namespaces: Collection[str] = (),
        every_seconds: float = 300,
        done: Callable[[int], None] = lambda _stale: None,
        *,
        outages: Callable[[], int] = lambda: 0,
    ) -> None:
        """Create the resync without starting it.

        Args:
            api: The API server.
            store: The store to keep in sync.
            namespaces: The watched namespaces; empty for all.
            every_seconds: The interval, with 10 % jitter so that several operators do not list at the same time.
            done: Called after each success with the number of stale entries removed.
            outages: Returns a count that rises while the API server is unreachable, as it is during a restore.
        """
        self._api = api
        self._store = store
        self._namespaces = tuple(namespaces) or ("",)
        self._forbidden: Collection[str] = ()
        """The namespaces that the last LIST had to leave out."""
        self._every_seconds = every_seconds
        self._done = done
        self._outages = outages
        self._checked_outages = 0
        self._listing = asyncio.Lock()
        self._listed = (-math.inf, 0)
        """The start and the resourceVersion of the last successful LIST."""
        self._reflectors: list[Reflector] = []
        self.tried_at = time.monotonic()
        self.failure = "AgentDeployments have not been listed yet"
        self._failing_since = -math.inf

    @property
    def unready(self) -> str:
        """Why the operator is not ready; empty if it is, and during the first minute of a failure.

        Other tools wait on readiness, and the store is still usable.
        """
        return self.failure if time.monotonic() - self._failing_since >= _UNREADY_AFTER_SECONDS else ""

    async def once(self) -> int:
        """List all AgentDeployments, update the store, and return the LIST's resourceVersion.

        Raises:
            KubeError: The LIST failed; the store is unchanged.
        """
        asked_at = time.monotonic()
        async with self._listing:
            if self._listed[0] <= asked_at:  # Otherwise a LIST has both started and ended during the wait.
                self._listed = time.monotonic(), await self._resync()
            return self._listed[1]

    async def _resync(self) -> int:
        history = self._store.history()
        listing = await self._list(self._store.parse)
        if history.is_undone_by(listing, listing.list_version):
            logger.warning("the API server has lost changes, as after a restore of etcd; reloading all objects")
            # A generation may now stand for another spec.
            listing = await self._list(partial(project, platform=self._store.platform))
            self._store.clear()
            self._watch_again()
        stale = self._store.replace(listing, listing.list_version)
        self.failure = ""
        self._done(stale)
        if stale:
            logger.info("resync removed stale cache entries", extra={"ghosts": stale})
        return int(listing.list_version)

    def _watch_again(self) -> None:
        """Take over from kopf, whose watch waits for a resourceVersion that the server may not reach for days."""
        watcher = Watcher(self._api)
        self._reflectors = self._reflectors or [
            Reflector(
                watcher, AGENT_DEPLOYMENTS.path(each), {}, relist=self.once, event=self._store.apply, optional=False
            )
            for each in self._namespaces
        ]

    async def _list(self, parse: Callable[[Body], AgentDeploymentRecord]) -> Listing:
        try:
            # Bypass the server's cache: an older response would bring deleted objects back. Parse one by one,
            # because decoded objects take several times the memory of their records.
            listings = await self._list_each(parse)
        except KubeError as error:
            if isinstance(error, Forbidden):
                self._failing_since = -math.inf
            elif not self.failure:
                self._failing_since = time.monotonic()
            self.failure = str(error)
            raise
        finally:
            self.tried_at = time.monotonic()
        records = [record for listing in listings for record in listing]
        # Unknown is not deleted: a uid that the store has dropped could not return with the permission.
        records += [each for each in self._store.snapshot() if each.namespace in self._forbidden]
        return Listing(records, min((listing.list_version for listing in listings), key=int))

    async def _list_each(self, parse: Callable[[Body], AgentDeploymentRecord]) -> list[Listing]:
        """List the namespaces that the operator may read. One that was deleted has lost its Role too."""
        listings: list[Listing] = []
        refusals: dict[str, Forbidden] = {}
        for namespace in self._namespaces:
            try:
                path = AGENT_DEPLOYMENTS.path(namespace)
                listings.append(await self._api.list(path, resource_version="", keep=parse))
            except Forbidden as error:
                refusals[namespace] = error
        if not listings:
            raise next(iter(refusals.values()))
        for namespace, refusal in refusals.items():
            logger.error("a namespace is missing or forbidden", extra={"namespace": namespace, "remedy": str(refusal)})
        self._forbidden = frozenset(refusals)
        return listings

    async def first(self) -> None:
        """List until it succeeds, retrying transient errors.

        Raises:
            CannotStart: The CRD is missing, or the request is not authenticated or not authorized.
        """
        pause_seconds = 1.0
        while True:
            try:
                await self.once()
            except NotFound as error:
                raise CannotStart(MISSING_CRD) from error
            except (Forbidden, Unauthorized) as error:
                raise CannotStart(str(error)) from error
            except KubeError as error:
                logger.warning(
                    "the API server is unavailable; retrying",
                    extra={"error": str(error), "pause_seconds": pause_seconds},
                )
                await asyncio.sleep(pause_seconds)
                pause_seconds = min(2 * pause_seconds, _MAX_BACKOFF_SECONDS)
            else:
                logger.info("synced", extra={"objects": len(self._store)})
                return

    async def finds_no_crd(self) -> bool:
        """Return whether the API server reports that the CRD does not exist."""
        try:
            await self.once()
        except NotFound:
            return True
        except KubeError:
            return False
        return False

    async def run(self) -> None:
        """Resync periodically, and after a restore. A failure is logged and retried after a shorter interval."""
        try:
            while True:
                pace = self._every_seconds if not self.failure else min(self._every_seconds, _MAX_BACKOFF_SECONDS)
                with suppress(TimeoutError):
                    await asyncio.wait_for(self._until_restored(), pace * random.uniform(0.9, 1.1))  # noqa: S311 (jitter)
                try:
                    await self.once()
                except KubeError as error:
                    logger.warning(
                        "resync failed; deleted objects may stay cached until it succeeds", extra={"error": str(error)}
                    )
        finally:
            for reflector in self._reflectors:
                reflector.stop()

    async def _until_restored(self) -> None:
        """Return when the API server has come back from an outage with an older state than the store has."""
        while True:
            await asyncio.sleep(_OUTAGE_POLL_SECONDS)
            outages, known = self._outages(), self._store.newest
            if outages != self._checked_outages:
                namespace = next(each for each in self._namespaces if each not in self._forbidden)
                try:
                    current = await self._api.current_version(AGENT_DEPLOYMENTS.path(namespace))
                except KubeError:
                    await asyncio.sleep(_OUTAGE_POLL_SECONDS)
                    continue
                self._checked_outages = outages
                if current < known:
                    return
