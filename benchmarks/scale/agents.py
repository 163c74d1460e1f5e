"""Simulated pods. A recorded gate determines their series, and the load of their service moves the values."""

from __future__ import annotations

import json
import random
from dataclasses import dataclass, field
from itertools import cycle
from math import log

from benchmarks.scale.gates import IDLE_SECONDS
from benchmarks.scale.series import CPU, MEMORY, Series, of_pod, template

NOISE = 0.1
"""The share by which each gauge and rate varies from scrape to scrape."""
DURATIONS_SECONDS = (5.0, 1.5, 8.0, 3.5, 4.5, 11.0, 2.5, 6.0, 4.0, 4.0)
"""The durations of successive runs. A fixed cycle keeps their mean steady, so that the operator comes to rest."""
SERVICE_SECONDS = sum(DURATIONS_SECONDS) / len(DURATIONS_SECONDS)
CALL_SHARE = 0.9
"""The share of a run for which it has an open provider call."""
MEBIBYTE = 2**20
BASE_BYTES = {"agent": 200 * MEBIBYTE, "gate": 44 * MEBIBYTE, "pause": MEBIBYTE // 4}
"""The memory of each container without runs."""
RUN_BYTES = 20 * MEBIBYTE
"""The memory that one run adds to the agent."""
BASE_CORES = {"agent": 0.002, "gate": 0.003, "pause": 0.0}
"""The CPU usage of each container without runs."""
RUN_CORES = 0.05
"""The CPU usage that one run adds to the agent."""


@dataclass
class Service:
    """One AgentDeployment as its pods see it: its load and its delivered settings."""

    runs: float
    """Running and queued runs of all pods, before noise is added."""
    generation: int = 0
    workers: int = 8
    horizon_seconds: int = 60
    pods: dict[str, Pod] = field(default_factory=dict)
    standbys: dict[str, Containers] = field(default_factory=dict)

    def apply(self, tuning: str) -> None:
        """Apply a complete `tuning.json`, as a gate does."""
        settings = json.loads(tuning)
        self.workers = settings.get("workers", {}).get("maxConcurrent", self.workers)
        self.horizon_seconds = settings.get("measurement", {}).get("horizonSeconds", self.horizon_seconds)
        self.generation = settings["generation"]


class Containers:
    """What cAdvisor reports about some containers of a pod, and about the whole pod."""

    def __init__(self, namespace: str, pod: str, now: float, names: tuple[str, ...]) -> None:
        keys = [metric[name] for metric in (MEMORY, CPU) for name in (*names, "pod")]
        self._template = of_pod(template(keys), namespace, pod)
        self._cpu_seconds = dict.fromkeys(names, 1.0)
        self._at = now

    def text(self, now: float, running: float = 0.0) -> str:
        """Render a scrape at `now`. The agent has had this many runs since the previous one."""
        seconds, self._at = now - self._at, now
        memory = []
        for name in self._cpu_seconds:
            runs = running if name == "agent" else 0.0
            self._cpu_seconds[name] += (BASE_CORES[name] + runs * RUN_CORES) * seconds * noise()
            memory.append(BASE_BYTES[name] + runs * RUN_BYTES * noise())
        cpu = self._cpu_seconds.values()
        return self._template % (*memory, sum(memory), *cpu, sum(cpu))


class Gate:
    """What the gates of all pods share: their series, and how a run changes them."""

    def __init__(self, series: Series) -> None:
        self.initial = {"up": 1.0, **series.recorded}
        self.template = template(list(self.initial))
        self._per_run = series.per_run
        self._durations = series.bounds("agent_request_duration_seconds_bucket", 'status="success"')
        self._waits = series.bounds("agent_queue_wait_seconds_bucket")
        self._levels = [int(bound) for bound, _ in series.bounds("agent_open_run_seconds_total")]

    def count(self, values: dict[str, float], seconds: float, wait_seconds: float) -> None:
        """Add a successful run to the plain counters and the histograms of one pod."""
        for key, amount in self._per_run.items():
            values[key] += seconds if key == "agent_run_seconds_total" else amount
        for name, labels, buckets, observed in (
            ("agent_request_duration_seconds", '{status="success"}', self._durations, seconds + wait_seconds),
            ("agent_queue_wait_seconds", "", self._waits, wait_seconds),
        ):
            values[f"{name}_count{labels}"] += 1
            values[f"{name}_sum{labels}"] += observed
            for bound, key in buckets:
                values[key] += observed <= bound

    def count_at_level(self, values: dict[str, float], seconds: float, concurrency: int, horizon_seconds: int) -> None:
        """Add a run to the cohorts and the open calls. Above the recorded levels, it counts at the highest one."""
        level = next((each for each in self._levels if each >= concurrency), self._levels[-1])
        labels = f'{{concurrency="{level}"}}'
        log_speed = max(log(horizon_seconds / seconds), 0.0)
        values[f"agent_cohort_runs_total{labels}"] += 1
        values[f"agent_cohort_log_speed_total{labels}"] += log_speed
        values["agent_cohort_log_speed_squares_total"] += log_speed**2
        values[f"agent_open_run_seconds_total{labels}"] += seconds
        values[f"agent_open_call_seconds_total{labels}"] += CALL_SHARE * seconds


class Pod:
    """One pod with an agent and a gate. Like the recorded gate, it has served runs before."""

    def __init__(self, gate: Gate, namespace: str, name: str, now: float) -> None:
        self._gate = gate
        self._names = namespace, name
        self._values = dict(gate.initial)
        self._containers = Containers(namespace, name, now, tuple(BASE_BYTES))
        self._durations = cycle(DURATIONS_SECONDS)
        self._at = now
        self._used_at = now - IDLE_SECONDS
        self._unfinished_runs = 0.0

    def text(self, service: Service, now: float) -> str:
        """Render a scrape at `now`, advancing the counters by the time since the previous one."""
        seconds, self._at = now - self._at, now
        share = service.runs / max(len(service.pods), 1) * noise()
        running = min(share, float(service.workers))
        waiting = share - running
        self._unfinished_runs += running / SERVICE_SECONDS * seconds * noise()
        while self._unfinished_runs >= 1:
            self._unfinished_runs -= 1
            self._end_run(service, running, waiting)
        if share:
            self._used_at = now
        self._values.update(
            agent_inflight_requests=running,
            agent_queue_depth=waiting,
            agent_oldest_run_seconds=SERVICE_SECONDS * noise() if share else 0.0,
            agent_idle_seconds=now - self._used_at,
            agent_worker_limit=service.workers,
            agent_tuning_applied_generation=service.generation,
        )
        if "agent_longest_run_seconds" in self._values:  # The gate of the baseline 0.8.0 lacks it.
            self._values["agent_longest_run_seconds"] = 2 * SERVICE_SECONDS if share else 0.0
        # If the gate lacks one of these gauges, there are too many values for the template, and this fails.
        of_gate = self._gate.template % tuple(self._values.values())
        return of_pod(of_gate, *self._names) + self._containers.text(now, running)

    def _end_run(self, service: Service, running: float, waiting: float) -> None:
        seconds = next(self._durations)
        others = sum(random.random() < running / service.workers for _ in range(service.workers - 1))
        self._gate.count(self._values, seconds, waiting * SERVICE_SECONDS / service.workers)
        self._gate.count_at_level(self._values, seconds, 1 + others, service.horizon_seconds)


def noise() -> float:
    """Return a random factor between 0.9 and 1.1."""
    return random.uniform(1 - NOISE, 1 + NOISE)
