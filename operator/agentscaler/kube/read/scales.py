"""The scale subresources of workloads of generic kinds. They cannot be watched, so they are read after each change."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import partial
from math import inf
from typing import NamedTuple

from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.errors import KubeError, Unavailable
from agentscaler.kube.client.paths import Resource
from agentscaler.kube.read.workload import Workload
from agentscaler.kube.read.workload_parser import with_scale
from agentscaler.kube.watch.cache import View
from agentscaler.tasks.background import BackgroundReads, Read


def unset_count_field(error: KubeError) -> str:
    """Return the path of the replica count if a scale cannot be read because that field is unset, else ""."""
    found = re.search(r'the spec replicas field "([^"]*)" does not exist', str(error))
    return found[1] if found else ""


class _Read(NamedTuple):
    workload: Workload | None
    """The last one whose scale was read, with that scale."""
    error: KubeError | None
    """Why it is not current."""
    version: str = ""
    """The resourceVersion that the cached workload had at that time."""

    @property
    def was_unavailable(self) -> bool:
        """Whether the next read is a retry, for which no pass waits."""
        return isinstance(self.error, Unavailable) and not self.version


class Scales:
    """Workloads with their scales, by the uid of the AgentDeployment."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api
        self._reads: dict[str, _Read] = {}
        self._running: BackgroundReads[str] = BackgroundReads()
        self._outlasted: set[str] = set()
        """The uids whose read has outlasted a `refresh`, and whose result has not been used."""
        self._retries: BackgroundReads[Resource] = BackgroundReads()
        self._to_retry: dict[Resource, dict[str, dict[str, Workload]]] = {}
        """By API, then by namespace in the order of their turns, and then by uid."""
        self._finished: set[str] = set()
        """The uids whose reads have ended since `refresh` last returned."""

    @property
    def waiting(self) -> set[str]:
        """The uids whose read is in progress, unless it is a retry, or whose result `refresh` has yet to announce."""
        return self._running.running | self._finished

    async def refresh(self, workloads: Mapping[str, Workload], until: float = inf) -> list[str]:
        """Read the scales of the workloads that have changed, without waiting for those whose API was unavailable.

        Args:
            workloads: By the uid of the AgentDeployment.
            until: When to stop waiting, in monotonic seconds. The reads continue.

        Returns:
            The uids of the AgentDeployments whose reads have ended since the last call.
        """
        reads: dict[str, Read] = {}
        for uid, each in workloads.items():
            last = self._last(uid, each)
            # A slow result is used once. Otherwise a workload that changes during every read would wait forever.
            if last.version == each.resource_version or uid in self._outlasted:
                continue
            if last.was_unavailable:
                self._to_retry.setdefault(each.resource, {}).setdefault(each.namespace, {})[uid] = each
            else:
                reads[uid] = partial(self._read, uid, each)
        self._retries.start({resource: partial(self._retry, resource) for resource in self._to_retry})
        await self._running.run(reads, until)
        self._outlasted = self._running.running | (self._outlasted - workloads.keys())
        finished, self._finished = self._finished, set()
        return list(finished)

    def close(self) -> None:
        """Abandon the reads in progress."""
        self._running.close()
        self._retries.close()

    def completed(self, uid: str, cached: View[Workload]) -> View[Workload]:
        """Return the result of the query for a workload, with its scale. It is not loaded until the scale is."""
        if not cached.values:
            return cached
        workload, error, _ = self._last(uid, cached.values[0])
        return View(() if workload is None else (workload,), loaded=workload is not None, error=cached.error or error)

    def forget(self, uid: str) -> None:
        """Forget an AgentDeployment."""
        self._reads.pop(uid, None)
        self._outlasted.discard(uid)

    def _last(self, uid: str, workload: Workload) -> _Read:
        """Return the last read, unless it was of an earlier workload with the same name."""
        read = self._reads.get(uid)
        is_valid = read is not None and (read.workload is None or read.workload.uid == workload.uid)
        return read if read is not None and is_valid else _Read(None, None)

    async def _retry(self, resource: Resource) -> None:
        """Send one read at a time to an API, because a read that hangs occupies a thread. Namespaces take turns."""
        turns = self._to_retry[resource]
        while turns:
            namespace = next(iter(turns))
            waiting = turns[namespace]
            uid = next(iter(waiting))
            workload = waiting.pop(uid)
            try:
                if self._last(uid, workload).was_unavailable:
                    await self._read(uid, workload)
            finally:
                del turns[namespace]
                if waiting:
                    turns[namespace] = waiting
        del self._to_retry[resource]

    async def _read(self, uid: str, workload: Workload) -> None:
        try:
            scale = await self._api.get(workload.resource.path(workload.namespace, workload.name, "scale"))
        except KubeError as error:
            # Only a change of the workload can set the count, so there is no point in reading it again before.
            version = workload.resource_version if unset_count_field(error) else ""
            self._reads[uid] = _Read(self._last(uid, workload).workload, error, version)
        else:
            self._reads[uid] = _Read(with_scale(workload, scale), None, workload.resource_version)
        self._finished.add(uid)
