"""What one tick decided for one object, and why."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

from agentscaler.api.conditions import Condition, Reason
from agentscaler.core.memory import ControllerState, Work
from agentscaler.core.settings import Knob, Settings


class Diagnosis(StrEnum):
    """What limits the service now."""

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


@dataclass(frozen=True, slots=True)
class Step:
    """What was made of one knob, and by what: a size that is needed, or a limit."""

    rule: str
    knob: Knob
    before: int | str | None
    after: int | str | None
    reason: Reason
    message: str


@dataclass(frozen=True, slots=True)
class Kept:
    """What keeps a knob from what the work needs."""

    knob: Knob
    limit: str
    value: int
    """What it leaves of the knob."""
    reason: Reason
    message: str


@dataclass(frozen=True, slots=True)
class Decision:
    """The result of `decide`.

    `settings` is what is to be in force: it differs from `current` in knobs of mode Auto that are not paused, and where
    the user wrote a value for a knob of another mode. `recommended` is what it would be if every knob were Auto.
    """

    current: Settings
    settings: Settings
    recommended: Settings
    diagnosis: Diagnosis
    steps: tuple[Step, ...]
    conditions: tuple[Condition, ...]
    """ScalingActive, ScalingLimited, MetricsAvailable, ObjectiveUnreachable and, when pods do not come, Stalled."""
    memory: ControllerState
    """To be given to the next `decide`."""
    reason: Reason
    """The reason that weighed most."""
    summary: str
    """One sentence for a person: what moves from where to where, and why."""
    demand_runs: float | None = None
    """Forecast of work in flight when an order placed now takes effect; None when it is not known."""
    work: Work | None = None
    """What there was to do; None when it is not known."""
    margin_runs: float | None = None
    """Slots that are asked for above the work that lasts."""
    hpa_replicas: int | None = None
    """What the HPA's rule on in-flight runs per worker (target 70 %) would ask for; for comparison only."""
    needed: int | None = None
    """Replicas that the work asks for, before any limit; None while that is not known."""
    kept: tuple[Kept, ...] = ()
    """What keeps knobs from what the work needs: of each the limit that had the last word, then what would be next."""
    ordered: bool | None = None
    """True where a person asks for these replicas, by a size or a schedule, and not demand or a saving."""

    @property
    def changed(self) -> bool:
        """Whether any knob moves."""
        return self.settings != self.current
