"""Lists the objects that have the operator's label, with a size limit. Anyone can put that label on any object."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from typing import Any, Final

from agentscaler.kube.client.api import KubeApi, named
from agentscaler.kube.client.connection import Body
from agentscaler.kube.client.errors import KubeError, TooLarge
from agentscaler.kube.client.paths import Resource
from agentscaler.kube.manifests.owned_objects import MANAGED_BY

logger = logging.getLogger(__name__)

Key = tuple[str, str]
"""Namespace and name. As the scope of a LIST, an empty part means all."""

BASE_BYTES: Final = 4 * 2**20
BYTES_PER_OBJECT: Final = 24 * 2**10
"""A response may have `BASE_BYTES`, plus this much for each AgentDeployment in its scope."""
RETRY_SECONDS: Final = 300.0
"""Time after which a LIST that was too large is tried again."""

_OURS: Final = ",".join(f"{key}={value}" for key, value in MANAGED_BY.items())


@dataclass(slots=True)
class Result:
    """The objects that were read, and the errors by the scope of their LIST."""

    found: dict[Key, Any] = field(default_factory=dict)
    failures: dict[Key, KubeError] = field(default_factory=dict)


class Labeled:
    """Reads the labeled objects of one resource.

    If a LIST of the cluster is too large, each namespace is listed separately. If that of a namespace is too large, its
    objects are read by name. Pagination would bound the memory too, but one namespace could then use up the time that a
    pass has for the reads of all namespaces.
    """

    def __init__(self, api: KubeApi, resource: Resource, clock: Callable[[], float] = time.monotonic) -> None:
        self._api = api
        self._resource = resource
        self._clock = clock
        self._too_large: dict[str, float] = {}
        """The time of the next attempt, by namespace ("" for the cluster)."""

    async def read(
        self,
        places: Collection[str],
        due: Collection[Key],
        existing: Collection[Key],
        keep: Callable[[Body], tuple[Key, Any] | None],
    ) -> Result:
        """Read at least the objects that are due.

        Args:
            places: The namespaces to list; "" is the whole cluster.
            due: The objects that this pass needs.
            existing: The objects of all AgentDeployments. Their number sets the size limit.
            keep: Maps an object to its key and facts, or to None to drop it.
        """
        now = self._clock()
        self._too_large = {place: until for place, until in self._too_large.items() if now < until}
        result = Result()

        async def read_place(place: str) -> None:
            if place not in self._too_large:
                count = sum(place in {"", namespace} for namespace, _ in existing)
                try:
                    return await read_scope((place, ""), max_bytes=BASE_BYTES + BYTES_PER_OBJECT * count)
                except TooLarge as error:
                    self._too_large[place] = now + RETRY_SECONDS
                    logger.warning(
                        "the objects with the operator's label are too large for one LIST and are read in parts",
                        extra={"error": str(error), "mend": f"remove the label {_OURS} from unrelated objects"},
                    )
            if place:
                await asyncio.gather(*(read_scope(key, field_selector=named(key[1])) for key in due if key[0] == place))
            else:
                await asyncio.gather(*map(read_place, {namespace for namespace, _ in due}))
            return None

        async def read_scope(scope: Key, **how: Any) -> None:
            try:
                path = self._resource.path(scope[0])
                result.found.update(await self._api.list(path, label_selector=_OURS, keep=keep, **how))
            except KubeError as error:
                if isinstance(error, TooLarge) and not scope[1]:
                    raise
                result.failures[scope] = error

        await asyncio.gather(*map(read_place, places))
        return result
