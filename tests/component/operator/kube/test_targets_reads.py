"""Which objects the caches keep, and the live state when their watches fail."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.connection import load_configuration
from agentscaler.kube.client.errors import Unavailable
from agentscaler.kube.client.paths import (
    AGENT_DEPLOYMENTS,
    CONFIG_MAPS,
    DEPLOYMENTS,
    HORIZONTAL_POD_AUTOSCALERS,
)
from agentscaler.kube.manifests.owned_objects import MANAGED_BY, MANAGER, SCALE_MANAGER, deployment
from agentscaler.kube.manifests.template_identity import WORKERS
from agentscaler.kube.read.live_state import LiveState
from agentscaler.kube.read.targets import Targets
from agentscaler.kube.watch import reflector, stream
from harness.cluster import ControlPlane
from tests.support.kube.api_recorder import Fault, Kind, Recorder
from tests.support.kube.targets_stage import TEMPLATE, World, eventually
from tests.support.kube.watching import until

MERGE = "application/merge-patch+json"


@pytest.fixture
def recorder(cluster: ControlPlane, tmp_path: Path) -> Iterator[Recorder]:
    with Recorder(cluster, tmp_path / "recorder") as recorder:
        yield recorder


@pytest.fixture
async def proxied(world: World, recorder: Recorder, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[KubeApi]:
    """The client through which `world` reads. The test's own writes bypass it."""
    monkeypatch.setattr(reflector, "MAX_PAUSE_SECONDS", 0.1)
    api = KubeApi(load_configuration(str(recorder.kubeconfig)))
    world.restart(api)
    yield api
    world.targets.close()
    api.close()


async def made(world: World) -> LiveState:
    world.agent("one")
    await world.make("one")
    world.ready("one", 1)
    return await seen(world, lambda live: live.ready_replicas == 1 and not live.unread)


async def seen(world: World, condition: Any, name: str = "one") -> LiveState:
    live: LiveState = (await eventually(world.live, lambda lives: condition(lives[name]), "the state"))[name]
    return live


async def cached(world: World, name: str = "one") -> LiveState:
    """Return the live state without waiting for the watches."""
    record = (await world.records())[name]
    return (await world.targets.list([record], now=time.time()))[record.uid]


def adopt(world: World, name: str, target: str) -> None:
    world.agent(name, scaleTargetRef={"apiVersion": "apps/v1", "kind": "Deployment", "name": target})


def kept(targets: Targets) -> set[str]:
    """Return the names of all objects whose content is cached."""
    return {name for cache in targets.sources.caches for space in cache._namespaces.values() for name in space.entries}


@pytest.mark.parametrize("kind", ["deployments", "configmaps", "pods"])
@pytest.mark.usefixtures("proxied")
async def test_last_known_state_is_used_while_a_watch_fails(world: World, recorder: Recorder, kind: str) -> None:
    before = await made(world)
    recorder.fault = Fault(Kind.THROTTLED, f"/{kind}")
    live = await seen(world, lambda live: "try later" in live.unread)
    assert (live.workload, live.configmap, live.problems) == (before.workload, before.configmap, ())
    assert live.target(restart_delivery=False).remembered
    recorder.fault = None
    await seen(world, lambda live: live.known and not live.unread)


@pytest.mark.parametrize("kind", ["deployments", "configmaps", "pods"])
@pytest.mark.usefixtures("proxied")
async def test_partial_first_read_is_not_used(world: World, recorder: Recorder, kind: str) -> None:
    world.agent("one")
    await world.make("one")
    recorder.fault = Fault(Kind.THROTTLED, f"/{kind}")
    live = (await world.live())["one"]
    assert (live.known, live.workload) == (False, None)
    assert [problem.reason for problem in live.problems] == [Reason.TARGET_UNAVAILABLE]


@pytest.mark.usefixtures("proxied")
async def test_absence_is_unknown_while_a_watch_fails(world: World, recorder: Recorder) -> None:
    await made(world)
    world.cluster.request("DELETE", DEPLOYMENTS.path(world.namespace, "one")).raise_for_status()
    await seen(world, lambda live: live.known and live.workload is None)
    recorder.fault = Fault(Kind.THROTTLED, "/deployments")
    assert (await seen(world, lambda live: not live.known)).workload is None


async def test_stalled_watch_is_noticed_and_replaced(
    world: World, recorder: Recorder, proxied: KubeApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stream, "WATCH_SECONDS", 1)
    monkeypatch.setattr(stream, "GRACE_SECONDS", 1.0)
    watch, failed, replace_watches = stream.Watcher.watch, set(), asyncio.Event()

    async def replaced_on_request(watcher, session, path, *args, **options):
        """Delay the replacement of a failed watch, which would otherwise end the failure before the test sees it."""
        if path in failed and recorder.stalled:
            await replace_watches.wait()
        try:
            await watch(watcher, session, path, *args, **options)
        except Unavailable:
            failed.add(path)
            raise

    monkeypatch.setattr(stream.Watcher, "watch", replaced_on_request)
    await made(world)
    recorder.stalled = True
    await world.scale("one", 3, SCALE_MANAGER)
    live = await seen(world, lambda live: "did not respond" in live.unread)
    assert (live.known, live.target(restart_delivery=False).remembered) == (True, True)
    recorder.stalled = False
    replace_watches.set()
    await seen(world, lambda live: live.ready_replicas == 3 and not live.unread)
    assert proxied.requests["list", "deployments.apps"] > 1


async def test_own_write_is_visible_before_its_event(world: World, recorder: Recorder, proxied: KubeApi) -> None:
    world.agent("one")
    assert (await world.live())["one"].workload is None
    recorder.stalled = True
    body = deployment((await world.records())["one"], replicas=2)
    await proxied.create(DEPLOYMENTS.path(world.namespace), body, field_manager=MANAGER)
    assert (await cached(world)).target(restart_delivery=False).replicas == 2


async def test_own_patch_of_an_adopted_deployment_is_visible_before_its_event(
    world: World, recorder: Recorder, proxied: KubeApi
) -> None:
    world.deployment("theirs")
    adopt(world, "one", "theirs")
    await seen(world, lambda live: live.workload is not None and not live.unread)
    recorder.stalled = True
    body = {"metadata": {"annotations": {WORKERS: "7"}}}
    await proxied.patch(DEPLOYMENTS.path(world.namespace, "theirs"), body, field_manager=MANAGER)
    assert (await cached(world)).workload.workers == 7


@pytest.mark.usefixtures("proxied")
async def test_stored_conflict_is_kept_until_autoscalers_are_listed(world: World, recorder: Recorder) -> None:
    world.agent("one")
    stored = {
        "type": "Conflict",
        "status": "True",
        "reason": "ForeignAutoscaler",
        "message": "HPA x",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    }
    path = AGENT_DEPLOYMENTS.path(world.namespace, "one", "status")
    world.cluster.request("PATCH", path, {"status": {"conditions": [stored]}}, MERGE).raise_for_status()
    for kind in (HORIZONTAL_POD_AUTOSCALERS.plural, "scaledobjects"):
        recorder.fault = Fault(Kind.THROTTLED, f"/{kind}")
        world.restart(world.targets.sources._api)
        live = (await world.live())["one"]
        assert live.conflict is not None
        assert (live.conflict.reason, live.conflict.message) == (Reason.FOREIGN_AUTOSCALER, "HPA x")
        assert live.unread
    recorder.fault = None
    await seen(world, lambda live: (live.conflict, live.unread) == (None, ""))


async def test_a_template_may_rename_its_container(world: World) -> None:
    """No problem may block the write that renames it. Until that write, the old container's limits apply."""
    await made(world)
    renamed = {"spec": {"containers": [{**TEMPLATE["spec"]["containers"][0], "name": "renamed"}]}}
    world.agent("one", template=renamed)
    live = (await world.live())["one"]
    assert (live.container, live.settings_mounted, live.problems) == ("agent", True, ())
    patch = {"spec": {"template": deployment((await world.records())["one"])["spec"]["template"]}}
    world.cluster.request("PATCH", DEPLOYMENTS.path(world.namespace, "one"), patch, MERGE).raise_for_status()
    live = (await world.live())["one"]
    assert (live.container, live.settings_mounted, live.problems) == ("renamed", True, ())


async def test_only_objects_of_an_agent_deployment_are_kept(world: World) -> None:
    for number in range(3):
        body = {"metadata": {"name": f"large-{number}-settings", "labels": MANAGED_BY}, "data": {"f": "x" * 1_000_000}}
        world.cluster.request("POST", CONFIG_MAPS.path(world.namespace), body).raise_for_status()
    for name in ("first", "second"):
        world.deployment(name)
        world.ready(name, 1)
    await made(world)
    adopt(world, "adopter", "first")
    await seen(world, lambda live: bool(live.limits), "adopter")
    assert {name.partition("-")[0] for name in kept(world.targets)} == {"one", "first"}
    world.cluster.request("DELETE", AGENT_DEPLOYMENTS.path(world.namespace, "adopter")).raise_for_status()
    adopt(world, "adopter", "second")
    live = (await world.live(pods_for={(await world.records())["adopter"].uid}))["adopter"]
    assert [pod.name.partition("-")[0] for pod in live.pods] == ["second"], "it is loaded in the first pass"
    assert {name.partition("-")[0] for name in kept(world.targets)} == {"one", "second"}
    assert "labels" not in world.cluster.get(DEPLOYMENTS.path(world.namespace, "second"))["metadata"]
    world.cluster.request("DELETE", AGENT_DEPLOYMENTS.path(world.namespace)).raise_for_status()
    await world.live()
    assert kept(world.targets) == set()
    assert not any(cache._reflectors for cache in world.targets.sources.caches), "unused watches are closed"


async def test_subscribers_learn_which_object_has_changed(world: World) -> None:
    await made(world)
    world.agent("other")
    await world.live()
    changed: set[str] = set()
    unsubscribe = world.targets.subscribe(changed.add)
    await world.scale("one", 2, SCALE_MANAGER)
    await until(lambda: bool(changed), "a notification")
    assert changed == {(await world.records())["one"].uid}
    unsubscribe()
    changed.clear()
    await world.scale("one", 3, SCALE_MANAGER)
    await seen(world, lambda live: live.ready_replicas == 3)
    assert not changed


async def test_only_owned_namespaces_are_cached(world: World) -> None:
    await made(world)
    owned: set[str] = set()
    world.targets.close()
    world.targets = Targets(world.api, world.store, owns=owned.__contains__)
    assert not (await world.live())["one"].known
    owned.add(world.namespace)
    world.targets.ownership_changed()
    assert (await world.live())["one"].ready_replicas == 1
    owned.clear()
    world.targets.ownership_changed()
    assert kept(world.targets) == set()
    assert not (await world.live())["one"].known
