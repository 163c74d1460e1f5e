"""Missed objectives, and the state of the experiment that tests whether more pods meet them."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Objective(StrEnum):
    """The fields of `spec.objectives`."""

    LATENCY = "latency"
    ERROR_RATE = "errorRate"
    MEMORY = "memory"
    QUEUE_WAIT = "queueWait"


@dataclass(frozen=True)
class Measurement:
    """The mean value of an objective's signal over some runs."""

    objective: Objective
    value: float
    runs: float
    pods_per_rate: float = 0.0
    """The pods that served these runs, per run per second."""


@dataclass(frozen=True)
class Miss:
    """A period in which a signal is above its objective."""

    measured: Measurement
    since: float
    seen_at: float
    """When the signal was last above the objective."""
    changed_at: float
    """When the miss began, or last became clearly worse or better."""
    replicas: int
    """The replicas at the start."""
    is_clear: bool = False
    """Whether chance has been ruled out."""


@dataclass(frozen=True)
class Attempt:
    """A step of the experiment that has not been judged yet."""

    at: float
    adds: bool
    previous: float
    """The `pods_per_rate` that returns if the step is taken back."""
    before: tuple[Measurement, ...]
    run_seconds: float = 0.0
    """The mean run time before the step."""
    is_applied: bool = False
    wait_seconds: float = 0.0
    """The wait that the agent's own metrics did not show before the step."""


@dataclass(frozen=True)
class Pause:
    """The time between two tests in the same direction."""

    at: float = 0.0
    seconds: float = 0.0


@dataclass(frozen=True)
class UsualLoad:
    """The means of a recent time in which the latency and error objectives were met."""

    rate_per_pod: float
    """The runs per second that one pod completed."""
    run_seconds: float
    met_seconds: float
    """The length of that time."""


@dataclass(frozen=True)
class Experiment:
    """What is known about the effect of more pods on latency and errors."""

    pods_per_rate: float = 0.0
    """The pods that the service gets per run per second; 0 if the load alone sizes it."""
    objective: Objective = Objective.LATENCY
    """The objective for which pods were last added."""
    attempt: Attempt | None = None
    settled_at: float = 0.0
    """Runs that ended earlier were affected by the previous step, a burst or a provider outage."""
    measured: tuple[Measurement, ...] = ()
    """The signals since then."""
    tested: tuple[Measurement, ...] = ()
    """The worst misses for which pods have been tried."""
    futile: float = 0.0
    """The pods per run per second that did not help; 0 unless the last pods that were added were taken back."""
    more: Pause = Pause()
    fewer: Pause = Pause()
    subject: str = ""
    """The version of the pods and the targets to which the tests and the pauses apply."""
    began_with: float = 0.0
    """The pods per run per second before the step that did not help; 0 if `futile` is."""
    usual: UsualLoad | None = None
    before_miss: UsualLoad | None = None
    """`usual` as it was when pods were first added. The service returns to it when run times and errors do."""


NO_PAUSE = Pause()
UNTESTED = Experiment()
