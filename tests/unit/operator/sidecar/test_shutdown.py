"""A template, `inject` and `gate --patch` prepare a pod for its termination in the same way."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import pytest

from agentscaler.kube.manifests import owned_objects
from agentscaler.sidecar.running import sidecar_of
from agentscaler.sidecar.shutdown import GRACE_FIELD, MAX_WAITING_CONTAINERS
from agentscaler_cli.inject.gate_patch import gate_patch, patched_pod
from agentscaler_gate.defaults import (
    GRACE_VARIABLE,
    HAS_JOBS_VARIABLE,
    JOB_VARIABLE,
    OUTAGE_VARIABLE,
    OWN_HOOK_VARIABLE,
)
from agentscaler_gate.long_polls import PER_ADDRESS
from tests.support.controller.conditions import conditions
from tests.support.inject.filter import WEB, injected, run
from tests.support.inject.manifests import CHART, agent_deployment
from tests.support.kube.records import record
from tests.support.sidecar.adopted import adopting, deployment
from tests.support.sidecar.pods import gated, pod

Body = dict[str, Any]
Way = Callable[[Body, Body], Body]

WAITS = {"httpGet": {"path": "/drained", "port": 15091}}
OWN_HOOK = {"preStop": {"exec": {"command": ["sh", "-c", "while test -e /tmp/busy; do sleep 1; done"]}}}
WORKER_GATE = {"providers": ["openai"], "inbound": False}


def from_template(given: Body, spec: Body) -> Body:
    made = owned_objects.deployment(record({"spec": given}, container="agent", **spec), gate_image="gate:1")
    return made["spec"]["template"]["spec"]


def from_inject(given: Body, spec: Body) -> Body:
    workload = {"kind": "Deployment", "metadata": {"name": "web"}, "spec": {"template": {"spec": given}}}
    text = f"---\n{json.dumps(workload)}\n{agent_deployment('container: agent, ' + json.dumps(spec)[1:-1])}"
    return injected(text)["Deployment"]["spec"]["template"]["spec"]


def from_patch(given: Body, spec: Body) -> Body:
    """Return the changes to a live Deployment, in which the API server has filled in the grace period."""
    live = {GRACE_FIELD: 30} | given
    changes = gate_patch(adopting(**spec), deployment(**live), "gate:1")["spec"]["template"]["spec"]
    return {GRACE_FIELD: live[GRACE_FIELD]} | changes


every_way = pytest.mark.parametrize("way", [from_template, from_inject, from_patch])


def limits(made: Body) -> dict[str, str]:
    variables = [each for each in sidecar_of(made).get("env", ()) if each.get("name") in {GRACE_VARIABLE, JOB_VARIABLE}]
    found = {each["name"]: each["value"] for each in variables}
    assert len(found) == len(variables)
    return found


def flags(made: Body) -> set[str]:
    names = {HAS_JOBS_VARIABLE, OUTAGE_VARIABLE, OWN_HOOK_VARIABLE}
    found = {each["name"]: each["value"] for each in sidecar_of(made).get("env", ()) if each.get("name") in names}
    assert set(found.values()) <= {"1"}
    return set(found)


def hooks(made: Body) -> dict[str, Body]:
    return {each["name"]: each["lifecycle"] for each in made["containers"] if "lifecycle" in each}


def beside(*containers: Body) -> Body:
    """Return a pod spec in which these containers come before the agent."""
    return {"containers": [*containers, *pod()["containers"]]}


@every_way
@pytest.mark.parametrize(
    ("stated", "gate", "job_seconds", "grace_seconds"),
    [
        (None, {}, None, 600),
        (None, {"drainSeconds": 40}, None, 640),
        (None, {}, 60, 600),
        (None, {"drainSeconds": 40}, 900, 970),
        (None, {"runTimeoutSeconds": 60}, None, 600),
        (None, {"runTimeoutSeconds": 3600, "drainSeconds": 40}, 900, 3670),
        (50, {"runTimeoutSeconds": 3600, "drainSeconds": 40}, 900, 50),
        (0, {}, None, 0),
    ],
)
def test_the_gate_knows_the_final_grace_period_and_the_longest_job(
    way: Way, stated: int | None, gate: Body, job_seconds: int | None, grace_seconds: int
) -> None:
    given = pod() if stated is None else pod() | {GRACE_FIELD: stated}
    jobs = {"maxDurationSeconds": job_seconds} if job_seconds else {}
    made = way(given, {"gate": gate, "jobs": jobs})
    assert made[GRACE_FIELD] == grace_seconds
    of_job = {JOB_VARIABLE: str(job_seconds)} if job_seconds else {}
    assert limits(made) == {GRACE_VARIABLE: str(grace_seconds), **of_job}


@pytest.mark.parametrize("way", [from_template, from_inject])
@pytest.mark.parametrize(("jobs", "grace_seconds"), [({"maxDurationSeconds": 60}, 90), ({}, None)])
def test_without_a_gate_only_a_stated_job_sets_the_grace_period(
    way: Way, jobs: Body, grace_seconds: int | None
) -> None:
    made = way(beside({"name": "database"}), {"jobs": jobs})
    assert (made.get(GRACE_FIELD), hooks(made)) == (grace_seconds, {})


@every_way
def test_no_container_of_a_queue_worker_waits(way: Way) -> None:
    made = way(beside({"name": "database"}), {"gate": WORKER_GATE, "jobs": {"maxDurationSeconds": 900}})
    assert (made[GRACE_FIELD], hooks(made), limits(made)) == (930, {}, {})


@every_way
def test_the_other_containers_wait_for_the_drain(way: Way) -> None:
    made = way(beside({"name": "cloud-sql-proxy"}, {"name": "browser"}), {"gate": {}})
    assert hooks(made) == {name: {"preStop": WAITS} for name in ("cloud-sql-proxy", "browser", "agent")}


@pytest.mark.parametrize("way", [from_template, from_inject])
def test_own_hooks_mesh_proxies_and_init_containers_are_kept(way: Way) -> None:
    action = {"exec": {"command": ["flush"]}}
    kept = [
        {"name": "logs", "lifecycle": {"preStop": action}},
        {"name": "consumer", "lifecycle": {"preStop": {"sleep": {"seconds": 1}}}},
        {"name": "istio-proxy", "image": "auto"},
        {"name": "linkerd-proxy"},
    ]
    first = [{"name": "migrate"}, {"name": "native", "restartPolicy": "Always"}]
    given = beside(*kept, {"name": "browser", "lifecycle": {"postStart": action}}) | {"initContainers": first}
    made = way(given, {"gate": {}})
    assert (made["containers"][:4], made["initContainers"][:2]) == (kept, first)
    assert hooks(made)["browser"] == {"postStart": action, "preStop": WAITS}


def test_the_gate_never_has_to_refuse_the_hook_of_the_agent() -> None:
    made = from_inject(beside(*({"name": f"tool-{number}"} for number in range(12))), {"gate": {}})
    assert "agent" in hooks(made)
    assert len(hooks(made)) == MAX_WAITING_CONTAINERS <= PER_ADDRESS
    assert from_inject(made, {"gate": {}}) == made


def test_a_second_injection_follows_the_grace_period_the_jobs_and_the_containers() -> None:
    made = from_inject(pod(), {"gate": {}, "jobs": {"maxDurationSeconds": 60}})
    made[GRACE_FIELD] = 1500
    made["containers"].append({"name": "browser"})
    again = from_inject(made, {"gate": {}})
    assert (limits(again), list(hooks(again))) == ({GRACE_VARIABLE: "1500"}, ["agent", "browser"])


def test_a_second_injection_without_the_agent_deployment_keeps_the_longest_job() -> None:
    once = run(CHART + agent_deployment("gate: {}, jobs: {maxDurationSeconds: 60}")).stdout
    without_object = once[: once.rindex("---")]
    again = injected(without_object, *WEB, "--grace-seconds=900")["Deployment"]["spec"]["template"]["spec"]
    assert limits(again) == {GRACE_VARIABLE: "900", JOB_VARIABLE: "60"}


def test_an_edited_grace_period_is_reported_until_a_patch_has_told_the_gate() -> None:
    live = gated(pod()) | {GRACE_FIELD: 1500}
    delivered = conditions(live, {})["Delivered"]
    assert (delivered.status, delivered.reason) == (False, "GateNotPatched")
    assert "terminationGracePeriodSeconds" in delivered.message

    changes = from_patch(live, {"gate": {}})
    assert limits(changes) == {GRACE_VARIABLE: "1500"}
    sidecar_of(live)["env"] = sidecar_of(changes)["env"][1:]  # The first item is the directive to replace the list.
    assert "Delivered" not in conditions(live, {})


def test_a_gate_without_time_limits_is_not_reported() -> None:
    live = gated(pod())
    del sidecar_of(live)["env"]
    assert "Delivered" not in conditions(live, {})


@every_way
@pytest.mark.parametrize("jobs", [None, {}, {"finishOnSigterm": True}, {"maxDurationSeconds": 60}])
def test_the_gate_knows_whether_the_object_has_jobs(way: Way, jobs: Body | None) -> None:
    made = way(pod(), {"gate": {}} if jobs is None else {"gate": {}, "jobs": jobs})
    assert flags(made) == (set() if jobs is None else {HAS_JOBS_VARIABLE})


@pytest.mark.parametrize(
    ("kind", "fields", "named"),
    [
        ("Deployment", {"replicas": 3, "strategy": {"type": "Recreate"}}, "has the strategy Recreate"),
        ("StatefulSet", {"replicas": 1}, "has one pod"),
        ("StatefulSet", {}, "has one pod"),
        ("StatefulSet", {"replicas": 2}, ""),
        ("Deployment", {"replicas": 1}, ""),
        # The Deployment controller starts the new pod as soon as the old one is terminating.
        ("Deployment", {"replicas": 1, "strategy": {"rollingUpdate": {"maxSurge": 0}}}, ""),
    ],
)
def test_inject_tells_the_gate_and_the_user_if_waiting_is_an_outage(kind: str, fields: Body, named: str) -> None:
    workload = {"kind": kind, "metadata": {"name": "web"}, "spec": {**fields, "template": {"spec": pod()}}}
    result = run(json.dumps(workload), *WEB)
    assert ("no pod serves" in result.stderr) == bool(named)
    assert named in " ".join(result.stderr.split())
    for text in (json.dumps(workload), result.stdout):  # The second has no count any more.
        assert flags(injected(text)[kind]["spec"]["template"]["spec"]) == ({OUTAGE_VARIABLE} if named else set())


def test_a_patch_follows_the_strategy() -> None:
    live = deployment()
    live["spec"]["strategy"] = {"type": "Recreate"}
    assert flags(gate_patch(adopting(), live, "gate:1")["spec"]["template"]["spec"]) == {OUTAGE_VARIABLE}

    rolling = deployment(**patched_pod(adopting(), live, "gate:1", {}))
    changes = gate_patch(adopting(), rolling, "gate:1")["spec"]["template"]["spec"]
    assert (flags(changes), limits(changes)) == (set(), {GRACE_VARIABLE: "600"})


@pytest.mark.parametrize("way", [from_template, from_inject])
def test_the_agent_keeps_its_own_hook_and_the_other_containers_wait(way: Way) -> None:
    made = way({"containers": [{"name": "database"}, *pod(lifecycle=OWN_HOOK)["containers"]]}, {"gate": {}})
    assert hooks(made) == {"database": {"preStop": WAITS}, "agent": OWN_HOOK}
    assert flags(made) == {OWN_HOOK_VARIABLE}
    assert "--drain" in sidecar_of(made)["lifecycle"]["preStop"]["exec"]["command"]


def test_a_patch_keeps_the_agents_own_hook() -> None:
    changes = from_patch(pod(lifecycle=OWN_HOOK), {"gate": {}})
    assert (hooks(changes), flags(changes)) == ({}, {OWN_HOOK_VARIABLE})


@pytest.mark.parametrize(("gate", "port"), [({}, 8000), ({"portVariable": "PORT"}, 18080)])
def test_the_request_of_the_agents_own_hook_bypasses_the_draining_gate(gate: Body, port: int) -> None:
    made = gated(pod(lifecycle={"preStop": {"httpGet": {"path": "/finish", "port": "http"}}}), **gate)
    assert hooks(made) == {"agent": {"preStop": {"httpGet": {"path": "/finish", "port": port}}}}


@pytest.mark.parametrize(
    ("hook", "is_reported"),
    [
        (OWN_HOOK["preStop"], True),
        ({"exec": {"command": ["sh", "-c", "curl http://127.0.0.1:15091/drained; flush"]}}, False),
        (WAITS, False),
        ({"sleep": {"seconds": 5}}, False),
    ],
)
def test_only_a_hook_that_does_not_wait_for_the_drain_is_reported(hook: Body, is_reported: bool) -> None:
    given = pod(lifecycle={"preStop": hook})
    workload = {"kind": "Deployment", "metadata": {"name": "web"}, "spec": {"template": {"spec": given}}}
    assert ("cannot delay its SIGTERM" in " ".join(run(json.dumps(workload), *WEB).stderr.split())) == is_reported
    made = gated(given)
    assert flags(made) == ({OWN_HOOK_VARIABLE} if is_reported else set())
    assert hooks(made)["agent"]["preStop"] == (WAITS if "sleep" in hook else hook)


def test_the_hook_of_another_container_or_of_a_queue_worker_is_not_the_agents() -> None:
    assert flags(from_inject(beside({"name": "logs", "lifecycle": OWN_HOOK}), {"gate": {}})) == set()
    assert flags(from_inject(pod(lifecycle=OWN_HOOK), {"gate": WORKER_GATE})) == set()


@every_way
@pytest.mark.parametrize(
    ("lifecycle", "of_pod", "of_probe", "seconds"),
    [
        (OWN_HOOK, {}, {}, 30),
        ({}, {}, {}, 45),
        (OWN_HOOK, {GRACE_FIELD: 900}, {}, None),
        (OWN_HOOK, {}, {GRACE_FIELD: 5}, 5),
    ],
)
def test_the_default_grace_period_does_not_delay_the_restart_of_a_hung_agent(
    way: Way, lifecycle: Body, of_pod: Body, of_probe: Body, seconds: int | None
) -> None:
    probe = {"httpGet": {"path": "/health", "port": "http"}, **of_probe}
    made = way(pod(lifecycle=lifecycle, livenessProbe=probe, startupProbe=probe) | of_pod, {"gate": {}})
    for name in ("livenessProbe", "startupProbe"):
        assert (of_probe | made["containers"][0][name]).get(GRACE_FIELD) == seconds
