"""The operator as a process, with missing permissions, missing credentials and internal errors."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, DEPLOYMENTS
from harness.cluster import ControlPlane
from harness.process import wait_until
from tests.support.process.process import (
    SLOW_SECONDS,
    Running,
    agent,
    allow,
    as_rbac,
    exists,
    running,
    until_applied,
)

pytestmark = pytest.mark.xdist_group("trouble")

MERGE = "application/merge-patch+json"
SECRET = "s3cret"
FAULTY_INTERVAL_SECONDS = 7
FAULTY = f"""
from agentscaler.core.constraints.guards import priority

def break_down(ctx):
    if ctx.policy.interval_seconds == {FAULTY_INTERVAL_SECONDS}:
        raise ZeroDivisionError("a bug")
    return ()

priority.GUARDS = (*priority.GUARDS, break_down)
from agentscaler_cli.commands import app
app()
"""
"""A program with a guard that raises for one policy."""
FAULTY_RESTORE = f"""
from agentscaler.controller.decide import decisions

restore_state = decisions.restore_state

def break_down(tracked, *rest):
    if tracked.policy.interval_seconds == {FAULTY_INTERVAL_SECONDS}:
        raise ZeroDivisionError("a bug")
    return restore_state(tracked, *rest)

decisions.restore_state = break_down
from agentscaler_cli.commands import app
app()
"""
"""A program that raises for the same policy when it restores an object's state."""


def condition(cluster: ControlPlane, namespace: str, name: str, kind: str) -> dict[str, Any]:
    status = cluster.get(AGENT_DEPLOYMENTS.path(namespace, name)).get("status", {})
    found = [each for each in status.get("conditions", []) if each["type"] == kind]
    return found[0] if found else {"status": "", "reason": "", "message": ""}


def edit(cluster: ControlPlane, namespace: str, name: str, **spec: Any) -> None:
    path = AGENT_DEPLOYMENTS.path(namespace, name)
    cluster.request("PATCH", path, {"spec": spec}, MERGE).raise_for_status()


def until_condition(cluster: ControlPlane, namespace: str, name: str, kind: str, reason: str) -> dict[str, Any]:
    def seen() -> dict[str, Any] | None:
        found = condition(cluster, namespace, name, kind)
        return found if found["reason"] == reason else None

    return wait_until(seen, SLOW_SECONDS, f"{kind} with reason {reason}")


def until_size(cluster: ControlPlane, namespace: str, name: str, size: int) -> None:
    path = DEPLOYMENTS.path(namespace, name)
    wait_until(
        lambda: exists(cluster, path) and cluster.get(path)["spec"]["replicas"] == size, SLOW_SECONDS, f"{size} pods"
    )


def until_ready(operator: Running) -> None:
    wait_until(lambda: operator.get("/readyz").ok, SLOW_SECONDS, "readiness")


def until_unready(operator: Running, remedy: str) -> None:
    """Wait until /readyz shows the remedy. Before that, it may report that the watch has not started."""

    def shows_remedy() -> bool:
        response = operator.get("/readyz")
        return response.status_code == 503 and remedy in response.text

    wait_until(shows_remedy, SLOW_SECONDS, f"{remedy!r} in /readyz")


def grant(cluster: ControlPlane, namespace: str, rules: list[dict[str, Any]]) -> None:
    path = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}/roles/operator"
    cluster.request("PUT", path, {**cluster.get(path), "rules": rules}).raise_for_status()
    until_applied(cluster, namespace, rules)


def test_exception_in_a_decision_stalls_only_its_object_until_it_stops(
    cluster: ControlPlane, namespace: str, tmp_path: Path
) -> None:
    with running(tmp_path, cluster.kubeconfig, "-n", namespace, program=FAULTY) as operator:
        for name in ("unlucky", "other"):
            cluster.apply(agent(namespace, name))
            until_size(cluster, namespace, name, 1)
        edit(cluster, namespace, "unlucky", replicas=3, tuning={"intervalSeconds": FAULTY_INTERVAL_SECONDS})
        stalled = until_condition(cluster, namespace, "unlucky", "Stalled", "InternalError")
        assert stalled["status"] == "True"
        assert "Please report it with the 'object failed' entry" in stalled["message"]
        assert condition(cluster, namespace, "unlucky", "Ready")["status"] == "False"
        line = operator.logged("object failed")
        assert (line["object"], line["namespace"]) == ("unlucky", namespace)
        assert "ZeroDivisionError" in line["exception"]
        assert operator.metric("agentscaler_object_failures_total") >= 1

        edit(cluster, namespace, "other", replicas=2)
        until_size(cluster, namespace, "other", 2)
        assert condition(cluster, namespace, "other", "Stalled")["status"] == "False"
        assert cluster.get(DEPLOYMENTS.path(namespace, "unlucky"))["spec"]["replicas"] == 1
        assert operator.get("/readyz").ok

        edit(cluster, namespace, "unlucky", tuning={"intervalSeconds": 5})
        until_size(cluster, namespace, "unlucky", 3)
        wait_until(
            lambda: condition(cluster, namespace, "unlucky", "Stalled")["status"] == "False", SLOW_SECONDS, "recovery"
        )


def test_exception_while_restoring_state_stalls_only_its_object(
    cluster: ControlPlane, namespace: str, tmp_path: Path
) -> None:
    unlucky = agent(namespace, "unlucky")
    unlucky["spec"]["tuning"] = {"intervalSeconds": FAULTY_INTERVAL_SECONDS}
    cluster.apply([unlucky, agent(namespace, "other")])
    with running(tmp_path, cluster.kubeconfig, "-n", namespace, program=FAULTY_RESTORE):
        until_condition(cluster, namespace, "unlucky", "Stalled", "InternalError")
        until_size(cluster, namespace, "other", 1)
        assert not exists(cluster, DEPLOYMENTS.path(namespace, "unlucky"))
        edit(cluster, namespace, "unlucky", tuning={"intervalSeconds": 5})
        until_size(cluster, namespace, "unlucky", 1)


def test_revoked_permission_is_reported_and_recovers_without_a_restart(
    cluster: ControlPlane, namespace: str, tmp_path: Path
) -> None:
    kubeconfig = allow(cluster, namespace, as_rbac())
    with running(tmp_path, kubeconfig, "-n", namespace) as operator:
        cluster.apply(agent(namespace, "one"))
        until_size(cluster, namespace, "one", 1)
        until_ready(operator)
        grant(cluster, namespace, as_rbac(without="deployments/scale"))
        edit(cluster, namespace, "one", replicas=3)
        stalled = until_condition(cluster, namespace, "one", "Stalled", "Forbidden")
        assert f"may not patch deployments/scale.apps in namespace {namespace}" in stalled["message"]
        wait_until(lambda: "deployments/scale" in operator.get("/readyz").text, SLOW_SECONDS, "the missing permission")
        assert "deployments/scale.apps" in operator.logged("permissions are missing")["remedy"]
        grant(cluster, namespace, as_rbac())
        until_ready(operator)
        until_size(cluster, namespace, "one", 3)
        wait_until(
            lambda: condition(cluster, namespace, "one", "Stalled")["status"] == "False", SLOW_SECONDS, "recovery"
        )


def test_readiness_reports_permissions_when_status_cannot_be_written(
    cluster: ControlPlane, namespace: str, tmp_path: Path
) -> None:
    kubeconfig = allow(cluster, namespace, as_rbac())
    with running(tmp_path, kubeconfig, "-n", namespace) as operator:
        cluster.apply(agent(namespace, "one"))
        until_size(cluster, namespace, "one", 1)
        until_ready(operator)
        grant(cluster, namespace, [])

        def lacking() -> bool:
            response = operator.get("/readyz")
            words = ("may not list deployments.apps", "may not patch agentdeployments/status.agentscaler.dev")
            return response.status_code == 503 and all(each in response.text for each in words)

        wait_until(lacking, SLOW_SECONDS, "the missing permission")
        grant(cluster, namespace, as_rbac())
        until_ready(operator)
        edit(cluster, namespace, "one", replicas=2)
        until_size(cluster, namespace, "one", 2)


@pytest.mark.parametrize(
    ("text", "reason", "remedy"),
    [
        ("prometheus: {}", "UnknownPrometheus", "Set prometheus.main.url"),
        ("prometheus: {default: {}}", "ServerNotConfigured", "prometheus.default.url is not set"),
    ],
)
def test_operator_without_a_server_stays_up_and_names_the_setting(  # noqa: PLR0917 (fixtures)
    cluster: ControlPlane, namespace: str, tmp_path: Path, text: str, reason: str, remedy: str
) -> None:
    config = tmp_path / "config.yaml"
    config.write_text(text)
    with running(tmp_path, cluster.kubeconfig, "-n", namespace, "--config", str(config), prometheus="") as operator:
        assert remedy in operator.logged("not ready")["remedy"]
        cluster.apply(agent(namespace, "one"))
        assert remedy in until_condition(cluster, namespace, "one", "MetricsAvailable", reason)["message"]
        until_unready(operator, remedy)
        assert operator.get("/livez").ok


def test_missing_secret_is_reported_and_its_value_is_never_exposed(
    cluster: ControlPlane, namespace: str, tmp_path: Path
) -> None:
    token, config = tmp_path / "token", tmp_path / "config.yaml"
    server = {"url": "http://127.0.0.1:9", "bearerTokenFile": str(token), "headers": {"X-Key": f"{SECRET}-header"}}
    config.write_text(yaml.safe_dump({"prometheus": {"main": server}, "logLevel": "debug"}))
    with running(tmp_path, cluster.kubeconfig, "-n", namespace, "--config", str(config), prometheus="") as operator:
        remedy = f"prometheus.main.bearerTokenFile: file {token} cannot be read"
        assert remedy in operator.logged("not ready")["remedy"]
        cluster.apply(agent(namespace, "one"))
        lacking = until_condition(cluster, namespace, "one", "MetricsAvailable", "ServerNotConfigured")
        assert (lacking["status"], remedy in lacking["message"]) == ("False", True)
        until_unready(operator, remedy)
        token.write_text(f"{SECRET}-token\n")
        until_ready(operator)
        until_condition(cluster, namespace, "one", "MetricsAvailable", "QueryFailed")
        outputs = [
            operator.log.read_text(),
            operator.get("/metrics").text,
            operator.get(f"/records?namespace={namespace}&name=one").text,
            json.dumps(cluster.get(AGENT_DEPLOYMENTS.path(namespace, "one"))),
        ]
    assert [text for text in outputs if SECRET in text] == []
