"""The generic watch cache on a real API server."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.connection import load_configuration
from agentscaler.kube.client.errors import Forbidden, NotFound
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, CONFIG_MAPS, Resource
from agentscaler.kube.watch import cache as cache_module
from agentscaler.kube.watch import reflector, stream
from agentscaler.kube.watch.cache import Cache, WatchSpec
from agentscaler.kube.watch.queries import Query
from agentscaler.kube.watch.selector import Selector
from agentscaler.kube.watch.stream import Watcher
from harness.cluster import ControlPlane
from tests.support.kube import api_recorder
from tests.support.kube.api_recorder import Fault, Recorder
from tests.support.kube.snapshot import Snapshot
from tests.support.kube.watch_stage import catch_up
from tests.support.kube.watching import Link, agent, through, until
from tests.support.process.process import allow

VALUES = WatchSpec(CONFIG_MAPS, lambda body: str(body["data"]["value"]))
LISTS = ("list", "configmaps")
WATCHES = ("watch", "configmaps")

Caches = Callable[..., Cache[str]]


@pytest.fixture
async def caches(api: KubeApi, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Caches]:
    """Creates caches of ConfigMaps, and closes them after the test."""
    monkeypatch.setattr(reflector, "MAX_PAUSE_SECONDS", 0.1)
    made: list[Cache[str]] = []

    def make(client: KubeApi = api, kind: WatchSpec[str] = VALUES, changed: Any = lambda _user: None) -> Cache[str]:
        made.append(Cache(Watcher(client), kind, changed))
        return made[-1]

    yield make
    for cache in made:
        cache.close()


@pytest.fixture
def second(cluster: ControlPlane, namespace: str) -> Iterator[str]:
    """Another namespace."""
    name = f"{namespace}-second"
    cluster.request("POST", "/api/v1/namespaces", {"metadata": {"name": name}}).raise_for_status()
    yield name
    cluster.request("DELETE", f"/api/v1/namespaces/{name}")


def put(cluster: ControlPlane, namespace: str, name: str, value: str, **labels: str) -> None:
    metadata = {"name": name, "namespace": namespace, "labels": labels}
    cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"value": value}})


def delete(cluster: ControlPlane, namespace: str, name: str) -> None:
    cluster.request("DELETE", CONFIG_MAPS.path(namespace, name)).raise_for_status()


async def wanted(cache: Cache[str], *queries: Query) -> None:
    for query in queries:
        cache.want(query, "user")
    await cache.sync()


def current(cache: Cache[str], query: Query) -> list[str] | None:
    view = cache.get(query)
    return sorted(view.values) if view.error is None else None


async def test_changes_arrive_without_another_list(
    cluster: ControlPlane, api: KubeApi, namespace: str, caches: Caches, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stream, "WATCH_SECONDS", 1)
    changed: list[str] = []
    cache, query = caches(changed=changed.append), Query(namespace, "one")
    assert not cache.get(query).loaded
    await wanted(cache, query)
    assert current(cache, query) == []
    for value in ("a", "b"):
        watches = api.requests[WATCHES]
        put(cluster, namespace, "one", value)
        await until(lambda: current(cache, query) == [value], value)  # noqa: B023 (awaited at once)
        await until(lambda: api.requests[WATCHES] > watches, "the next watch")  # noqa: B023 (as above)
    put(cluster, namespace, "one", "b", irrelevant="label")
    put(cluster, namespace, "other", "x")
    delete(cluster, namespace, "one")
    await until(lambda: current(cache, query) == [], "the deletion")
    assert (changed, api.requests[LISTS]) == (["user"] * 3, 1)


async def test_new_query_is_read_only_if_an_object_could_match(
    cluster: ControlPlane, api: KubeApi, namespace: str, caches: Caches
) -> None:
    names = [f"c{number}" for number in range(13)]
    for name in names:
        put(cluster, namespace, name, name)
    cache = caches()
    await wanted(cache, Query(namespace, names[0]))
    for asked, lists in ((["absent"], 0), (names[1:2], 1), (names[2:], 1)):
        before = api.requests[LISTS]
        await wanted(cache, *(Query(namespace, name) for name in asked))
        assert api.requests[LISTS] - before == lists
    assert [current(cache, Query(namespace, name)) for name in names] == [[name] for name in names]
    assert current(cache, Query(namespace, "absent")) == []


async def test_selectors_may_overlap_and_follow_label_changes(
    cluster: ControlPlane, namespace: str, caches: Caches
) -> None:
    put(cluster, namespace, "one", "1", app="a", tier="web")
    put(cluster, namespace, "two", "2", app="a", tier="db")
    texts = ("app=a", "app=a,tier=web", "tier notin (web),app")
    queries = [Query(namespace, selector=Selector.parse(text)) for text in texts]
    cache = caches()
    for query in queries:
        await wanted(cache, query)
    assert [current(cache, query) for query in queries] == [["1", "2"], ["1"], ["2"]]
    cache.release(queries[0], "user")
    put(cluster, namespace, "one", "1", app="a", tier="db")
    await catch_up(Snapshot(cluster), cache)
    assert [current(cache, query) for query in queries] == [None, [], ["1", "2"]]


async def test_slow_read_does_not_bring_back_a_deleted_object(
    cluster: ControlPlane, api: KubeApi, namespace: str, caches: Caches, monkeypatch: pytest.MonkeyPatch
) -> None:
    put(cluster, namespace, "doomed", "x")
    cache, query, original = caches(), Query(namespace, "doomed"), api.list
    await wanted(cache, Query(namespace, "other"))

    async def overtaken(*args: Any, **options: Any) -> Any:
        listing = await original(*args, **options)
        delete(cluster, namespace, "doomed")
        await catch_up(Snapshot(cluster), cache)
        return listing

    monkeypatch.setattr(api, "list", overtaken)
    await wanted(cache, query)
    assert current(cache, query) == []


async def test_late_write_response_does_not_bring_back_a_deleted_object(
    cluster: ControlPlane, namespace: str, caches: Caches
) -> None:
    cache, query = caches(), Query(namespace, "one")
    await wanted(cache, query)
    put(cluster, namespace, "one", "x")
    response = cluster.get(CONFIG_MAPS.path(namespace, "one"))
    await until(lambda: current(cache, query) == ["x"], "the object")
    delete(cluster, namespace, "one")
    await until(lambda: current(cache, query) == [], "the deletion")
    cache.wrote(response)
    assert current(cache, query) == []


async def test_changes_during_an_outage_are_found_afterwards(
    cluster: ControlPlane, namespace: str, caches: Caches, tmp_path: Path
) -> None:
    link = Link(urlsplit(cluster.url).port or 443)
    await link.join()
    client = KubeApi(load_configuration(through(link, cluster, tmp_path)))
    put(cluster, namespace, "doomed", "old", app="a")
    cache, query = caches(client), Query(namespace, selector=Selector.parse("app=a"))
    try:
        await wanted(cache, query)
        await link.cut()
        await until(lambda: cache.get(query).error is not None, "the failure")
        delete(cluster, namespace, "doomed")
        put(cluster, namespace, "born", "new", app="a")
        assert cache.get(query)[:2] == (("old",), True), "the last known state"
        await link.join()
        await until(lambda: cache.get(query).error is None, "the recovery")
        await until(lambda: current(cache, query) == ["new"], "the missed changes")
        assert cache._reflectors[namespace].lists == 1, "the watch was resumed"
    finally:
        cache.close()
        await link.cut()
        await asyncio.to_thread(client.close)


@pytest.fixture
def recorder(cluster, tmp_path):
    with Recorder(cluster, tmp_path) as started:
        yield started


@pytest.mark.parametrize(
    ("kind", "lists"),
    [(api_recorder.Kind.THROTTLED, 1), (api_recorder.Kind.FAILING, 2), (api_recorder.Kind.CUT_SHORT, 2)],
)
async def test_a_throttled_watch_is_resumed_and_a_failed_one_is_listed_again(  # noqa: PLR0917 (fixtures)
    cluster, namespace, caches, recorder, kind, lists
):
    client = KubeApi(load_configuration(str(recorder.kubeconfig)))
    cache, query = caches(client), Query(namespace, "one")
    await wanted(cache, query)
    recorder.fault = fault = Fault(kind, "watch=true")
    await until(lambda: fault.played >= 1, "a refused watch")
    recorder.fault = None
    put(cluster, namespace, "one", "new")
    await until(lambda: current(cache, query) == ["new"], "the change")
    assert min(cache._reflectors[namespace].lists, 2) == lists
    cache.close()
    await asyncio.to_thread(client.close)


async def test_expired_resource_version_causes_a_list(
    cluster: ControlPlane, api: KubeApi, namespace: str, caches: Caches, monkeypatch: pytest.MonkeyPatch
) -> None:
    watch, versions = Watcher.watch, iter(["1"])  # older than the CRD

    async def from_the_past(self: Watcher, session: Any, path: str, params: Any, **callbacks: Any) -> None:
        await watch(self, session, path, {"resourceVersion": next(versions, params["resourceVersion"])}, **callbacks)

    monkeypatch.setattr(Watcher, "watch", from_the_past)
    cluster.apply(agent(namespace, "one"))
    cache, query = caches(kind=WatchSpec(AGENT_DEPLOYMENTS, lambda body: body["kind"])), Query(namespace, "one")
    await wanted(cache, query)
    await until(lambda: api.failures["Gone"] == 1, "410 Gone")
    await until(lambda: current(cache, query) == ["AgentDeployment"], "the recovery")
    assert api.requests["list", "agentdeployments.agentscaler.dev"] == 2


async def test_many_namespaces_share_one_watch(
    cluster: ControlPlane, namespace: str, second: str, caches: Caches, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cache_module, "MAX_NAMESPACE_WATCHES", 1)
    cache, queries = caches(), [Query(namespace, "one"), Query(second, "one")]
    for query, scope in zip(queries, (namespace, ""), strict=True):
        put(cluster, query.namespace, "one", query.namespace)
        await wanted(cache, query)
        assert list(cache._reflectors) == [scope]
    assert [current(cache, query) for query in queries] == [[namespace], [second]]


async def test_object_that_cannot_be_parsed_affects_only_its_query(
    cluster: ControlPlane, namespace: str, caches: Caches
) -> None:
    put(cluster, namespace, "good", "x")
    cluster.request("POST", CONFIG_MAPS.path(namespace), {"metadata": {"name": "odd"}}).raise_for_status()
    cache, good, odd = caches(), Query(namespace, "good"), Query(namespace, "odd")
    await wanted(cache, good, odd)
    assert current(cache, good) == ["x"]
    assert f"cannot parse configmaps {namespace}/odd" in str(cache.get(odd).error)


async def test_kind_that_is_not_installed_is_an_error(namespace: str, caches: Caches) -> None:
    cache, query = caches(kind=WatchSpec(Resource("example.com", "v1", "widgets"), str)), Query(namespace, "one")
    await wanted(cache, query)
    assert isinstance(cache.get(query).error, NotFound)


async def test_missing_watch_permission_names_the_rule(cluster: ControlPlane, namespace: str, caches: Caches) -> None:
    kubeconfig = allow(cluster, namespace, [{"apiGroups": [""], "resources": ["configmaps"], "verbs": ["list"]}])
    client = KubeApi(load_configuration(str(kubeconfig)))
    cache, query = caches(client), Query(namespace, "one")
    await wanted(cache, query)
    error = cache.get(query).error
    cache.close()
    client.close()
    assert isinstance(error, Forbidden)
    assert f"a Role in namespace {namespace}" in str(error)
    assert 'resources ["configmaps"], verbs ["watch"]' in str(error)
    assert error.access in client.denied
