"""Outside mode Auto, gates get no limit unless one was stated or tuned, and the operator sizes pods without one."""

from __future__ import annotations

from typing import Any

import pytest

from agentscaler.core.model.observation import Health, SignalName
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS
from agentscaler.sidecar.running import args_of
from agentscaler_gate.defaults import NO_LIMIT, WORKERS
from tests.support.controller.gated import with_a_port
from tests.support.controller.sleep_stage import RATES
from tests.support.controller.stage import Stage

FIXED = {"min": 1, "max": 1}


def template(stage: Stage) -> dict[str, Any]:
    return dict(stage.deployment()["spec"]["template"])


def workers_in_file(stage: Stage) -> dict[str, int]:
    exists = stage.find(f"/api/v1/namespaces/{stage.namespace}/configmaps/one-settings") is not None
    return dict(stage.tuning().get("workers", {})) if exists else {}


def set_mode(stage: Stage, mode: str) -> None:
    stage.merge(AGENT_DEPLOYMENTS.path(stage.namespace, "one"), {"spec": {"tuning": {"workers": {"mode": mode}}}})


def set_maximum(stage: Stage, workers: int) -> None:
    stage.merge(AGENT_DEPLOYMENTS.path(stage.namespace, "one"), {"spec": {"tuning": {"workers": {"max": workers}}}})


def serve(stage: Stage, runs: float, *, pods: int = 1) -> None:
    """Let pods without a limit have these runs each."""
    stage.agents.values |= {
        SignalName.WORKER_LIMIT: float(NO_LIMIT),
        SignalName.IN_FLIGHT: runs * pods,
        SignalName.IN_FLIGHT_MAX: runs,
    }


async def test_mode_auto_sets_no_limit_until_there_is_a_reason(stage: Stage) -> None:
    serve(stage, 120.0)
    stage.apply(template=with_a_port(), gate={}, tuning={"replicas": FIXED, "workers": {"mode": "Recommend"}})
    await stage.settle()
    before = template(stage)
    assert args_of(before["spec"]).workers == NO_LIMIT

    set_mode(stage, "Auto")
    await stage.settle()
    await stage.tick(3)
    assert workers_in_file(stage) == {"unlimited": 1}, "the file exists, because its hints control the measurement"
    assert stage.conditions()["Ready"] == "True"

    set_maximum(stage, 120)
    assert await stage.until(lambda: workers_in_file(stage).get("maxConcurrent"), "a limit") == 120
    set_mode(stage, "Recommend")
    await stage.settle()
    assert workers_in_file(stage)["maxConcurrent"] == 120, "a tuned limit stays"
    assert template(stage) == before


async def test_default_limit_of_running_gates_is_lifted_until_a_limit_replaces_it(stage: Stage) -> None:
    stage.agents.values[SignalName.WORKER_LIMIT] = Health.EMPTY  # so that mode Auto has no value to start from
    stage.apply(template=with_a_port(), gate={}, tuning={"replicas": FIXED})
    await stage.settle()
    before = template(stage)
    assert (args_of(before["spec"]).workers, workers_in_file(stage)) == (None, {})

    set_mode(stage, "Recommend")
    await stage.until(lambda: workers_in_file(stage) == {"unlimited": 1}, "no limit")
    set_mode(stage, "Auto")
    await stage.settle()
    assert workers_in_file(stage) == {"unlimited": 1}

    serve(stage, 30.0)
    set_maximum(stage, 30)
    await stage.until(lambda: workers_in_file(stage).get("maxConcurrent") == 30, "a limit")
    assert "unlimited" not in workers_in_file(stage)
    assert template(stage) == before


async def test_stated_limit_applies_in_a_dry_run(stage: Stage) -> None:
    workers = {"mode": "Recommend", "initial": 3}
    stage.apply(template=with_a_port(), gate={}, tuning={"replicas": FIXED, "workers": workers})
    await stage.settle()
    assert workers_in_file(stage)["maxConcurrent"] == 3
    assert "unlimited" not in workers_in_file(stage)


@pytest.mark.parametrize("mode", ["Recommend", "Off"])
async def test_replicas_follow_the_load_of_pods_without_a_limit(stage: Stage, mode: str) -> None:
    serve(stage, 1.0)
    stage.apply(template=with_a_port(), gate={}, tuning={"replicas": {"max": 20}, "workers": {"mode": mode}})
    await stage.settle()
    serve(stage, 5.0 * WORKERS)
    stage.agents.values |= dict.fromkeys(RATES, 5.0 * WORKERS)  # Without more completions, the runs would be hanging.
    await stage.until(lambda: stage.deployment()["spec"]["replicas"] >= 5, "a pod for each 8 runs")
