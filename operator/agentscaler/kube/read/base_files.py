"""The settings files that users start from: read one by one at a slow pace, and at once where one is not known yet."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping
from typing import Any, Final

from agentscaler.frameworks import choices
from agentscaler.frameworks.registry import PRESETS
from agentscaler.kube.client.api import KubeApi, named
from agentscaler.kube.client.errors import Forbidden, KubeError, sentence
from agentscaler.kube.client.paths import CONFIG_MAPS
from agentscaler.kube.manifests.owned_objects import settings_name
from agentscaler.kube.read.live_state import BaseFacts
from agentscaler.kube.read.live_state_parser import base_facts
from agentscaler.kube.watch.store import AgentDeploymentRecord

PACE_SECONDS: Final = 15.0
MOST_AT_ONCE: Final = 20
"""Known ones that one tick reads again: of very many each comes round more slowly."""

Key = tuple[str, str]
"""Namespace and name."""


class BaseFiles:
    """ConfigMaps of users.

    They carry no label of ours, and a LIST of all would bring every dashboard and rule file of the cluster: each is
    asked for by its name.
    """

    def __init__(self, api: KubeApi) -> None:
        """Read nothing yet.

        Args:
            api: The API server.
        """
        self._api = api
        self._known: dict[Key, Mapping[str, Any] | None] = {}
        """Contents; None: there is no such ConfigMap."""
        self._read_at: dict[Key, float] = {}
        self._failures: dict[Key, KubeError] = {}
        """Why the last look failed."""

    async def refresh(self, records: Iterable[AgentDeploymentRecord], clock: float) -> None:
        """Read what is due. A failed read keeps what was known.

        Args:
            records: All objects.
            clock: Monotonic seconds.
        """
        wanted = {key for record in records if (key := _key(record)) is not None}
        self._known = {key: data for key, data in self._known.items() if key in wanted}
        self._read_at = {key: at for key, at in self._read_at.items() if key in self._known}
        self._failures = {key: error for key, error in self._failures.items() if key in wanted}
        due = sorted((at, key) for key, at in self._read_at.items() if clock - at >= PACE_SECONDS)
        again = [key for _, key in due[:MOST_AT_ONCE]]
        await asyncio.gather(*(self._read(key, clock) for key in [*again, *sorted(wanted - self._known.keys())]))

    async def _read(self, key: Key, clock: float) -> None:
        def keep(body: dict[str, Any]) -> Mapping[str, Any]:
            binary = dict.fromkeys(body.get("binaryData") or (), b"")  # that it is there is all there is to say
            return binary | (body.get("data") or {})

        # A base that came with its object may not be in the server's cache yet, and would cost a second generation.
        version = "0" if key in self._known else ""
        namespace, name = key
        try:
            found = await self._api.list(
                CONFIG_MAPS.path(namespace), resource_version=version, field_selector=named(name), keep=keep
            )
        except KubeError as error:
            self._failures[key] = error
            return
        self._failures.pop(key, None)
        self._known[key], self._read_at[key] = next(iter(found), None), clock

    def of(self, record: AgentDeploymentRecord) -> BaseFacts | None:
        """The file that an object starts from; None where it names none."""
        key = _key(record)
        if key is None or record.spec is None:
            return None
        adapter = PRESETS[choices.framework(record.spec)].adapter
        base = choices.delivery(record.spec).base
        assert adapter is not None
        assert base is not None
        name, file = base[0], base[1] or adapter.file
        if key not in self._known:
            error = self._failures.get(key)
            why = sentence(f"ConfigMap {name} cannot be read: {error or 'no request has completed yet'}")
            return BaseFacts(name, file, None, why, unread=not isinstance(error, Forbidden))
        return base_facts(name, file, self._known[key], settings_name(record))


def _key(record: AgentDeploymentRecord) -> Key | None:
    base = choices.delivery(record.spec).base if record.spec is not None else None
    return None if base is None else (record.namespace, base[0])
