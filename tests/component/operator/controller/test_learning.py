"""What the operator has learned survives its own restart, its upgrade, and the restarts that it causes."""

from __future__ import annotations

from agentscaler.core.model.state import ControllerState
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS
from agentscaler.kube.manifests.template_identity import SETTINGS_GENERATION, WORKERS, fingerprint
from agentscaler.stored import stored_state
from tests.support.controller.stage import TEMPLATE, Stage


def state(stage: Stage) -> ControllerState:
    (tracked,) = stage.loop._scheduler.objects.values()
    assert tracked.state is not None
    return tracked.state


async def writes_within(stage: Stage, minutes: int) -> int:
    before = stage.writes().total()
    for _ in range(minutes // 5):
        stage.now += 295
        stage.report()
        await stage.tick()
    return stage.writes().total() - before


async def test_steady_service_saves_its_learning_once_an_hour(stage: Stage) -> None:
    stage.apply(tuning={"intervalSeconds": 300, "workers": {"min": 4, "max": 4}})
    await stage.tick()
    await stage.until_rolled_out()
    await writes_within(stage, 90)

    assert await writes_within(stage, 120) == 2
    assert state(stage).usage.seconds - stored_state.stored(stage.status()).usage.seconds < 3600


async def test_service_that_learns_nothing_causes_no_write(stage: Stage) -> None:
    stage.agents.values = {}
    stage.apply(replicas=0)
    await writes_within(stage, 30)
    assert await writes_within(stage, 130) == 0


async def test_the_latency_limit_of_an_early_release_becomes_the_limit_of_the_search(stage: Stage) -> None:
    stage.apply(objectives={"latency": {"quantile": "0.95", "targetMilliseconds": 60_000}})
    await stage.tick(2)
    path = AGENT_DEPLOYMENTS.path(stage.namespace, "one", "status")
    stage.merge(path, {"status": {"memory": {"core": {"latency_limit": {"concurrency": 2.0}}}}})
    stage.start()
    await stage.tick(4)

    assert (state(stage).search.limit, state(stage).latency_limit) == (2.0, None), "A run takes one second."


async def test_neither_a_restart_for_workers_nor_an_upgrade_is_a_new_version(stage: Stage) -> None:
    env = [
        {"name": "RETRIES", "value": "2"},  # By chance, it equals a worker count.
        {"name": "JOBS", "valueFrom": {"configMapKeyRef": {"name": "one-settings", "key": "workers"}}},
    ]
    stage.foreign_deployment("one", 1, containers=[TEMPLATE["spec"]["containers"][0] | {"env": env}])
    versions = set()
    for workers in (2, 5):
        stage.now += 1000
        stage.apply(
            scaleTargetRef={"apiVersion": "apps/v1", "kind": "Deployment", "name": "one"},
            tuning={"workers": {"mode": "Off", "initial": workers, "variable": "JOBS"}},
        )
        await stage.tick(6)
        await stage.until_rolled_out()
        await stage.tick(4)
        versions.add(state(stage).capacity.version)
    template = stage.deployment()["spec"]["template"]
    annotations = template["metadata"]["annotations"]
    assert annotations[WORKERS] == "5"
    (version,) = versions

    of_0_4_0 = fingerprint([annotations | {SETTINGS_GENERATION: None}, template["spec"] | {"initContainers": None}])
    capacity = {"version": f"{of_0_4_0} {version.partition(' ')[2]}", "proven_concurrency": 5.0, "counted": True}
    path = AGENT_DEPLOYMENTS.path(stage.namespace, "one", "status")
    stage.merge(path, {"status": {"memory": {"core": {"capacity": capacity}}}})
    stage.start()
    await stage.tick(4)

    assert (state(stage).capacity.version, state(stage).capacity.proven_concurrency) == (version, 5.0)
