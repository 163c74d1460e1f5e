"""A bottleneck that all pods share, such as a database. It slows every pod alike, so the curve cannot show it.

The rule: while a backlog lasts, added pods have to complete more runs before more are added. If they do not, the
service returns to the pods that completed as many, and tries again later.
"""

from __future__ import annotations

from math import ceil, sqrt
from statistics import fmean

from agentscaler.core.estimators import provider
from agentscaler.core.estimators.capacity import trusted_runs
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import NOISE_SIGMAS, SignalName
from agentscaler.core.model.state import Backlog, Work
from agentscaler.core.model.values import replace

SLOWDOWN, FAILING_SHARE = 2.0, 0.05
"""A backlog begins when the load is this multiple of what the arrivals usually cause. It lasts while the load grows,
runs queue for too long, or this share of the runs fails in addition, because timeouts keep a backlog from growing."""
GROWTH, MIN_GROWTH, GAIN = 2.0, 1.5, 1.2
"""Pods may grow by the first factor before they have to complete more runs. Growth by the second factor has to raise
the successful runs per second by the third, and by at least the square root of the growth."""
HOLD_SECONDS = 300.0
"""Time until the operator adds pods again after they did not help."""


def learn_backlog(ctx: DecisionContext) -> Backlog | None:
    """Compare the throughput of the pods with that of fewer pods in the same backlog."""
    old, work, window = ctx.state.backlog, ctx.work, ctx.observation.rate_seconds
    if work is None or provider.is_failing(ctx) or ctx.current.replicas != ctx.live.replicas:
        return None
    if ctx.state.capacity.counted and work.running > (GROWTH * trusted_runs(ctx) + 1) * work.pods:
        return None  # the curve points at the pods, and overloaded pods waste their work on runs that time out
    pods = min(fmean(each.pods for each in ctx.state.work), ctx.target.replicas)  # terminating pods report too
    goodput = ctx.amount(SignalName.REQUEST_RATE_60) * max(1.0 - ctx.amount(SignalName.ERROR_RATIO), 0.0)
    if old is None or ctx.now < old.at:
        begun = Backlog(ctx.now, work.load, ctx.state.ended.failed / max(ctx.state.ended.runs, 1.0))
        return begun if _is_slow(ctx, work) and _lasts(ctx, work, begun) else None
    if not _lasts(ctx, work, old):
        return None
    age, measured = ctx.now - old.at, replace(old, at=ctx.now, pods=pods, goodput=goodput, is_shared=False)
    if old.is_shared:
        return measured if age >= HOLD_SECONDS else old
    if old.pods <= 0:  # the rates still include the time before the backlog
        return measured if age >= window else old
    if goodput > max(GAIN, sqrt(pods / old.pods)) * old.goodput or _is_lopsided(work):
        return measured
    if work.pods < MIN_GROWTH * old.pods:
        return replace(old, at=ctx.now)  # the added pods are not serving yet
    has_effect = age >= window + ctx.amount(SignalName.SERVICE_TIME) and work.certain
    return replace(old, at=ctx.now, is_shared=True) if has_effect else old


def is_shared(ctx: DecisionContext) -> bool:
    """Return whether more pods were seen to complete no more runs."""
    return ctx.state.backlog is not None and ctx.state.backlog.is_shared


def replica_cap(ctx: DecisionContext) -> int | None:
    """Return the most replicas that the backlog justifies, or None if it sets no limit."""
    backlog = ctx.state.backlog
    if backlog is None or backlog.pods <= 0:
        return None
    return ceil(backlog.pods) if backlog.is_shared else max(ceil(GROWTH * backlog.pods), ctx.current.replicas)


def _lasts(ctx: DecisionContext, work: Work, backlog: Backlog) -> bool:
    first = ctx.state.work[0]
    growing = work.load - first.load > NOISE_SIGMAS * sqrt(work.load + first.load)
    failing = ctx.amount(SignalName.ERROR_RATIO) >= backlog.usual_errors + FAILING_SHARE
    return work.load >= backlog.load and (work.surge or growing or failing)


def _is_lopsided(work: Work) -> bool:
    """Return whether the backlog is mostly in one pod, such as the one that was overloaded first."""
    return work.busiest - NOISE_SIGMAS * sqrt(work.busiest) > GROWTH * work.running / max(work.pods, 1.0)


def _is_slow(ctx: DecisionContext, work: Work) -> bool:
    first = ctx.state.work[0]
    arrivals = ctx.amount(SignalName.REQUEST_RATE_60) + max(work.load - first.load, 0.0) / max(work.at - first.at, 1.0)
    usual = arrivals * ctx.amount(SignalName.SERVICE_TIME)
    return usual > 0 and work.load > SLOWDOWN * usual + NOISE_SIGMAS * sqrt(usual)
