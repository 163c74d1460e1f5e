"""The operator reaches the same state if it is killed after any write and restarted."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from agentscaler.core.model.observation import SignalName
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.connection import Request
from tests.support.controller.stage import TEMPLATE, Agents, Stage
from tests.support.effort import sampled

pytestmark = pytest.mark.xdist_group("kill")

MAX_WRITES = 20


class Killed(BaseException):
    """Simulates SIGKILL. Handlers of `Exception` do not catch it."""


def kill_after(api: KubeApi, writes: int) -> list[int]:
    """Make every request fail after this many writes. The returned list has one item per write."""
    done: list[int] = []
    send = api._send

    async def sent(request: Request, *rest: Any) -> dict[str, Any]:
        if len(done) >= writes:
            raise Killed
        response = await send(request, *rest)
        if request.method != "GET":
            done.append(1)
            if len(done) >= writes:
                raise Killed
        return response

    api._send = sent  # type: ignore[method-assign]  # the one place through which all requests go
    return done


async def ticks_until_killed(stage: Stage, ticks: int) -> bool:
    for _ in range(ticks):
        stage.report()
        try:
            await stage.tick()
        except Killed:
            return True
        tasks = [each.task for each in stage.loop._scheduler.objects.values() if each.task]
        if any(isinstance(task.exception(), Killed) for task in tasks if task.done() and not task.cancelled()):
            return True
    return False


def state(stage: Stage) -> dict[str, Any]:
    """Return the state that a user sees, without times and generations."""
    made, tuning, status = stage.deployment(), stage.tuning(), stage.status()
    tuning.pop("generation")
    status["settings"].pop("generation")
    return {
        "template": made["spec"]["template"],
        "replicas": made["spec"]["replicas"],
        "owner": made["metadata"]["ownerReferences"],
        "tuning": tuning,
        "settings": status["settings"],
        "conditions": {
            each["type"]: (each["status"], each["reason"]) for each in status["conditions"] if each["type"] != "Ready"
        },
    }


def spec(version: int) -> dict[str, Any]:
    """Return one of two specs that differ in template, replica count and settings."""
    container = {**TEMPLATE["spec"]["containers"][0], "image": f"agent:{version}"}
    return {
        "template": {"spec": {"containers": [container]}},
        "tuning": {
            "intervalSeconds": 5,
            "replicas": {"min": version, "max": version},
            "workers": {"min": 4 + version, "max": 4 + version},
        },
    }


async def converge(stage: Stage) -> dict[str, Any]:
    await stage.settle()
    await asyncio.sleep(0)
    return state(stage)


@pytest.mark.full
async def test_update_converges_after_a_kill_at_any_write(stage: Stage) -> None:
    expected = {}
    for version in (1, 2):
        stage.apply(**spec(version))
        expected[version] = await converge(stage)
    assert expected[1] != expected[2]
    at_any_write = {1: False, 2: False}
    for writes in sampled(range(1, MAX_WRITES)):
        for version in (1, 2):
            stage.apply(**spec(version))
            kill_after(stage.api, writes)
            killed = await ticks_until_killed(stage, 8)
            at_any_write[version] = not killed
            stage.start()
            assert await converge(stage) == expected[version], f"to version {version}, killed after write {writes}"
        if all(at_any_write.values()):
            return
    pytest.fail(f"more than {MAX_WRITES} writes for one change")


async def test_kill_after_any_write_loses_no_requested_replica_count(stage: Stage) -> None:
    tuning = {"replicas": {"min": 1, "max": 20}}
    stage.apply(tuning=tuning, replicas=5)
    at_any_write = {1: False, 5: False}
    for writes in sampled(range(1, MAX_WRITES)):
        for size in (1, 5):
            stage.agents.values = Agents().values
            await stage.settle()
            # Without metrics, only spec.replicas determines the replica count.
            stage.agents.values = {}
            await stage.tick(2)
            assert stage.deployment()["spec"]["replicas"] != size
            stage.apply(tuning=tuning, replicas=size)
            kill_after(stage.api, writes)
            killed = await ticks_until_killed(stage, 8)
            at_any_write[size] = not killed
            stage.start()
            await stage.tick(4)
            assert stage.deployment()["spec"]["replicas"] == size, f"killed after write {writes}"
        if all(at_any_write.values()):
            return
    pytest.fail(f"more than {MAX_WRITES} writes for one size")


async def test_creation_converges_after_a_kill_at_any_write(stage: Stage) -> None:
    expected: dict[str, Any] = {}
    for writes in sampled(range(1, MAX_WRITES)):
        name = f"o{writes}"
        stage.agents.values.pop(SignalName.APPLIED_GENERATION, None)
        stage.apply(name, **spec(2))
        kill_after(stage.api, writes)
        killed = await ticks_until_killed(stage, 3)
        stage.start()
        await stage.settle(name)
        made = stage.deployment(name)
        found = {
            "replicas": made["spec"]["replicas"],
            "generation": made["metadata"]["generation"],
            "tuning": stage.tuning(name),
            "conditions": stage.conditions(name),
        }
        expected = expected or found
        assert found == expected, f"killed after write {writes}"
        stage.cluster.request(
            "DELETE", f"/apis/agentscaler.dev/v1alpha1/namespaces/{stage.namespace}/agentdeployments/{name}"
        ).raise_for_status()
        if not killed:
            return
    pytest.fail(f"more than {MAX_WRITES} writes for one creation")


@pytest.mark.parametrize("signals", ["known", "just gone"])
async def test_applied_spec_replicas_is_stored_at_once_so_that_the_previous_value_works_again(
    stage: Stage, signals: str
) -> None:
    """The operator detects a request by comparing `spec.replicas` with the value stored in the status."""
    tuning = {"replicas": {"min": 1, "max": 20}}
    first, second = (5, 2) if signals == "known" else (2, 5)
    stage.apply(tuning=tuning, replicas=first)
    await stage.settle()
    stage.apply(tuning=tuning, replicas=second)
    if signals == "just gone":
        stage.agents.values = {}
        kill_after(stage.api, 1)
        assert await ticks_until_killed(stage, 1)
        stage.start()
    await stage.tick()
    assert stage.deployment()["spec"]["replicas"] == second
    stage.apply(tuning=tuning, replicas=first)
    stage.start()
    await stage.tick(4)
    assert stage.deployment()["spec"]["replicas"] == first
