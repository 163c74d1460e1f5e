"""What the operator remembers about missed objectives, and about its test of whether more pods meet them.

An *objective* is a target that the user sets, such as a p95 latency of 20 s. A *miss* is a period in which the measured
value, the objective's *signal*, is above that target. More pods cure some causes of a miss and not others, so the
operator tries it: it adds pods, compares the signal before and after, and removes the pods if they did not help. That
is the *experiment*, and each change of the pods is a *step*. Later steps test whether fewer pods are enough.

The experiment counts pods as `pods_per_rate`, the pods divided by the runs per second, so that its result follows the
load. For example, 6 pods for 2 runs per second are a `pods_per_rate` of 3, which gives 12 pods at 4 runs per second.

`estimators.slo.misses` and `estimators.slo.experiment_learning` update these values. All points in time are Unix times
in seconds.
"""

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
    """The mean in the unit of the signal: seconds, bytes, or the share of failed runs."""
    runs: float
    """The number of runs behind the mean. It determines the noise."""
    pods_per_rate: float = 0.0
    """The pods that served these runs, divided by the runs per second."""


@dataclass(frozen=True)
class Miss:
    """A period in which a signal is above the target of its objective."""

    measured: Measurement
    """The mean of the signal since `changed_at`."""
    since: float
    """When the miss began."""
    seen_at: float
    """When the signal was last above the target."""
    changed_at: float
    """When the miss began, or last became clearly worse or better."""
    replicas: int
    """The replicas when the miss began."""
    is_clear: bool = False
    """Whether chance has been ruled out. Only a clear miss is reported."""


@dataclass(frozen=True)
class Attempt:
    """A step of the experiment, with more or with fewer pods, that has not been judged yet."""

    at: float
    """When the step began."""
    adds: bool
    """Whether the step adds pods. Otherwise it removes some."""
    previous_pods_per_rate: float
    """The `pods_per_rate` that returns if the step is undone."""
    before: tuple[Measurement, ...]
    """The signals before the step, with which its result is compared."""
    run_seconds: float = 0.0
    """The mean run time before the step."""
    is_applied: bool = False
    """Whether the pods of the step have become ready or have left, so that the measurement has begun."""
    wait_seconds: float = 0.0
    """The mean time before the step for which runs waited for a thread. The agent's own latency metric omits that wait.
    """


@dataclass(frozen=True)
class Pause:
    """The time after a test in which it is not repeated. The default is a pause that is over."""

    at: float = 0.0
    """When the pause began."""
    seconds: float = 0.0
    """The length of the pause."""


@dataclass(frozen=True)
class UsualLoad:
    """The mean load and run time of a recent period in which the latency and error objectives were met."""

    rate_per_pod: float
    """The runs per second that one pod completed."""
    run_seconds: float
    """The mean run time."""
    met_seconds: float
    """The length of the period."""


@dataclass(frozen=True)
class Experiment:
    """What is known about the effect of more pods on latency and errors."""

    pods_per_rate: float = 0.0
    """The pods that the objectives need, divided by the runs per second; 0 if the load alone sizes the service."""
    objective: Objective = Objective.LATENCY
    """The objective for which pods were last added."""
    attempt: Attempt | None = None
    """The step that is being tested; None between tests."""
    settled_at: float = 0.0
    """When the last disturbance ended: a step, a burst or a provider outage. Runs that ended earlier do not count."""
    measured: tuple[Measurement, ...] = ()
    """The mean of each tested signal since `settled_at`. It is measured only while `pods_per_rate` is not 0."""
    tested: tuple[Measurement, ...] = ()
    """For each objective, the worst miss against which pods have been tried."""
    futile_pods_per_rate: float = 0.0
    """The `pods_per_rate` that did not help; 0 unless the last step that added pods was undone for that reason."""
    pause_before_more: Pause = Pause()
    """The pause before the next test with more pods."""
    pause_before_fewer: Pause = Pause()
    """The pause before the next test with fewer pods."""
    subject: str = ""
    """What the tests apply to: the version of the pods and the targets of the objectives, as one string. If it changes,
    the tests and the pauses are forgotten.
    """
    pods_per_rate_before_futile_step: float = 0.0
    """The `pods_per_rate` before the step that did not help; 0 whenever `futile_pods_per_rate` is 0."""
    usual: UsualLoad | None = None
    """The load per pod at which the objectives have recently been met; None if that is unknown."""
    before_miss: UsualLoad | None = None
    """`usual` as it was when pods were first added. The service returns to it when run times and errors do."""


NO_PAUSE = Pause()
"""The pause of a test that has never run."""

UNTESTED = Experiment()
"""The experiment of a new service."""
