"""The kopf watch on a real API server, and the resync that repairs gaps in it."""

from __future__ import annotations

import asyncio
import base64
import pwd
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import requests

from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.connection import load_configuration
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS
from agentscaler.kube.watch.resync import Resync
from agentscaler.kube.watch.store import Store
from harness.cluster import ControlPlane
from tests.support.kube.watching import Link, agent, in_thread, names, through, until, watching


@pytest.fixture
async def api(cluster: ControlPlane) -> AsyncIterator[KubeApi]:
    api = KubeApi(load_configuration(str(cluster.kubeconfig)))
    yield api
    api.close()


async def test_changes_reach_the_store_and_the_watch_writes_nothing(
    cluster: ControlPlane, api: KubeApi, namespace: str
) -> None:
    store = Store()
    path = AGENT_DEPLOYMENTS.path(namespace)
    await api.create(path, agent(namespace, "before"), field_manager="test")
    async with watching(store, api, namespace):
        await until(lambda: names(store) == {"before"}, "the object that was there")
        made = await api.create(path, agent(namespace, "after"), field_manager="test")
        await until(lambda: names(store) == {"before", "after"}, "the new object")
        uid = made["metadata"]["uid"]
        await api.patch(f"{path}/after", {"spec": {"replicas": 4}}, field_manager="test")
        await until(lambda: (r := store.get(uid)) is not None and r.spec_raw.get("replicas") == 4, "the change")
        await api.delete(f"{path}/before")
        await until(lambda: names(store) == {"after"}, "the deletion")
    live = cluster.get(f"{path}/after")
    assert "finalizers" not in live["metadata"]
    assert "annotations" not in live["metadata"]
    assert {entry["manager"] for entry in live["metadata"]["managedFields"]} == {"test"}


async def test_watch_works_for_a_uid_without_a_passwd_entry(
    api: KubeApi, namespace: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def no_entry(uid: int) -> None:
        raise KeyError(f"getpwuid(): uid not found: {uid}")

    monkeypatch.setattr(pwd, "getpwuid", no_entry)  # switching to such a user would need root
    for variable in ("POD_ID", "LOGNAME", "USER", "LNAME", "USERNAME"):
        monkeypatch.delenv(variable, raising=False)
    store = Store()
    await api.create(AGENT_DEPLOYMENTS.path(namespace), agent(namespace, "seen"), field_manager="test")
    async with watching(store, api, namespace):
        await until(lambda: names(store) == {"seen"}, "the object")


@pytest.mark.full
async def test_objects_deleted_in_a_watch_gap_are_gone_after_one_resync(
    cluster: ControlPlane, namespace: str, tmp_path: Path
) -> None:
    link = Link(urlsplit(cluster.url).port or 443)
    await link.join()
    api = KubeApi(load_configuration(through(link, cluster, tmp_path)))
    store = Store()
    dropped: list[int] = []
    resync = Resync(api, store, [namespace], done=dropped.append)
    path = AGENT_DEPLOYMENTS.path(namespace)
    doomed = [f"doomed-{number}" for number in range(3)]
    for name in ("kept", *doomed):
        await in_thread(partial(cluster.apply, agent(namespace, name)))
    try:
        await resync.first()
        assert names(store) == {"kept", *doomed}
        async with watching(store, api, namespace):
            await in_thread(lambda: cluster.apply(agent(namespace, "seen")))
            await until(lambda: "seen" in names(store), "that the watch works")
            await link.cut()
            for name in doomed:
                cluster.request("DELETE", f"{path}/{name}").raise_for_status()
            cluster.apply(agent(namespace, "born"))
            await in_thread(lambda: forget_history(cluster))
            await link.join()
            await until(lambda: "born" in names(store), "the watch after the gap")
            stale = names(store) & set(doomed)
            await resync.once()
            assert names(store) == {"kept", "seen", "born"}
    finally:
        await link.cut()
        api.close()
    assert stale == set(doomed), "without a gap this test would prove nothing"
    assert dropped == [0, len(doomed)]


def forget_history(cluster: ControlPlane) -> None:
    """Compact etcd and restart the API server, so that resuming an earlier watch fails with 410."""
    etcd = next(argument for argument in cluster.etcd.argv if argument.startswith("--listen-client-urls="))
    url = etcd.partition("=")[2]
    key = base64.b64encode(b"x").decode()
    revision = requests.post(f"{url}/v3/kv/range", json={"key": key}, timeout=30).json()["header"]["revision"]
    requests.post(f"{url}/v3/kv/compaction", json={"revision": revision, "physical": True}, timeout=30)
    cluster.apiserver.kill()
    cluster.end_outage()


@pytest.mark.full
async def test_first_resync_waits_for_an_unavailable_api_server(
    cluster: ControlPlane, api: KubeApi, namespace: str
) -> None:
    cluster.apply(agent(namespace, "one"))
    store = Store()
    resync = Resync(api, store, [namespace])
    cluster.apiserver.kill()
    waiting = asyncio.create_task(resync.first())
    try:
        await until(lambda: "refused" in resync.failure, "a failed attempt")
        assert not waiting.done()
    finally:
        await in_thread(cluster.end_outage)
    await waiting
    assert names(store) == {"one"}
    assert resync.failure == ""
