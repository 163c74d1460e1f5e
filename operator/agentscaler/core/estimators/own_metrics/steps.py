"""How far may a scale-in go, if nobody has stated a pod's capacity?

Invariant: scale-in raises the load per pod at most one small step above a load at which the objectives were met.

For example, 12 pods have met their objectives with 2 runs each. The next scale-in leaves 10 pods. If those meet the
objectives too, 2.4 runs per pod are known to be harmless, and the next step may follow. If clients suffer, the 12 pods
return at once. After a burst or a quiet night, the service returns to 2.4 runs per pod without any steps.
"""

from __future__ import annotations

from enum import StrEnum
from math import ceil, sqrt

from agentscaler.core.estimators import scrapes
from agentscaler.core.estimators.concurrency.capacity import DEFAULT_WORKERS
from agentscaler.core.estimators.slo import experiment, misses, pauses
from agentscaler.core.estimators.slo.means import is_slower_than, mean_load, run_seconds
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.experiment import Miss, Objective
from agentscaler.core.model.observation import NOISE_SIGMAS, SignalName
from agentscaler.core.model.own_metrics import GoodPeriod, ScaleInStep, ServedLoad
from agentscaler.core.model.state import RECENT_SECONDS
from agentscaler.core.model.values import replace

STEP = 1.25
"""One step raises the load per pod by at most this factor, unless it removes a single pod."""
PERIOD_WINDOWS = 1.5
"""A load has to be served for this many metrics windows plus one run time, so that the signals show only that load."""
PERIOD_RUNS = 100.0
"""It also has to complete this many runs, which shows an error rate of a few percent, or last for `RECENT_SECONDS`."""
KEPT_AFTER_RELEASE = 2 / 3
"""A new version is trusted with this share of the served load, as pods with a gate are with their measured capacity."""
DEFAULT_MEAN_RUNS = 0.75 * DEFAULT_WORKERS
"""The mean concurrency of pods that are sized for the default capacity plus headroom."""
EARNING_SLOWDOWN = 1.05
"""A higher mean is served only while the run time stays within this factor. Runs that wait for a pool inside the agent
exceed it well before they miss an objective."""
PILE_UP = 1.5
"""Runs pile up if their number has grown by this factor. A gauge shows that long before the run time does."""
EXTRA_FAILURES = 1.5
"""Runs fail more often if the metrics window has this many failures beyond the usual ones and their noise."""
COMPLETION_SIGMAS = 2.5
"""Fewer runs complete if their rate has fallen by this many standard deviations."""


class Harm(StrEnum):
    """The signs that a scale-in has left too few pods."""

    SCRAPES = "scrapes wait or time out"
    COMPLETIONS = "fewer runs complete"
    ERRORS = "more runs fail"
    SLOWER = "runs take longer"
    MISS = "latency exceeds its objective"


def learn_served_load(ctx: DecisionContext) -> ServedLoad:
    """Judge the last scale-in, and note the load per pod that the service has served well."""
    if not ctx.has_unknown_capacity:
        return ctx.state.served
    served = _with_new_step(ctx, _for_version(ctx))
    step = served.step
    if step is not None and step.harm:
        is_over = not 0 <= ctx.now - step.at < _period_seconds(ctx)
        return replace(served, step=None) if is_over else served
    if step is not None and (harm := _harm(ctx, step)):
        undone = replace(step, at=ctx.now, harm=harm.value)
        return replace(served, step=undone, period=None, may_step=False, pause=pauses.longer(ctx, served.pause))
    if ctx.work is None or _has_new_miss(ctx):
        return replace(served, period=None, may_step=False)
    return _with_period(ctx, served) if ctx.work.certain else served


def undone_step(ctx: DecisionContext) -> ScaleInStep | None:
    """Return the step that has just done harm, if there is one."""
    step = ctx.state.served.step
    return step if ctx.has_unknown_capacity and step is not None and step.harm else None


def fewest_replicas(ctx: DecisionContext) -> int:
    """Return the fewest replicas that a scale-in may leave now, or 0 if this rule does not apply."""
    if not ctx.has_unknown_capacity or ctx.work is None:
        return 0
    served = ctx.state.served
    current = ctx.current.replicas
    fewest = min(_replicas_for_served_load(ctx, served), current)
    if began := experiment.replicas_before_futile_test(ctx):
        fewest = min(fewest, began)
    if may_step(ctx):
        return min(fewest, ceil(current / STEP), current - 1)
    return fewest


def may_step(ctx: DecisionContext) -> bool:
    """Return whether the pods have served their load long enough for the next step."""
    served = ctx.state.served
    if not ctx.has_unknown_capacity or not served.may_step:
        return False
    load_has_grown = mean_load(ctx) > STEP * max(served.runs_per_pod, experiment.MIN_CONCURRENCY) * ctx.serving_pods
    return pauses.is_over(ctx, served.pause) and not load_has_grown and not scrapes.wait_shows(ctx)


def earned_runs(served: ServedLoad) -> float:
    """Return the concurrency that pods have often reached by chance while they served their highest mean load."""
    return served.runs_per_pod + 3.0 * sqrt(max(served.runs_per_pod, 0.0))


def replicas_for_growth(ctx: DecisionContext) -> int:
    """Return the replicas that keep a growing load within one step of the served load.

    A load that returns gets the pods that have served it. Beyond those, a low served load says little, so each pod is
    planned for at least the default.
    """
    served = ctx.state.served
    if not ctx.has_unknown_capacity or ctx.work is None or served.step is not None:
        return 0
    served_runs = max(served.runs_per_pod, experiment.MIN_CONCURRENCY)
    most_runs = STEP * served_runs
    as_before = min(ceil(mean_load(ctx) / most_runs), round(served.total_runs / served_runs))
    for_default = ceil(mean_load(ctx) / max(most_runs, DEFAULT_WORKERS))
    # The earlier count only adds pods. Keeping them too would shorten each step of a scale-in.
    return max(as_before, for_default) if as_before > ctx.current.replicas else for_default


def _replicas_for_served_load(ctx: DecisionContext, served: ServedLoad) -> int:
    return ceil(mean_load(ctx) / max(served.runs_per_pod, experiment.MIN_CONCURRENCY))


def _for_version(ctx: DecisionContext) -> ServedLoad:
    served = ctx.state.served
    version = ctx.target.version
    if not version or version == served.version:
        return served
    return ServedLoad(
        runs_per_pod=KEPT_AFTER_RELEASE * served.runs_per_pod,
        total_runs=KEPT_AFTER_RELEASE * served.total_runs,  # a release alone adds no pods
        version=version,
    )


def _with_new_step(ctx: DecisionContext, served: ServedLoad) -> ServedLoad:
    """Start a new period if the last decision has scaled in, and watch that scale-in if it exceeds the served load."""
    change = ctx.state.changes[-1] if ctx.state.changes else None
    if change is None or change.amount >= 0 or change.at != ctx.state.decided_at:
        return served
    served = replace(served, period=None, may_step=False)
    if served.step is not None or ctx.target.replicas >= _replicas_for_served_load(ctx, served):
        return served
    ended = ctx.state.ended
    step = ScaleInStep(
        at=ctx.now,
        replicas_before=min(ctx.target.replicas - change.amount, ceil(STEP * ctx.target.replicas)),
        load=mean_load(ctx),
        runs_per_second=misses.run_rate(ctx),
        run_seconds=run_seconds(ctx),
        error_ratio=ended.failed / max(ended.runs, 1.0),
    )
    return replace(served, step=step)


def _with_period(ctx: DecisionContext, served: ServedLoad) -> ServedLoad:
    """Add this pass to the period. A complete period proves its lowest load per pod, and ends the open step."""
    runs_per_pod = mean_load(ctx) / max(ctx.serving_pods, ctx.target.replicas)
    old = served.period
    if old is None or ctx.now < old.since:
        return replace(served, period=GoodPeriod(ctx.now, runs_per_pod))
    completed_runs = old.completed_runs + ctx.amount(SignalName.REQUEST_RATE_60) * ctx.elapsed
    period = GoodPeriod(old.since, min(old.lowest_runs_per_pod, runs_per_pod), completed_runs)
    age = ctx.now - period.since
    if age < _period_seconds(ctx) or (completed_runs < PERIOD_RUNS and age < RECENT_SECONDS):
        return replace(served, period=period)
    served = replace(served, period=GoodPeriod(ctx.now, runs_per_pod), step=None)
    if period.lowest_runs_per_pod <= DEFAULT_MEAN_RUNS or not served.run_seconds:
        served = replace(served, run_seconds=run_seconds(ctx))
    elif run_seconds(ctx) > EARNING_SLOWDOWN * served.run_seconds:
        return replace(served, may_step=False)
    return replace(
        served,
        runs_per_pod=max(served.runs_per_pod, period.lowest_runs_per_pod),
        total_runs=max(served.total_runs, period.lowest_runs_per_pod * ctx.serving_pods),
        may_step=True,
    )


def _period_seconds(ctx: DecisionContext) -> float:
    return PERIOD_WINDOWS * ctx.policy.window_seconds + run_seconds(ctx)


def _has_new_miss(ctx: DecisionContext) -> bool:
    """Return whether a signal is above its objective, and the load per pod may be the cause."""
    return any(miss.seen_at == ctx.now and not _is_usual(ctx, miss) for miss in ctx.state.misses)


def _is_usual(ctx: DecisionContext, miss: Miss) -> bool:
    """Return whether a miss is no reason to keep pods, because more did not help or nothing can be tried."""
    objective = miss.measured.objective
    if objective is Objective.MEMORY:  # `crowding` keeps the pods that memory needs
        return not misses.was_killed(ctx)
    is_old = ctx.now - miss.changed_at >= RECENT_SECONDS and ctx.state.experiment.attempt is None
    return is_old or experiment.is_futile(ctx, objective)


def _harm(ctx: DecisionContext, step: ScaleInStep) -> Harm | None:
    """Return the first sign that clients suffer from a step."""
    # When a burst ends, completions fall and its last runs are the slowest. Full pods would exceed the served load.
    if ctx.knowledge is Knowledge.KNOWN and _replicas_for_served_load(ctx, ctx.state.served) <= ctx.serving_pods:
        return None
    signs = (
        (scrapes.wait_hurts(ctx), Harm.SCRAPES),
        (_completes_fewer(ctx, step), Harm.COMPLETIONS),
        (_fails_more(ctx, step), Harm.ERRORS),
        (_is_slower(ctx, step), Harm.SLOWER),
        (_misses_since(ctx, step), Harm.MISS),
    )
    return next((harm for shows, harm in signs if shows), None)


def _completes_fewer(ctx: DecisionContext, step: ScaleInStep) -> bool:
    rate = ctx.value(SignalName.REQUEST_RATE_120)
    noise = sqrt(max(step.runs_per_second, 0.0) * (1 / 120 + 1 / 300))
    return rate is not None and rate < step.runs_per_second - COMPLETION_SIGMAS * noise


def _fails_more(ctx: DecisionContext, step: ScaleInStep) -> bool:
    runs = misses.run_rate(ctx) * ctx.policy.window_seconds
    usual_failures = max(step.error_ratio * runs, 0.0)
    failures = ctx.amount(SignalName.ERROR_RATIO) * runs
    return misses.was_killed(ctx) or failures > usual_failures + 3.0 * sqrt(usual_failures) + EXTRA_FAILURES


def _is_slower(ctx: DecisionContext, step: ScaleInStep) -> bool:
    piles_up = mean_load(ctx) > PILE_UP * step.load + NOISE_SIGMAS * sqrt(max(step.load, 0.0))
    return piles_up or (step.run_seconds > 0 and is_slower_than(ctx, step.run_seconds))


def _misses_since(ctx: DecisionContext, step: ScaleInStep) -> bool:
    miss = misses.find(ctx, Objective.LATENCY)
    return miss is not None and miss.since >= step.at and not _is_usual(ctx, miss)
