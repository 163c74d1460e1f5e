"""Measure on kind what a CPU limit of the gate does to streams, and whether the operator reports it."""

from __future__ import annotations

import argparse
import os
import platform
import signal
import sys
import time
from collections.abc import Iterator, Sequence

from benchmarks.gate import limit_manifests, report, streaming
from benchmarks.gate.limit_probe import GatedPod, Row
from benchmarks.gate.pods import ROOT
from e2e.support.steps import change, condition, wait_ready
from e2e.support.targets import wait
from harness.kind import operator, workload
from harness.kind.cluster import KindCluster
from harness.kind.lifecycle import kind_cluster

REPORT = ROOT / "benchmarks/gate-limits.md"
STREAMS = (8, 16, 32, 64)
"""The concurrent runs of each measurement. The last is the default of `spec.tuning.workers.max`."""
_AGENT_RESOURCES = {"cpu": "250m", "memory": "128Mi"}
_SMALL_REQUESTS = {"cpu": "10m", "memory": "64Mi"}
"""All pods must fit into a node with two cores."""
AGENTS = {
    "unlimited": {"requests": _SMALL_REQUESTS},
    "limited": {"requests": _SMALL_REQUESTS, "limits": _AGENT_RESOURCES},
    "guaranteed": {"requests": _AGENT_RESOURCES, "limits": _AGENT_RESOURCES},
}
"""The resources of the agent's container, by pod. They select each of the gate's three defaults."""
REMEDY = {"requests": {"cpu": "50m", "memory": "128Mi"}, "limits": {"cpu": "1", "memory": "128Mi"}}
"""The gate's raised limit. A request of a whole core would not fit into the node."""
_MANAGED = "managed"
_EVIDENCE_SECONDS = 75.0
"""The operator's window of a minute, and three decisions."""
_PATIENCE_SECONDS = 300.0
_COLUMNS = (
    "Streams | Gate's CPU limit | Gate's CPU, millicores | Periods throttled | Time throttled | First token p50, ms "
    "| First token p99, ms | Gap between tokens p99, ms | Run p50, s | Failed runs | Failed probes"
)


def prepare(cluster: KindCluster, namespace: str) -> None:
    """Start the provider and the clients' pod."""
    cluster.kubectl("wait", "--for=create", "serviceaccount/default", f"--namespace={namespace}")
    cluster.apply(workload.in_namespace(namespace, *limit_manifests.surroundings(cluster, max(STREAMS))))


def measure_defaults(cluster: KindCluster, namespace: str, seconds: float) -> Iterator[Row]:
    """Start a pod for each default of the gate's resources, and load one at a time."""
    manifests = [limit_manifests.gated_pod(name, cluster.images.operator, each) for name, each in AGENTS.items()]
    cluster.apply(workload.in_namespace(namespace, *manifests))
    cluster.kubectl("wait", "--for=condition=Ready", "pods", "--all", f"--namespace={namespace}", "--timeout=120s")
    pods = [GatedPod(cluster, namespace, name) for name in AGENTS]
    for streams in STREAMS:
        for pod in pods:
            yield _printed(pod.measure(streams, seconds))
    cluster.kubectl("delete", "pods", *AGENTS, f"--namespace={namespace}", "--now")


def measure_remedy(cluster: KindCluster, namespace: str, seconds: float) -> Iterator[tuple[Row, str]]:
    """Load a Guaranteed pod until the operator reports its gate, and again after the limit is raised."""

    def load_until(pod: str, *, is_reported: bool, min_seconds: float) -> tuple[Row, str]:
        gated = GatedPod(cluster, namespace, pod)
        began = time.monotonic()
        while True:
            row = _printed(gated.measure(max(STREAMS), seconds))
            elapsed = time.monotonic() - began
            status = condition(cluster, namespace, _MANAGED, "GateThrottled").get("status", "Absent")
            if (elapsed >= min_seconds and (status == "True") == is_reported) or elapsed > _PATIENCE_SECONDS:
                return row, f"{status} after {elapsed:.0f} s"

    managed = limit_manifests.agent_deployment(_MANAGED, cluster.images.operator, AGENTS["guaranteed"], max(STREAMS))
    cluster.apply(workload.in_namespace(namespace, managed))
    (first,) = wait_ready(cluster, namespace, _MANAGED, 1)
    yield load_until(first, is_reported=True, min_seconds=0.0)
    change(cluster, namespace, _MANAGED, {"gate": {"resources": REMEDY}})
    (second,) = wait(
        lambda: {pod["metadata"]["name"] for pod in cluster.ready_pods_of(namespace, _MANAGED)} - {first},
        "a pod with the raised limit",
    )
    yield load_until(second, is_reported=False, min_seconds=_EVIDENCE_SECONDS)


def page(defaults: Sequence[Row], remedy: Sequence[tuple[Row, str]], seconds: float) -> str:
    """Format the report."""
    machine = f"{len(os.sched_getaffinity(0))} cores ({platform.machine()})"
    load_averages = [row.load_average for row in defaults]
    introduction = (
        f"# Gate benchmark with CPU limits\n\n`make bench-gate-limits` wrote this page on {machine}, whose load "
        f"average was {min(load_averages):.1f} to {max(load_averages):.1f}.\n"
        "[README.md](README.md#make-bench-gate-limits) describes the method.\n"
    )
    of_defaults = report.section(
        "Default resources",
        f"The gate of a Guaranteed pod has the limit of 250m. Runs start for {seconds:g} s, and each streams "
        f"{streaming.TOKENS_PER_RUN} tokens in {streaming.RUN_SECONDS:g} s.",
        _COLUMNS,
        map(_cells, defaults),
    )
    of_remedy = report.section(
        "The operator's report",
        "An AgentDeployment has one Guaranteed pod. Then `spec.gate.resources` raises the limit. Each row is the "
        "last load.",
        f"{_COLUMNS} | `GateThrottled`",
        ((*_cells(row), status) for row, status in remedy),
    )
    return f"{introduction}\n{of_defaults}\n{of_remedy}"


def _printed(row: Row) -> Row:
    print(*_cells(row), sep=" | ", flush=True)
    return row


def _cells(row: Row) -> tuple[object, ...]:
    seen = row.seen
    return (
        row.streams,
        row.cpu_limit or "None",
        f"{row.millicores:.0f}",
        f"{row.throttled_periods} of {row.periods}",
        f"{row.throttled_share:.0%}",
        *(f"{1000 * seconds:,.0f}" for seconds in (seen.first_token_p50, seen.first_token_p99, seen.gap_p99)),
        f"{seen.run_p50:.2f}",
        f"{seen.failed_runs} of {seen.runs}",
        row.failed_probes,
    )


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.gate.limits", description=__doc__)
    parser.add_argument("--seconds", type=float, default=12.0, help="duration of each load")
    args = parser.parse_args()
    if args.seconds <= 2 * streaming.RUN_SECONDS:
        parser.error(f"--seconds must be above {2 * streaming.RUN_SECONDS:g}, the time in which streams start and end")
    with kind_cluster(agents=False) as cluster, cluster.namespace() as namespace:
        operator.install(cluster)
        prepare(cluster, namespace)
        defaults = list(measure_defaults(cluster, namespace, args.seconds))
        if not any(row.throttled_periods for row in defaults):
            sys.exit("No gate was throttled, so the run is not valid. Use a node that enforces CPU limits.")
        remedy = list(measure_remedy(cluster, namespace, args.seconds))
    REPORT.write_text(page(defaults, remedy, args.seconds))
    print(f"Wrote {REPORT}.")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # leave through the context managers
    main()
