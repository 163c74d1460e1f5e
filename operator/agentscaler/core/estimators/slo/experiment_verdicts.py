"""Has a step of the experiment done what it should, or is it undone?

A *miss* is a period in which the latency or the error rate is above its target. The *experiment* (see `experiment`)
tests whether more pods end it, and later whether fewer are enough. Each such change is a *step*. An `Attempt` records
the step, with the latency and the error rate from `before` it. This module waits for the pods of a step, and then
compares those values with the means since then (`Experiment.measured`).

Terms:

- `pods_per_rate` is the pods divided by the runs per second. The experiment *holds* pods while its own value is above
  0, and the service then gets at least that many.
- A step is *futile* if it added pods and the miss did not shrink.
- A *pause* of one to six hours passes before the same test is repeated (see `pauses`).
- The *metrics window* is the time that latency and error metrics cover, 2 minutes by default. `is_settled(ctx, n)` says
  whether n such windows have passed since the step took effect.

Invariant: added pods stay only if the miss has shrunk, and removed pods return if a miss grows.

`judge_added_pods` has an example.
"""

from __future__ import annotations

from math import sqrt

from agentscaler.core.estimators.slo import evidence, misses, pauses
from agentscaler.core.estimators.slo.evidence import measurement_for
from agentscaler.core.estimators.slo.experiment import replicas
from agentscaler.core.estimators.slo.experiment_steps import (
    EFFECT_WINDOWS,
    SMALL_STEP_FACTOR,
    restart_measurement,
    try_fewer_pods,
    try_more_pods,
)
from agentscaler.core.estimators.slo.measurement import is_settled, targets
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Attempt, Experiment, Pause
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.state import RECENT_SECONDS
from agentscaler.core.model.values import replace

PROBATION_WINDOWS = 6.0
"""How long an improvement has to last before added pods are kept, in metrics windows. A miss can come in waves."""

REMOVAL_TIMEOUT_SECONDS = 2 * RECENT_SECONDS
"""How long a step with fewer pods waits for the pods to leave: 30 minutes.

That is longer than the usual stabilization window, which delays every scale-in.
"""


def await_pods(ctx: DecisionContext, experiment: Experiment, attempt: Attempt) -> Experiment:
    """Start the measurement once the pods of a step are ready or gone. Give up a step that has become pointless."""
    if _has_pods_of_step(ctx, attempt):
        return replace(experiment, attempt=replace(attempt, is_applied=True), settled_at=end_of_current_runs(ctx))
    if attempt.adds:
        # If the miss has ended before the pods are ready, they were not needed.
        has_ended_without_pods = misses.find(ctx, experiment.objective) is None
        return _undo_step(ctx, experiment, attempt) if has_ended_without_pods else experiment
    if ctx.now - attempt.at < REMOVAL_TIMEOUT_SECONDS:
        return experiment
    # The pods have not left, so another rule needs them, such as the one for the load. That rule keeps more pods than
    # the experiment asks for, so the experiment need not hold any.
    return _release_pods(ctx, experiment)


def _has_pods_of_step(ctx: DecisionContext, attempt: Attempt) -> bool:
    """Return whether the service has the pods that the step asks for."""
    wanted_pods = min(replicas(ctx), ctx.policy.replicas.max)
    if attempt.adds:
        return ctx.serving_pods >= wanted_pods
    # The stabilization window can keep a few pods more than the step asks for, so half of the step is enough. Steps are
    # factors, so half of a step is its square root.
    half_step_factor = sqrt(SMALL_STEP_FACTOR)
    return ctx.serving_pods <= half_step_factor * max(wanted_pods, 1)


def judge_added_pods(ctx: DecisionContext, experiment: Experiment, attempt: Attempt) -> Experiment:
    """Judge a step that has added pods.

    For example, the target is a p95 of 20 s, and it was 40 s before the step. With the default metrics window:

    - If the p95 has been 30 s for 3 minutes, pods help but do not suffice. The next step starts at once.
    - If it is still 40 s after 6 minutes, the step was futile and is undone.
    - If it is 18 s, the pods stay, but the step is judged only after 12 minutes, because the miss may come back.
    """
    # Only the objectives that were missed before the step can show its effect.
    remaining_misses = tuple(
        miss for miss in evidence.sustained_misses(ctx) if measurement_for(attempt.before, miss.objective) is not None
    )
    # A miss that has merely returned to a size at which pods were tried before has not shrunk because of this step.
    is_worth_another_step = any(
        evidence.has_shrunk(ctx, attempt, miss) and not evidence.is_same_as_tested(experiment, miss)
        for miss in remaining_misses
    )
    if is_worth_another_step:
        with_next_step = try_more_pods(ctx, experiment, remaining_misses)
        if with_next_step is not None:
            return with_next_step

    # The mean of a miss restarts when its size changes, so it is more current than the mean since the step.
    latest = [measurement_for(remaining_misses, mean.objective) or mean for mean in experiment.measured]
    pods_have_helped = any(evidence.has_shrunk(ctx, attempt, measurement) for measurement in latest)
    is_miss_unchanged = bool(remaining_misses) and not pods_have_helped
    required_windows = EFFECT_WINDOWS if is_miss_unchanged else PROBATION_WINDOWS
    if not is_settled(ctx, required_windows):
        return experiment

    concluded = replace(
        experiment,
        attempt=None,
        # Remember how large a miss was tested, so that only a worse one ends the pause early.
        tested=evidence.worst_per_objective((*experiment.tested, *attempt.before, *remaining_misses)),
        pause_before_more=pauses.next_pause(ctx, experiment.pause_before_more),
        pause_before_fewer=Pause(),  # pods that are kept are tested for removal without a pause
    )
    if pods_have_helped:
        return concluded
    # The step was futile. Remember the pods with and without it, so that other rules can see when its pods have left.
    # The measurement of any objective shows those pods, so the first one is used.
    return replace(
        _undo_step(ctx, concluded, attempt),
        futile_pods_per_rate=experiment.measured[0].pods_per_rate,
        pods_per_rate_before_futile_step=attempt.before[0].pods_per_rate,
    )


def judge_removed_pods(ctx: DecisionContext, experiment: Experiment, attempt: Attempt) -> Experiment:
    """Judge a step that has removed pods.

    The step is undone if a miss has grown or begun. If neither happens within `EFFECT_WINDOWS`, the next step removes
    more pods. When none are left to remove, the experiment stops holding pods.
    """
    has_had_its_time = is_settled(ctx, EFFECT_WINDOWS)
    target_of = targets(ctx)
    for current in experiment.measured:
        target = target_of[current.objective]
        if current.value > target:
            # Without an earlier value, the signal is compared with itself, and so does not undo the step.
            before = measurement_for(attempt.before, current.objective) or current
            # A signal that is clearly worse than before undoes the step at once. A signal that is only slightly above
            # its target may be chance, so it undoes the step only if it is still there after `EFFECT_WINDOWS`.
            is_new_miss = has_had_its_time and before.value <= target
            if evidence.is_clearly_worse(current, before) or is_new_miss:
                return replace(
                    _undo_step(ctx, experiment, attempt),
                    pause_before_fewer=pauses.next_pause(ctx, experiment.pause_before_fewer),
                )
    if not has_had_its_time:
        return experiment
    return try_fewer_pods(ctx, experiment) or _release_pods(ctx, experiment)


def _undo_step(ctx: DecisionContext, experiment: Experiment, attempt: Attempt) -> Experiment:
    """Return to the pods from before a step."""
    return restart_measurement(ctx, experiment, attempt.previous_pods_per_rate)


def _release_pods(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Hold no more pods, so that the load alone sizes the service again."""
    return restart_measurement(ctx, experiment, 0.0)


def end_of_current_runs(ctx: DecisionContext) -> float:
    """Return the Unix time at which a typical run that starts now ends.

    The latency and error signals count a run only when it ends. Until then, they show runs from before the change.
    """
    return ctx.now + ctx.amount(SignalName.SERVICE_TIME)
