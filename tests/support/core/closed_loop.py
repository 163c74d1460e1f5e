"""A closed loop around `decide`, one run at a time, with the defaults of a manifest.

It models pods, a gate with its own queue in each pod, a Service that picks a pod at random, clients that time out,
OOM kills and scrapes. It shares no code with `agentscaler_cli.simulate`, and a test can change the agent while it runs.
"""

from __future__ import annotations

import random
from bisect import bisect_left
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import accumulate
from math import ceil, inf, log
from statistics import fmean
from typing import Any, NamedTuple

from agentscaler.api.conditions import ConditionType
from agentscaler.core.decide import decide
from agentscaler.core.model.cohort import DEFAULT_HORIZON_SECONDS, LEVELS, MAX_SPEED, Cohort, Level
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.leak import PodMemory
from agentscaler.core.model.observation import Health, Observation, Signal, SignalName
from agentscaler.core.model.open_calls import WARM_UP_SECONDS, CallLevel
from agentscaler.core.model.policy import QuantileObjective
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Pod, Target
from agentscaler.core.sizing.replacement import pod_memory_lookback
from agentscaler_cli.terminal.manifest import policy_of
from agentscaler_runtime.cohorts import MAX_WAIT_SHARE
from tests.support.effort import SEED

MIB, EPOCH, HOUR = 2**20, 1_800_000_000.0, 3600.0
BUCKETS = (0.05, 0.1, 0.2, 0.35, 0.6, 1, 1.75, 3, 5, 10, 17.5, 30, 60, 120, 300, 600)
QUEUE_LENGTH, LATE_SECONDS = 100, 5.0
STEP_SECONDS = 23.0
"""The duration of a provider call and the tool call after it."""


@dataclass
class Agent:
    """The real behavior of the workload. Memory is in MiB."""

    seconds: float = 5.0
    """Mean duration of a run that has the pod to itself."""
    sigma: float = 0.5
    pool: float = inf
    """Runs of a pod that make progress at a time. The others wait inside the agent."""
    pool_timeout: float = inf
    """A run fails after it has waited this long for the pool."""
    cpu: float = 0.01
    """Cores that one run needs."""
    cores: float = inf
    cpu_limit: float | None = None
    shared: float = inf
    """Runs that a database shared by all pods serves at a time."""
    shared_loss: float = 0.0
    """Share of its throughput that the shared server has lost at twice that concurrency, and at any higher one."""
    limit: float = 1024
    base: float = 200
    per_run: float = 2
    memory: Callable[[Replica], float] | None = None
    """The working set of a pod, if it is not `base + per_run * runs`."""
    grace: float = 600
    timeout: float = 120
    cancels: bool = True
    """Whether the agent stops a run when its client times out. A synchronous server, such as gunicorn, does not."""
    error_ratio: float = 0.0
    """Share of the runs that fail for reasons of their own, which only the metrics show."""
    image: str = "agent:1"
    template: str = ""
    counts_cohorts: bool = True
    calling: float = 0.0
    """Share of its time in which a run that makes progress has a provider call open; 0 if the calls are unseen."""
    tool_slowdown: float = 1.0
    """Factor by which the tools between those calls take longer than usual."""
    waits_in_calls: bool = False
    """Whether a run that waits for the pool has an open call."""


@dataclass(slots=True, eq=False)
class Run:
    remaining: float
    arrived: float
    started: float
    level: int = 0
    succeeded: float = inf


@dataclass(eq=False)
class Replica:
    name: str
    created: float
    ready: float
    terminating: float | None = None
    killed: float | None = None
    was_ready: bool = False
    running: list[Run] = field(default_factory=list)
    queue: deque[Run] = field(default_factory=deque)
    abandoned: list[Run] = field(default_factory=list)
    """Runs that the agent still works on although their clients have left. The gate does not see them."""
    uncounted: deque[Run] = field(default_factory=deque)
    peak_runs: int = 0
    served: int = 0
    sampled_mib: float = 0.0
    next_sample: float = 0.0
    scraped_mib: list[tuple[float, float]] = field(default_factory=list)
    """The time and the memory of each scrape."""


class Ended(NamedTuple):
    arrived: float
    seconds: float
    wait: float
    outcome: str


class Figures(NamedTuple):
    p50: float
    p95: float
    failed_percent: float
    late_percent: float
    pods: float
    min_pods: int
    max_pods: int
    min_workers: int
    max_workers: int
    kills: int


class Scrape(NamedTuple):
    at: float
    gauges: dict[str, float]
    counters: dict[Any, float]


class Service:
    """Pods, clients and the operator in virtual time."""

    def __init__(
        self,
        agent: Agent,
        spec: dict[str, Any] | None = None,
        *,
        rate: Callable[[float], float] = lambda _: 0.0,
        clients: int = 0,
        pods: int = 2,
        seed: int = SEED,
        step: float = 0.5,
        scrape: float = 15.0,
        memory_lag: float = 0.0,
        route: Callable[[Sequence[Replica]], Replica] | None = None,
        node_capacity: float = inf,
    ) -> None:
        """Load is `rate` runs a second, or `clients` that each send the next run when one has ended.

        Prometheus scrapes every `scrape` seconds, and memory is sampled about every `memory_lag` seconds. Pods beyond
        `node_capacity` stay Pending.
        """
        container = {"name": "agent", "image": agent.image, "ports": [{"name": "http", "containerPort": 8000}]}
        self.policy = policy_of(
            {"spec": {"gate": {}, "template": {"spec": {"containers": [container]}}, **(spec or {})}}
        )
        self.shares_queue = bool((spec or {}).get("gate", {}).get("shareQueue"))
        self.agent, self.rate, self.clients, self.step = agent, rate, clients, step
        self.scrape, self._rate_window = scrape, max(4 * scrape, 60.0)
        self.memory_lag, self.node_capacity, self.start_up = memory_lag, node_capacity, 30.0
        self._load, self._chance = random.Random(seed), random.Random(seed + 1000)
        self._errors = random.Random(seed + 2000)
        self.route = route or self._chance.choice
        self.pods = [Replica(f"pod-{number}", -HOUR, 30 - HOUR) for number in range(pods)]
        self.epoch = EPOCH
        self.decide: Callable[..., Decision] = decide
        self.now, self.workers, self.state = 0.0, 8, ControllerState()
        self.ended: list[Ended] = []
        self.decisions: list[tuple[float, Decision]] = []
        self.kills: list[float] = []
        self._created, self._changing, self._until_arrival = pods, True, self._load.expovariate(1.0)
        self._next_scrape, self._next_decision = 0.0, 7.0
        self._counters: dict[Any, float] = Counter()
        self.horizon, self.preferred, self.scout_runs = DEFAULT_HORIZON_SECONDS, inf, 0
        self._start_cohort()
        self._scrapes: deque[Scrape] = deque(maxlen=ceil(600 / scrape) + 1)

    @property
    def last(self) -> Decision:
        return self.decisions[-1][1]

    def run(self, seconds: float) -> Service:
        until = self.now + seconds
        while self.now < until:
            self._arrive()
            for pod in self.pods:
                self._admit(pod)
                self._use_memory(pod)
            if self.now >= self._next_scrape:
                self._scrape()
            shared_speed = self._shared_speed()
            for pod in list(self.pods):
                self._work(pod, shared_speed)
                self._drain(pod)
            if self.now >= self._next_decision and len(self._scrapes) > 1:
                self._decide()
            self.now += self.step
        return self

    def figures(self, since: float = 0.0, until: float = inf) -> Figures:
        runs = [run for run in self.ended if since <= run.arrived < until]
        settings = [decision.settings for at, decision in self.decisions if since <= at < until]
        good = sorted(run.seconds for run in runs if run.outcome == "ok") or [inf]
        sizes, workers = [each.replicas for each in settings], [each.workers or 0 for each in settings]
        return Figures(
            round(good[len(good) // 2], 1),
            round(good[int(len(good) * 0.95)], 1),
            round(100 * sum(run.outcome != "ok" for run in runs) / max(len(runs), 1), 2),
            round(100 * sum(run.wait > LATE_SECONDS for run in runs) / max(len(runs), 1), 2),
            round(fmean(sizes), 2),
            min(sizes),
            max(sizes),
            min(workers),
            max(workers),
            sum(since <= at < until for at in self.kills),
        )

    def share(self, kind: ConditionType, since: float = 0.0) -> float:
        """Return the share of the decisions in which a condition is true."""
        decisions = [decision for at, decision in self.decisions if at >= since]
        return fmean(any(each.type is kind and each.status for each in d.conditions) for d in decisions)

    def _arrive(self) -> None:
        agent, count = self.agent, 0
        if self.clients:
            count = self.clients - sum(len(pod.running) + len(pod.queue) for pod in self.pods)
        self._until_arrival -= self.rate(self.now) * self.step
        while self._until_arrival <= 0:
            count, self._until_arrival = count + 1, self._until_arrival + self._load.expovariate(1.0)
        if count <= 0:
            return
        serving = [pod for pod in self.pods if pod.ready <= self.now and pod.terminating is None]
        for _ in range(count):
            run = Run(
                self._load.lognormvariate(log(agent.seconds) - agent.sigma**2 / 2, agent.sigma), self.now, self.now
            )
            pod = self._share(self.route(serving), serving) if serving else None
            if pod is None or len(pod.queue) >= QUEUE_LENGTH + max(self.workers - len(pod.running), 0):
                self._counters["refused"] += pod is not None
                self._end(run, "refused")
            else:
                pod.queue.append(run)

    def _share(self, pod: Replica, serving: Sequence[Replica]) -> Replica:
        """With a shared queue, hand a run to the scout, or from a pod at the preferred concurrency to one below."""
        if not self.shares_queue:
            return pod
        scout = serving[int(self.now // self.horizon) % len(serving)]
        if _load(scout) < self.scout_runs:
            return scout
        limit, idlest = min(self.preferred, self.workers), least_loaded(serving)
        return idlest if _load(idlest) < limit <= _load(pod) else pod

    def _admit(self, pod: Replica) -> None:
        while self.shares_queue and pod.ready <= self.now and not pod.terminating and _load(pod) < self.workers:
            fullest = max(self.pods, key=_load)
            if _load(fullest) <= self.workers or not fullest.queue:
                break
            pod.queue.append(fullest.queue.popleft())
        while pod.queue and (len(pod.running) < self.workers or self._timed_out(pod.queue[0])):
            run = pod.queue.popleft()
            run.started = self.now
            self._counters["wait", bisect_left(BUCKETS, self.now - run.arrived)] += 1
            if self._timed_out(run):
                self._end(run, "timed out")
            else:
                pod.running.append(run)
                run.level = LEVELS[min(bisect_left(LEVELS, len(pod.running)), len(LEVELS) - 1)]
                pod.uncounted.append(run)
        pod.peak_runs = max(pod.peak_runs, len(pod.running))

    def _use_memory(self, pod: Replica) -> None:
        agent = self.agent
        used = agent.memory(pod) if agent.memory else agent.base + agent.per_run * len(pod.running)
        if used > agent.limit:
            self._lose(pod, "killed")
            self.kills.append(self.now)
            pod.killed, pod.ready, pod.was_ready, used = self.now, self.now + 15, True, agent.base
            pod.peak_runs = pod.served = 0
        if self.now >= pod.next_sample:
            pod.sampled_mib = used
            pod.next_sample = self.now + (self.memory_lag and self.memory_lag * self._chance.uniform(0.67, 1.33))

    def _shared_speed(self) -> float:
        agent = self.agent
        overload = max(sum(min(len(pod.running), agent.pool) for pod in self.pods) / agent.shared, 1.0)
        return (1.0 - agent.shared_loss * min(overload - 1.0, 1.0)) / overload

    def _work(self, pod: Replica, shared_speed: float) -> None:
        runs = sorted(pod.abandoned + pod.running, key=lambda run: run.started) if pod.abandoned else pod.running
        agent, busy = self.agent, int(min(len(runs), self.agent.pool))
        if not busy:
            return
        progress = self.step * min(shared_speed, min(agent.cores, agent.cpu_limit or inf) / (busy * agent.cpu))
        self._counters["cpu"] += busy * agent.cpu * progress
        if agent.calling and pod.running and self.now > pod.ready + WARM_UP_SECONDS:
            sums = self._calls[LEVELS[min(bisect_left(LEVELS, len(pod.running)), len(LEVELS) - 1)]]
            sums[0] += self.step * len(pod.running)
            sums[1] += progress * sum(run.remaining / STEP_SECONDS % 1 < agent.calling for run in runs[:busy])
            sums[1] += self.step * (len(runs) - busy) * agent.waits_in_calls
        for run in runs[:busy]:
            is_in_tool = run.remaining / STEP_SECONDS % 1 >= agent.calling
            run.remaining -= progress / (agent.tool_slowdown if is_in_tool else 1.0)
        rest, counters = self.step / 2, self._counters
        pod.abandoned = [run for run in pod.abandoned if run.remaining > rest]
        expired = {run for run in runs[busy:] if self.now - run.started >= agent.pool_timeout}
        for run in [run for run in pod.running if run.remaining <= rest or run in expired or self._timed_out(run)]:
            pod.running.remove(run)
            pod.served += 1
            ok, end = run.remaining <= rest, self.now + self.step
            bucket, run.succeeded = bisect_left(BUCKETS, end - run.arrived), end if ok else inf
            counters["ended"] += 1
            counters["failed"] += not ok or self._errors.random() < agent.error_ratio
            counters["seconds"] += end - run.started
            counters["all", bucket] += 1
            counters["ok", bucket] += ok
            self._end(run, "ok" if ok else "timed out")
            if not ok and not agent.cancels:
                pod.abandoned.append(run)

    def _drain(self, pod: Replica) -> None:
        if pod.terminating is not None and (
            not (pod.running or pod.queue) or self.now - pod.terminating > self.agent.grace
        ):
            self._lose(pod, "cut")
            self.pods.remove(pod)

    def _timed_out(self, run: Run) -> bool:
        return self.now - run.arrived > self.agent.timeout

    def _end(self, run: Run, outcome: str) -> None:
        self.ended.append(Ended(run.arrived, self.now + self.step - run.arrived, run.started - run.arrived, outcome))

    def _lose(self, pod: Replica, outcome: str) -> None:
        for run in (*pod.running, *pod.queue):
            self._end(run, outcome)
        pod.running, pod.queue, pod.abandoned = [], deque(), []

    def _scrape(self) -> None:
        self._next_scrape += self.scrape
        up = [pod for pod in self.pods if pod.ready <= self.now or pod.was_ready]
        used, runs = [pod.sampled_mib * MIB for pod in up] or [0.0], [len(pod.running) for pod in up] or [0]
        gauges = {
            "inFlight": sum(runs),
            "inFlightMax": max(runs),
            "queueDepth": sum(len(pod.queue) for pod in up),
            "workerLimit": self.workers,
            "memoryMaxBytes": max(used),
            "memoryMeanBytes": fmean(used),
            **dict.fromkeys(("podsReporting", "targets", "targetsUp"), len(up)),
            **dict.fromkeys(("cacheBytes", "breakerState", "rejectedBreakerRate", "upstreamCallRate"), 0),
            **dict.fromkeys(("upstream429Rate", "upstream5xxRate", "upstreamTimeoutRate"), 0),
        }
        if self.shares_queue:
            gauges |= {"peerLinks": len(up) * (len(up) - 1), "probeRate": 0}
        self._scrapes.append(Scrape(self.now, gauges, Counter(self._counters)))
        for pod in up:
            pod.scraped_mib.append((self.now, pod.sampled_mib))
            self._count_cohort(pod)

    def _count_cohort(self, pod: Replica) -> None:
        """Count the runs that are one horizon old. Each pod is scraped at its own offset."""
        scraped = self.now - self.scrape * (int(pod.name.removeprefix("pod-")) * 0.618 % 1)
        while pod.uncounted and pod.uncounted[0].started + self.horizon <= scraped:
            run = pod.uncounted.popleft()
            if run.started - run.arrived > MAX_WAIT_SHARE * self.horizon:
                continue
            speed = log(min(max(self.horizon / (run.succeeded - run.started), 1.0), MAX_SPEED))
            self._speeds[run.level].append(speed)
            self._squares += speed * speed

    def _start_cohort(self) -> None:
        self._cohort_start, self._squares = self.epoch + self.now, 0.0
        self._speeds: dict[int, list[float]] = defaultdict(list)
        self._calls: dict[int, list[float]] = defaultdict(lambda: [0.0, 0.0])

    def _decide(self) -> None:
        now, agent = self.now, self.agent
        self._next_decision = now + self.policy.interval_seconds
        staying = [pod for pod in self.pods if pod.terminating is None]
        ready = sum(pod.ready <= now for pod in staying)
        listed = tuple(map(self._describe, staying)) if ready < len(staying) or self._changing else ()
        self._changing = ready < len(staying)
        target = Target(
            len(staying),
            ready,
            memory_limit_bytes=int(agent.limit * MIB),
            cpu_limit_cores=agent.cpu_limit,
            grace_seconds=agent.grace,
            pods=listed,
            image=agent.image,
            template=agent.template,
            pod_memory=self._pod_memory(),
        )
        decision = self.decide(self.policy, target, self._observe(), self.state, self.epoch + now)
        self.state, size = decision.state, decision.settings.replicas
        self.workers, self.preferred = decision.settings.workers or self.workers, decision.preferred_runs or inf
        self.scout_runs = decision.trial_runs or 0
        self._start_cohort()
        if self.horizon != (horizon := decision.horizon_seconds or DEFAULT_HORIZON_SECONDS):
            for pod in self.pods if horizon < self.horizon else ():
                pod.uncounted.clear()
            self.horizon = horizon
        for number in range(len(staying), size):
            self._created += 1
            ready_at = now + self.start_up if number < self.node_capacity else inf
            self.pods.append(Replica(f"pod-{self._created}", now, ready_at))
        first_to_go = sorted(
            staying,
            key=lambda pod: (pod.ready <= now, pod.name not in decision.leaving_pods, len(pod.running), -pod.created),
        )
        for pod in first_to_go[: max(len(staying) - size, 0)]:
            pod.terminating = now
        self.decisions.append((now, decision))

    def _pod_memory(self) -> tuple[PodMemory, ...] | None:
        def lowest(pod: Replica, until: float) -> float | None:
            return min((used * MIB for at, used in pod.scraped_mib if until - 60 < at <= until), default=None)

        now, lookback = self.now, pod_memory_lookback(self.policy, self.state)
        if lookback is None:
            return None
        return tuple(
            PodMemory(pod.name, pod.ready <= now, bool(pod.terminating), lowest(pod, now), lowest(pod, now - lookback))
            for pod in self.pods
        )

    def _describe(self, pod: Replica) -> Pod:
        return Pod(
            pod.name,
            self.epoch + pod.created,
            self.epoch + pod.ready if pod.ready <= self.now else None,
            problem="Unschedulable" if pod.ready == inf else "",
            restarted=pod.killed is not None,
            killed_at=pod.killed and self.epoch + pod.killed,
            was_ready=pod.was_ready and pod.ready > self.now,
        )

    def _observe(self) -> Observation:
        at, gauges, _ = self._scrapes[-1]
        window, objectives = self.policy.window_seconds, self.policy.objectives
        waits, durations = self._histogram("wait", window), self._histogram("all", 600)
        values = {
            **gauges,
            **{f"requestRate{seconds}": self._rate("ended", seconds) for seconds in (60, 120, 300, 600)},
            "rejectedRate": self._rate("refused", 60),
            "cpuCores": self._rate("cpu", 60),
            "errorRatio": _ratio(self._rate("failed", window), self._rate("ended", window)),
            "serviceTime": _ratio(self._rate("seconds", 600), self._rate("ended", 600)),
            "queueWait": _quantile(waits, objectives.queue_wait),
            "lateRatio": _ratio(sum(waits[BUCKETS.index(LATE_SECONDS) + 1 :]), sum(waits)),
        }
        if objectives.latency:
            values["latency"] = _quantile(self._histogram("ok", window), objectives.latency)
        nothing = Signal(None, Health.EMPTY if gauges["inFlight"] else Health.IDLE, self.epoch + at)
        signals = {
            SignalName(name): nothing if value is None else Signal(float(value), Health.FRESH, self.epoch + at)
            for name, value in values.items()
        }
        total = sum(durations)
        shares = zip(BUCKETS, accumulate(durations[:-1]), strict=True) if total else ()
        buckets = tuple((float(bound), count / total) for bound, count in shares)
        now, counts = self.epoch + self.now, self.agent.counts_cohorts
        levels = tuple(Level(level, float(len(each)), sum(each)) for level, each in sorted(self._speeds.items()))
        cohort = Cohort(self._cohort_start, now, levels, self._squares) if counts else None
        calls = tuple(CallLevel(level, *sums) for level, sums in sorted(self._calls.items()))
        return Observation(now, signals, buckets, (), self._rate_window, cohort, counts, calls)

    def _rate(self, name: Any, window: float) -> float:
        scrapes = ceil(max(window, self._rate_window) / self.scrape)
        first, last = self._scrapes[max(len(self._scrapes) - scrapes, 0)], self._scrapes[-1]
        return (last.counters[name] - first.counters[name]) / (last.at - first.at)

    def _histogram(self, name: str, window: float) -> list[float]:
        return [self._rate((name, bucket), window) for bucket in range(len(BUCKETS) + 1)]


def least_loaded(pods: Sequence[Replica]) -> Replica:
    return min(pods, key=_load)


def _load(pod: Replica) -> int:
    return len(pod.running) + len(pod.queue)


def _ratio(part: float, whole: float) -> float | None:
    return part / whole if whole else None


def _quantile(counts: list[float], objective: QuantileObjective | None) -> float | None:
    """Interpolate inside a bucket, as Prometheus does."""
    rank, below = (objective.quantile if objective else inf) * sum(counts), 0.0
    for index, count in enumerate(counts):
        if count and below + count >= rank:
            low = BUCKETS[index - 1] if index else 0.0
            return low if index == len(BUCKETS) else low + (BUCKETS[index] - low) * (rank - below) / count
        below += count
    return None
