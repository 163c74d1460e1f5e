"""A failed LIST of AgentDeployments has no effect until the failure has lasted."""

from __future__ import annotations

from typing import Any

import pytest

from agentscaler.kube.client.api import Listing
from agentscaler.kube.client.errors import Forbidden, KubeError, Throttled
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, access
from agentscaler.kube.watch.resync import Resync
from agentscaler.kube.watch.store import Store
from tests.support.api.corpus import owned

ASKED = access("GET", AGENT_DEPLOYMENTS.path())


class Api:
    """A fake API client that lists one object, or fails."""

    def __init__(self) -> None:
        self.error: KubeError | None = None

    async def list(self, *_: Any, keep: Any, **__: Any) -> Listing:
        if self.error is not None:
            raise self.error
        metadata = {"uid": "u", "namespace": "ns", "name": "one", "generation": 1, "resourceVersion": "1"}
        return Listing([keep({"metadata": metadata, "spec": owned()})], "1")


async def test_a_failed_list_keeps_the_store_and_readiness_for_a_minute(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = 1000.0
    monkeypatch.setattr("agentscaler.kube.watch.resync.time.monotonic", lambda: clock)
    api, store = Api(), Store()
    synced = Resync(api, store)  # type: ignore[arg-type]  # it only lists
    assert synced.unready, "not ready before the first list"
    await synced.once()
    assert not synced.unready
    api.error = Throttled("try later", access=ASKED)
    for seconds, unready in ((300, ""), (30, ""), (31, "try later")):
        clock += seconds
        with pytest.raises(Throttled):
            await synced.once()
        assert (synced.unready, len(store)) == (unready, 1)
    api.error = None
    await synced.once()
    assert not synced.unready
    api.error = Forbidden("may not list", access=ASKED)
    with pytest.raises(Forbidden):
        await synced.once()
    assert "may not list" in synced.unready


async def test_forbidden_namespace_keeps_its_objects_and_leaves_the_others_working() -> None:
    class Namespaces(Api):
        async def list(self, path: str, *, keep: Any, **_: Any) -> Listing:
            if "/ns/" in path:
                return await super().list(keep=keep)
            return Listing([], "1")

    api, store = Namespaces(), Store()
    synced = Resync(api, store, ["ns", "other"])  # type: ignore[arg-type]  # it only lists
    for api.error in (None, Forbidden("may not list", access=ASKED), None):
        await synced.once()
        assert (synced.unready, len(store)) == ("", 1)
