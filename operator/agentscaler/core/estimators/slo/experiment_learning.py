"""What does the experiment with more or fewer pods do in each decision?

A *miss* is a period in which the latency or the error rate is above its target. The *experiment* (see `experiment`)
tests whether more pods end it, and later whether fewer are enough. Each such change is a *step*. This module first
discards what no longer applies, then measures the latency and the error rate, and then moves the experiment on:

    no step is being tested                      -> start one if it is due   (`experiment_steps`)
    a step's pods are not ready or not gone yet  -> wait for them            (`experiment_verdicts`)
    the service has the pods of the step         -> judge the step           (`experiment_verdicts`)

Terms:

- `Experiment.attempt` is the step that is being tested, and `Experiment.measured` has the means since it took effect.
- `pods_per_rate` is the pods divided by the runs per second. The experiment *holds* pods while its own value is above
  0, and the service then gets at least that many.
- A *disturbance* is a step, a burst, or a problem such as a provider outage. Measurements restart when it ends, which
  is the time `settled_at`.
- The *usual load* is the runs per second per pod at which the objectives were met before the miss (see `usual`).

Invariant: a step is never credited with the end of a problem that pods cannot cure, such as a provider outage.

For example, a step has raised 4 pods to 6 when the provider begins to fail. The step is undone, because the miss will
shrink when the provider recovers, with or without those pods.
"""

from __future__ import annotations

from agentscaler.core.estimators import provider, scrapes
from agentscaler.core.estimators.concurrency import bottleneck
from agentscaler.core.estimators.slo import usual
from agentscaler.core.estimators.slo.evidence import TESTED_OBJECTIVES, measurement_for
from agentscaler.core.estimators.slo.experiment import mean_running_runs
from agentscaler.core.estimators.slo.experiment_steps import (
    restart_measurement,
    return_to_usual_load,
    start_step_if_due,
)
from agentscaler.core.estimators.slo.experiment_verdicts import (
    await_pods,
    end_of_current_runs,
    judge_added_pods,
    judge_removed_pods,
)
from agentscaler.core.estimators.slo.means import run_rate
from agentscaler.core.estimators.slo.measurement import add_to_mean, measure_window, targets
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Experiment, Measurement
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.values import replace


def learn_experiment(ctx: DecisionContext) -> ControllerState:
    """Measure the objectives, and then judge a step or start one. Nothing changes while the load is unknown."""
    if not _is_load_known(ctx):
        return ctx.state
    experiment = _take_over_latency_limit(ctx, ctx.state.experiment)
    experiment = _reset_for_new_subject(ctx, experiment)
    experiment = _exclude_disturbances(ctx, experiment)
    ctx = _with_experiment(ctx, experiment)  # the functions below read `settled_at` from the context

    experiment = replace(experiment, usual=usual.learn_usual(ctx, experiment.usual))
    holds_pods = bool(experiment.pods_per_rate)
    if holds_pods:  # Without pods to judge, the means are not needed.
        means = _updated_means(ctx, experiment)
        if measurement_for(means, experiment.objective) is None:
            return ctx.state  # without the signal for which they were added, the pods cannot be judged
        experiment = replace(experiment, measured=means)
    return _with_experiment(ctx, _advance(ctx, experiment)).state


def _is_load_known(ctx: DecisionContext) -> bool:
    """Return whether runs complete, and enough of the load is known to test pods against it."""
    if ctx.work is None:
        return False
    # `certain` means that all pods have reported their load. An overloaded pod may not, because Prometheus' scrape
    # times out. More pods may cure exactly that, so the experiment continues with the load of the other pods.
    is_known_enough = ctx.work.certain or bool(scrapes.timed_out_pods(ctx))
    return is_known_enough and bool(run_rate(ctx))


def _with_experiment(ctx: DecisionContext, experiment: Experiment) -> DecisionContext:
    """Return the context with this experiment, and without the `latency_limit` that an older operator stored."""
    return replace(ctx, state=replace(ctx.state, experiment=experiment, latency_limit=None))


def _take_over_latency_limit(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Convert the state of an older operator version, so that an upgrade does not remove pods.

    Older versions met the latency objective with a limit on the mean runs per pod, stored as `latency_limit`. For
    example, a limit of 4 with 20 runs in flight meant 5 pods. At 2 runs per second, that is a `pods_per_rate` of 2.5.
    """
    limit = ctx.state.latency_limit
    if limit is not None and limit.concurrency > 0:
        pods = mean_running_runs(ctx) / limit.concurrency
        return replace(experiment, pods_per_rate=pods / run_rate(ctx))
    return experiment


def _reset_for_new_subject(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Forget the results and pauses of earlier tests if their *subject* has changed.

    The subject is the version of the agent together with the targets of the objectives. The pods that the experiment
    holds stay until they are tested again, unless the user has removed their objective.
    """
    target_of = targets(ctx)
    formatted_targets = (f"{target_of.get(objective, 0):g}" for objective in TESTED_OBJECTIVES)
    subject = " ".join([ctx.target.version, *formatted_targets])
    if subject == experiment.subject:
        return experiment
    objective_still_applies = experiment.objective in target_of
    return Experiment(
        pods_per_rate=experiment.pods_per_rate if objective_still_applies else 0.0,
        objective=experiment.objective,
        settled_at=ctx.now,
        subject=subject,
    )


def _exclude_disturbances(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Keep problems that other rules handle out of the measurement, so that their end is not credited to a step.

    - Pods cannot help while the provider fails, while all pods wait for a shared bottleneck, or while the load balancer
      sends no traffic to some pods. The current step is then undone, and the measurement restarts.
    - A burst, or a *backlog* of runs that have become slow, causes a miss that the ordinary scale-out may end. No step
      starts until those runs have ended.
    """
    attempt = experiment.attempt
    some_pods_get_no_traffic = ctx.state.routing.uneven
    pods_cannot_help = provider.is_failing(ctx) or bottleneck.is_shared(ctx) or some_pods_get_no_traffic
    if pods_cannot_help:
        pods_per_rate_without_step = attempt.previous_pods_per_rate if attempt else experiment.pods_per_rate
        return restart_measurement(ctx, experiment, pods_per_rate_without_step)
    latest_load = ctx.state.work[-1]
    # `surge` is a queue that is too long for the queue-wait objective, and `jumped` is a sudden rise in arrivals.
    is_burst = latest_load.surge or latest_load.jumped or ctx.state.backlog is not None
    if is_burst and attempt is None:
        return replace(experiment, settled_at=end_of_current_runs(ctx))
    return experiment


def _updated_means(ctx: DecisionContext, experiment: Experiment) -> tuple[Measurement, ...]:
    """Return the mean since the last step of each tested objective that applies and has a signal."""
    target_of = targets(ctx)
    means = []
    for objective in TESTED_OBJECTIVES:
        window = measure_window(ctx, objective) if objective in target_of else None
        if window is not None:
            means.append(add_to_mean(ctx, measurement_for(experiment.measured, objective), window))
    return tuple(means)


def _advance(ctx: DecisionContext, experiment: Experiment) -> Experiment:
    """Do what the phase of the experiment calls for: start a step, wait for its pods, or judge it.

    A return to the usual load comes first, because it makes any other step pointless.
    """
    before_miss = experiment.before_miss
    if before_miss is not None and usual.has_returned(ctx, before_miss):
        return return_to_usual_load(ctx, experiment, before_miss)
    attempt = experiment.attempt
    if attempt is None:
        return start_step_if_due(ctx, experiment)
    if not attempt.is_applied:
        return await_pods(ctx, experiment, attempt)
    if attempt.adds:
        return judge_added_pods(ctx, experiment, attempt)
    return judge_removed_pods(ctx, experiment, attempt)
