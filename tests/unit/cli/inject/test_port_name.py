"""A Service keeps its endpoints while `agentscaler inject` and `agentscaler gate --patch` add the gate."""

from itertools import pairwise
from typing import Any

import pytest

from agentscaler.files.yaml_files import documents
from agentscaler_cli.inject.gate_patch import gate_patch, service_advice
from agentscaler_cli.workload.ports import pod_ports, target_of
from tests.support.inject.filter import WEB, injected, run
from tests.support.inject.manifests import DEPLOYMENT, SERVICE, agent_deployment
from tests.support.sidecar.adopted import adopting, deployment

Release = dict[str, Any]
NAME = "--unnamed-port=name"
ROUTE = "--unnamed-port=route"


@pytest.fixture(params=["[{containerPort: 8080}]", "[]"], ids=["unnamed", "undeclared"])
def chart(request: pytest.FixtureRequest) -> str:
    return f"{DEPLOYMENT[: DEPLOYMENT.index('          ports:')]}          ports: {request.param}\n{SERVICE}"


def reached_port(service_of: Release, pods_of: Release) -> int | None:
    """Return the port at which one release's Service reaches another release's pods, as Kubernetes resolves it."""
    target = target_of(service_of["Service"]["spec"]["ports"][0])
    if isinstance(target, int):
        return target
    return next(
        (each["containerPort"] for each in pod_ports(pods_of["Deployment"]) if each.get("name") == target), None
    )


def test_command_prints_nothing_until_it_knows_about_the_running_pods(chart: str) -> None:
    result = run(chart, *WEB)
    assert (result.exit_code, result.stdout) == (2, "")
    assert NAME in result.stderr
    assert ROUTE in result.stderr


def test_pods_without_a_gate_keep_their_traffic_through_both_steps_and_a_rollback(chart: str) -> None:
    original = {each["kind"]: each for each in documents(chart)}
    named = injected(chart, *WEB, NAME)
    routed = injected(chart, *WEB, ROUTE)
    steps = pairwise([original, named, routed, named, original])
    assert [reached_port(new, old) for old, new in steps] == [8080] * 4
    assert reached_port(routed, routed) == 15080
    assert "initContainers" not in named["Deployment"]["spec"]["template"]["spec"]
    assert "replicas" not in named["Deployment"]["spec"], "the step must not undo the handover"


def test_pods_with_the_gate_of_an_earlier_release_keep_their_traffic(chart: str) -> None:
    agent = {"name": "agent", "ports": [{"name": "gate", "containerPort": 15080}]}
    released = {"Deployment": {"spec": {"template": {"spec": {"containers": [agent]}}}}}
    assert reached_port(injected(chart, *WEB, ROUTE), released) == 15080


def test_output_needs_no_option_when_it_is_injected_again(chart: str) -> None:
    once = run(chart, *WEB, ROUTE).stdout
    assert run(once, *WEB).stdout == once


def test_existing_gate_on_an_unnamed_port_takes_the_same_steps(chart: str) -> None:
    gated = run(chart, *WEB, ROUTE).stdout.replace("name: gate\n", "protocol: TCP\n")
    gated = gated.replace("targetPort: gate", "targetPort: 8080")
    assert run(gated, *WEB).exit_code == 2
    named = injected(gated, *WEB, NAME)
    assert reached_port(named, named) == 8080
    assert reached_port(injected(gated, *WEB, ROUTE), named) == 15080


def test_gate_that_takes_over_the_number_needs_no_name(chart: str) -> None:
    found = injected(chart + agent_deployment("gate: {portVariable: PORT}"))
    assert reached_port(found, found) == 8080


@pytest.mark.parametrize("ports", [[{"containerPort": 8000}], []])
def test_patch_names_the_port_and_says_when_a_service_may_target_it(ports: list[dict[str, int]]) -> None:
    live = deployment(containers=[{"name": "agent", "ports": ports}])
    changes = gate_patch(adopting(gate={"port": 8000}), live, "gate:1")["spec"]["template"]["spec"]
    assert {"name": "gate", "containerPort": 15080} in changes["containers"][0]["ports"]
    assert "Wait until the rollout is complete" in service_advice(live, changes)


def test_patch_of_a_named_port_needs_no_advice() -> None:
    changes = gate_patch(adopting(), deployment(), "gate:1")["spec"]["template"]["spec"]
    assert service_advice(deployment(), changes) == ""
