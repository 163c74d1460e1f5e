"""A bottleneck that all pods share, such as a database. It slows every pod alike, so the curve cannot show it.

The rule: while a backlog lasts, added pods have to complete more runs before more are added. If they do not, and the
concurrency costs throughput, it is limited to the runs that make progress, and the gates queue the rest. By Little's
law, those are the runs that end per second times their usual duration. The limit therefore rises as the bottleneck
eases. It is a trial too: a provider that is merely slow looks the same until throughput falls with the concurrency.
"""

from __future__ import annotations

from math import ceil, sqrt
from statistics import fmean

from agentscaler.core.estimators import curve, provider
from agentscaler.core.estimators.capacity import ceiling, suspected_ceilings, trusted_runs, worker_cap
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import NOISE_SIGMAS, SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.state import Backlog, Work
from agentscaler.core.model.values import replace

FAILING_SHARE = 0.05
"""Runs time out if this share of them fails in addition to the usual errors."""
DOUBLE, GROWTH, MARGIN = 2.0, 1.5, 1.25
"""A backlog begins at the first multiple of the load that the arrivals usually cause, and pods may grow by that factor
before they have to complete more runs. Growth by the second factor has to change the successful runs per second by the
third. The third is also the headroom of the limit."""
MAX_SLOWDOWN = 10.0
"""A provider that slows down gradually looks like a bottleneck. Until runs time out, pods are therefore added for runs
that take up to this multiple of their usual time."""
TRIAL_SLOWDOWN = 3.0
"""If runs take this multiple of their usual time, pods are tried before the workers fill, up to this multiple of the
pods that the runs would otherwise get."""
HOLD_SECONDS, DOUBT_SECONDS = 300.0, 600.0
"""Time until the operator adds pods again after they did not help, and for which it keeps a limit that is not seen to
help."""
QUEUE_PER_POD = 100
"""The default size of a gate's queue."""


def learn_backlog(ctx: DecisionContext) -> Backlog | None:
    """Compare the throughput of the service with that of fewer pods and runs."""
    old, work = ctx.state.backlog, ctx.work
    is_void = provider.is_failing(ctx) or ctx.current.replicas != ctx.live.replicas or _overloads_pods(ctx)
    is_void = is_void or (old is not None and ctx.now < old.at)
    if old is not None and old.limit > 0:
        return _lifted(ctx, old) if is_void else _follow(ctx, old)
    if work is None or is_void:
        return None
    if old is None:
        errors = ctx.state.ended.failed / max(ctx.state.ended.runs, 1.0)
        begun = Backlog(ctx.now, work.load, errors, usual_seconds=_usual(ctx), usual_pods=ctx.state.work[0].pods)
        return begun if _is_slow(ctx, work) and _hurts(ctx, work, begun) else None
    return _compare(ctx, work, replace(old, workers=0)) if _hurts(ctx, work, old) or _is_slow(ctx, work) else None


def is_shared(ctx: DecisionContext) -> bool:
    """Return whether more pods were seen to complete no more runs."""
    return ctx.state.backlog is not None and ctx.state.backlog.is_shared


def replica_cap(ctx: DecisionContext) -> int | None:
    """Return the most replicas that the backlog justifies, or None if it sets no limit."""
    backlog, work = ctx.state.backlog, ctx.work
    if backlog is None or work is None:
        return None
    workers, doubled = max(backlog.workers or ctx.applied_workers, 1), ceil(DOUBLE * backlog.pods)
    if backlog.limit > 0:
        # Pods also provide the queue. One that clients do not outlast wastes the workers on runs that time out.
        outlasted = backlog.usual_goodput * backlog.patience_seconds or doubled * QUEUE_PER_POD
        for_queue = min(ceil(MARGIN * work.load / QUEUE_PER_POD), int(outlasted / QUEUE_PER_POD))
        for_runs = backlog.limit / min(trusted_runs(ctx), workers)
        kept = min(ctx.current.replicas, ceil(MARGIN * for_runs))  # so that the noise of the limit moves no pods
        return max(ceil(for_runs), kept, for_queue) if backlog.is_shared else None
    if backlog.workers and backlog.usual_seconds:
        return ctx.current.replicas  # the pods still report the workers of a limit that has just become needless
    # A provider that is merely slow needs the pods that admit all runs.
    usual_runs, each = _arrivals(ctx, work) * backlog.usual_seconds, min(workers, _own_ceiling(ctx) or workers) / MARGIN
    if backlog.pods <= 0:
        for_arrivals = DOUBLE * max(usual_runs / trusted_runs(ctx), backlog.usual_pods)
        return max(ceil(max(for_arrivals, work.ahead / each, work.load / each)), ctx.current.replicas)
    admitting = min(min(work.load, MAX_SLOWDOWN * usual_runs) / each, DOUBLE * doubled)
    tried = ceil(backlog.pods) if backlog.is_shared else max(doubled, ctx.current.replicas)
    return tried if _is_failing(ctx, backlog) else max(tried, ceil(admitting))


def trial_replicas(ctx: DecisionContext) -> int:
    """Return the replicas to try while runs pile up inside the agent, or 0.

    An agent can lose capacity without a new image. Its runs would time out before they filled all workers, and pods
    that are all far too full tell the curve nothing. The added pods either end the backlog or show that it is shared.
    """
    backlog, work = ctx.state.backlog, ctx.work
    if backlog is None or work is None or backlog.is_shared or backlog.workers or _own_ceiling(ctx) or not work.certain:
        return 0
    usual_runs = _arrivals(ctx, work) * backlog.usual_seconds
    if not 0 < TRIAL_SLOWDOWN * usual_runs < work.running or work.load < ctx.state.work[0].load:
        return 0
    # Whatever its capacity, a pod completes one run at a time. If pods complete fewer, runs hang for another reason.
    working = min(backlog.pods, backlog.goodput * backlog.usual_seconds)
    return ceil(min(DOUBLE * max(working, backlog.usual_pods), TRIAL_SLOWDOWN * work.running / trusted_runs(ctx)))


def worker_share(ctx: DecisionContext) -> int | None:
    """Return a pod's share of the limit, or the earlier workers if the limit has just ended; otherwise None."""
    backlog, work = ctx.state.backlog, ctx.work
    if backlog is None or backlog.workers <= 0:
        return None
    if backlog.limit <= 0:
        return backlog.workers
    # Terminating pods count, because they still start the runs in their queues.
    return ctx.current.workers if work is None else min(ceil(backlog.limit / max(work.pods, 1.0)), backlog.workers)


def _compare(ctx: DecisionContext, work: Work, old: Backlog) -> Backlog:
    """Return the backlog after comparing its throughput with the last measurement."""
    window, age, goodput = ctx.observation.rate_seconds, ctx.now - old.at, _goodput(ctx, old)
    pods = min(fmean(each.pods for each in ctx.state.work), ctx.target.replicas)  # terminating pods report too
    before = ctx.amount(SignalName.REQUEST_RATE_600)
    # A burst or a relapse, unlike a slower dependency, can be compared with the time before it.
    is_overload = ctx.state.ended.usual_seconds is not None or _is_below(ctx, GROWTH * before, _arrivals(ctx, work))
    if old.pods <= 0 and not old.usual_goodput and is_overload:
        old = replace(old, usual_goodput=before * (1.0 - old.usual_errors))
    measured = replace(old, at=ctx.now, pods=pods, running=_mean_running(ctx), goodput=goodput, is_shared=False)
    may_limit = _may_limit(ctx, old) and _is_certain(ctx) and not _is_lopsided(work)
    if may_limit and _has_collapsed(ctx, work, old):
        return _limited(ctx, work, replace(measured, is_shared=True), old.usual_goodput)
    if min(old.pods, old.running) <= 0:  # the rates still include the time before the backlog
        return measured if age >= window else old
    if goodput > max(MARGIN, sqrt(min(measured.running / old.running, pods / old.pods))) * old.goodput:
        return measured
    limited = _limited(ctx, work, replace(measured, is_shared=old.is_shared), old.goodput)
    should_limit = may_limit and _wastes_runs(ctx, old)
    if old.is_shared:
        falls = not _is_failing(ctx, old) and _is_below(ctx, MARGIN * goodput, old.goodput)
        return limited if should_limit else measured if falls or age >= HOLD_SECONDS else old
    if _is_lopsided(work):
        return measured
    has_grown, replicas = work.pods >= GROWTH * old.pods, ctx.policy.replicas
    if not has_grown and work.pods < replicas.max and replicas.mode is Mode.AUTO:
        return replace(old, at=ctx.now)  # the added pods are not serving yet
    # Pods that help show it only slowly while runs time out, so a small gain gets more time.
    gains = goodput > old.goodput and _is_failing(ctx, old)
    wait = HOLD_SECONDS if gains else window + ctx.amount(SignalName.SERVICE_TIME)
    if age < wait or not _is_certain(ctx) or not _hurts(ctx, work, old):
        return old
    if has_grown:
        return measured if _may_have_shrunk(ctx) else replace(old, at=ctx.now, is_shared=True)
    return limited if should_limit and _own_ceiling(ctx) is None else old


def _has_collapsed(ctx: DecisionContext, work: Work, backlog: Backlog) -> bool:
    """Return whether a burst has lowered the throughput, although no pod gets more arrivals than before it."""
    before, pods, goodput = backlog.usual_goodput, min(each.pods for each in ctx.state.work), _goodput(ctx, backlog)
    return (
        _is_below(ctx, MARGIN * goodput, before)
        # After a change to longer runs, hardly any run ends for a while, and then ever more do.
        and before / DOUBLE**2 < goodput <= MARGIN * backlog.goodput
        and ctx.now - backlog.at >= ctx.observation.rate_seconds / 2
        and pods >= backlog.usual_pods * max(_arrivals(ctx, work) / before, GROWTH)
        and work.queued < work.running / DOUBLE  # otherwise long runs may only keep short ones from starting
    )


def _wastes_runs(ctx: DecisionContext, backlog: Backlog) -> bool:
    """Return whether timeouts have cost throughput as concurrency grew, or are so many that a trial risks little."""
    has_grown = _mean_running(ctx) >= GROWTH * backlog.running
    if has_grown and _is_below(ctx, MARGIN * _goodput(ctx, backlog), backlog.goodput):
        return _is_failing(ctx, backlog)
    added_errors = ctx.amount(SignalName.ERROR_RATIO) - backlog.usual_errors
    return ctx.now - backlog.at >= HOLD_SECONDS and added_errors > 1.0 - 1.0 / GROWTH


def _limited(ctx: DecisionContext, work: Work, backlog: Backlog, goodput: float) -> Backlog:
    limit, patience = max(MARGIN * goodput * backlog.usual_seconds, 1.0), _patience(ctx, work, backlog)
    return replace(backlog, limit=limit, workers=ctx.applied_workers, usual_goodput=goodput, patience_seconds=patience)


def _follow(ctx: DecisionContext, old: Backlog) -> Backlog:
    """Return the backlog with a limit that follows the throughput, or without one if it is needless or harmful."""
    work, ending, goodput = ctx.work, ctx.amount(SignalName.REQUEST_RATE_60), _goodput(ctx, old)
    undone = replace(_lifted(ctx, old), usual_seconds=0.0)
    if ctx.now - old.at >= DOUBT_SECONDS:
        return undone
    if work is None or not _is_certain(ctx):
        return old
    if max(fmean(each.load for each in ctx.state.work), work.load) <= old.limit or not _may_limit(ctx, old):
        return _lifted(ctx, old)
    falls = DOUBLE * work.running < old.running and _is_below(ctx, DOUBLE * goodput, old.goodput)
    has_applied = max(each.running for each in ctx.state.work) < GROWTH * old.limit
    if falls or (has_applied and _is_below(ctx, DOUBLE * ending, _mean_running(ctx) / old.usual_seconds)):
        return undone
    helps = not _is_failing(ctx, old) or _is_below(ctx, MARGIN * old.goodput, goodput)
    return replace(
        old,
        at=ctx.now if helps else old.at,
        # Failed runs count too. Otherwise runs that time out after a long queue would lower the limit again and again.
        limit=max(MARGIN * max(ending, old.usual_goodput) * old.usual_seconds, 1.0),
        patience_seconds=old.patience_seconds or _patience(ctx, work, old),
    )


def _lifted(ctx: DecisionContext, old: Backlog) -> Backlog:
    return replace(old, at=ctx.now, is_shared=False, limit=0.0, usual_goodput=0.0)


def _may_limit(ctx: DecisionContext, backlog: Backlog) -> bool:
    """Return whether a limit can be computed, and whether pods apply and undo it at once."""
    is_live = ctx.policy.workers.mode is Mode.AUTO and ctx.live.workers is not None and not ctx.target.restart_delivery
    return is_live and backlog.usual_seconds > 0


def _is_certain(ctx: DecisionContext) -> bool:
    return ctx.knowledge is Knowledge.KNOWN and not provider.is_unobservable(ctx)


def _own_ceiling(ctx: DecisionContext) -> int | None:
    """Return the ceiling, unless only open calls show one. A shared database closes calls too."""
    return worker_cap(ctx) and ceiling(ctx)


def _overloads_pods(ctx: DecisionContext) -> bool:
    """Return whether pods are far above their own ceiling. They then waste their work on runs that time out."""
    work, most = ctx.work, _own_ceiling(ctx) or min(suspected_ceilings(ctx.state.capacity), default=None)
    return work is not None and most is not None and work.running > (DOUBLE * most + 1) * work.pods


def _may_have_shrunk(ctx: DecisionContext) -> bool:
    """Return whether the first runs of the added pods suggest a new ceiling. A shared bottleneck slows those too.

    Timeouts waste so much work that twice the pods may complete no more runs, although each pod is the bottleneck.
    """
    capacity = ctx.state.capacity
    return curve.is_likely_below(capacity.curve, capacity.proven_concurrency / DOUBLE)


def _is_lopsided(work: Work) -> bool:
    """Return whether the backlog is mostly in one pod, such as the one that was overloaded first."""
    return work.busiest - NOISE_SIGMAS * sqrt(work.busiest) > DOUBLE * work.running / max(work.pods, 1.0)


def _is_slow(ctx: DecisionContext, work: Work) -> bool:
    usual = _arrivals(ctx, work) * _usual(ctx)
    return usual > 0 and work.load > DOUBLE * usual + NOISE_SIGMAS * sqrt(usual)


def _hurts(ctx: DecisionContext, work: Work, backlog: Backlog) -> bool:
    """Return whether the load grows, runs queue for too long, or timeouts keep the load from growing."""
    first = ctx.state.work[0]
    growing = work.load - first.load > NOISE_SIGMAS * sqrt(work.load + first.load)
    return work.load >= backlog.load and (work.surge or growing or _is_failing(ctx, backlog))


def _is_failing(ctx: DecisionContext, backlog: Backlog) -> bool:
    return ctx.amount(SignalName.ERROR_RATIO) >= backlog.usual_errors + FAILING_SHARE


def _is_below(ctx: DecisionContext, rate: float, other: float) -> bool:
    """Return whether one rate of runs is below another by more than chance explains."""
    return rate + NOISE_SIGMAS * sqrt(max(other, 0.0) / ctx.observation.rate_seconds) < other


def _goodput(ctx: DecisionContext, backlog: Backlog) -> float:
    """Return the successful runs per second. The error ratio needs a rate with a window as long as its own."""
    longer = ctx.value(SignalName.REQUEST_RATE_120) if _is_failing(ctx, backlog) else None
    return (longer or ctx.amount(SignalName.REQUEST_RATE_60)) * max(1.0 - ctx.amount(SignalName.ERROR_RATIO), 0.0)


def _arrivals(ctx: DecisionContext, work: Work) -> float:
    first = ctx.state.work[0]
    return ctx.amount(SignalName.REQUEST_RATE_60) + max(work.load - first.load, 0.0) / max(work.at - first.at, 1.0)


def _mean_running(ctx: DecisionContext) -> float:
    return fmean(each.running for each in ctx.state.work)


def _usual(ctx: DecisionContext) -> float:
    """Return the mean run time, without the slow runs of a bottleneck that has just ended."""
    mean, held = ctx.amount(SignalName.SERVICE_TIME), ctx.state.ended.usual_seconds
    return mean if held is None else min(mean, held.value)


def _patience(ctx: DecisionContext, work: Work, backlog: Backlog) -> float:
    """Return how long clients stay (Little's law), or 0 unless runs time out."""
    arrivals = _arrivals(ctx, work)
    return work.load / arrivals if arrivals and _is_failing(ctx, backlog) else 0.0
