"""Leader election among operator processes, on a real API server."""

from __future__ import annotations

import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from agentscaler.kube.client.api import MERGE
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, DEPLOYMENTS, LEASES
from agentscaler.kube.client.permissions import LEASE_RULE
from harness.cluster import ControlPlane
from harness.process import wait_until
from tests.support.kube.api_recorder import Recorder
from tests.support.kube.electing import LONG_LEASE_SECONDS, SHORT_LEASE_SECONDS, electing
from tests.support.process.process import SLOW_SECONDS, Running, agent, allow, as_rbac, exists, running

pytestmark = pytest.mark.xdist_group("lease")

MANY = 24
STOPPED_RENEWING = "stopped reading the Lease"
STOPS_RENEWING = f"""
import asyncio, dataclasses, logging, signal
from agentscaler.kube.client import election, lease

begin = election.Election.__init__
elections = []

def remember(self, *arguments):
    begin(self, *arguments)
    elections.append(self)

election.Election.__init__ = remember

async def hang(_):
    logging.getLogger("test").warning("{STOPPED_RENEWING}")
    await asyncio.sleep(600)

def stop_renewing(*_):
    # The Lease keeps its duration, because a renewal in progress still extends the term by it.
    elections[0]._timings = dataclasses.replace(elections[0]._timings, renew_deadline_seconds=600)
    lease.Lease.attempt = hang

signal.signal(signal.SIGUSR1, stop_renewing)
from agentscaler_cli.commands import app
app()
"""
"""A program for a leader that, after SIGUSR1, neither renews its Lease nor notices that it has lost it."""


class Pair:
    """Operators that share one Lease. Each reaches the API server through its own recorder."""

    def __init__(self, cluster: ControlPlane, namespace: str, directory: Path, stack: ExitStack) -> None:
        self._cluster, self._namespace, self._directory, self._stack = cluster, namespace, directory, stack
        self.recorders: dict[str, Recorder] = {}
        self.lease_seconds = SHORT_LEASE_SECONDS

    def start(self, name: str, program: str = "") -> Running:
        directory = self._directory / name
        recorder = self._stack.enter_context(Recorder(self._cluster, directory))
        self.recorders[name] = recorder
        return self._stack.enter_context(
            running(
                directory,
                recorder.kubeconfig,
                "-n",
                self._namespace,
                environ=electing(self._namespace, self.lease_seconds),
                program=program,
            )
        )

    @property
    def holder(self) -> str:
        return holder(self._cluster, self._namespace)


def lease(cluster: ControlPlane, namespace: str) -> dict[str, Any]:
    return cluster.get(LEASES.path(namespace, "agentscaler"))


def holder(cluster: ControlPlane, namespace: str) -> str:
    return str(lease(cluster, namespace)["spec"].get("holderIdentity") or "")


def leads(operator: Running) -> bool:
    return operator.metric("agentscaler_leader") == 1


def has_ticked(operator: Running) -> bool:
    return operator.metric("agentscaler_tick_duration_seconds_count") >= 1


@pytest.fixture
def pair(cluster: ControlPlane, namespace: str, tmp_path: Path) -> Iterator[Pair]:
    with ExitStack() as stack:
        yield Pair(cluster, namespace, tmp_path, stack)


def test_standby_writes_nothing_and_takes_over_from_a_killed_leader(
    cluster: ControlPlane, namespace: str, pair: Pair
) -> None:
    pair.lease_seconds = LONG_LEASE_SECONDS
    first = pair.start("first")
    wait_until(lambda: leads(first), SLOW_SECONDS, "a leader")
    second = pair.start("second")
    wait_until(lambda: second.get("/readyz").ok, SLOW_SECONDS, "a ready standby")
    assert "standing by" in second.get("/readyz").text
    cluster.apply(agent(namespace, "one"))
    wait_until(lambda: exists(cluster, DEPLOYMENTS.path(namespace, "one")), SLOW_SECONDS, "the leader's Deployment")
    assert not leads(second)
    assert not has_ticked(second)
    assert pair.recorders["second"].writes == []
    assert second.get(f"/records?namespace={namespace}&name=one").status_code == 503
    held = lease(cluster, namespace)["spec"]
    assert held["leaseDurationSeconds"] == LONG_LEASE_SECONDS

    first.process.kill()
    # The standby waits for the duration that the Lease states. The takeover time is asserted on kind.
    shortened = {"spec": {"leaseDurationSeconds": 1}}
    cluster.request("PATCH", LEASES.path(namespace, "agentscaler"), shortened, MERGE).raise_for_status()
    wait_until(lambda: leads(second) and has_ticked(second), SLOW_SECONDS, "the standby's first tick")
    after = lease(cluster, namespace)["spec"]
    assert after["holderIdentity"] != held["holderIdentity"]
    assert after["leaseTransitions"] == held["leaseTransitions"] + 1
    cluster.apply(agent(namespace, "two"))
    wait_until(lambda: exists(cluster, DEPLOYMENTS.path(namespace, "two")), SLOW_SECONDS, "the new leader's Deployment")


def test_only_a_terminated_leader_releases_the_lease_and_it_hands_over_at_once(pair: Pair) -> None:
    pair.lease_seconds = LONG_LEASE_SECONDS
    first = pair.start("first")
    wait_until(lambda: leads(first), SLOW_SECONDS, "a leader")
    second, third = pair.start("second"), pair.start("third")
    wait_until(lambda: second.get("/readyz").ok and third.get("/readyz").ok, SLOW_SECONDS, "ready standbys")
    before = pair.holder
    third.process.signal(signal.SIGTERM)
    assert third.exit_code() == 0
    assert (pair.holder, leads(first)) == (before, True)

    first.process.signal(signal.SIGTERM)
    assert first.exit_code() == 0
    assert first.logged("released the leader Lease")
    wait_until(lambda: leads(second) and has_ticked(second), SLOW_SECONDS, "the standby's first tick")
    second.process.signal(signal.SIGTERM)
    assert second.exit_code() == 0
    assert pair.holder == ""


@pytest.mark.full
def test_paused_leader_writes_nothing_after_it_resumes(cluster: ControlPlane, namespace: str, pair: Pair) -> None:
    first = pair.start("first")
    wait_until(lambda: leads(first), SLOW_SECONDS, "a leader")
    second = pair.start("second")
    wait_until(lambda: second.get("/readyz").ok, SLOW_SECONDS, "a ready standby")
    of_first, of_second = pair.recorders["first"], pair.recorders["second"]
    of_first.delay_seconds = 1.0  # so that many writes are pending when it is paused
    cluster.apply([agent(namespace, f"many-{number}") for number in range(MANY)])
    wait_until(lambda: len(of_first.writes) >= 8, SLOW_SECONDS, "writes in progress")

    first.process.signal(signal.SIGSTOP)
    wait_until(lambda: leads(second) and of_second.writes, SLOW_SECONDS, "writes of the new leader")
    woken_at = time.monotonic()
    first.process.signal(signal.SIGCONT)

    wait_until(lambda: not leads(first), SLOW_SECONDS, "standby mode")
    wait_until(
        lambda: all(exists(cluster, DEPLOYMENTS.path(namespace, f"many-{number}")) for number in range(MANY)),
        SLOW_SECONDS,
        "all Deployments",
    )
    assert [each for each in of_first.writes if each.at > woken_at] == []
    assert max(each.at for each in of_first.writes) < min(each.at for each in of_second.writes)
    assert first.get("/livez").ok
    wait_until(lambda: first.get("/readyz").ok, SLOW_SECONDS, "readiness as a standby")
    of_first.delay_seconds = 0.0  # otherwise the writes for all other objects can delay the one below

    second.process.signal(signal.SIGTERM)
    wait_until(lambda: leads(first) and has_ticked(first), SLOW_SECONDS, "its next term")
    path = AGENT_DEPLOYMENTS.path(namespace, "many-0")
    cluster.request("PATCH", path, {"spec": {"replicas": 3}}, "application/merge-patch+json").raise_for_status()
    deployment = DEPLOYMENTS.path(namespace, "many-0")
    try:
        wait_until(
            lambda: cluster.get(deployment)["spec"]["replicas"] == 3, SLOW_SECONDS, "a scale-out in its next term"
        )
    except TimeoutError as error:
        error.add_note(f"Status: {cluster.get(path).get('status')}\n{first.summary()}\n{second.summary()}")
        raise


@pytest.mark.full
def test_paused_leader_is_stopped_by_its_deadline_without_reading_the_lease(
    cluster: ControlPlane, namespace: str, pair: Pair
) -> None:
    first = pair.start("first", program=STOPS_RENEWING)
    wait_until(lambda: leads(first), SLOW_SECONDS, "a leader")
    second = pair.start("second")
    wait_until(lambda: second.get("/readyz").ok, SLOW_SECONDS, "a ready standby")
    of_first, of_second = pair.recorders["first"], pair.recorders["second"]
    of_first.delay_seconds = 1.0
    cluster.apply([agent(namespace, f"many-{number}") for number in range(MANY)])
    wait_until(lambda: len(of_first.writes) >= 8, SLOW_SECONDS, "writes in progress")
    first.process.signal(signal.SIGUSR1)
    first.logged(STOPPED_RENEWING)
    first.process.signal(signal.SIGSTOP)
    wait_until(lambda: leads(second) and of_second.writes, SLOW_SECONDS, "the standby's first write")
    woken_at = time.monotonic()
    first.process.signal(signal.SIGCONT)
    refused = 'agentscaler_kube_request_failures_total{error="NotLeader"}'
    wait_until(lambda: first.metric(refused) > 0, SLOW_SECONDS, "refused writes")
    assert leads(first), "it must still consider itself the leader, or the test proves nothing"
    assert [each for each in of_first.writes if each.at > woken_at] == []
    assert max(each.at for each in of_first.writes) < min(each.at for each in of_second.writes)


@pytest.mark.full
def test_leader_steps_down_during_an_api_server_outage_and_recovers(
    cluster: ControlPlane, namespace: str, tmp_path: Path
) -> None:
    with running(tmp_path, cluster.kubeconfig, "-n", namespace, environ=electing(namespace)) as operator:
        # kopf runs discovery once, and fails against a server that has just started. So wait until the watch runs.
        wait_until(lambda: leads(operator) and operator.get("/readyz").ok, SLOW_SECONDS, "a leader that watches")
        cluster.apiserver.kill()
        try:
            wait_until(lambda: not leads(operator), SLOW_SECONDS, "loss of leadership")
            assert operator.metric("agentscaler_leader_election_failures_total") > 0
        finally:
            cluster.end_outage()
        wait_until(lambda: leads(operator) and has_ticked(operator), SLOW_SECONDS, "its next term")
        cluster.apply(agent(namespace, "late"))
        wait_until(lambda: exists(cluster, DEPLOYMENTS.path(namespace, "late")), SLOW_SECONDS, "the Deployment")


def test_missing_lease_permission_exits_with_the_rule_to_add(
    cluster: ControlPlane, namespace: str, tmp_path: Path
) -> None:
    # chart/test_rbac.py covers each of the Lease permissions.
    rule = {"apiGroups": [LEASE_RULE.group], "resources": [LEASE_RULE.resource], "verbs": ["get", "create"]}
    kubeconfig = allow(cluster, namespace, [*as_rbac(), rule])
    with running(tmp_path, kubeconfig, "-n", namespace, environ=electing(namespace)) as operator:
        assert operator.exit_code() == 1
        error = operator.logged("cannot start")["error"]
    assert f"may not update leases.coordination.k8s.io in namespace {namespace}" in error


def test_declared_lease_rules_are_sufficient_and_their_loss_is_reported(
    cluster: ControlPlane, namespace: str, tmp_path: Path
) -> None:
    rule = {"apiGroups": [LEASE_RULE.group], "resources": [LEASE_RULE.resource]}
    named = {**rule, "verbs": ["get", "update"], "resourceNames": ["agentscaler"]}
    kubeconfig = allow(cluster, namespace, [*as_rbac(), named, {**rule, "verbs": ["create"]}])
    with running(tmp_path, kubeconfig, "-n", namespace, environ=electing(namespace)) as operator:
        wait_until(lambda: leads(operator) and has_ticked(operator), SLOW_SECONDS, "a leader")
        renewed = lease(cluster, namespace)["spec"]["renewTime"]
        wait_until(lambda: lease(cluster, namespace)["spec"]["renewTime"] > renewed, SLOW_SECONDS, "a renewal")
        assert operator.metric('agentscaler_kube_request_failures_total{error="Forbidden"}') == 0
        role = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}/roles/operator"
        before = cluster.get(role)
        cluster.request("PUT", role, {**before, "rules": as_rbac()}).raise_for_status()
        wait_until(
            lambda: "may not update leases" in operator.get("/readyz").text, SLOW_SECONDS, "the missing permission"
        )
        before["metadata"].pop("resourceVersion")
        cluster.request("PUT", role, before).raise_for_status()
        wait_until(lambda: leads(operator) and operator.get("/readyz").ok, SLOW_SECONDS, "its next term")


def test_lease_namespace_is_required_outside_a_cluster(cluster: ControlPlane, namespace: str, tmp_path: Path) -> None:
    environ = {"AGENTSCALER_LEADER_ELECTION": "true"}
    with running(tmp_path, cluster.kubeconfig, "-n", namespace, environ=environ) as operator:
        assert operator.exit_code() == 1
        assert "set leaseNamespace" in operator.logged("cannot start")["error"]
