"""The operator learns a run's memory from cAdvisor, whose readings are older than the count of runs.

The scenario has its own suite, `make e2e SUITE=memory-line`, because the line needs several minutes of a varying load.
"""

from __future__ import annotations

import time
from statistics import fmean
from typing import TYPE_CHECKING, Any

import pytest

from agentscaler.core.estimators.memory.footprint import Line, fitted_line
from agentscaler.stored.decision_records import from_json
from e2e.agents.reference.shape import Shape
from e2e.support.steps import restarts, wait_ready
from e2e.support.targets import wait, wait_decided
from harness.kind import operator, workload
from harness.kind.load import PodLoad

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

NAME = "following"
MEBIBYTE = 2**20
MEMORY_SCALE = 0.1
"""A run uses about 19 MiB."""
RUN_SECONDS = 10.0
"""A run is shorter than cAdvisor's interval, so many runs of a memory reading have ended when the operator sees it."""
WORKERS = 32
BUSY_RATE = 1.6
QUIET_RATE = 0.2
RATES = (BUSY_RATE, QUIET_RATE) * 3
PHASE_SECONDS = 45.0
SAMPLE_SECONDS = 25.0
"""The age of a memory reading in Prometheus is at most cAdvisor's interval of 20 s plus the scrape interval."""
SLOPE_TOLERANCE = 0.4
BUSY_POD_TOLERANCE = 0.25
"""The tolerances are wide, because cAdvisor takes only about 20 readings during the load."""


def agent_deployment() -> dict[str, Any]:
    """Return a service of one pod. Its runs have no memory peaks, and they return their memory when they end."""
    arguments = ("--seed=3", "--memory-tail-quantile=0", f"--run-seconds={RUN_SECONDS:g}")
    return workload.agent_deployment(
        NAME,
        workload.agent_pod(time_scale=1.0, memory_scale=MEMORY_SCALE, memory_limit="1Gi", arguments=arguments),
        tuning={
            "replicas": {"min": 1, "max": 1},
            "workers": {"min": WORKERS, "max": WORKERS, "initial": WORKERS},
            "cache": {"min": "1Mi", "max": "1Mi"},
        },
    )


def true_run_bytes() -> float:
    """Return the mean memory that the agent allocates for the whole duration of a run."""
    shape = Shape(time_scale=1.0, memory_scale=MEMORY_SCALE, tail_quantile=0.0, seed=0)
    return fmean(shape.draw().steady_bytes for _ in range(1000))


def idle_bytes(cluster: KindCluster, namespace: str) -> float:
    """Return cAdvisor's reading of the pod, once that reading is newer than this call. The pod must be idle."""
    time.sleep(SAMPLE_SECONDS)
    pods = f'namespace="{namespace}",pod=~"{NAME}-.*",container="agent"'
    return wait(lambda: cluster.value(f"max(container_memory_working_set_bytes{{{pods}}})"), "cAdvisor's reading")


def described(line: Line) -> str:
    return f"{line.base / MEBIBYTE:.1f} MiB + {line.run / MEBIBYTE:.1f} MiB per run"


def busy_pod_bytes(line: Line) -> float:
    return line.base + line.run * BUSY_RATE * RUN_SECONDS


def test_the_fitted_line_is_near_the_true_one(installed: KindCluster, namespace: str) -> None:
    cluster = installed
    cluster.apply(workload.in_namespace(namespace, *workload.upstream(), workload.service(NAME), agent_deployment()))
    wait_ready(cluster, namespace, NAME, 1)
    true_line = Line(idle_bytes(cluster, namespace), true_run_bytes())

    with PodLoad(cluster, namespace, NAME, rate_per_second=RATES[0], max_duration_seconds=1800) as load:
        for rate in RATES:
            load.set_rate(rate)
            time.sleep(PHASE_SECONDS)
        wait_decided(cluster, namespace, NAME, times=1)
        records = wait(lambda: operator.records(cluster, namespace, NAME), "the decision records")

    footprint = from_json(records[-1]).decision.state.footprint
    line = fitted_line(footprint)
    print(f"true line:   {described(true_line)}")
    assert line is not None, footprint
    print(f"fitted line: {described(line)}, from {footprint.moments.n:.0f} samples")
    print(f"the pod was at most {footprint.excess_bytes / MEBIBYTE:.1f} MiB above the fitted line")
    assert restarts(cluster, namespace, NAME) == 0
    assert line.run == pytest.approx(true_line.run, rel=SLOPE_TOLERANCE)
    assert busy_pod_bytes(line) == pytest.approx(busy_pod_bytes(true_line), rel=BUSY_POD_TOLERANCE)
