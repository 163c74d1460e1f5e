"""One object at one moment: everything that sizes and limits may look at."""

from __future__ import annotations

from bisect import bisect_right
from dataclasses import dataclass
from enum import StrEnum
from math import ceil

from agentscaler.core.behavior import MOST_REPLICAS
from agentscaler.core.memory import LastMinutes, Memory, Sample
from agentscaler.core.observation import Observation, SignalName
from agentscaler.core.policy import Mode, Policy
from agentscaler.core.settings import Settings
from agentscaler.core.target import Target
from agentscaler.core.work import Work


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
class Scene:
    """`memory` has already learned from this tick."""

    policy: Policy
    target: Target
    observation: Observation
    memory: Memory
    now: float
    live: Settings
    """What is in force."""
    current: Settings
    """The same with a size that a person has just named."""
    knowledge: Knowledge
    workers_in_force: int | None
    """The limit that pods work under now: what was set last, else what they report."""
    work: Work | None
    """None while it is not known."""
    caution: float
    """So many times the usual room is kept, for so many times as long: it follows from how many runs were late."""

    def value(self, name: SignalName) -> float | None:
        """Short for the trusted value of a signal."""
        return self.observation.value(name)

    @property
    def last_minutes(self) -> LastMinutes:
        """What is remembered of the last minutes."""
        return self.memory.last_minutes

    @property
    def is_blind(self) -> bool:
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
    def memory_budget_bytes(self) -> float | None:
        """What the memory objective leaves a pod to use; None without a limit or an objective."""
        ratio, limit = self.policy.objectives.memory_ratio, self.target.memory_limit_bytes
        return ratio * limit if ratio is not None and limit is not None else None

    @property
    def memory_excess_bytes(self) -> float:
        """What the worst pod holds above the memory objective; 0 where that is not known."""
        worst, budget = self.value(SignalName.MEMORY_MAX_BYTES), self.memory_budget_bytes
        return max(worst - budget, 0.0) if worst is not None and budget is not None else 0.0

    @property
    def serving_pods(self) -> int:
        """Pods that share the work, one at least: in a rollout also the old ones, which do not count as ready."""
        old = int(self.value(SignalName.PODS_REPORTING) or self.target.replicas) if self.target.rolling_out else 0
        return max(self.target.ready_replicas, old, 1)

    @property
    def known_for_seconds(self) -> float:
        """For how long signals have been known without a break."""
        since = self.memory.known_since
        return self.now - since if since is not None else 0.0

    @property
    def external_replicas(self) -> int | None:
        """Replicas for demand that stands elsewhere than in the agent; 0 where there is none by the user's word."""
        target = self.policy.replicas.external_target
        if target is None:
            return 0
        value = self.observation.at_least(SignalName.EXTERNAL_DEMAND)
        return None if value is None else ceil(min(value / target, MOST_REPLICAS) - 1e-9)


def replicas_for(runs: float, each: float) -> int:
    """Replicas that hold so many runs, one at least."""
    return max(ceil(min(runs / each, MOST_REPLICAS) - 1e-9), 1)


def held(samples: tuple[Sample, ...], now: float, window: float) -> tuple[Sample, ...]:
    """Those that held at some time of the window; each holds until the next one."""
    older = bisect_right(samples, now - window, key=lambda sample: sample.at)
    return samples[max(older - 1, 0) :] if window else ()
