"""How far may a scale-in go, if a pod's capacity is unknown?

The *served load* is the highest mean concurrency per pod at which the service has met its objectives for a whole
*period* of a few minutes. A scale-in may return to that load at once. A scale-in beyond it is a *step*, which the
operator watches until the next period is complete, and undoes if it does harm.

Invariant: scale-in raises the load per pod at most one small step above a load at which the objectives were met.

For example, 12 pods have met their objectives with 2 runs each. The next scale-in leaves 10 pods. If those meet the
objectives too, 2.4 runs per pod are known to be harmless, and the next step may follow. If clients suffer, the 12 pods
return at once. After a burst or a quiet night, the service returns to 2.4 runs per pod without any steps.
"""

from __future__ import annotations

from math import ceil, sqrt

from agentscaler.core.estimators import scrapes
from agentscaler.core.estimators.concurrency.capacity import DEFAULT_WORKERS
from agentscaler.core.estimators.own_metrics.harm import Harm, find_harm, is_tolerated
from agentscaler.core.estimators.slo import experiment, pauses
from agentscaler.core.estimators.slo.means import mean_load, run_rate, run_seconds
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.own_metrics import GoodPeriod, ScaleInStep, ServedLoad
from agentscaler.core.model.state import RECENT_SECONDS
from agentscaler.core.model.values import replace

STEP_FACTOR = 1.25
"""The factor by which one step raises the load per pod, unless it removes a single pod. A larger step saves pods
sooner, but overloads them more if it goes too far."""

PERIOD_WINDOWS = 1.5
"""A period lasts at least this many metrics windows plus one run time, so that the signals show only its own load."""

PERIOD_RUNS = 100.0
"""The runs that a period has to complete, enough to show an error rate of a few percent. A service with few runs
completes its period after `RECENT_SECONDS` instead."""

SHARE_KEPT_AFTER_RELEASE = 2 / 3
"""A new version is trusted with this share of the served load, as pods with a gate are with their measured capacity."""

DEFAULT_MEAN_RUNS = 0.75 * DEFAULT_WORKERS
"""The mean concurrency of pods that are sized for the default capacity plus headroom."""

MAX_SLOWDOWN_ABOVE_DEFAULT = 1.05
"""A mean above `DEFAULT_MEAN_RUNS` counts as served only while the run time has grown by at most this factor. Runs that
wait for a pool inside the agent exceed it well before they miss an objective."""

REACHED_SIGMAS = 3.0
"""By chance, the concurrency of a pod reaches about this many standard deviations above its mean."""


# What the served load allows.


def fewest_replicas(ctx: DecisionContext) -> int:
    """Return the fewest replicas that a scale-in may leave now, or 0 if this rule does not apply."""
    if not ctx.has_unknown_capacity or ctx.work is None:
        return 0
    current = ctx.current.replicas
    fewest = min(_replicas_for_served_load(ctx, ctx.state.served), current)
    # Pods that a test has shown to be useless leave without steps.
    replicas_before_test = experiment.replicas_before_futile_test(ctx)
    if replicas_before_test:
        fewest = min(fewest, replicas_before_test)
    if may_step(ctx):
        after_step = min(ceil(current / STEP_FACTOR), current - 1)
        return min(fewest, after_step)
    return fewest


def may_step(ctx: DecisionContext) -> bool:
    """Return whether the pods have served their load long enough for the next step, and nothing speaks against it."""
    served = ctx.state.served
    if not ctx.has_unknown_capacity or not served.may_step:
        return False
    load_has_grown_by_a_step = mean_load(ctx) > STEP_FACTOR * _harmless_runs_per_pod(served) * ctx.serving_pods
    return pauses.is_over(ctx, served.pause) and not load_has_grown_by_a_step and not scrapes.is_wait_noticeable(ctx)


def undone_step(ctx: DecisionContext) -> ScaleInStep | None:
    """Return the step that has just done harm, whose pods have to return; None if there is none."""
    step = ctx.state.served.step
    if ctx.has_unknown_capacity and step is not None and step.harm:
        return step
    return None


def earned_runs(served: ServedLoad) -> float:
    """Return the concurrency that pods have reached by chance while they served their highest mean load."""
    return served.runs_per_pod + REACHED_SIGMAS * sqrt(max(served.runs_per_pod, 0.0))


def replicas_for_growth(ctx: DecisionContext) -> int:
    """Return the replicas that keep a growing load within one step of the served load; 0 if this rule does not apply.

    A load that returns, for example after a quiet night, gets the pods that have served it. For a load beyond that, a
    low served load says little, because the pods may just never have had more. Each is then planned for at least the
    default capacity.
    """
    served = ctx.state.served
    if not ctx.has_unknown_capacity or ctx.work is None or served.step is not None:
        return 0
    harmless_runs_per_pod = _harmless_runs_per_pod(served)
    most_runs_per_pod = STEP_FACTOR * harmless_runs_per_pod
    replicas_at_highest_load = round(served.total_runs / harmless_runs_per_pod)
    for_returning_load = min(ceil(mean_load(ctx) / most_runs_per_pod), replicas_at_highest_load)
    for_new_load = ceil(mean_load(ctx) / max(most_runs_per_pod, DEFAULT_WORKERS))
    # The count for a returning load only adds pods. If it also kept them, it would shorten each step of a scale-in.
    if for_returning_load > ctx.current.replicas:
        return max(for_returning_load, for_new_load)
    return for_new_load


def _harmless_runs_per_pod(served: ServedLoad) -> float:
    """Return the served load. Before anything is known, mostly idle pods count as harmless."""
    return max(served.runs_per_pod, experiment.MIN_CONCURRENCY)


def _replicas_for_served_load(ctx: DecisionContext, served: ServedLoad) -> int:
    """Return the fewest replicas with which the current load per pod does not exceed the served load."""
    return ceil(mean_load(ctx) / _harmless_runs_per_pod(served))


# Learning the served load.


def learn_served_load(ctx: DecisionContext) -> ServedLoad:
    """Judge the last scale-in, and note the load per pod that the service has served well."""
    if not ctx.has_unknown_capacity:
        return ctx.state.served
    served = _discount_for_new_version(ctx, ctx.state.served)
    served = _note_scale_in(ctx, served)

    step = served.step
    if step is not None:
        if step.harm:
            # An undone step holds its pods for one period, until the signals no longer show the overload.
            is_still_held = 0 <= ctx.now - step.at < _period_seconds(ctx)
            return served if is_still_held else replace(served, step=None)
        harm = _harm_of_step(ctx, step)
        if harm is not None:
            undone = replace(step, at=ctx.now, harm=harm.value)
            return replace(_discard_period(served), step=undone, pause=pauses.next_pause(ctx, served.pause))

    if ctx.work is None or _misses_objective(ctx):
        return _discard_period(served)
    return _extend_period(ctx, served) if ctx.work.certain else served


def _discount_for_new_version(ctx: DecisionContext, served: ServedLoad) -> ServedLoad:
    """After a release, keep only a share of the served load, and forget the step and the pause."""
    version = ctx.target.version
    if not version or version == served.version:
        return served
    return ServedLoad(
        runs_per_pod=SHARE_KEPT_AFTER_RELEASE * served.runs_per_pod,
        total_runs=SHARE_KEPT_AFTER_RELEASE * served.total_runs,  # the ratio stays, so a release alone adds no pods
        version=version,
    )


def _note_scale_in(ctx: DecisionContext, served: ServedLoad) -> ServedLoad:
    """Restart the period if the last decision has scaled in. Open a step if the pods now exceed the served load."""
    removed_pods = _pods_removed_by_last_decision(ctx)
    if not removed_pods:
        return served
    served = _discard_period(served)
    replicas = ctx.target.replicas
    if served.step is not None or replicas >= _replicas_for_served_load(ctx, served):
        return served
    last_hour = ctx.state.ended
    step = ScaleInStep(
        at=ctx.now,
        # Only the last step of a larger scale-in can have exceeded the served load, so only its pods would return.
        replicas_before=min(replicas + removed_pods, ceil(STEP_FACTOR * replicas)),
        load=mean_load(ctx),
        runs_per_second=run_rate(ctx),
        run_seconds=run_seconds(ctx),
        error_ratio=last_hour.failed / max(last_hour.runs, 1.0),
    )
    return replace(served, step=step)


def _pods_removed_by_last_decision(ctx: DecisionContext) -> int:
    if not ctx.state.changes:
        return 0
    change = ctx.state.changes[-1]
    return -change.amount if change.amount < 0 and change.at == ctx.state.decided_at else 0


def _harm_of_step(ctx: DecisionContext, step: ScaleInStep) -> Harm | None:
    """Return the harm that a step does. The step is to blame only while the pods exceed the served load.

    When a burst ends, fewer runs complete, and the last ones are the slowest. That looks like harm, but the pods are
    then emptier than the served load.
    """
    is_within_served_load = (
        ctx.knowledge is Knowledge.KNOWN and _replicas_for_served_load(ctx, ctx.state.served) <= ctx.serving_pods
    )
    return None if is_within_served_load else find_harm(ctx, step)


def _misses_objective(ctx: DecisionContext) -> bool:
    """Return whether a signal is above its target right now, and the load per pod may be the cause."""
    return any(miss.seen_at == ctx.now and not is_tolerated(ctx, miss) for miss in ctx.state.misses)


def _discard_period(served: ServedLoad) -> ServedLoad:
    """Drop the period in progress, so that the next step has to wait for a whole new one."""
    return replace(served, period=None, may_step=False)


def _extend_period(ctx: DecisionContext, served: ServedLoad) -> ServedLoad:
    """Add this pass to the period in progress. A complete period ends the open step, and the next period begins."""
    runs_per_pod = mean_load(ctx) / max(ctx.serving_pods, ctx.target.replicas)
    new_period = GoodPeriod(since=ctx.now, lowest_runs_per_pod=runs_per_pod)
    previous = served.period
    if previous is None or ctx.now < previous.since:
        return replace(served, period=new_period)
    period = GoodPeriod(
        since=previous.since,
        lowest_runs_per_pod=min(previous.lowest_runs_per_pod, runs_per_pod),
        completed_runs=previous.completed_runs + ctx.amount(SignalName.REQUEST_RATE_60) * ctx.elapsed,
    )
    if not _is_complete(ctx, period):
        return replace(served, period=period)
    return _credit_period(ctx, replace(served, period=new_period, step=None), period)


def _is_complete(ctx: DecisionContext, period: GoodPeriod) -> bool:
    seconds = ctx.now - period.since
    is_too_short = seconds < _period_seconds(ctx)
    needs_more_runs = period.completed_runs < PERIOD_RUNS and seconds < RECENT_SECONDS
    return not (is_too_short or needs_more_runs)


def _credit_period(ctx: DecisionContext, served: ServedLoad, period: GoodPeriod) -> ServedLoad:
    """Count the lowest load of a complete period as served, unless it is above the default and has slowed the runs."""
    is_within_default = period.lowest_runs_per_pod <= DEFAULT_MEAN_RUNS
    if is_within_default or not served.run_seconds:
        served = replace(served, run_seconds=run_seconds(ctx))  # the run time with which higher loads are compared
    elif run_seconds(ctx) > MAX_SLOWDOWN_ABOVE_DEFAULT * served.run_seconds:
        return replace(served, may_step=False)
    return replace(
        served,
        runs_per_pod=max(served.runs_per_pod, period.lowest_runs_per_pod),
        total_runs=max(served.total_runs, period.lowest_runs_per_pod * ctx.serving_pods),
        may_step=True,
    )


def _period_seconds(ctx: DecisionContext) -> float:
    """Return the shortest length of a period."""
    return PERIOD_WINDOWS * ctx.policy.window_seconds + run_seconds(ctx)
