"""The result of one reconcile pass for one object, with its explanation."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from agentscaler.api.conditions import Condition, Reason
from agentscaler.core.model.settings import SettingName, Settings
from agentscaler.core.model.state import ControllerState, Work


class Diagnosis(StrEnum):
    """The current bottleneck of the service, or its state if it has none."""

    STEADY = "Steady"
    IDLE = "Idle"
    UNKNOWN = "Unknown"
    DEAD = "Dead"
    WORKER_BOUND = "WorkerBound"
    REPLICA_BOUND = "ReplicaBound"
    DEPENDENCY_BOUND = "DependencyBound"
    MEMORY_BOUND = "MemoryBound"
    OVERSIZED = "Oversized"
    UNEVEN = "Uneven"
    SLOW = "Slow"
    DEGRADED = "Degraded"


@dataclass(frozen=True, slots=True)
class Step:
    """One change to a proposed setting, and the rule or limit that made it."""

    rule: str
    knob: SettingName
    before: int | str | None
    after: int | str | None
    reason: Reason
    message: str


@dataclass(frozen=True, slots=True)
class BindingLimit:
    """A constraint that holds a setting away from what the load needs."""

    knob: SettingName
    limit: str
    value: int
    """The value of the setting under this constraint."""
    reason: Reason
    message: str


@dataclass(frozen=True, slots=True)
class Decision:
    """The result of `decide`.

    `settings` holds the values to apply. It differs from `current` only for settings in Auto mode that are not paused,
    and for settings in other modes whose value the user wrote. `recommended` holds the values that would apply if every
    setting were in Auto mode.
    """

    current: Settings
    settings: Settings
    recommended: Settings
    diagnosis: Diagnosis
    steps: tuple[Step, ...]
    conditions: tuple[Condition, ...]
    """The conditions that follow from the decision alone."""
    state: ControllerState
    """The state to pass to the next call of `decide`."""
    reason: Reason
    """The most important reason for the decision."""
    summary: str
    """One sentence for the user: what changes, from which value to which, and why."""
    demand_runs: float | None = None
    """The forecast of in-flight runs for the time when pods requested now are ready; None if it is unknown."""
    work: Work | None = None
    """The measured load; None if it is unknown."""
    margin_runs: float | None = None
    """The headroom: worker slots requested above the sustained load."""
    hpa_replicas: int | None = None
    """The replicas that an HPA targeting 70 % busy workers would request. It is for comparison only."""
    needed: int | None = None
    """The replicas that the load needs before any constraint applies; None if that is unknown."""
    kept: tuple[BindingLimit, ...] = ()
    """For each setting, the binding constraint, followed by those that would bind without it."""
    ordered: bool | None = None
    """True if the user requested this count, by `spec.replicas` or a schedule, and it does not follow from load."""
    from_queue: bool | None = None
    """True if no pod exports its runs and the count follows the queue. A scale-in then needs no per-pod numbers."""
    horizon_seconds: int | None = None
    """The horizon with which the pods should count cohorts; None for their default."""
    preferred_runs: int | None = None
    """The concurrency from which a pod should offer new runs to its peers; None if that is its number of workers."""
    trial_runs: int | None = None
    """The concurrency up to which one pod, the scout, should take new runs first; None if there is nothing to test.
    Decision records store this field, so it keeps its name."""
    extra_runs: int | None = None
    """The most runs that a gate may start above its workers; None unless memory allows fewer than its default."""
    standby: bool | None = None
    """True if the standby must run."""
    leaving_pod: str | None = None
    """The leaking pod that this scale-in is to remove, instead of the idlest one."""

    @property
    def leaving_pods(self) -> tuple[str, ...]:
        """That pod, and those that are replaced together with it."""
        replacement = self.state.replacement
        return () if self.leaving_pod is None else (self.leaving_pod, *(replacement.others if replacement else ()))

    @property
    def changed(self) -> bool:
        """Whether any setting changes."""
        return self.settings != self.current
