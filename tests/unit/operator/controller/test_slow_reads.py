"""A slow read delays only the objects that need it, and those change nothing in the meantime."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator, Callable
from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import pytest
from kubernetes import client

from agentscaler.controller import loop
from agentscaler.controller.decide import decisions
from agentscaler.controller.observe import wrong_framework
from agentscaler.core.model.observation import Health
from agentscaler.frameworks.registry import PRESETS
from agentscaler.kube.client.api import KubeApi, Listing
from agentscaler.kube.client.connection import Connection
from agentscaler.kube.client.errors import Unavailable
from agentscaler.kube.client.paths import PODS, access
from agentscaler.kube.read.live_state import LiveState
from agentscaler.kube.read.scales import Scales
from agentscaler.kube.read.targets import Targets
from agentscaler.kube.watch.store import Store
from agentscaler.kube.watch.stream import Watcher
from agentscaler.signals.client.errors import TimedOut
from agentscaler.signals.client.prometheus import PrometheusClient, QueryResponse
from agentscaler.signals.client.servers import Server
from agentscaler.signals.collector import Collector
from agentscaler.signals.endpoint import THREADS, Endpoint, OfObject
from agentscaler.signals.query.request import SignalRequest
from agentscaler.tasks import slots
from tests.support.controller.fake_cluster import FakeCluster
from tests.support.core.worlds import START, observe
from tests.support.kube.workload_objects import POOL, workload

SERVER = Server("main", "http://127.0.0.1:1", scrape_interval_seconds=15, timeout_seconds=60.0)
OF_POOL = {"apiVersion": "example.com/v1", "kind": "Pool"}


async def settle() -> None:
    """Run the tasks that wait for nothing but each other."""
    for _ in range(30):
        await asyncio.sleep(0)


class Api:
    """Every namespace has the workloads `one` and `two`. A read that contains `hanging` waits for `released`."""

    def __init__(self) -> None:
        self.on_write: set[Any] = set()
        self.hanging, self.fails, self.hung = "nothing", False, 0
        self.released = asyncio.Event()
        self.store = Store()
        self.targets = Targets(self, self.store)

    def adopt(self, namespace: str, name: str, **ref: str) -> None:
        metadata = {"uid": f"{namespace}/{name}", "namespace": namespace, "name": name, "generation": 1}
        spec = {"scaleTargetRef": {"name": name, **ref}}
        self.store.put({"metadata": metadata | {"resourceVersion": "1"}, "spec": spec})

    async def passes(self, count: int = 6) -> dict[str, LiveState]:
        """Run passes that wait for no read, and return the result of the last. None may report a problem."""
        for _ in range(count):
            lives = await self.targets.list(self.store.snapshot(), now=START, patience_seconds=0)
            assert self.fails or all(live.known and not live.unread for live in lives.values())
            await settle()
        return lives

    async def get(self, path: str) -> dict[str, Any]:
        await self._wait(path)
        if path.endswith("/scale"):
            status = {"replicas": 1, "selector": "a=b"}
            return {"metadata": {"resourceVersion": "1"}, "spec": {"replicas": 1}, "status": status}
        return {"resources": [{"name": x, "kind": "Pool", "namespaced": True} for x in ("pools", "pools/scale")]}

    async def list(self, path: str, *, keep: Callable[[Any], Any], field_selector: str, **_: Any) -> Listing:
        await self._wait(path, field_selector)
        namespace, _, plural = path.partition("/namespaces/")[2].partition("/")
        names = ("one", "two") if plural in {"deployments", "pools"} else ()
        metadata = [{"namespace": namespace, "name": x, "uid": x, "resourceVersion": "1"} for x in names]
        spec = {"replicas": 1, "selector": {"matchLabels": {"a": "b"}}}
        return Listing([keep({"metadata": each, "spec": spec}) for each in metadata], "1")

    async def _wait(self, path: str, selector: str = "") -> None:
        if self.hanging in path + selector:
            self.hung += 1
            await self.released.wait()
            if self.fails:
                self.released.clear()
                raise Unavailable("the request timed out", access=access("GET", path))


@pytest.fixture
async def api(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Api]:
    async def watch(*_: Any, opened: Callable[[], None], **__: Any) -> None:
        opened()
        await asyncio.Event().wait()

    monkeypatch.setattr(Watcher, "watch", watch)
    monkeypatch.setattr("agentscaler.kube.watch.cache.READ_SECONDS", 600.0)
    made = Api()
    yield made
    made.targets.close()
    await settle()


@pytest.mark.parametrize(
    ("hanging", "ref"),
    [("/b/deployments", {}), ("/b/pods", {}), ("example.com", OF_POOL), ("/b/pools", OF_POOL), ("one/scale", OF_POOL)],
)
async def test_only_the_object_whose_first_read_hangs_sits_out(api: Api, hanging: str, ref: dict[str, str]) -> None:
    api.hanging = hanging
    api.adopt("a", "one")
    api.adopt("b", "one", **ref)
    assert (await api.passes()).keys() == {"a/one"}
    assert api.hung == 1
    api.released.set()
    assert (await api.passes())["b/one"].workload.replicas == 1


async def test_hanging_list_of_a_newly_adopted_workload_is_reported_once_it_has_failed(api: Api) -> None:
    api.adopt("b", "one")
    await api.passes()
    api.hanging = "metadata.name=two"
    api.adopt("b", "two")
    assert (await api.passes()).keys() == {"b/one"}
    api.fails = True
    api.released.set()
    await settle()
    for _ in range(2):  # The retry neither delays a pass nor hides the failure.
        lives = await asyncio.wait_for(api.targets.list(api.store.snapshot(), now=START, patience_seconds=600), 60)
        assert (lives["b/one"].known, lives["b/two"].known) == (True, False)
        assert "timed out" in lives["b/two"].problems[0].message
        await settle()
    assert api.hung == 2


async def test_workload_that_changes_during_every_slow_scale_read_does_not_wait_forever(api: Api) -> None:
    scales, waits = Scales(api), []
    api.hanging = "/scale"
    for version in range(4):
        api.released.clear()
        await scales.refresh({"uid": replace(workload(POOL), resource_version=f"v{version}")}, until=0)
        waits.append("uid" in scales.waiting)
        api.released.set()
        await settle()
    assert waits == [True, False, True, False]


async def test_object_that_sits_out_is_not_written_and_stays_due(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = FakeCluster()
    complete = cluster.list

    async def without_b(records: Any, **_: Any) -> Any:
        return await complete(records if isinstance(records, str) else [x for x in records if x.namespace != "b"])

    for uid in ("a/one", "b/one"):
        cluster.apply(uid)
    monkeypatch.setattr(cluster, "list", without_b)
    await cluster.tick(3)
    assert (cluster.deployments.keys(), "status" in cluster.bodies["b/one"]) == ({"a/one"}, False)
    monkeypatch.undo()
    await cluster.tick()
    assert "b/one" in cluster.deployments


async def test_object_whose_queries_are_postponed_keeps_its_status_and_stays_due(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = FakeCluster()
    complete = cluster.collect
    for uid in ("a/one", "b/one"):
        cluster.apply(uid)
    await cluster.tick(6)
    cluster.writes.clear()
    monkeypatch.setattr(cluster, "collect", lambda due, now, *_: complete([x for x in due if x.namespace != "b"], now))
    await cluster.tick(30)
    assert (cluster.conditions("b/one")["Ready"]["status"], cluster.writes) == ("True", {})
    monkeypatch.undo()
    now = cluster.now
    await cluster.tick()
    assert cluster.loop._scheduler.objects["b/one"].state.decided_at == now


async def test_restoring_many_objects_does_not_block_the_event_loop(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(loop, "MAX_CONCURRENT_RECONCILES", 2)
    monkeypatch.setattr(slots, "OVERDUE_SECONDS", 600.0)
    cluster, restore, steps = FakeCluster(), decisions.restore_state, []

    def counted(*given: Any) -> None:
        steps.append("r")
        asyncio.get_running_loop().call_soon(steps.append, " ")
        restore(*given)

    monkeypatch.setattr(decisions, "restore_state", counted)
    for number in range(10):
        cluster.apply(f"a/agent-{number}")
    await cluster.tick()
    assert steps.count("r") == 10
    assert max(map(len, "".join(steps).split())) <= 2


async def test_object_continues_while_the_history_of_another_is_being_read(monkeypatch: pytest.MonkeyPatch) -> None:
    before, cluster, released, asked = FakeCluster(), FakeCluster(tick_seconds=0.01), asyncio.Event(), []
    for uid in ("a/one", "b/one"):
        before.apply(uid)
    await before.tick(2)
    cluster.bodies, cluster.deployments, cluster.config_maps = before.bodies, before.deployments, before.config_maps
    cluster.store.resync(list(before.bodies.values()))

    async def history(requests: Any, _now: float, on_read: Any) -> Any:
        asked.append(len(requests))
        on_read(["a/one"], {})
        await released.wait()
        return {}

    monkeypatch.setattr(cluster, "history", history)
    for now in (before.now, before.now + 60):
        await asyncio.wait_for(cluster.loop.tick(now), 60)
        await settle()
    objects = cluster.loop._scheduler.objects
    assert (objects["a/one"].state.decided_at, objects["b/one"].state, asked) == (now, None, [2])
    released.set()
    await cluster.loop.finish()
    assert objects["b/one"].decision is not None


async def test_neighbors_of_a_heavy_namespace_get_their_history_first(monkeypatch: pytest.MonkeyPatch) -> None:
    names, answered, order = ["heavy", *(f"n{number:02}" for number in range(30))], [], []
    others_are_read = threading.Event()

    def query(_client: Any, promql: str, *_: float) -> QueryResponse:
        if "heavy" not in promql:
            answered.append(promql)
            return QueryResponse([])
        if not any(name in promql for name in names[1:]):
            assert others_are_read.wait(60)
        raise TimedOut("no response")

    def on_read(uids: Any, _history: Any) -> None:
        order.extend(uids)
        if len(order) == len(names) - 1:
            others_are_read.set()

    monkeypatch.setattr(PrometheusClient, "instant", lambda *_: QueryResponse([]))
    monkeypatch.setattr(PrometheusClient, "range", query)
    collector = Collector({"main": SERVER}, PRESETS)
    await collector.history([SignalRequest(x, x, "agent", "main", "generic") for x in names], START, on_read=on_read)
    await collector.close()
    assert (sorted(order), order[-1]) == (names, "heavy")
    (count,) = {sum(name in promql for promql in answered) for name in names[1:]}
    assert count > 1


async def test_slow_query_for_metric_names_is_reported_in_a_later_pass(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wrong_framework, "PATIENCE_SECONDS", 0)
    names: asyncio.Future[frozenset[str]] = asyncio.Future()
    check = wrong_framework.FrameworkCheck(Mock(agent_names=lambda *_: names))
    request = SignalRequest("uid", "b", "agent", "main", "generic")
    silent = observe(START, in_flight=Health.EMPTY, request_rate_600=Health.EMPTY, targets_up=1.0)
    for seconds in (0, 60, 75):
        assert await asyncio.wait_for(check.annotate([request], {"uid": silent}, START + seconds), 60) == {
            "uid": silent
        }
    names.set_result(frozenset())
    await settle()
    assert (await check.annotate([request], {"uid": silent}, START + 90))["uid"].problems[0][0] == "WrongFramework"


async def test_hanging_reads_of_one_namespace_leave_room_for_others(monkeypatch: pytest.MonkeyPatch) -> None:
    released = threading.Event()
    monkeypatch.setattr(slots, "OVERDUE_SECONDS", 600.0)
    monkeypatch.setattr(Connection, "call", lambda _, request: {"ok": "/a/" in request.path or released.wait(60)})
    api = KubeApi(client.Configuration(host="http://127.0.0.1:1"))
    hanging = asyncio.gather(*(api.get(PODS.path("b")) for _ in range(100)))
    await settle()
    try:
        assert await api.get(PODS.path("a")) == {"ok": True}
        assert api.requests["list", "pods"] == 8 + 1
    finally:
        released.set()
        await hanging
        api.close()


async def test_hanging_pod_queries_of_one_namespace_leave_room_for_others(monkeypatch: pytest.MonkeyPatch) -> None:
    released = threading.Event()
    monkeypatch.setattr(slots, "OVERDUE_SECONDS", 0.01)
    endpoint = Endpoint(SERVER, lambda: 0.0)
    slow = OfObject(frozenset("b"), lambda *_: released.wait(60))
    hanging = asyncio.gather(*(endpoint.ask(number, slow) for number in range(3 * THREADS)))
    await settle()
    answer = await endpoint.ask("a", OfObject(frozenset("a"), lambda *_: "answer"))
    released.set()
    assert (answer, await hanging) == ("answer", [True] * 3 * THREADS)
    endpoint.close()
