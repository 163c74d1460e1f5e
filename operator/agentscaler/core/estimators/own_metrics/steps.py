"""How far may a scale-in go, if a pod's capacity is unknown?

This module is for pods without a gate, whose capacity the user has not stated. Nothing measures how many runs such a
pod can serve. The operator finds out by removing a few pods at a time, and watching whether clients suffer.

Terms:

- The *served load* is the highest mean number of runs per pod at which the service has met its objectives for a few
  minutes. It is known to be harmless, so a scale-in may return to it at once. The module `served_load` learns it.
- A *step* is a scale-in that gives each pod more than the served load. That module also watches each step, and has it
  undone if clients suffer.
- The *default capacity* is 8 runs per pod (`DEFAULT_WORKERS`), which the operator assumes while it knows nothing.

In this file, `mean_load` is the runs of the whole service. The served load is always per pod.

Invariant: scale-in raises the load per pod at most one small step above a load at which the objectives were met.

For example, 12 pods have met their objectives with 2 runs each. The next scale-in leaves 10 pods. If those meet the
objectives too, 2.4 runs per pod are known to be harmless, and the next step may follow. If clients suffer, the 12 pods
return at once. After a burst or a quiet night, the service returns to 2.4 runs per pod without any steps.
"""

from __future__ import annotations

from math import ceil

from agentscaler.core.estimators import scrapes
from agentscaler.core.estimators.concurrency.capacity import DEFAULT_WORKERS
from agentscaler.core.estimators.slo import experiment, pauses
from agentscaler.core.estimators.slo.means import mean_load
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.own_metrics import ScaleInStep, ServedLoad

STEP_FACTOR = 1.25
"""The factor by which one step raises the load per pod, unless it removes a single pod. A larger step saves pods
sooner, but overloads them more if it goes too far."""


def fewest_replicas(ctx: DecisionContext) -> int:
    """Return the fewest replicas that a scale-in may leave now, or 0 if this rule does not apply.

    For example, 12 pods have 24 runs, and the served load is 2 runs per pod. All 12 pods have to stay until a step is
    allowed. The step may then leave 12 / 1.25, rounded up, or 10 pods. If the load falls to 8 runs, 4 pods are enough
    without any step.
    """
    if not ctx.has_unknown_capacity or ctx.work is None:
        return 0
    current = ctx.current.replicas
    fewest = min(replicas_for_served_load(ctx, ctx.state.served), current)
    # `slo.experiment` may have added pods against a missed objective, and found that they do not help. Those pods may
    # all be removed at once.
    replicas_before_test = experiment.replicas_before_futile_test(ctx)
    if replicas_before_test:
        fewest = min(fewest, replicas_before_test)
    if may_step(ctx):
        # With few pods, the rounding would remove none. A step always removes at least one.
        after_step = min(ceil(current / STEP_FACTOR), current - 1)
        return min(fewest, after_step)
    return fewest


def may_step(ctx: DecisionContext) -> bool:
    """Return whether the next step is allowed now.

    The current pods must have served well for a few minutes, and the pause after an undone step must be over. A step is
    also refused if the pods may be too full already: if the load per pod has grown by more than a step on its own, or
    if Prometheus' scrapes wait for a thread.
    """
    served = ctx.state.served
    have_pods_served_well = served.may_step
    if not ctx.has_unknown_capacity or not have_pods_served_well:
        return False
    load_has_grown_by_a_step = mean_load(ctx) > STEP_FACTOR * _harmless_runs_per_pod(served) * ctx.serving_pods
    return pauses.is_over(ctx, served.pause) and not load_has_grown_by_a_step and not scrapes.is_wait_noticeable(ctx)


def undone_step(ctx: DecisionContext) -> ScaleInStep | None:
    """Return the step that has just done harm, whose pods have to return; None if there is none."""
    step = ctx.state.served.step
    if ctx.has_unknown_capacity and step is not None and step.harm:
        return step
    return None


def replicas_for_growth(ctx: DecisionContext) -> int:
    """Return the replicas that keep a growing load within one step of the served load; 0 if this rule does not apply.

    There are two counts:

    - A *returning load* is one that the service has had before, for example before a quiet night. It gets enough pods
      to stay within one step of the served load, but no more pods than the service's highest load has needed.
    - A *new load* is higher than any before. The served load may be low merely because the pods have never been sent
      more, so following it would add needless pods. Each pod is therefore planned for at least the default capacity.

    For example, the served load is 2 runs per pod, and the service has had at most 24 runs, on 12 pods. One step above
    the served load is 2.5 runs per pod. A load of 20 runs gets 20 / 2.5 = 8 pods. A load of 40 gets the 12 pods of the
    highest load so far. A load of 160 gets 160 / 8 = 20 pods.
    """
    served = ctx.state.served
    # While a step is watched, the pods have more than the served load on purpose. This rule leaves them alone.
    is_step_being_watched = served.step is not None
    if not ctx.has_unknown_capacity or ctx.work is None or is_step_being_watched:
        return 0
    harmless_runs_per_pod = _harmless_runs_per_pod(served)
    most_runs_per_pod = STEP_FACTOR * harmless_runs_per_pod
    highest_total_load = served.total_runs
    replicas_at_highest_load = round(highest_total_load / harmless_runs_per_pod)
    for_returning_load = min(ceil(mean_load(ctx) / most_runs_per_pod), replicas_at_highest_load)
    for_new_load = ceil(mean_load(ctx) / max(most_runs_per_pod, DEFAULT_WORKERS))
    # The count for a returning load is used only if it is a scale-out. Sizing treats the result as a minimum, and
    # during a scale-in this count can be above what a step would leave. The step would then remove fewer pods than
    # `fewest_replicas` allows.
    if for_returning_load > ctx.current.replicas:
        return max(for_returning_load, for_new_load)
    return for_new_load


def _harmless_runs_per_pod(served: ServedLoad) -> float:
    """Return the served load, but at least 0.25 runs per pod. Such a pod is mostly idle, which needs no proof."""
    return max(served.runs_per_pod, experiment.MIN_CONCURRENCY)


def replicas_for_served_load(ctx: DecisionContext, served: ServedLoad) -> int:
    """Return the fewest replicas with which the current load per pod does not exceed the served load."""
    return ceil(mean_load(ctx) / _harmless_runs_per_pod(served))
