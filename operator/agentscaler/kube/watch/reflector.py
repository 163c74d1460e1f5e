"""Follows one collection: a LIST, then watches that resume where the last one ended."""

from __future__ import annotations

import asyncio
import contextvars
import logging
import random
import time
from collections.abc import Awaitable, Callable, Mapping
from typing import Final, NoReturn

import aiohttp
from urllib3.exceptions import HTTPError

from agentscaler.kube.client.connection import Body
from agentscaler.kube.client.errors import Gone, KubeError, NotFound, Throttled, Unavailable
from agentscaler.kube.client.paths import access
from agentscaler.kube.watch.store import version_number
from agentscaler.kube.watch.stream import Watcher, watch_session

MAX_PAUSE_SECONDS = 15.0
"""The pause before a new attempt doubles up to this value."""
MAX_RETRY_AFTER_SECONDS: Final = 300.0
NOT_INSTALLED_SECONDS = 300.0
"""The longest pause for an optional kind that the cluster does not have."""

_FIRST_PAUSE_SECONDS: Final = 0.25
_SHORTEST_WATCH_SECONDS: Final = 0.5
"""A watch that ends sooner counts as failed, so that it is not repeated without a pause."""

logger = logging.getLogger(__name__)


class Reflector:
    """Passes a collection's content and changes to a cache. It starts when it is created.

    After a 429 or a lost connection, the watch is resumed, because a LIST would add to the server's load. Any other
    failure causes a new LIST. So does a server that is behind the cache, as it is after a restore of etcd: it would
    accept the watch, and send nothing.

    Attributes:
        version: The resourceVersion up to which the cache has all changes; 0 before the first LIST.
        lists: The number of LISTs that have succeeded.
        error: Why the cache may be outdated; None while a watch is open.
        attempted: Set once the first attempt has succeeded or failed.
        started_at: Monotonic seconds.
    """

    def __init__(
        self,
        watcher: Watcher,
        path: str,
        selectors: Mapping[str, str],
        *,
        relist: Callable[[], Awaitable[int]],
        event: Callable[[str, Body], None],
        optional: bool,
    ) -> None:
        """Start following the collection.

        Args:
            watcher: Sends the watch requests.
            path: Path of the collection.
            selectors: The query parameters that filter the collection.
            relist: Replaces the cache's content with a consistent LIST, and returns the LIST's resourceVersion.
            event: Applies a watch event to the cache.
            optional: Whether it is normal that the cluster does not have this kind.
        """
        self._watcher = watcher
        self._path = path
        self._selectors = selectors
        self._relist = relist
        self._event = event
        self._optional = optional
        self._access = access("GET", path)
        self._pause_seconds = _FIRST_PAUSE_SECONDS
        self._logged = ""
        self._may_resume = False
        self.version = 0
        self.lists = 0
        self.error: KubeError | None = self._unavailable("the first request has not finished")
        self.attempted = asyncio.Event()
        self.started_at = time.monotonic()
        # An empty context, so that the task does not inherit the read deadline of the pass that starts it.
        self._task = asyncio.create_task(self._run(), context=contextvars.Context())

    def stop(self) -> None:
        """Close the watch."""
        self._task.cancel()
        self.attempted.set()

    async def _run(self) -> None:
        while True:
            async with watch_session() as session:
                try:
                    await self._follow(session)
                except KubeError as error:
                    pause_seconds = self._failed(error)
                except Exception as error:  # The cache must report itself as outdated, whatever has gone wrong.
                    logger.exception("watch crashed", extra={"path": self._path})
                    pause_seconds = self._failed(self._unavailable(type(error).__name__))
            await asyncio.sleep(pause_seconds)

    async def _follow(self, session: aiohttp.ClientSession) -> NoReturn:
        if not self._may_resume or await self._watcher.api.current_version(self._path) < self.version:
            self._may_resume = False
            self.version = await self._relist()
            self.lists += 1
            self._may_resume = True
        while True:
            started, params = time.monotonic(), {**self._selectors, "resourceVersion": str(self.version)}
            await self._watcher.watch(session, self._path, params, opened=self._opened, event=self._received)
            if time.monotonic() - started < _SHORTEST_WATCH_SECONDS:
                raise self._unavailable("the watch was closed at once")
            self._pause_seconds = _FIRST_PAUSE_SECONDS

    def _opened(self) -> None:
        if self._logged:
            logger.info("watch recovered", extra={"path": self._path})
        self.error, self._logged = None, ""
        self.attempted.set()

    def _received(self, kind: str, body: Body) -> None:
        if kind != "BOOKMARK":
            self._event(kind, body)
        self.version = version_number(body["metadata"]["resourceVersion"])

    def _failed(self, error: KubeError) -> float:
        """Record a failure, and return the pause before the next attempt."""
        self.error = error
        self.attempted.set()
        self._may_resume &= isinstance(error, Throttled) or _is_disconnected(error)
        absent = self._optional and isinstance(error, NotFound)
        if not absent and not isinstance(error, Gone) and self._logged != type(error).__name__:
            self._logged = type(error).__name__
            logger.warning("watch failed; retrying", extra={"path": self._path, "error": str(error)})
        longest = NOT_INSTALLED_SECONDS if absent else MAX_PAUSE_SECONDS
        # A kind that was there before may be missing only because the API server is starting.
        pause = longest if absent and not self.lists else self._pause_seconds
        asked = min(error.retry_after_seconds, MAX_RETRY_AFTER_SECONDS) if isinstance(error, Throttled) else 0.0
        self._pause_seconds = min(2 * self._pause_seconds, longest)
        return max(min(pause, longest), asked) * random.uniform(1.0, 1.2)  # noqa: S311 (jitter)

    def _unavailable(self, cause: str) -> Unavailable:
        return Unavailable(f"cannot {self._access}: {cause}", access=self._access)


def _is_disconnected(error: KubeError) -> bool:
    """Return whether a request got no response or lost it, as opposed to a response that cannot be used."""
    return isinstance(error, Unavailable) and isinstance(error.__cause__, aiohttp.ClientError | HTTPError | OSError)
