"""One object at one moment: everything that sizes and limits may look at."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from math import inf

from agentscaler.core.memory import ControllerState, Work
from agentscaler.core.observation import Observation, SignalName
from agentscaler.core.policy import Mode, Policy
from agentscaler.core.settings import Settings
from agentscaler.core.target import Target


class Knowledge(StrEnum):
    """What this tick's signals allow."""

    KNOWN = "Known"
    """Demand is known, all of it: capacity may move both ways."""
    PARTIAL = "Partial"
    """A lower bound of demand is known: capacity may only grow."""
    UNKNOWN = "Unknown"
    DEAD = "Dead"
    """Targets exist and all are down."""


@dataclass(frozen=True)
class DecisionContext:
    """When sizes and limits see it, `memory` has learned from this tick."""

    policy: Policy
    target: Target
    observation: Observation
    memory: ControllerState
    now: float
    elapsed: float
    """Seconds since the last decision, as far as rates look back: what happened before that is not known."""
    value: Callable[[SignalName], float | None]
    """The trusted value of a signal."""
    knowledge: Knowledge
    live: Settings
    current: Settings
    """What is in force; and the same with a size that a person has just named."""

    def amount(self, name: SignalName) -> float:
        """The trusted value of a signal, or 0: where what is not known is to count for nothing."""
        return self.value(name) or 0.0

    @property
    def work(self) -> Work | None:
        """That of now, once `measure_work` has taken it in; None while nothing is known of it."""
        return None if self.is_load_unknown else self.memory.work[-1]

    @property
    def is_load_unknown(self) -> bool:
        """Whether nothing is known of the demand, not even a part."""
        return self.knowledge is Knowledge.UNKNOWN or self.knowledge is Knowledge.DEAD

    @property
    def is_stopped(self) -> bool:
        """Whether a person wants no pods: the resource names zero, or somebody scaled the Deployment there."""
        return self.policy.replicas.manual == 0 or (self.memory.stopped and self.policy.replicas.mode is Mode.AUTO)

    @property
    def is_paused(self) -> bool:
        """Whether nothing may move in either direction."""
        return self.policy.paused_scale_in and self.policy.paused_scale_out

    @property
    def scraped_at(self) -> float:
        """When the running work was counted."""
        return self.observation.signal(SignalName.IN_FLIGHT).observed_at or self.observation.evaluated_at

    @property
    def known_for_seconds(self) -> float:
        """For how long signals have been known without a break."""
        return 0.0 if self.memory.known_since is None else self.now - self.memory.known_since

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
        """The limit that pods work under now: what was set last, else what they report; 0 where neither is known."""
        return self.live.workers or int(self.amount(SignalName.WORKER_LIMIT))

    @property
    def serving_pods(self) -> int:
        """Pods that share the work, one at least: in a rollout also the old ones, which do not count as ready."""
        old = int(self.value(SignalName.PODS_REPORTING) or self.target.replicas) if self.target.rolling_out else 0
        return max(self.target.ready_replicas, old, 1)

    @property
    def memory_budget_bytes(self) -> float | None:
        """What the memory objective leaves a pod to use; None without a limit or an objective."""
        ratio, limit = self.policy.objectives.memory_ratio, self.target.memory_limit_bytes
        return ratio * limit if ratio is not None and limit is not None else None

    @property
    def bytes_above_objective(self) -> float:
        """What the worst pod holds above the memory objective; 0 where that is not known."""
        budget = self.memory_budget_bytes
        return 0.0 if budget is None else max(self.amount(SignalName.MEMORY_MAX_BYTES) - budget, 0.0)
