"""When does the experiment change the pods, and by how many?

A *miss* is a period in which the latency or the error rate is above its target. The *experiment* (see `experiment`)
tests whether more pods end it, and later whether fewer are enough. Each such change is a *step*, which an `Attempt`
records. This module starts the steps, and `experiment_verdicts` judges them.

Terms:

- `pods_per_rate` is the pods divided by the runs per second. The experiment *holds* pods while its own value is above
  0, and the service then gets at least that many. A step changes that value.
- A step is *futile* if it added pods and the miss did not shrink.
- After a test, a *pause* of one to six hours passes before the same test is repeated (see `pauses`).
- The *usual load* is the runs per second per pod at which the objectives were met before the miss (see `usual`).
- The *metrics window* is the time that latency and error metrics cover, 2 minutes by default.

Invariant: the experiment adds only pods that the operator could remove again.

For example, 4 pods miss the latency objective, so a step tries 4 * 1.5 = 6. If those are kept, a later step tries
6 / 1.2 = 5.
"""

from __future__ import annotations

from math import inf

from agentscaler.core.estimators import scrapes
from agentscaler.core.estimators.slo import evidence, pauses, usual
from agentscaler.core.estimators.slo.experiment import most_useful_pods, replicas
from agentscaler.core.estimators.slo.hidden_wait import hidden_wait_seconds
from agentscaler.core.estimators.slo.means import run_rate
from agentscaler.core.estimators.slo.measurement import is_settled
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Attempt, Experiment, Measurement, UsualLoad
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.values import replace

FULL_STEP_FACTOR = 1.5
"""The factor by which a step adds pods. A smaller step is cheaper, but its effect is harder to tell from noise."""

SMALL_STEP_FACTOR = 1.2
"""The factor by which a step removes pods, or adds them near the target. It limits the harm or cost of a wrong step."""

EFFECT_WINDOWS = 3.0
"""How long a step has to show its effect, in metrics windows. The old pods first have to work off their runs."""


def start_step_if_due(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Add pods for a miss that has lasted. Otherwise test whether the experiment still needs the pods that it holds."""
    sustained_misses = evidence.sustained_misses(ctx)
    if sustained_misses and _are_more_pods_due(ctx, experiment, sustained_misses):
        return try_more_pods(ctx, experiment, sustained_misses) or experiment
    # A step with fewer pods is compared with the time before it, so that time has to be free of other changes.
    if pauses.is_over(ctx, experiment.pause_before_fewer) and is_settled(ctx, EFFECT_WINDOWS):
        return try_fewer_pods(ctx, experiment) or experiment
    return experiment


def _are_more_pods_due(ctx: DecisionContext, experiment: Experiment, sustained_misses: tuple[Measurement, ...]) -> bool:
    """Return whether to test more pods now. A new or clearly worse miss does not wait for the pause to end."""
    if any(evidence.is_untested(experiment, miss) for miss in sustained_misses):
        return True
    # If pods have helped and only a small miss is left, the next small step needs no pause either.
    was_last_step_futile = bool(experiment.futile_pods_per_rate)
    is_nearly_cured = not was_last_step_futile and all(
        evidence.is_near_target(ctx, experiment, miss) for miss in sustained_misses
    )
    if not (pauses.is_over(ctx, experiment.pause_before_more) or is_nearly_cured):
        return False

    # The pods of a futile step may still be there, because long runs or a scaling policy delay their removal. A new
    # step would start from that higher count, and each repetition would add more useless pods. So the service first has
    # to be more than a small step below the futile count.
    pods_per_rate_during_miss = sustained_misses[0].pods_per_rate
    return SMALL_STEP_FACTOR * pods_per_rate_during_miss < (experiment.futile_pods_per_rate or inf)


def try_more_pods(
    ctx: DecisionContext, experiment: Experiment, sustained_misses: tuple[Measurement, ...]
) -> Experiment | None:
    """Start a step with more pods. Return None if no such step is possible."""
    leading_miss = sustained_misses[0]  # If both objectives are missed, the error rate comes first.
    wanted_pods = _pods_after_step(ctx, experiment, leading_miss)
    adds_a_pod = min(round(wanted_pods), ctx.policy.replicas.max) > ctx.current.replicas
    # The operator never scales in pods that keep state in memory, so pods added for a test would stay forever.
    can_be_undone = not ctx.policy.state_in_memory
    # Scrapes that time out for an unknown reason have their own test in `scrapes`, which adds only a few pods.
    if not adds_a_pod or not can_be_undone or scrapes.may_be_unrelated(ctx):
        return None
    attempt = Attempt(
        at=ctx.now,
        adds=True,
        previous_pods_per_rate=experiment.pods_per_rate,
        before=sustained_misses,
        run_seconds=ctx.amount(SignalName.SERVICE_TIME),
        wait_seconds=hidden_wait_seconds(ctx),
    )
    experiment = _remember_usual_load(ctx, experiment)
    experiment = restart_measurement(ctx, experiment, wanted_pods / run_rate(ctx), attempt)
    return replace(
        experiment, objective=leading_miss.objective, futile_pods_per_rate=0.0, pods_per_rate_before_futile_step=0.0
    )


def _pods_after_step(ctx: DecisionContext, experiment: Experiment, miss: Measurement) -> float:
    """Return the pods to try against a miss: a step more than the service had during the miss, and at least one more.

    For example, a miss was measured with 4 pods, so a full step gives 6. If another rule has added a fifth pod since
    then, that pod counts toward the step, and the result is still 6.
    """
    factor = SMALL_STEP_FACTOR if evidence.is_near_target(ctx, experiment, miss) else FULL_STEP_FACTOR
    # Scale the pods of the miss to the current rate of runs. A step never starts from more pods than the service has.
    pods_during_miss = min(miss.pods_per_rate * run_rate(ctx), ctx.current.replicas)
    wanted_pods = max(factor * pods_during_miss, pods_during_miss + 1.0)
    return min(wanted_pods, most_useful_pods(ctx))  # Further pods would be mostly idle.


def _remember_usual_load(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Save the usual load as `before_miss` when pods are first added, so that the service can return to it.

    `experiment.usual` itself keeps following the service. With the added pods, it would fall to a lower load per pod.
    """
    usual_load = experiment.usual
    if experiment.before_miss is None and usual_load is not None and usual.is_established(ctx, usual_load):
        return replace(experiment, before_miss=usual_load, usual=None)
    return experiment


def try_fewer_pods(ctx: DecisionContext, experiment: Experiment) -> Experiment | None:
    """Start a step that removes at least one pod. Return None if the experiment holds no pods above the minimum."""
    held_pods = min(replicas(ctx), ctx.current.replicas)
    if held_pods <= max(ctx.policy.replicas.min, 1):
        return None
    wanted_pods = min(held_pods / SMALL_STEP_FACTOR, held_pods - 1.0)
    attempt = Attempt(
        at=ctx.now, adds=False, previous_pods_per_rate=experiment.pods_per_rate, before=experiment.measured
    )
    return restart_measurement(ctx, experiment, wanted_pods / run_rate(ctx), attempt)


def return_to_usual_load(ctx: DecisionContext, experiment: Experiment, before_miss: UsualLoad) -> Experiment:
    """Start a step back to the load per pod from before the miss, now that run times and errors are as usual again.

    For example, 4 pods served 2 runs per second before a provider slowed down, and the experiment went up to 14 pods.
    This step returns to 4. If the miss then comes back, undoing the step gives 6 pods, and not 14.
    """
    experiment = replace(experiment, before_miss=None, usual=before_miss)
    usual_pods_per_rate = 1.0 / before_miss.rate_per_pod
    if experiment.pods_per_rate <= usual_pods_per_rate:
        return experiment  # The experiment holds no more pods than the usual load needs, so there is nothing to remove.
    # The service has met its objectives with the usual load before. If the miss returns, it is therefore probably only
    # just short of pods, and one step more is enough.
    pods_per_rate_if_undone = min(experiment.pods_per_rate, FULL_STEP_FACTOR * usual_pods_per_rate)
    attempt = Attempt(
        at=ctx.now, adds=False, previous_pods_per_rate=pods_per_rate_if_undone, before=experiment.measured
    )
    return restart_measurement(ctx, experiment, usual_pods_per_rate, attempt)


def restart_measurement(
    ctx: DecisionContext, experiment: Experiment, pods_per_rate: float, attempt: Attempt | None = None
) -> Experiment:
    """Set the pods and the step that is being tested, and discard what was measured before."""
    return replace(experiment, pods_per_rate=pods_per_rate, attempt=attempt, settled_at=ctx.now, measured=())
