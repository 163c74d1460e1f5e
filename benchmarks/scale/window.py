"""Observe the operator for a period, and summarize the period as a row."""

from __future__ import annotations

import threading
import time
from collections import Counter
from dataclasses import dataclass
from typing import Self

from benchmarks.scale.gauges import cpu_seconds, machine_seconds, read, rss_bytes, seen_requests
from benchmarks.scale.stage import MeasuredComponents, Operator

SAMPLE_SECONDS = 0.5
MEBIBYTE = 2**20


@dataclass(frozen=True, slots=True)
class Row:
    """One phase. None where a value does not apply."""

    objects: int
    phase: str
    baseline: str
    """The commit of the operator. Empty for the work tree."""
    seconds: float
    cpu_cores: float
    cpu_milliseconds_per_decision: float
    rss_mebibytes: float
    """The maximum observed."""
    tick_mean_seconds: float
    decisions_percent: float
    """Relative to one decision per object and interval."""
    repeated_percent: float
    """The share of the decisions that a resting object repeated."""
    late_decisions: int
    queries_per_tick: float
    failed_queries: int
    writes: int
    """Without Leases."""
    lists: int
    unanswered_objects: int
    """Objects that were Ready=False at some time because a query failed."""
    apiserver_cores: float
    prometheus_cores: float
    prometheus_mebibytes: float
    """At the end."""
    other_cores: float
    """etcd, the controller manager, the scheduler, the kubelet and the exporter."""
    machine_cores: float
    """Everything on this machine, including other programs."""
    not_ready_objects: int | None = None
    all_ready_seconds: float | None = None
    reaction_median_seconds: float | None = None
    reaction_max_seconds: float | None = None
    longest_gap_seconds: float | None = None


class Window:
    """A context manager that observes the operator until it exits.

    Args:
        stage: The running components.
        operator: The one to observe, if there are several.

    Attributes:
        lists: The LIST requests by resource, after the window has ended.
    """

    def __init__(self, stage: MeasuredComponents, operator: Operator | None = None) -> None:
        self._operator = operator or stage.operator
        self._stage = stage
        self._rss_bytes = 0
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._sample, daemon=True)

    def __enter__(self) -> Self:
        self._seen_before = seen_requests(self._stage)
        self._first = read(self._stage, self._operator)
        self._began, self._cpu_before = time.time(), self._cpu_seconds()
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()
        self._last = read(self._stage, self._operator)
        self._seconds = time.time() - self._began
        self._cpu = {name: seconds - self._cpu_before[name] for name, seconds in self._cpu_seconds().items()}
        self._reported = self._last.writes - self._first.writes
        writes, lists = seen_requests(self._stage)
        self._seen, self.lists = writes - self._seen_before[0], lists - self._seen_before[1]

    @property
    def disagreement(self) -> str:
        """The differences between the operator's and the API server's write counts, or an empty string."""
        names = sorted(self._reported.keys() | self._seen.keys())
        return ", ".join(
            f"{name}: the operator reports {self._reported[name]}, the API server {self._seen[name]}"
            for name in names
            if self._seen[name] != self._reported[name] and name not in {"events", "leases"}
        )

    def row(
        self,
        phase: str,
        *,
        not_ready_objects: int | None = None,
        all_ready_seconds: float | None = None,
        reaction_median_seconds: float | None = None,
        reaction_max_seconds: float | None = None,
    ) -> Row:
        """Summarize the window after it has ended."""
        first, last = self._first, self._last
        counted: Counter[str] = self._reported | self._seen  # the larger of the two
        ticks = max(1, last.ticks - first.ticks)
        decisions = last.decisions - first.decisions
        repeated = last.repeated_decisions - first.repeated_decisions
        expected = sum(self._seconds / agent.interval_seconds for agent in self._stage.agents)
        cores = {name: round(seconds / self._seconds, 4) for name, seconds in self._cpu.items()}
        return Row(
            objects=len(self._stage.agents),
            phase=phase,
            baseline=self._stage.baseline,
            seconds=round(self._seconds),
            cpu_cores=cores["operator"],
            cpu_milliseconds_per_decision=round(1000 * self._cpu["operator"] / max(decisions, 1), 2),
            rss_mebibytes=round(self._rss_bytes / MEBIBYTE, 1),
            tick_mean_seconds=round((last.tick_seconds - first.tick_seconds) / ticks, 2),
            decisions_percent=round(100 * decisions / expected),
            repeated_percent=round(100 * repeated / max(decisions, 1)),
            late_decisions=last.late_decisions - first.late_decisions,
            queries_per_tick=round((last.queries - first.queries) / ticks, 1),
            failed_queries=last.failed_queries - first.failed_queries,
            writes=counted.total() - counted["leases"],
            lists=self.lists.total(),
            unanswered_objects=self._stage.unanswered_since(self._began),
            apiserver_cores=cores["apiserver"],
            prometheus_cores=cores["prometheus"],
            prometheus_mebibytes=round(rss_bytes(self._stage.prometheus.process) / MEBIBYTE),
            other_cores=cores["other"],
            machine_cores=cores["machine"],
            not_ready_objects=not_ready_objects,
            all_ready_seconds=all_ready_seconds,
            reaction_median_seconds=reaction_median_seconds,
            reaction_max_seconds=reaction_max_seconds,
        )

    def _cpu_seconds(self) -> dict[str, float]:
        stage, apiserver = self._stage, self._stage.cluster.apiserver
        others = [stage.exporter, *(each for each in stage.cluster.processes if each is not apiserver)]
        return {
            "operator": cpu_seconds(self._operator.process),
            "apiserver": cpu_seconds(apiserver),
            "prometheus": cpu_seconds(stage.prometheus.process),
            "other": sum(map(cpu_seconds, others)),
            "machine": machine_seconds(),
        }

    def _sample(self) -> None:
        while not self._stop.wait(SAMPLE_SECONDS):
            self._rss_bytes = max(self._rss_bytes, rss_bytes(self._operator.process))
