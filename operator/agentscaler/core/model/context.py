"""The inputs of one decision: everything that the sizing functions and the guards may read."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from math import inf

from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.core.model.policy import Mode, Policy
from agentscaler.core.model.settings import SettingName, Settings, describe
from agentscaler.core.model.state import ControllerState, Work
from agentscaler.core.model.target import Target


class Knowledge(StrEnum):
    """How much of the load the signals of this pass show."""

    KNOWN = "Known"
    """All of the load is known, so capacity may grow or shrink."""
    PARTIAL = "Partial"
    """Only a lower bound of the load is known, so capacity may only grow."""
    UNKNOWN = "Unknown"
    DEAD = "Dead"
    """Scrape targets exist, and all of them are down."""
    EXTERNAL = "External"
    """No pod exports its runs, and none is expected to. At least a lower bound of the queue's totals is known."""


@dataclass(frozen=True)
class DecisionContext:
    """One object at one moment. After `build_context`, `state` includes what this pass has learned."""

    policy: Policy
    target: Target
    observation: Observation
    state: ControllerState
    now: float
    elapsed: float
    """Seconds since the last decision, at most one rate window for each pass: nothing is known of earlier times."""
    value: Callable[[SignalName], float | None]
    """Returns the value of a signal if it is trusted, else None."""
    knowledge: Knowledge
    live: Settings
    current: Settings
    """`live` holds the applied settings. `current` is the same, except for a `spec.replicas` that has just changed."""
    passes: int = 1
    """The passes that the observation stands for. An estimator that counts samples must count this many."""

    def amount(self, name: SignalName) -> float:
        """Return the trusted value of a signal, or 0 if it is unknown."""
        return self.value(name) or 0.0

    def sample_weight(self, decay: float) -> float:
        """Return the weight of the observation in a sum of samples that has decayed by this factor over `elapsed`."""
        if self.passes == 1:
            return 1.0
        return float(sum(decay ** (age / self.passes) for age in range(self.passes)))

    @property
    def work(self) -> Work | None:
        """The load in the pods, or None if it is unknown. It is valid only after `measure_work` has run."""
        return None if self.is_load_unknown or self.knowledge is Knowledge.EXTERNAL else self.state.work[-1]

    @property
    def is_load_unknown(self) -> bool:
        """Whether not even a lower bound of the load is known."""
        return self.knowledge is Knowledge.UNKNOWN or self.knowledge is Knowledge.DEAD

    @property
    def has_only_gauge(self) -> bool:
        """Whether the pods export their runs in flight, but nothing about completed runs."""
        rate = self.observation.signal(SignalName.REQUEST_RATE_60)
        return not self.policy.counts_runs and rate.health is Health.EMPTY

    @property
    def is_stopped(self) -> bool:
        """Whether the user wants no pods: `spec.replicas` is 0, or the Deployment was scaled to zero by hand."""
        return self.policy.replicas.manual == 0 or (self.state.stopped and self.policy.replicas.mode is Mode.AUTO)

    def has_setting(self, setting: SettingName) -> bool:
        """Return whether the workload is known or assumed to have a setting."""
        if setting not in self.policy.unconfirmed or describe(self.live, setting) is not None:
            return True
        signs = (SignalName.APPLIED_GENERATION, SignalName.CACHE_BYTES, SignalName.BREAKER_STATE)
        return any(self.value(name) is not None for name in signs)

    @property
    def is_paused(self) -> bool:
        """Whether both scale-in and scale-out are paused."""
        return self.policy.paused_scale_in and self.policy.paused_scale_out

    @property
    def scraped_at(self) -> float:
        """The time at which the in-flight runs were scraped."""
        return self.observation.signal(SignalName.IN_FLIGHT).observed_at or self.observation.evaluated_at

    @property
    def known_for_seconds(self) -> float:
        """The time for which the load has been known without interruption."""
        return 0.0 if self.state.known_since is None else self.now - self.state.known_since

    @property
    def wait_target_seconds(self) -> float:
        """The longest acceptable wait in the queue, which is 5 s without an objective."""
        objective = self.policy.objectives.queue_wait
        return objective.target_seconds if objective else 5.0

    @property
    def duration_variance(self) -> float:
        """The relative variance of run durations, from the mean and median of a log-normal fit; 1 if unknown."""
        mean, low, below = self.value(SignalName.SERVICE_TIME), 0.0, 0.0
        for high, share in self.observation.service_buckets if mean else ():
            if share >= 0.5 and 0 < high < inf:
                skew = (mean or 0.0) / (low + (high - low) * (0.5 - below) / (share - below))
                return max(skew * skew - 1.0, 0.0)
            low, below = high, share
        return 1.0

    @property
    def applied_workers(self) -> int:
        """The concurrency limit of the pods: the value last set, else the reported one, else 0."""
        return self.live.workers or int(self.amount(SignalName.WORKER_LIMIT))

    @property
    def has_worker_limit(self) -> bool:
        """Whether pods report a limit on their runs, or the operator sets one."""
        signal = self.observation.signal(SignalName.WORKER_LIMIT)
        is_unread = signal.health is not Health.EMPTY and self.state.capacity.counted is not False
        is_set = self.policy.workers.mode is Mode.AUTO and self.live.workers is not None
        return signal.value is not None or is_unread or is_set

    @property
    def has_unknown_capacity(self) -> bool:
        """Whether only the agent's own metrics say how many runs a pod can serve.

        The pods then export no cohort counters and no worker limit, and the user has not set `workers.initial`.
        """
        is_stated = self.policy.workers.initial is not None or self.policy.replicas.queue is not None
        return not (self.state.capacity.counted or is_stated or self.has_worker_limit)

    @property
    def limits_runs(self) -> bool:
        """Whether the operator can lower the runs that a pod admits."""
        return self.policy.workers.mode is Mode.AUTO and self.has_worker_limit

    @property
    def serving_pods(self) -> int:
        """The number of pods that share the load, at least 1. In a rollout, it includes the pods of old ReplicaSets."""
        old = int(self.value(SignalName.PODS_REPORTING) or self.target.replicas) if self.target.rolling_out else 0
        return max(self.target.ready_replicas, old, 1)

    @property
    def memory_budget_bytes(self) -> float | None:
        """The memory that the objective allows a pod to use, or None without a memory limit or an objective."""
        ratio, limit = self.policy.objectives.memory_ratio, self.target.memory_limit_bytes
        return ratio * limit if ratio is not None and limit is not None else None

    @property
    def bytes_above_objective(self) -> float:
        """The amount by which the largest pod exceeds the memory objective, or 0 if that is unknown."""
        budget = self.memory_budget_bytes
        return 0.0 if budget is None else max(self.amount(SignalName.MEMORY_MAX_BYTES) - budget, 0.0)
