"""The schedule of a search for what an AgentDeployment has left behind."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Collection
from typing import Final

from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.watch.store import AgentDeploymentRecord, Store

RETRY_SECONDS: Final = 30.0


class Sweeper(ABC):
    """Is due at the start, and after an AgentDeployment has stopped using a feature.

    Args:
        api: The API server.
        store: The AgentDeployments.
        namespaces: The watched namespaces; empty for all.
        owns: Returns whether this process is responsible for a namespace.
    """

    def __init__(self, api: KubeApi, store: Store, namespaces: Collection[str], owns: Callable[[str], bool]) -> None:
        self._api = api
        self._store = store
        self._namespaces = tuple(namespaces) or ("",)
        self._owns = owns
        self._using = {record.uid for record in store.snapshot() if self._uses_feature(record)}
        self._due_at: float | None = 0.0

    def object_changed(self, uid: str) -> None:
        """Note a change of an AgentDeployment."""
        if self._uses_feature(self._store.get(uid)):
            self._using.add(uid)
        elif uid in self._using:
            self._using.remove(uid)
            self.request()

    def request(self) -> None:
        """Make a sweep due."""
        self._due_at = 0.0

    def is_due(self, now: float) -> bool:
        """Return whether `sweep` should run."""
        return self._due_at is not None and now >= self._due_at

    @abstractmethod
    async def sweep(self, now: float) -> None:
        """Clean up, and set the time of a retry if that fails. Never raises a `KubeError`."""

    @abstractmethod
    def _uses_feature(self, record: AgentDeploymentRecord | None) -> bool: ...
