"""Measure on kind what a wake adds to the first response, and what a sleeping service costs."""

from __future__ import annotations

import argparse
import signal
import statistics
import sys
import time
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from benchmarks.scale.watch import Watch
from e2e.support.sleeping import STANDBY_LABEL, Sleeper
from e2e.support.targets import wait
from harness.administrator import is_true
from harness.kind import operator
from harness.kind.lifecycle import kind_cluster

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

RUN_SECONDS = 1.0
"""The duration of a run of the FastAPI agent."""
SETTLE_SECONDS, REST_SECONDS = 60.0, 120.0
"""The series of the last pod go stale in the first period. Writes are counted in the second."""
_WRITES = tuple(f'verb="{verb}"' for verb in ("create", "patch", "update", "delete"))


@dataclass(frozen=True)
class Wake:
    """One wake, in seconds."""

    response: float
    until_created: float
    startup: float

    @property
    def added(self) -> float:
        """The time that neither the pod's startup nor the run explains."""
        return self.response - self.startup - RUN_SECONDS


def main() -> None:
    """Run the benchmark, and print its table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.wake", description=__doc__)
    parser.add_argument("--wakes", type=int, default=5, help="number of wakes, which take about 80 s each")
    count = parser.parse_args().wakes
    with kind_cluster() as cluster, cluster.namespace() as namespace:
        operator.install(cluster, fast=False)
        service = Sleeper(cluster, namespace, "sleepy", cluster.images.fastapi)
        service.until_asleep()
        time.sleep(SETTLE_SECONDS)
        before = _writes(cluster)
        time.sleep(REST_SECONDS)
        writes, mebibytes = _writes(cluster) - before, _standby_mebibytes(service)
        wakes = [_wake(service) for _ in range(count)]
    print("| Wake | First response | Until the pod is created | Pod startup | Added |\n|---|---|---|---|---|")
    for number, each in enumerate(wakes, start=1):
        seconds = (each.response, each.until_created, each.startup, each.added)
        print(f"| {number} | {' | '.join(f'{value:.2f} s' for value in seconds)} |")
    added = [each.added for each in wakes]
    print(f"\nAdded: median {statistics.median(added):.2f} s, at most {max(added):.2f} s (target: 1.5 s).")
    print(f"Resident memory of the standby: {mebibytes:.1f} MiB (target: 48 MiB).")
    print(f"API writes in {REST_SECONDS:g} s of sleep, without Leases: {writes:g} (target: 0).")


def _wake(service: Sleeper) -> Wake:
    service.until_asleep()
    cluster, path = service.cluster, f"/api/v1/namespaces/{service.namespace}/pods"
    with Watch(cluster, path, lambda _: True) as created, Watch(cluster, path, _is_ready) as ready:
        time.sleep(1)  # until both watches are open
        began, ended = service.call("/run", "{}")
        (pod,) = service.pods(standby=False)
        key = f"{service.namespace}/{pod['metadata']['name']}"
        created_at, ready_at = (wait(lambda each=each: each.first(key), "an event") for each in (created, ready))  # type: ignore[misc]
    return Wake(ended - began, created_at - began, ready_at - created_at)


def _is_ready(pod: dict[str, Any]) -> bool:
    return STANDBY_LABEL not in pod["metadata"].get("labels", {}) and is_true(pod, "Ready")


def _writes(cluster: KindCluster) -> float:
    texts = (
        cluster.http(operator.NAMESPACE, f"pods/{x}:8080", "metrics").text for x in operator.operator_pods(cluster)
    )
    lines = [
        line for text in texts for line in text.splitlines() if line.startswith("agentscaler_kube_requests_total{")
    ]
    counted = (line for line in lines if any(verb in line for verb in _WRITES) and 'resource="leases' not in line)
    return sum(float(line.rpartition(" ")[2]) for line in counted)


def _standby_mebibytes(service: Sleeper) -> float:
    (pod,) = service.pods(standby=True)
    status = service.cluster.exec(service.namespace, pod["metadata"]["name"], "cat", "/proc/1/status")
    return next(int(line.split()[1]) for line in status.splitlines() if line.startswith("VmRSS:")) / 1024


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # leave through the context managers
    main()
