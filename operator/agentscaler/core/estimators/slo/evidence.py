"""Is a miss worth a test with more pods, and have the added pods made it smaller?

When the service misses its latency or error objective, the *experiment* (`slo.experiment`) adds pods to test whether
they help. This module makes the comparisons on which the experiment relies.

Terms:

- A *miss* is a period in which a signal is above the target of its objective. Its size is the mean of that signal.
- A *step* is one change of the pods by the experiment. An `Attempt` stores the signals from before the step.
- A difference is *significant* if chance is unlikely to explain it. *Drift* is a real but small change that has nothing
  to do with the pods, such as a provider that gets a little slower.
- The *hidden wait* is the time that a run waits for a thread before the agent starts to time it.
- The *metrics window* is the time that latency and error metrics cover, 2 minutes by default.

Invariant: one miss counts as worse than another only if the difference is both large and significant. Many runs make
even a provider's drift significant, and few runs make large differences by chance.

For example, with 360 runs in each measurement, a p95 of 40 s is clearly worse than one of 30 s. It is not clearly worse
than one of 35 s, however many runs show that, because the factor between them is below 1.2.
"""

from __future__ import annotations

from collections.abc import Iterable

from agentscaler.core.estimators.slo import latency, misses
from agentscaler.core.estimators.slo.hidden_wait import hidden_wait_seconds
from agentscaler.core.estimators.slo.measurement import is_settled, targets
from agentscaler.core.estimators.slo.significance import exceeds, is_above
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Attempt, Experiment, Measurement, Miss, Objective
from agentscaler.core.model.observation import SignalName

TESTED_OBJECTIVES = (Objective.ERROR_RATE, Objective.LATENCY)
"""The objectives for which the experiment adds pods. If both are missed, the first determines the size of the step."""

SUSTAINED_WINDOWS = 1.5
"""How long a miss has to last before it is tested, in metrics windows.

Even a momentary incident stays in the signal for one whole window, so only a longer miss shows a lasting problem.
"""

MIN_EFFECT_FACTOR = {Objective.ERROR_RATE: 1.4, Objective.LATENCY: 1.2}
"""The smallest factor between two measurements that counts as a change. A smaller one may be drift.

For errors, the factor applies to the odds of a failure. See `is_clearly_worse`.
"""

MIN_SPEEDUP_FACTOR = 1.2
"""Added pods have also helped the latency if the mean run time has fallen by this factor.

It equals the factor by which the experiment's small step adds pods.
"""

MIN_WAIT_REDUCTION_FACTOR = 1.5
"""Added pods have also helped the latency if the hidden wait has fallen by this factor.

It equals the factor by which the experiment's full step adds pods.
"""

NEAR_TARGET_FACTOR = {Objective.ERROR_RATE: 3.0, Objective.LATENCY: 1.3}
"""A signal below this multiple of its target is *near* the target.

The experiment then adds 20 % more pods instead of 50 %, which would be more than so small a miss needs.
"""


def measurement_for(measurements: Iterable[Measurement], objective: Objective) -> Measurement | None:
    """Return the measurement of one objective, or None if there is none."""
    return next((measurement for measurement in measurements if measurement.objective is objective), None)


def sustained_misses(ctx: DecisionContext) -> tuple[Measurement, ...]:
    """Return the mean of each miss that is worth a test with more pods.

    The result is empty shortly after a step, a burst or a provider outage, because the signals still show that event.
    """
    if not is_settled(ctx, SUSTAINED_WINDOWS):
        return ()
    current_misses = (misses.find(ctx, objective) for objective in TESTED_OBJECTIVES)
    return tuple(miss.measured for miss in current_misses if miss is not None and _is_worth_testing(ctx, miss))


def _is_worth_testing(ctx: DecisionContext, miss: Miss) -> bool:
    """Return whether a miss continues, has kept its size for a while, is significant, and may be due to the load."""
    objective = miss.measured.objective
    is_above_target_now = miss.seen_at == ctx.now
    has_lasted = ctx.now >= miss.changed_at + SUSTAINED_WINDOWS * ctx.policy.window_seconds
    if not (is_above_target_now and has_lasted and is_above(miss.measured, targets(ctx)[objective])):
        return False
    pods_cannot_help = objective is Objective.LATENCY and latency.is_out_of_reach(ctx)
    return not pods_cannot_help


def is_clearly_worse(measurement: Measurement, other: Measurement) -> bool:
    """Return whether a measurement is above another by more than both drift and chance explain.

    Error rates are compared by their odds, p / (1 - p). If pods lower the error rate from 90 % to 70 %, three times as
    many runs succeed. The rates differ by a factor of only 1.3, which would count as drift. The odds are 9 and 2.3, and
    differ by a factor of 3.9. For low error rates, the odds are nearly equal to the rates.
    """
    high = measurement.value
    low = other.value
    if measurement.objective is Objective.ERROR_RATE:
        # Both odds are multiplied by both denominators. That avoids a division by zero if all runs fail.
        high = measurement.value * (1.0 - other.value)
        low = other.value * (1.0 - measurement.value)
    is_large_difference = high > MIN_EFFECT_FACTOR.get(measurement.objective, 1.0) * low
    return is_large_difference and exceeds(measurement, other)


def has_shrunk(ctx: DecisionContext, attempt: Attempt, current: Measurement) -> bool:
    """Return whether a miss for which pods were added has ended, or is clearly smaller than before the step."""
    before = measurement_for(attempt.before, current.objective)
    if before is None:
        return False
    is_met = current.value <= targets(ctx)[current.objective]
    if is_met or is_clearly_worse(before, current):
        return True
    return current.objective is Objective.LATENCY and _has_mean_latency_fallen(ctx, attempt)


def _has_mean_latency_fallen(ctx: DecisionContext, attempt: Attempt) -> bool:
    """Return whether the mean run time or the hidden wait is clearly shorter than before the step.

    The latency quantile is interpolated from a histogram, and can hide an improvement. It hardly moves while the runs
    stay in one wide bucket, and not at all while they are above the last bucket. The means have no such error.
    """
    runs_are_faster = 0 < MIN_SPEEDUP_FACTOR * ctx.amount(SignalName.SERVICE_TIME) < attempt.run_seconds
    runs_wait_less = MIN_WAIT_REDUCTION_FACTOR * hidden_wait_seconds(ctx) < attempt.wait_seconds
    return runs_are_faster or runs_wait_less


def is_untested(experiment: Experiment, miss: Measurement) -> bool:
    """Return whether a miss is the first of its objective, or clearly worse than any for which pods were tried."""
    tested = measurement_for(experiment.tested, miss.objective)
    return tested is None or is_clearly_worse(miss, tested)


def is_same_as_tested(experiment: Experiment, miss: Measurement) -> bool:
    """Return whether a miss is about as large as one for which pods were tried before.

    For example, a service always fails 5 % of its runs, and pods have not cured that. An incident raises the rate to
    30 %, so the experiment adds pods again. When the incident ends, the rate returns to 5 %. The miss has shrunk, but
    not because of the pods, so the experiment must not add another step.
    """
    tested = measurement_for(experiment.tested, miss.objective)
    return tested is not None and not is_clearly_worse(miss, tested) and not is_clearly_worse(tested, miss)


def is_near_target(ctx: DecisionContext, experiment: Experiment, miss: Measurement) -> bool:
    """Return whether the service has pods that the experiment has added, and the remaining miss is small."""
    has_added_pods = experiment.pods_per_rate > 0
    return has_added_pods and miss.value < NEAR_TARGET_FACTOR[miss.objective] * targets(ctx)[miss.objective]


def worst_per_objective(measurements: Iterable[Measurement]) -> tuple[Measurement, ...]:
    """Return the highest measurement of each objective."""
    ascending = sorted(measurements, key=lambda measurement: measurement.value)
    highest = {measurement.objective: measurement for measurement in ascending}  # later entries replace earlier ones
    return tuple(highest.values())
