"""Sizing below any ceiling: the service keeps the pods for the trusted runs, and one pod's worth of it tries more.

With a shared queue, one pod, the scout, takes new runs first, up to the next step. Without one, the load balancer fills
all pods alike, so the service runs with one pod fewer instead. If its calls are seen, a mistake shows soon, so all
its pods may be somewhat fuller.
"""

from __future__ import annotations

from math import ceil, sqrt

from agentscaler.core.estimators.concurrency.capacity import (
    EXTRA_RUNS,
    STEP,
    Source,
    ceiling,
    ceilings,
    is_paused,
    known,
    trusted_runs,
)
from agentscaler.core.estimators.concurrency.cohorts import applied_horizon
from agentscaler.core.estimators.concurrency.proof import is_doubtful
from agentscaler.core.estimators.memory.fit import fit_with_outlier
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.sizing.proposal import replicas_for

LONG_STEP, LONG_HORIZON_SECONDS = 2.5, 160
"""From this horizon on, the scout tries this multiple of a proven concurrency, because each step takes so long."""
SEPARATE_STEP = 1.3
"""Without a shared queue, the missing pod may make the others fuller by this factor."""
GROWTH, MIN_ADDED = 2, 4
"""Pods that only a lack of proof requires grow by this factor or this number, and then have to become ready."""


def scout_runs(ctx: DecisionContext, workers: int | None) -> int | None:
    """Return the concurrency that the scout should try, or None if there is nothing to gain."""
    capacity, replicas = ctx.state.capacity, ctx.policy.replicas
    if not capacity.counted or is_paused(capacity, ctx.now) or 1 < replicas.min >= ctx.current.replicas:
        return None
    trusted = trusted_runs(ctx)
    # Slow probes can have other causes than runs, so they stop the scout only if run times agree.
    is_doubted = is_doubtful(capacity.proof, capacity.proven_concurrency)
    tested = {Source.CURVE} if is_doubted else {Source.CURVE, Source.PROBES}
    tested |= set() if capacity.knee.is_certain else {Source.CALLS}
    direct = (each.runs for each in ceilings(capacity) if each.source not in tested)
    step = ceil(STEP * trusted) if capacity.ceiling else _next_step(trusted)
    is_proven = capacity.proven_concurrency >= trusted and not capacity.ceiling and not is_doubted
    if is_proven and applied_horizon(ctx) >= LONG_HORIZON_SECONDS:
        step = ceil(LONG_STEP * trusted)
    fits = fit_with_outlier(ctx)  # the scout needs the reserve for a large run like any other pod
    runs = min(step, workers or 0, ctx.policy.workers.usual_max, step if fits is None else fits, *direct)
    return runs if runs > trusted else None


def trusted_replicas(ctx: DecisionContext, turnover: float) -> int:
    """Return the replicas that keep the load of the last minute within the trusted runs, if no ceiling does that.

    This need has no longer memory, so the pods that a burst added for lack of proof leave with it. `turnover` is
    the share of runs that end before a new pod is ready.
    """
    if not ctx.state.capacity.counted or ceiling(ctx):
        return 1
    trusted, current, ready = trusted_runs(ctx), ctx.current.replicas, ctx.serving_pods
    load = max(min(each.lasting, each.load) if each.jumped else each.lasting for each in ctx.state.work)
    need = replicas_for(load, trusted)
    if not _has_scout(ctx):
        fewest = 1 if ctx.state.capacity.knee.runs else need - 1
        need = max(fewest, replicas_for(load, SEPARATE_STEP * trusted)) if _may_try(ctx) else need
    else:  # as for the workers, scale-in leaves twice the headroom of scale-out, so that noise moves no pods
        spare = min(turnover * sqrt(load), load / 4)
        need = max(replicas_for(load + spare, trusted), min(replicas_for(load + 2 * spare, trusted), current))
    forecast = replicas_for(ctx.state.work[-1].lasting, _next_step(trusted))
    return min(max(need, forecast), max(GROWTH * ready, ready + MIN_ADDED, current))


def retests_ceiling(ctx: DecisionContext) -> bool:
    """Return whether pods should exceed a ceiling that no evidence has confirmed since the last release."""
    capacity = ctx.state.capacity
    is_inherited = capacity.mixed_until > 0 and capacity.pause is None and not capacity.knee.is_certain
    return is_inherited and bool(capacity.ceiling or capacity.knee.ceiling)


def _has_scout(ctx: DecisionContext) -> bool:
    """Return whether gates send runs to a scout. They send none in a service that may keep state in memory."""
    # Gates have a scout since the version in which they began to count probes.
    if ctx.value(SignalName.PEER_LINKS) is None or ctx.value(SignalName.PROBE_RATE) is None:
        return False
    return ctx.serving_pods <= 1 or ctx.value(SignalName.SHARED_RUN_RATE) != 0


def _may_try(ctx: DecisionContext) -> bool:
    """Return whether most of the trusted runs are proven, and nothing speaks against more."""
    capacity = ctx.state.capacity
    runs, source = known(capacity, ctx.policy.workers, ctx.applied_workers)
    if capacity.knee.runs:
        shown, is_doubted = float(capacity.knee.runs), capacity.knee.is_suspected
    else:
        shown, is_doubted = capacity.proven_concurrency, is_doubtful(capacity.proof, capacity.proven_concurrency)
    return shown >= runs / 2 and not (is_doubted or source is Source.CURVE or is_paused(capacity, ctx.now))


def _next_step(runs: int) -> int:
    return ceil(STEP * runs) + min(EXTRA_RUNS, runs // 4)
