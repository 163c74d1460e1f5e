"""A closed loop for pods whose exporter sees a run only once it has a thread, as with gunicorn or a blocking call.

Only a scrape on the agent's port shows the runs that wait. This model shares no code with `agentscaler_cli.simulate`.
"""

from __future__ import annotations

import random
from bisect import bisect
from collections import deque
from dataclasses import dataclass, field
from math import inf, log
from operator import attrgetter
from statistics import fmean
from typing import NamedTuple

from agentscaler.api.conditions import ConditionType
from agentscaler.core.decide import decide
from agentscaler.core.model.observation import Health, Observation, Signal
from agentscaler.core.model.observation import SignalName as S
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Pod, Target
from agentscaler.signals.evaluation.cross_checks import withdraw_counters
from agentscaler.signals.evaluation.derived import running_work
from agentscaler_cli.terminal.manifest import policy_of
from tests.support.effort import SEED

EPOCH = 1_800_000_000.0
SCRAPE_SECONDS, SCRAPE_TIMEOUT_SECONDS, CLIENT_TIMEOUT_SECONDS, STARTUP_SECONDS = 15, 10.0, 120.0, 30.0
MAX_REPLICAS = 40
RATES = {S.REQUEST_RATE_60: 60, S.REQUEST_RATE_120: 120, S.REQUEST_RATE_300: 300, S.REQUEST_RATE_600: 600}


class Run(NamedTuple):
    arrived: float
    started: float
    ends: float
    has_error: bool


@dataclass(eq=False)
class ThreadPod:
    name: str
    created: float
    is_leaving: bool = False
    running: list[Run] = field(default_factory=list)
    waiting: deque[float] = field(default_factory=deque)
    ended: list[Run] = field(default_factory=list)
    """The runs of the last ten minutes, in the order in which they ended."""

    def ended_after(self, time):
        return self.ended[bisect(self.ended, time, key=attrgetter("ends")) :]


@dataclass
class Threaded:
    """Pods, clients and the operator in virtual time. A test can change any field between two calls of `run`."""

    rate: float
    threads: float
    pods: int
    seconds: float = 10.0
    latency_target: float = 30.0
    has_gauge: bool = True
    gauge_counts_scrapes: bool = False
    counts_probes: bool = False
    """Whether a probe of 2 ms every 10 s counts as a completed run."""
    scrapes_queue: bool = False
    error_ratio: float = 0.0
    lost_scrapes: float = 0.0
    """The share of the scrapes that time out whatever the pod does."""
    refuses_scrapes: bool = False
    refuses_runs: bool = False
    """Whether a pod without a free thread refuses a run, without counting it."""
    has_jumping_counters: bool = False
    has_probe: bool = False
    """Whether a pod is reported as not ready while a long queue delays its readiness probe. It still gets runs."""
    workers: dict[str, int] = field(default_factory=dict)
    image: str = "agent:1"
    seed: int = SEED

    def __post_init__(self):
        latency = {"quantile": "0.95", "targetMilliseconds": round(1000 * self.latency_target)}
        spec = {
            "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "agent"},
            "framework": "opentelemetry",
            "objectives": {"latency": latency},
            "tuning": {"replicas": {"min": 1, "max": MAX_REPLICAS}, "workers": self.workers},
        }
        self.policy, self.state = policy_of({"spec": spec}), ControllerState()
        self.now, self.decisions, self.clients = 0, [], []
        self._random, self._until_arrival, self._waits = random.Random(self.seed), 1.0, deque(maxlen=8)
        self._pods = [ThreadPod(f"pod-{number}", -3600.0) for number in range(self.pods)]

    def run(self, seconds):
        for _ in range(seconds):
            self.now += 1
            self._arrive()
            for pod in self._pods:
                self._work(pod)
            self._pods = [pod for pod in self._pods if not pod.is_leaving or pod.running or pod.ended]
            if self.now % SCRAPE_SECONDS == 0 and self.now >= 60:
                self._decide()
        return self

    def replicas(self, since=0.0):
        return [decision.settings.replicas for at, decision in self.decisions if at >= since]

    def failed_share(self, since=0.0):
        return fmean(seconds > CLIENT_TIMEOUT_SECONDS for arrived, seconds in self.clients if arrived >= since)

    def p95(self, since=0.0):
        latencies = sorted(seconds for arrived, seconds in self.clients if arrived >= since)
        return latencies[int(0.95 * len(latencies))]

    def objectives_met(self, since=0.0):
        """Return the status of the condition in each decision."""
        conditions = (each for at, decision in self.decisions if at >= since for each in decision.conditions)
        return [each.status for each in conditions if each.type is ConditionType.OBJECTIVES_MET]

    def _ready(self):
        return [pod for pod in self._pods if not pod.is_leaving and pod.created + STARTUP_SECONDS <= self.now]

    def _arrive(self):
        self._until_arrival -= self.rate
        while self._until_arrival <= 0:
            self._until_arrival += self._random.expovariate(1.0)
            self._random.choice(self._ready()).waiting.append(self.now)

    def _work(self, pod):
        for run in [run for run in pod.running if run.ends <= self.now + 0.5]:
            pod.running.remove(run)
            pod.ended.append(run._replace(ends=self.now))
            self.clients.append((run.arrived, self.now - run.arrived))
        if self.counts_probes and not pod.is_leaving and self.now % 10 == 0:
            pod.ended.append(Run(self.now - 0.002, self.now - 0.002, self.now, has_error=False))
        while pod.waiting and self.now - pod.waiting[0] > CLIENT_TIMEOUT_SECONDS:
            self.clients.append((pod.waiting.popleft(), inf))
        while pod.waiting and len(pod.running) < self.threads:
            ends = self.now + self._random.lognormvariate(log(self.seconds) - 0.125, 0.5)
            pod.running.append(Run(pod.waiting.popleft(), self.now, ends, self._random.random() < self.error_ratio))
        while pod.waiting and self.refuses_runs:
            self.clients.append((pod.waiting.popleft(), inf))
        while pod.ended and pod.ended[0].ends <= self.now - 600:
            del pod.ended[0]

    def _scrape_seconds(self, pod):
        if self._random.random() < self.lost_scrapes:
            return SCRAPE_TIMEOUT_SECONDS
        is_full = self.scrapes_queue and len(pod.running) >= self.threads
        return min((len(pod.waiting) + 1) * self.seconds / self.threads, SCRAPE_TIMEOUT_SECONDS) if is_full else 0.0

    def _observe(self):
        at, ready = EPOCH + self.now, self._ready()
        scrapes = {} if self.refuses_scrapes else {pod: self._scrape_seconds(pod) for pod in ready}
        answering = [pod for pod, seconds in scrapes.items() if seconds < SCRAPE_TIMEOUT_SECONDS]
        self._waits.append(fmean(scrapes.values() or [0.0]))
        from_outside = {
            S.TARGETS: len(ready),
            S.TARGETS_UP: len(answering),
            S.TARGETS_TIMED_OUT: len(scrapes) - len(answering),
            S.SCRAPE_WAIT: fmean(self._waits),
            S.MEMORY_MAX_BYTES: 2**28,
        }
        signals = {name: Signal(value, Health.FRESH, at) for name, value in from_outside.items()}
        if answering:
            health = Health.FRESH if len(answering) == len(ready) else Health.PARTIAL
            for name, value in self._exported(answering).items():
                signals[name] = Signal(None, Health.IDLE, at) if value is None else Signal(value, health, at)
            if not self.has_gauge and (derived := running_work(signals)):
                signals[S.IN_FLIGHT] = derived
            if self.has_jumping_counters:
                withdraw_counters(signals)
        return Observation(at, signals, counts_cohorts=False)

    def _exported(self, answering):
        def durations(window, pods=self._pods):
            return [run.ends - run.started for pod in pods for run in pod.ended_after(self.now - window)]

        def completed(window):
            return sum(len(pod.ended_after(self.now - window)) for pod in self._pods)

        errors = [run.has_error for pod in self._pods for run in pod.ended_after(self.now - 120)]
        recent, lasting = sorted(durations(120)), durations(600)
        values = {name: completed(window) / min(window, self.now) for name, window in RATES.items()}
        values |= {
            S.LATENCY: recent[int(0.95 * len(recent))] if recent else None,
            S.ERROR_RATIO: fmean(errors) if errors else None,
            S.SERVICE_TIME: fmean(lasting) if lasting else None,
            S.SERVICE_TIME_120: fmean(recent) if recent else None,
            S.BUSIEST_POD_LOAD_60: max(sum(durations(45, [pod])) / 45 for pod in answering),
            S.BUSIEST_POD_LOAD_300: max(sum(durations(285, [pod])) / 285 for pod in answering),
        }
        if self.has_gauge:
            runs = [len(pod.running) + self.gauge_counts_scrapes for pod in answering]
            values |= {S.IN_FLIGHT: sum(runs), S.IN_FLIGHT_MAX: max(runs), S.PODS_REPORTING: len(runs)}
        return values

    def _decide(self):
        staying, ready = [pod for pod in self._pods if not pod.is_leaving], self._ready()
        failing = [pod for pod in ready if self.has_probe and len(pod.waiting) > 3 * self.threads]
        ready = [pod for pod in ready if pod not in failing]
        listed = tuple(
            Pod(
                pod.name,
                EPOCH + pod.created,
                EPOCH + pod.created + STARTUP_SECONDS if pod in ready else None,
                was_ready=pod in failing,
            )
            for pod in staying
        )
        target = Target(
            len(staying), len(ready), memory_limit_bytes=2**30, grace_seconds=600, pods=listed, image=self.image
        )
        decision = decide(self.policy, target, self._observe(), self.state, EPOCH + self.now)
        self.state, replicas = decision.state, decision.settings.replicas
        self.decisions.append((self.now, decision))
        self._pods += [ThreadPod(f"pod-{self.now}-{number}", self.now) for number in range(len(staying), replicas)]
        for pod in sorted(staying, key=lambda pod: (pod in ready, len(pod.running)))[: max(len(staying) - replicas, 0)]:
            pod.is_leaving = True
