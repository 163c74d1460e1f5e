"""Is a miss worth a test with more pods, and have the added pods made it smaller?

`experiment` takes the steps. This module compares the measurements from before and after them.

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
"""The objectives for which the experiment adds pods. If both are missed, the first one sizes the step."""

SUSTAINED_WINDOWS = 1.5
"""How long a miss has to last before it is tested, in metrics windows. A short incident leaves the signal after one."""

MIN_EFFECT_FACTOR = {Objective.ERROR_RATE: 1.4, Objective.LATENCY: 1.2}
"""The smallest factor in the odds of a failure, or in the latency, that counts as a change. Less may be drift."""

MIN_SPEEDUP_FACTOR = 1.2
"""Added pods have also helped latency if the mean run time has fallen by this factor, that of a small step of pods."""

MIN_WAIT_REDUCTION_FACTOR = 1.5
"""Added pods have also helped latency if the hidden wait has fallen by this factor, that of a full step of pods."""

NEAR_TARGET_FACTOR = {Objective.ERROR_RATE: 3.0, Objective.LATENCY: 1.3}
"""A signal below this multiple of its target is near it. A full step would then add more pods than the miss needs."""


def measurement_for(measurements: Iterable[Measurement], objective: Objective) -> Measurement | None:
    """Return the measurement of one objective, or None if there is none."""
    return next((measurement for measurement in measurements if measurement.objective is objective), None)


def sustained_misses(ctx: DecisionContext) -> tuple[Measurement, ...]:
    """Return the mean of each miss that is significant, has lasted, and may be due to the load."""
    if not is_settled(ctx, SUSTAINED_WINDOWS):
        return ()
    current_misses = (misses.find(ctx, objective) for objective in TESTED_OBJECTIVES)
    return tuple(miss.measured for miss in current_misses if miss is not None and _is_worth_testing(ctx, miss))


def _is_worth_testing(ctx: DecisionContext, miss: Miss) -> bool:
    objective = miss.measured.objective
    is_above_target_now = miss.seen_at == ctx.now
    has_lasted = ctx.now >= miss.changed_at + SUSTAINED_WINDOWS * ctx.policy.window_seconds
    if not (is_above_target_now and has_lasted and is_above(miss.measured, targets(ctx)[objective])):
        return False
    pods_cannot_help = objective is Objective.LATENCY and latency.is_out_of_reach(ctx)
    return not pods_cannot_help


def is_clearly_worse(measurement: Measurement, other: Measurement) -> bool:
    """Return whether a measurement is above another by more than both drift and chance explain."""
    high = measurement.value
    low = other.value
    if measurement.objective is Objective.ERROR_RATE:
        # Compare the odds, p / (1 - p), which unlike the rate still differ widely if most runs fail. Both sides are
        # multiplied by both denominators, because those can be zero.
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

    A quantile hardly moves within a wide histogram bucket, and not at all above the last one. The means are exact.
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

    That happens when an incident ends and leaves the miss that the service always has. The miss has then shrunk, but
    not because of the pods.
    """
    tested = measurement_for(experiment.tested, miss.objective)
    return tested is not None and not is_clearly_worse(miss, tested) and not is_clearly_worse(tested, miss)


def is_near_target(ctx: DecisionContext, experiment: Experiment, miss: Measurement) -> bool:
    """Return whether the experiment already holds pods, and the remaining miss is small."""
    holds_pods = experiment.pods_per_rate > 0
    return holds_pods and miss.value < NEAR_TARGET_FACTOR[miss.objective] * targets(ctx)[miss.objective]


def worst_per_objective(measurements: Iterable[Measurement]) -> tuple[Measurement, ...]:
    """Return the highest measurement of each objective."""
    ascending = sorted(measurements, key=lambda measurement: measurement.value)
    highest = {measurement.objective: measurement for measurement in ascending}  # later entries replace earlier ones
    return tuple(highest.values())
