"""The raw data from which the report is computed, and its files.

Each execution has a directory below `build/live`. It also holds the report, whether or not the run is valid.

- `setup.json`: The plan, the commits and the versions
- `runs.jsonl`: The arrival time, duration, pod and error of each run and quick call
- `samples.jsonl`, `cpu.jsonl`: Each arm's replicas and pods, and the machine's CPU time, every 2 seconds
- `status.jsonl`, `pods.jsonl`: Each new status of an AgentDeployment, an HPA or a pod
- `decisions.jsonl`: The operators' decision records
- `prometheus.json.gz`: All samples that Prometheus scraped from the arms
- `*.log`, `events.txt`, `objects.yaml`, `node.txt`: The autoscalers' logs, and the final state of the cluster
"""

from __future__ import annotations

import gzip
import json
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from benchmarks.live import scraped
from benchmarks.live.arms import AGENTS, BY_NAME, OVERLOAD_AGENTS, SDK, Arm, arms
from benchmarks.live.plan import Plan

SETUP, RUNS, SAMPLES, CPU = "setup.json", "runs.jsonl", "samples.jsonl", "cpu.jsonl"
METRICS = "prometheus.json.gz"


@dataclass(frozen=True)
class Setup:
    """What was measured, when and where."""

    plan: Plan
    commit: str
    baseline: str | None
    keda_version: str
    kubernetes_version: str
    machine: str
    date: str
    overload: bool = False
    """Whether the agents are the `OVERLOAD_AGENTS`."""
    agents: Sequence[str] = field(default_factory=list)
    """The names of the agents that run instead."""

    @property
    def arms(self) -> list[Arm]:
        agents = (SDK,) if self.plan.has_outage else OVERLOAD_AGENTS if self.overload else AGENTS
        return arms([BY_NAME[name] for name in self.agents] or agents, baseline=self.baseline is not None)

    @property
    def page(self) -> str:
        """The name of the report and of its plot, without an extension."""
        variant = "-outage" * self.plan.has_outage + "-overload" * self.overload
        variant += "".join(f"-{name}" for name in self.agents)
        return "live" + variant + "-baseline" * (self.baseline is not None)

    def write(self, directory: Path) -> None:
        (directory / SETUP).write_text(json.dumps(asdict(self), indent=1))


@dataclass(frozen=True)
class Run:
    """One request, as the client saw it.

    Attributes:
        second: Its planned arrival time. Every `second` in the raw data counts from the start of the load.
        lag_seconds: How much later the load generator sent it.
        seconds: Its duration.
        unqueued_seconds: Its duration if it had never waited.
        error: Empty if it succeeded.
        is_quick: Whether it is a quick call beside the run with this number.
    """

    arm: str
    number: int
    second: float
    lag_seconds: float
    seconds: float
    unqueued_seconds: float
    pod: str
    error: str
    is_quick: bool = False


@dataclass(frozen=True)
class Sample:
    """The state of an arm.

    Attributes:
        replicas: The Deployment's desired replicas.
        pods: Pods that hold resources, including those that are starting or terminating.
        pending: Names of the pods in the phase Pending.
        has_metrics: Whether the autoscaler reports that it can read its metrics.
    """

    arm: str
    second: float
    replicas: int
    pods: int
    ready: int
    pending: tuple[str, ...]
    has_metrics: bool


@dataclass(frozen=True)
class CpuTime:
    """The machine's cumulative CPU time, in clock ticks of all cores."""

    second: float
    busy_ticks: int
    total_ticks: int


@dataclass(frozen=True)
class Recording:
    setup: Setup
    runs: tuple[Run, ...]
    samples: tuple[Sample, ...]
    cpu: tuple[CpuTime, ...]
    pods: tuple[scraped.ScrapedPod, ...] = ()

    @classmethod
    def read(cls, directory: Path) -> Recording:
        setup = json.loads((directory / SETUP).read_text())
        return cls(
            Setup(**setup | {"plan": Plan.from_json(setup["plan"])}),
            tuple(Run(**row) for row in _rows(directory / RUNS)),
            tuple(Sample(**row | {"pending": tuple(row["pending"])}) for row in _rows(directory / SAMPLES)),
            tuple(CpuTime(**row) for row in _rows(directory / CPU)),
            scraped.pods(_series(directory / METRICS)),
        )

    def runs_of(self, arm: Arm) -> list[Run]:
        return [run for run in self.runs if run.arm == arm.name and not run.is_quick]

    def quick_calls_of(self, arm: Arm) -> list[Run]:
        return [run for run in self.runs if run.arm == arm.name and run.is_quick]

    def samples_of(self, arm: Arm) -> list[Sample]:
        return [sample for sample in self.samples if sample.arm == arm.name]


def append(file: Path, row: dict[str, Any]) -> None:
    """Add a line at once, so that an interrupted run keeps its data."""
    with file.open("a") as output:
        output.write(json.dumps(row) + "\n")


def _series(file: Path) -> list[dict[str, Any]]:
    """Return the saved series. If the query failed, the file holds an error and no series."""
    try:
        series: list[dict[str, Any]] = json.loads(gzip.decompress(file.read_bytes()))["data"]["result"]
    except (FileNotFoundError, json.JSONDecodeError, KeyError):
        return []
    return series


def _rows(file: Path) -> Iterator[dict[str, Any]]:
    return map(json.loads, file.read_text().splitlines() if file.exists() else ())
