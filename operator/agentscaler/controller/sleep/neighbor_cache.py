"""Reads what selects pods in the namespaces with a service that sleeps, once for all services of a namespace."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from math import inf
from typing import Final

from agentscaler.kube.client.api import KubeApi, reads_within
from agentscaler.kube.client.errors import Forbidden, KubeError
from agentscaler.kube.read.neighbors import Neighbors, read_neighbors

_REFRESH_SECONDS, _HURRIED_REFRESH_SECONDS = 60.0, 5.0
_READ_SECONDS: Final = 5.0
_UNUSED_SECONDS: Final = 3600.0


@dataclass(slots=True)
class _Entry:
    found: Neighbors | Forbidden | None = None
    read_at: float = -inf
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class NeighborCache:
    """The last result for each namespace."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api
        self._entries: dict[str, _Entry] = {}

    def last(self, namespace: str) -> Neighbors | Forbidden | None:
        """Return the last result, or None if no read has had one."""
        return self._entries[namespace].found if namespace in self._entries else None

    async def refresh(self, namespace: str, now: float, created_at: float, *, lacks_labels: bool = False) -> None:
        """Read a namespace unless that was tried recently. After a temporary failure, the last result stays.

        Args:
            namespace: The namespace.
            now: Unix seconds.
            created_at: When the AgentDeployment was created. Its Service usually follows within seconds.
            lacks_labels: Whether its standby lacks a label of the agent. A Service that starts to select on that label
                has no endpoint until the next read.
        """
        is_hurried = lacks_labels or now - created_at < _REFRESH_SECONDS
        max_age_seconds = _HURRIED_REFRESH_SECONDS if is_hurried else _REFRESH_SECONDS
        if namespace not in self._entries:
            self._entries = {key: each for key, each in self._entries.items() if now - each.read_at < _UNUSED_SECONDS}
        entry = self._entries.setdefault(namespace, _Entry())
        async with entry.lock:
            if abs(now - entry.read_at) < max_age_seconds:
                return
            entry.read_at = now
            try:
                with reads_within(_READ_SECONDS):
                    entry.found = await read_neighbors(self._api, namespace)
            except KubeError as error:
                entry.found = error if isinstance(error, Forbidden) else entry.found
