"""The tutorials and the README's Helm steps work as typed. `make e2e SUITE=tutorials` runs this.

The tests run in order, on one cluster, which the first tutorial creates with `make kind-up`. Nothing in the tutorials
is replaced.
"""

from __future__ import annotations

import time
from functools import partial
from typing import TYPE_CHECKING, Any

import pytest

from e2e.tutorials import pages
from e2e.tutorials.reader import Reader
from harness.administrator import is_true
from harness.kind import images, playground, prometheus_operator
from harness.load_generator import summarize

if TYPE_CHECKING:
    from collections.abc import Iterator

TARGET_SECONDS = 30.0
"""The tutorials' objective for the 95th percentile of the latency."""
FIRST_REPLICAS = 2
"""The replicas in the example's manifest, which cannot serve its load."""
SLOW_SHARE = 0.05
"""The share of the requests that may exceed that target."""
RECENT_SECONDS = 60.0
"""The clients' latency is judged by the requests that ended in a period of this length."""
OVERLOAD_SECONDS = 180.0
"""After this time under load, two pods clearly miss the target. Before it, they can still meet it."""
EXPORTER = "prometheus-fastapi-instrumentator"
SETTINGS = {"replicas", "workers", "cache", "circuitBreaker"}
REGISTRY = "registry.example"
"""Replaces the README's placeholder. The image is loaded into the node under that name instead of being pushed."""


@pytest.fixture(scope="module")
def reader() -> Iterator[Reader]:
    assert not playground.DIRECTORY.exists(), "The scenario needs a new cluster. Run `make kind-down` first."
    shell = Reader()
    try:
        yield shell
    finally:
        shell.remove_files()
        Reader().type(pages.KIND_DOWN)


def test_first_tutorial_takes_an_overloaded_deployment_to_a_met_objective(reader: Reader) -> None:
    def verify() -> None:
        time.sleep(OVERLOAD_SECONDS)
        wait_for_the_objective(reader)

    steps = pages.steps(pages.FIRST_TUTORIAL)
    adopt = steps.index(pages.Command(pages.ADOPT))
    compare = steps.index(pages.Command(pages.FIRST_COMPARE))
    reader.follow(steps[:adopt], {})
    look = pages.ADOPT.partition(" > ")[0]
    reader.wait(lambda: EXPORTER in reader.output(look), "the service's metrics in Prometheus")
    reader.follow(steps[adopt:compare], {})
    reader.wait(lambda: reader.attempt(pages.FIRST_COMPARE).returncode == 0, "a recorded dry run")
    reader.follow(steps[compare:], {pages.STATUS: verify})

    status = agent_deployment(reader)["status"]
    assert status["metrics"]["exporter"] == EXPORTER
    assert not status["metrics"].get("warnings")


def test_gate_tutorial_changes_all_four_settings(reader: Reader) -> None:
    began = time.time()
    checks = {
        pages.HISTORY: partial(wait_for_four_settings, reader, began),
        pages.EXPLAIN: partial(wait_for_the_capacity, reader),
    }
    reader.follow(pages.steps(pages.GATE_TUTORIAL)[:-1], checks)

    assert is_true(agent_deployment(reader), "Ready")


def test_readme_installs_the_chart(reader: Reader) -> None:
    image = f"{REGISTRY}/agentscaler:{images.VERSION}"
    reader.type("helm uninstall agentscaler --namespace agentscaler-system --wait")
    reader.type(f"docker tag {images.OPERATOR}:{images.VERSION} {image}")
    reader.type(f"kind load docker-image {image}")
    reader.type(f"docker rmi {image}")

    output = ""
    for command in pages.helm_steps():
        output = reader.type(command.replace("REGISTRY", REGISTRY).replace("PROMETHEUS_URL", prometheus_operator.URL))

    assert "Succeeded" in output
    operator = reader.json("kubectl get deployment agentscaler --namespace agentscaler-system --output json")
    assert operator["spec"]["template"]["spec"]["containers"][0]["image"] == image


def test_kind_down_removes_the_cluster(reader: Reader) -> None:
    assert playground.KUBECONFIG.exists()
    kubeconfig = playground.KUBECONFIG.read_text()
    ask = f"{reader.output('readlink -f $(command -v kubectl)').strip()} --kubeconfig <(echo '{kubeconfig}') get nodes"
    assert playground.NAME in Reader().output(ask)

    reader.follow(pages.steps(pages.GATE_TUTORIAL)[-1:], {})

    assert "refused" in Reader().output(f"{ask} 2>&1 || true")
    assert not playground.DIRECTORY.exists()
    assert not (pages.ROOT / playground.ENVIRONMENT_LINK).is_symlink()


def agent_deployment(reader: Reader) -> dict[str, Any]:
    found: dict[str, Any] = reader.json("kubectl get agd support --output json")
    return found


def wait_for_the_objective(reader: Reader) -> None:
    """Wait until the operator reports the objective as met with more pods, and the clients agree."""

    def is_met() -> bool:
        current = agent_deployment(reader)
        has_grown = current["status"]["replicas"] > FIRST_REPLICAS
        return has_grown and is_true(current, "ObjectivesMet") and clients_meet_the_objective(reader)

    reader.wait(is_met, "a met objective")
    reader.type(pages.STATUS)


def clients_meet_the_objective(reader: Reader) -> bool:
    """Return whether the requests that ended recently were fast enough, and none failed."""
    stats = summarize(
        (each for each in reader.runs("load") if each.finished_at >= time.time() - RECENT_SECONDS),
        latency_target_seconds=TARGET_SECONDS,
    )
    print(f"clients: {stats.counts}, {stats.latency_seconds}", flush=True)
    if stats.over_latency_share is None:
        return False
    return stats.counts["ok"] == stats.finished and stats.over_latency_share <= SLOW_SHARE


def wait_for_four_settings(reader: Reader, since: float) -> None:
    """Wait until each setting has changed since the gate was added. A first value counts only for the workers."""

    def changed() -> set[str]:
        entries = [each for each in reader.json(f"{pages.HISTORY} --output json") if each["at"] >= since]
        settings = {setting for entry in entries for setting in entry["moved_from"]}
        has_workers = any("workers" in entry["moved_to"] for entry in entries)
        return settings | {"workers"} if has_workers else settings

    reader.wait(lambda: changed() >= SETTINGS, "a change of all four settings")
    reader.type(pages.HISTORY)


def wait_for_the_capacity(reader: Reader) -> None:
    """Wait until the operator has found the example's 4 threads, and meets the objective under the doubled load."""
    reader.wait(lambda: "4 runs per pod, measured" in reader.output(pages.EXPLAIN), "the measured capacity")
    reader.type(pages.EXPLAIN)
    wait_for_the_objective(reader)
