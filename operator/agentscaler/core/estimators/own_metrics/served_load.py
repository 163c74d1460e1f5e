"""Which load per pod has the service served well, and has the last scale-in done harm?

This module is for pods without a gate, whose capacity the user has not stated. Nothing measures how many runs such a
pod can serve, so the operator remembers what has worked. `steps` uses the result to limit each scale-in.

Terms:

- A *period* is a few minutes without a scale-in, in which the service meets its objectives.
- The *served load* is the highest mean number of runs per pod that has lasted for a whole period.
- A *step* is a scale-in that gives each pod more than the served load. This module watches it until the next period is
  complete, and has it undone if `harm` finds that clients suffer. A *pause* of an hour or more, by default, follows.
- The *metrics window* is the time that latency and error metrics cover, 2 minutes by default.

In this file, `mean_load` and `total_runs` are runs of the whole service. The served load is always per pod.

Invariant: the served load rises only to a load at which the service has met its objectives for a whole period.

For example, the served load is 2 runs per pod, and a step leaves 10 pods for 24 runs. If they meet the objectives for a
period, the served load becomes 2.4, and the next step may follow. If clients suffer, it stays 2, and the pods return.
"""

from __future__ import annotations

from math import ceil, sqrt

from agentscaler.core.estimators.concurrency.capacity import DEFAULT_WORKERS
from agentscaler.core.estimators.own_metrics.harm import Harm, find_harm, is_tolerated
from agentscaler.core.estimators.own_metrics.steps import STEP_FACTOR, replicas_for_served_load
from agentscaler.core.estimators.slo import pauses
from agentscaler.core.estimators.slo.means import mean_load, run_rate, run_seconds
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.own_metrics import GoodPeriod, ScaleInStep, ServedLoad
from agentscaler.core.model.state import RECENT_SECONDS
from agentscaler.core.model.values import replace

PERIOD_WINDOWS = 1.5
"""A period lasts at least this many metrics windows plus one run time.

The latency and error signals then cover only runs that started within the period.
"""
PERIOD_RUNS = 100.0
"""The runs that have to complete in a period, which are enough to show an error rate of a few percent.

A service with few runs completes its period after 15 minutes (`RECENT_SECONDS`) instead.
"""
SHARE_KEPT_AFTER_RELEASE = 2 / 3
"""The share of the served load that still counts as harmless after the user deploys a new version of the agent.

The new version may serve fewer runs. Pods with a gate keep the same share of their measured capacity.
"""
DEFAULT_MEAN_RUNS = 0.75 * DEFAULT_WORKERS
"""The mean runs per pod in a service that is sized for the *default capacity*, the 8 runs that the operator assumes
while it knows nothing. A quarter is left as headroom."""
MAX_SLOWDOWN_ABOVE_DEFAULT = 1.05
"""The most that runs may slow down in a period with more than `DEFAULT_MEAN_RUNS` per pod, if the period is to count.

Runs that wait for a pool inside the agent slow down by this factor well before they miss an objective.
"""
REACHED_SIGMAS = 3.0
"""By chance, the concurrency of a pod reaches about this many standard deviations above its mean."""


def learn_served_load(ctx: DecisionContext) -> ServedLoad:
    """Judge the last scale-in, and note the load per pod that the service has served well.

    `served.step` is the *open* step, which is being watched. It ends in one of two ways. If a period completes,
    `_extend_period` drops the step, and the served load rises. If harm shows first, the step is marked with that harm,
    and `steps.undone_step` then makes the operator restore the pods.
    """
    if not ctx.has_unknown_capacity:
        return ctx.state.served
    served = _discount_for_new_version(ctx, ctx.state.served)
    served = _note_scale_in(ctx, served)

    step = served.step
    if step is not None:
        if step.harm:
            # The step has been undone. Keep it for the length of a period, so that the restored pods stay until the
            # signals no longer show the overload.
            is_still_kept = 0 <= ctx.now - step.at < _period_seconds(ctx)
            return served if is_still_kept else replace(served, step=None)
        harm = _harm_of_step(ctx, step)
        if harm is not None:
            # Undo the step, and start a pause before the next one.
            undone = replace(step, at=ctx.now, harm=harm.value)
            return replace(_discard_period(served), step=undone, pause=pauses.next_pause(ctx, served.pause))

    # Without any metrics of the load, nothing shows that the objectives are met.
    if ctx.work is None or _misses_objective(ctx):
        return _discard_period(served)
    # If some pods have not reported their load, the period neither advances nor starts again.
    return _extend_period(ctx, served) if ctx.work.certain else served


def earned_runs(served: ServedLoad) -> float:
    """Return the most runs that a pod is likely to have held at once while its mean was the served load.

    For example, a pod with a mean of 9 runs reaches 9 + 3 * sqrt(9) = 18 now and then. If the result is above the
    default capacity, `core.learn` assumes it as the pod's capacity instead.
    """
    return served.runs_per_pod + REACHED_SIGMAS * sqrt(max(served.runs_per_pod, 0.0))


def _discount_for_new_version(ctx: DecisionContext, served: ServedLoad) -> ServedLoad:
    """If the agent has a new version, keep only a share of the served load, and forget the step and the pause."""
    version = ctx.target.version
    if not version or version == served.version:
        return served
    return ServedLoad(
        runs_per_pod=SHARE_KEPT_AFTER_RELEASE * served.runs_per_pod,
        # `steps.replicas_for_growth` divides this total by the load per pod. Both shrink alike, so a new version alone
        # adds no pods.
        total_runs=SHARE_KEPT_AFTER_RELEASE * served.total_runs,
        version=version,
    )


def _note_scale_in(ctx: DecisionContext, served: ServedLoad) -> ServedLoad:
    """Restart the period if the last decision has scaled in. Open a step if the pods now exceed the served load."""
    removed_pods = _pods_removed_by_last_decision(ctx)
    if not removed_pods:
        return served
    served = _discard_period(served)
    replicas = ctx.target.replicas
    # An open step keeps its record, because that has the signals from before any harm.
    if served.step is not None or replicas >= replicas_for_served_load(ctx, served):
        return served
    last_hour = ctx.state.ended
    step = ScaleInStep(
        at=ctx.now,
        # One scale-in can first return to the served load, and then go one step beyond it. Only that step can do harm,
        # so undoing it restores at most one step of pods.
        replicas_before=min(replicas + removed_pods, ceil(STEP_FACTOR * replicas)),
        load=mean_load(ctx),
        runs_per_second=run_rate(ctx),
        run_seconds=run_seconds(ctx),
        error_ratio=last_hour.failed / max(last_hour.runs, 1.0),
    )
    return replace(served, step=step)


def _pods_removed_by_last_decision(ctx: DecisionContext) -> int:
    """Return the number of pods that the previous decision removed, or 0 if it did not scale in."""
    if not ctx.state.changes:
        return 0
    change = ctx.state.changes[-1]
    is_scale_in = change.amount < 0
    is_from_last_decision = change.at == ctx.state.decided_at
    return -change.amount if is_scale_in and is_from_last_decision else 0


def _harm_of_step(ctx: DecisionContext, step: ScaleInStep) -> Harm | None:
    """Return the harm that a step does, or None. A step is blamed only while the load per pod exceeds the served load.

    When a burst ends, fewer runs complete, and the last ones are the slowest. `find_harm` would report that as harm.
    But the pods then have less than the served load, so a lack of pods cannot be the cause.
    """
    is_within_served_load = (
        ctx.knowledge is Knowledge.KNOWN and replicas_for_served_load(ctx, ctx.state.served) <= ctx.serving_pods
    )
    return None if is_within_served_load else find_harm(ctx, step)


def _misses_objective(ctx: DecisionContext) -> bool:
    """Return whether a signal is above its target right now, and the load per pod may be the cause."""
    return any(miss.seen_at == ctx.now and not is_tolerated(ctx, miss) for miss in ctx.state.misses)


def _discard_period(served: ServedLoad) -> ServedLoad:
    """Drop the period in progress, so that the next step has to wait for a whole new one."""
    return replace(served, period=None, may_step=False)


def _extend_period(ctx: DecisionContext, served: ServedLoad) -> ServedLoad:
    """Add the time since the last decision to the period in progress, or begin a period.

    When the period is complete, the open step has passed its test and is dropped. The next period begins at once.
    """
    # Pods that are still starting count too, so that the load per pod errs low.
    runs_per_pod = mean_load(ctx) / max(ctx.serving_pods, ctx.target.replicas)
    new_period = GoodPeriod(since=ctx.now, lowest_runs_per_pod=runs_per_pod)
    previous = served.period
    if previous is None or ctx.now < previous.since:  # The clock may have moved back.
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
    """Return whether a period has lasted long enough, and has had enough runs to show harm."""
    seconds = ctx.now - period.since
    is_too_short = seconds < _period_seconds(ctx)
    needs_more_runs = period.completed_runs < PERIOD_RUNS and seconds < RECENT_SECONDS
    return not (is_too_short or needs_more_runs)


def _credit_period(ctx: DecisionContext, served: ServedLoad, period: GoodPeriod) -> ServedLoad:
    """Raise the served load to the lowest load per pod of a complete period, and allow the next step.

    A period with more than `DEFAULT_MEAN_RUNS` per pod must also not have slowed the runs, because loose objectives can
    be met by overloaded pods. For example, runs took 10 s with 5 runs per pod. A period with 7 runs per pod counts only
    if runs take at most 10.5 s. Otherwise the served load stays, and no further step is allowed.
    """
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
