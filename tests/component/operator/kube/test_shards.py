"""Operator processes divide namespaces among themselves, on a real API server."""

from __future__ import annotations

import json
import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import count
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families
from typer.testing import CliRunner

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, DEPLOYMENTS, LEASES
from agentscaler.kube.shards.assignment import shard_of
from agentscaler_cli.commands import app
from harness.cluster import ControlPlane
from harness.process import wait_until
from tests.support.kube.api_recorder import Recorder
from tests.support.kube.electing import electing
from tests.support.process.process import SLOW_SECONDS, Running, agent, running

pytestmark = pytest.mark.xdist_group("shards")

SHARDS = 4


class Replicas:
    """Operators that share their Leases, and one namespace per shard. Each operator's requests are recorded."""

    def __init__(self, cluster: ControlPlane, namespace: str, directory: Path, stack: ExitStack) -> None:
        self._cluster, self._namespace, self._directory, self._stack = cluster, namespace, directory, stack
        self._size = 1
        self.recorders: dict[str, Recorder] = {}
        self.operators: dict[str, Running] = {}
        self.namespaces = [
            next(name for number in count() if shard_of(name := f"{namespace}-{number}", SHARDS) == shard)
            for shard in range(SHARDS)
        ]
        for name in self.namespaces:
            cluster.apply([{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}, agent(name, "one")])
            for resource in (DEPLOYMENTS, AGENT_DEPLOYMENTS):
                stack.callback(cluster.request, "DELETE", resource.path(name))

    def start(self, name: str, shards: int = SHARDS) -> Running:
        recorder = self.recorders[name] = self._stack.enter_context(Recorder(self._cluster, self._directory / name))
        arguments = ["--shards", str(shards), *(f"--namespace={each}" for each in self.namespaces)]
        environ = electing(self._namespace)
        started = running(self._directory / name, recorder.kubeconfig, *arguments, environ=environ)
        self.operators[name] = self._stack.enter_context(started)
        return self.operators[name]

    def held(self, name: str) -> set[int]:
        """Return the shards that an operator reports to hold. Without shards, the leader holds shard 0."""
        families = text_string_to_metric_families(self.operators[name].get("/metrics").text)
        samples = next(each for each in families if each.name == "agentscaler_leader").samples
        return {int(each.labels.get("shard", 0)) for each in samples if each.value}

    def until_holding(self, **shares: int) -> dict[str, set[int]]:
        def divided() -> dict[str, set[int]] | None:
            time.sleep(0.2)  # each poll costs the operators CPU time
            held = {name: self.held(name) for name in shares}
            return held if {name: len(each) for name, each in held.items()} == shares else None

        return wait_until(divided, SLOW_SECONDS, f"the shares {shares}")

    def until_waiting(self, name: str) -> None:
        """Wait until an operator has read the main Lease several times without getting it."""
        path, asked = LEASES.path(self._namespace, "agentscaler"), self.recorders[name].asked
        wait_until(lambda: sum(each.path == path for each in asked) >= 3, SLOW_SECONDS, "reads of the main Lease")
        assert "standing by" in self.operators[name].get("/readyz").text

    def lease(self, name: str = "agentscaler") -> dict:
        return self._cluster.get(LEASES.path(self._namespace, name))

    def edit(self) -> None:
        """Give the operators something to write in every namespace."""
        self._size += 1
        for name in self.namespaces:
            path, body = AGENT_DEPLOYMENTS.path(name, "one"), {"spec": {"replicas": self._size}}
            self._cluster.request("PATCH", path, body, "application/merge-patch+json").raise_for_status()

    def writers(self) -> list[set[str]]:
        """Scale every object, and return the operators that wrote to each namespace meanwhile."""
        since = time.monotonic()
        self.edit()

        def scaled(name: str) -> bool:
            found = self._cluster.request("GET", DEPLOYMENTS.path(name, "one"))
            return found.ok and found.json()["spec"]["replicas"] == self._size

        wait_until(lambda: all(map(scaled, self.namespaces)), SLOW_SECONDS, "the new size of all Deployments")
        return [{name for name in self.recorders if self.writes(name, each, since)} for each in self.namespaces]

    def check_only_holders_write(self, **shares: int) -> dict[str, set[int]]:
        """Wait for the shares, assert that only its holder writes to each namespace, and return the held shards.

        On a busy machine, the API server can stall until Leases expire. A shard that moves then has two rightful
        writers, one after the other, so the check starts again.
        """

        def terms() -> list[tuple[str, str]]:
            specs = (self.lease(f"agentscaler-shard-{shard}")["spec"] for shard in range(SHARDS))
            return [(each.get("holderIdentity"), each.get("acquireTime")) for each in specs]

        self.until_holding(**shares)
        for _ in range(3):
            before = terms()
            held, writers = self.until_holding(**shares), self.writers()
            if terms() == before:
                assert writers == holders(held, SHARDS, self.namespaces)
                return held
        pytest.fail("the shards kept moving")

    def writes(self, name: str, namespace: str = "", since: float = 0.0) -> list[float]:
        part = f"/namespaces/{namespace}/" if namespace else ""
        return [each.at for each in self.recorders[name].writes if part in each.path and each.at > since]

    def terminate(self, name: str) -> None:
        self.operators[name].process.signal(signal.SIGTERM)
        assert self.operators[name].exit_code() == 0


def holders(held: dict[str, set[int]], shards: int, namespaces: list[str]) -> list[set[str]]:
    return [{name for name, owned in held.items() if shard_of(each, shards) in owned} for each in namespaces]


@pytest.fixture
def replicas(cluster: ControlPlane, namespace: str, tmp_path: Path) -> Iterator[Replicas]:
    with ExitStack() as stack:
        yield Replicas(cluster, namespace, tmp_path, stack)


@pytest.mark.full
def test_shards_are_spread_and_survive_a_pause_and_a_kill(cluster: ControlPlane, replicas: Replicas) -> None:
    first, second = replicas.start("first"), replicas.start("second")
    replicas.check_only_holders_write(first=2, second=2)
    for operator in (first, second):
        wait_until(lambda operator=operator: operator.metric("agentscaler_objects") == 2, SLOW_SECONDS, "own objects")
    url = f"http://127.0.0.1:{first.logged('serving')['port']}"
    for name in replicas.namespaces:
        arguments = ["one", "-n", name, "--kubeconfig", str(cluster.kubeconfig), "--operator-url", url]
        result = CliRunner().invoke(app, ["history", *arguments, "-o", "json"])
        assert '"source": "operator"' in json.dumps(json.loads(result.stdout)), "either replica returns all records"

    replicas.recorders["first"].delay_seconds = 1.0  # so that it is paused between two writes of one change
    since = time.monotonic()
    replicas.edit()
    wait_until(lambda: replicas.writes("first", since=since), SLOW_SECONDS, "writes in progress")
    first.process.signal(signal.SIGSTOP)
    replicas.recorders["first"].delay_seconds = 0.0
    replicas.until_holding(second=4)
    assert replicas.writers() == [{"second"}] * SHARDS
    woken_at = time.monotonic()
    first.process.signal(signal.SIGCONT)
    first.logged("lost the leader Lease; standing by")
    held = replicas.check_only_holders_write(first=2, second=2)
    for shard, name in enumerate(replicas.namespaces):
        later = replicas.writes("first", name, woken_at)
        assert bool(later) == (shard in held["first"])
        assert all(at > max(replicas.writes("second", name)) for at in later), "it wrote before the handover"

    second.process.kill()
    replicas.until_holding(first=4)
    assert replicas.writers() == [{"first"}] * SHARDS
    replicas.terminate("first")
    names = ["agentscaler", *(f"agentscaler-shard-{shard}" for shard in range(SHARDS))]
    assert [replicas.lease(name)["spec"].get("holderIdentity", "") for name in names] == [""] * len(names)


@pytest.mark.full
def test_shard_counts_never_act_together_during_rolling_upgrades(replicas: Replicas) -> None:
    replicas.start("single", 1)
    replicas.until_holding(single=1)
    replicas.start("four-a")
    replicas.start("four-b")
    replicas.until_waiting("four-a")
    replicas.until_waiting("four-b")
    assert replicas.writers() == [{"single"}] * SHARDS
    replicas.terminate("single")
    replicas.check_only_holders_write(**{"four-a": 2, "four-b": 2})

    replicas.start("three", 3)
    replicas.until_waiting("three")
    replicas.terminate("four-a")
    replicas.until_holding(**{"four-b": 4, "three": 0})
    assert replicas.writers() == [{"four-b"}] * SHARDS
    replicas.operators["four-b"].process.kill()
    replicas.until_holding(three=3)
    assert replicas.writers() == [{"three"}] * SHARDS

    replicas.start("rolled-back", 1)
    replicas.until_waiting("rolled-back")
    assert replicas.writers() == [{"three"}] * SHARDS
    replicas.terminate("three")
    replicas.until_holding(**{"rolled-back": 1})
    assert replicas.writers() == [{"rolled-back"}] * SHARDS

    order = (["single"], ["four-a", "four-b"], ["three"], ["rolled-back"])
    times = [at for names in order for at in sorted(at for name in names for at in replicas.writes(name))]
    assert times == sorted(times)
