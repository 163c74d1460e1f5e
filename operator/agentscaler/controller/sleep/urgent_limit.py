"""Limits the reconciliations outside of a pass, so that one namespace's events cannot fill the event loop."""

from __future__ import annotations

from math import inf
from typing import Final

from cachetools import TTLCache

from agentscaler.kube.client.token_bucket import TokenBucket

PER_SECOND: Final = 20.0
"""A reconciliation takes a few milliseconds, so this is less than a tenth of a core."""
BURST: Final = 200
"""This many services of one namespace can wake at once without waiting."""
_UNUSED_SECONDS: Final = 600.0


class UrgentLimit:
    """Two rate limits for each namespace. The standbys' reports have their own, so that watch events delay no wake."""

    def __init__(self) -> None:
        self._buckets: TTLCache[tuple[str, bool], TokenBucket] = TTLCache(inf, _UNUSED_SECONDS)

    async def take(self, namespace: str, *, is_report: bool) -> None:
        """Wait until the namespace may have another reconciliation."""
        key = (namespace, is_report)
        bucket = self._buckets[key] = self._buckets.get(key) or TokenBucket(PER_SECOND, BURST)
        await bucket.take()
