"""A cache bounded by size and TTL."""

import asyncio
import sys
import time
from collections.abc import Awaitable, Callable, Hashable
from dataclasses import dataclass
from typing import Any, Generic, TypeVar, cast

from cachetools import LRUCache

from agentscaler_runtime.metrics import Metrics
from agentscaler_runtime.settings import CacheSettings

ENTRY_OVERHEAD_BYTES = 340  # an entry without its key and value was measured at 330 bytes

V = TypeVar("V")


@dataclass(frozen=True, slots=True)
class _Entry:
    value: Any
    size_bytes: int


@dataclass(eq=False)
class _Load(Generic[V]):
    """A load in progress and the number of callers that wait for it."""

    task: "asyncio.Task[V]"
    callers: int = 0


def _key_bytes(key: Hashable) -> int:
    """Return the size of a key. A key can be a whole prompt, larger than its value."""
    inside = sum(map(_key_bytes, key)) if isinstance(key, tuple | frozenset) else 0
    return sys.getsizeof(key) + inside


class Cache:
    """An LRU cache in which concurrent loads of the same key are shared.

    This class is not thread-safe. Use it from one event loop.

    Args:
        settings: Size limit and TTL.
        metrics: Receives hits, misses, evictions and the size.
        clock: A monotonic clock, in seconds.
    """

    def __init__(
        self, settings: CacheSettings, metrics: Metrics, *, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._settings = settings
        self._ceiling_bytes = sys.maxsize
        self._metrics = metrics
        self._clock = clock
        # cachetools cannot change its maxsize, so it only tracks order and size, and this class enforces the limit.
        self._entries: LRUCache[Hashable, _Entry] = LRUCache(sys.maxsize, getsizeof=lambda entry: entry.size_bytes)
        self._stored_at: dict[Hashable, float] = {}  # oldest first
        self._loads: dict[Hashable, _Load[Any]] = {}
        metrics.follow(metrics.cache_bytes, lambda: self.size_bytes)
        metrics.follow(metrics.cache_limit_bytes, lambda: self.limit_bytes)

    def __len__(self) -> int:
        return len(self._entries)

    @property
    def size_bytes(self) -> int:
        """Current size in bytes, including keys and the overhead of each entry."""
        return int(self._entries.currsize)

    @property
    def limit_bytes(self) -> int:
        """The applied size limit in bytes."""
        return min(self._settings.max_bytes, self._ceiling_bytes)

    def get(self, key: Hashable) -> Any:
        """Return the stored value of a key, or None. Unlike `get_or_load`, this counts neither a hit nor a miss."""
        self._drop_if_expired(key, self._clock())
        return self._entries[key].value if key in self._entries else None

    def put(self, key: Hashable, value: object, size_bytes: int) -> None:
        """Store a value of the given size, and evict other entries if necessary."""
        self._remove(key)
        size_bytes += _key_bytes(key) + ENTRY_OVERHEAD_BYTES
        if size_bytes > self.limit_bytes:
            return  # it would evict everything else and still not fit
        self.shrink(self.limit_bytes - size_bytes)
        self._entries[key] = _Entry(value, size_bytes)
        self._stored_at[key] = self._clock()

    async def get_or_load(
        self,
        key: Hashable,
        load: Callable[[], Awaitable[V]],
        *,
        size_bytes: Callable[[V], int] = sys.getsizeof,
    ) -> V:
        """Return the value of a key. Load a missing value once, however many callers request it concurrently.

        A load continues while at least one caller waits for it. It is canceled when its last caller is canceled.

        Args:
            key: Everything that the value depends on.
            load: Produces the value. If it raises, every waiting caller gets the exception and nothing is stored.
            size_bytes: Measures a value. The default does not follow references, so it suits only bytes and strings.
        """
        now = self._clock()
        self._drop_if_expired(key, now)
        if key in self._entries:
            self._metrics.cache_hits.inc()
            return cast("V", self._entries[key].value)
        running = self._loads.get(key)
        if running is None:
            self._metrics.cache_misses.inc()
            running = _Load(asyncio.create_task(self._load_and_store(key, load, size_bytes)))
            self._loads[key] = running
        else:
            self._metrics.cache_hits.inc()
        return await self._join(key, running)

    def retune(self, settings: CacheSettings) -> None:
        """Apply new limits, including to existing entries."""
        self._settings = settings
        self.sweep()
        self.shrink(self.limit_bytes)

    def set_ceiling(self, max_bytes: int) -> None:
        """Keep the size limit at or below `max_bytes`, whatever the settings say."""
        self._ceiling_bytes = max_bytes
        self.shrink(self.limit_bytes)

    def sweep(self) -> None:
        """Remove expired entries."""
        now = self._clock()
        while self._stored_at and self._drop_if_expired(next(iter(self._stored_at)), now):
            pass

    def shrink(self, max_bytes: int) -> None:
        """Evict the least recently used entries until the size is at most `max_bytes`. The size limit is unchanged."""
        while self._entries.currsize > max_bytes:
            key, _ = self._entries.popitem()
            del self._stored_at[key]
            self._metrics.cache_evictions.inc()

    async def _join(self, key: Hashable, running: _Load[V]) -> V:
        running.callers += 1
        try:
            return await asyncio.shield(running.task)
        finally:
            running.callers -= 1
            if running.callers == 0 and not running.task.done():
                # No caller is left. A new caller must not join a load that is being canceled.
                running.task.cancel()
                self._forget(key, running.task)

    async def _load_and_store(self, key: Hashable, load: Callable[[], Awaitable[V]], measure: Callable[[V], int]) -> V:
        try:
            value = await load()
            self.put(key, value, measure(value))
            return value
        finally:
            self._forget(key, asyncio.current_task())

    def _forget(self, key: Hashable, task: object) -> None:
        running = self._loads.get(key)
        if running is not None and running.task is task:
            del self._loads[key]

    def _drop_if_expired(self, key: Hashable, now: float) -> bool:
        stored_at = self._stored_at.get(key)
        if stored_at is None or now - stored_at < self._settings.ttl_seconds:
            return False
        self._remove(key)
        self._metrics.cache_expired.inc()
        return True

    def _remove(self, key: Hashable) -> None:
        if key in self._entries:
            del self._entries[key]
            del self._stored_at[key]
