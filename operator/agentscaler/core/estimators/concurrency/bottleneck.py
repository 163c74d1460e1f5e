"""A bottleneck that all pods share, such as a database. It slows every pod alike, so the curve cannot show it.

The rule: while a backlog lasts, added pods have to complete more runs before more are added. If they do not, and the
concurrency costs throughput, it is limited to the runs that make progress, and the gates queue the rest. By Little's
law, those are the runs that end per second times their usual duration. The limit therefore rises as the bottleneck
eases. It has to prove itself too: a provider that is merely slow looks the same until throughput falls with the
concurrency.

    MEASURING -> ADDING_PODS <-> SHARED
    each of these -> LIMITING -> RESTORING -> ADDING_PODS

The backlog ends when runs are no longer slow and nothing hurts. Only a limit has to be lifted first.
"""

from __future__ import annotations

from enum import Enum, auto
from math import ceil, sqrt
from statistics import fmean

from agentscaler.core.estimators import provider
from agentscaler.core.estimators.concurrency import curve
from agentscaler.core.estimators.concurrency.capacity import ceiling, suspected_ceilings, trusted_runs, worker_cap
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import NOISE_SIGMAS, SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.state import Backlog, Work
from agentscaler.core.model.values import replace

BACKLOG_LOAD = 2.0
"""A backlog begins at this multiple of the load that the arrivals usually cause."""
FAILING_SHARE = 0.05
"""Runs time out if this share of them fails in addition to the usual errors."""
HOPELESS_SHARE = 1 / 3
"""If this share fails in addition, a limit risks little."""
POD_STEP = 2.0
"""Pods may grow by this factor before they have to complete more runs."""
TELLING_GROWTH = 1.5
"""Pods or concurrent runs have to grow by this factor before their effect on the throughput is judged."""
THROUGHPUT_CHANGE = 1.25
"""The successful runs per second have changed if they differ by this factor."""
BURST_ARRIVALS = 1.5
"""Arrivals at this multiple of their 10-minute rate are a burst."""
HEADROOM = 1.25
"""The limit, the workers and the queues have room for this multiple of their runs."""
MAX_SLOWDOWN = 10.0
"""A provider that slows down gradually looks like a bottleneck. Until runs time out, pods are therefore added for runs
that take up to this multiple of their usual time."""
PILE_UP_SLOWDOWN = 3.0
"""If runs take this multiple of their usual time, pods are added before the workers fill."""
PILE_UP_PODS = 3.0
"""Those pods are at most this multiple of the pods that the runs would otherwise get."""
MAX_COLLAPSE = 4.0
"""A throughput that has fallen by more than this factor suggests longer runs, and not an overloaded server."""
MAX_QUEUED_SHARE = 0.5
"""With more queued runs per running one, long runs may only keep short ones from starting."""
APPLIED_RUNS = 1.5
"""A limit has taken effect once the runs stay below this multiple of it."""
HARMFUL_FALL = 2.0
"""A limit is undone if the concurrency and the throughput both fall by this factor."""
LIMITED_SLOWDOWN = 2.0
"""It is also undone if runs still take this multiple of their usual time after it has taken effect."""
OVERLOADED_POD = 2.0
"""A pod with this multiple of its ceiling wastes its work on runs that time out."""
SHRUNK_CAPACITY = 0.5
"""A ceiling below this share of the proven concurrency means that pods have lost capacity."""
RETRY_SECONDS = 300.0
"""Time until the operator adds pods again after they did not help."""
SLOW_EFFECT_SECONDS = 300.0
"""Time that added pods get to show their effect while runs time out."""
DOUBT_SECONDS = 600.0
"""Time for which a limit stays although it is not seen to help."""
QUEUE_PER_POD = 100
"""The default size of a gate's queue."""


class Phase(Enum):
    """What the operator does about a backlog. It is derived from the stored fields."""

    MEASURING = auto()
    """The rates still include the time before the backlog, so there is no throughput to compare with."""
    ADDING_PODS = auto()
    """Pods may grow by one step, and then have to complete more runs."""
    SHARED = auto()
    """The added pods completed no more runs, so they are removed until the next attempt."""
    LIMITING = auto()
    """The concurrency of all pods together is limited."""
    RESTORING = auto()
    """The limit has ended in this pass, and the earlier workers return."""


def phase(backlog: Backlog) -> Phase:
    """Return the phase of a backlog."""
    if backlog.limit > 0:
        return Phase.LIMITING
    if backlog.workers:
        return Phase.RESTORING
    if backlog.pods <= 0:
        return Phase.MEASURING
    return Phase.SHARED if backlog.is_shared else Phase.ADDING_PODS


def learn_backlog(ctx: DecisionContext) -> Backlog | None:
    """Compare the throughput of the service with that of fewer pods and runs."""
    old, work = ctx.state.backlog, ctx.work
    is_void = provider.is_failing(ctx) or ctx.current.replicas != ctx.live.replicas or _overloads_pods(ctx)
    is_void = is_void or (old is not None and ctx.now < old.at)
    if old is not None and phase(old) is Phase.LIMITING:
        return _lifted(ctx, old) if is_void else _while_limiting(ctx, old)
    if work is None or is_void:
        return None
    if old is None:
        return _begun(ctx, work)
    return _advanced(ctx, work, replace(old, workers=0)) if _hurts(ctx, work, old) or _is_slow(ctx, work) else None


def is_shared(ctx: DecisionContext) -> bool:
    """Return whether more pods were seen to complete no more runs."""
    return ctx.state.backlog is not None and ctx.state.backlog.is_shared


def replica_cap(ctx: DecisionContext) -> int | None:
    """Return the most replicas that the backlog justifies, or None if it sets no limit."""
    backlog, work = ctx.state.backlog, ctx.work
    if backlog is None or work is None:
        return None
    workers, current = max(backlog.workers or ctx.applied_workers, 1), phase(backlog)
    if current is Phase.LIMITING:
        return _replicas_for_limit(ctx, work, backlog, workers) if backlog.is_shared else None
    if current is Phase.RESTORING and backlog.usual_seconds:
        return ctx.current.replicas  # the pods still report the workers of a limit that has just become needless
    # A provider that is merely slow needs the pods that admit all runs.
    usual_runs = _arrivals(ctx, work) * backlog.usual_seconds
    each = min(workers, _own_ceiling(ctx) or workers) / HEADROOM
    if current is Phase.MEASURING:
        for_arrivals = POD_STEP * max(usual_runs / trusted_runs(ctx), backlog.usual_pods)
        return max(ceil(max(for_arrivals, work.ahead / each, work.load / each)), ctx.current.replicas)
    stepped = ceil(POD_STEP * backlog.pods)
    admitting = min(min(work.load, MAX_SLOWDOWN * usual_runs) / each, POD_STEP * stepped)
    tried = ceil(backlog.pods) if current is Phase.SHARED else max(stepped, ctx.current.replicas)
    return tried if _is_failing(ctx, backlog) else max(tried, ceil(admitting))


def pile_up_replicas(ctx: DecisionContext) -> int:
    """Return the replicas to try while runs pile up inside the agent, or 0.

    An agent can lose capacity without a new image. Its runs would time out before they filled all workers, and pods
    that are all far too full tell the curve nothing. The added pods either end the backlog or show that it is shared.
    """
    backlog, work = ctx.state.backlog, ctx.work
    if backlog is None or work is None or backlog.is_shared or backlog.workers or _own_ceiling(ctx) or not work.certain:
        return 0
    usual_runs = _arrivals(ctx, work) * backlog.usual_seconds
    if not 0 < PILE_UP_SLOWDOWN * usual_runs < work.running or work.load < ctx.state.work[0].load:
        return 0
    # The arrivals are a mean over a minute, so they understate a load that began within it.
    if min(each.running for each in ctx.state.work) <= usual_runs:
        return 0
    # Whatever its capacity, a pod completes one run at a time. If pods complete fewer, runs hang for another reason.
    working = min(backlog.pods, backlog.goodput * backlog.usual_seconds)
    return ceil(min(POD_STEP * max(working, backlog.usual_pods), PILE_UP_PODS * work.running / trusted_runs(ctx)))


def worker_share(ctx: DecisionContext) -> int | None:
    """Return a pod's share of the limit, or the earlier workers if the limit has just ended; otherwise None."""
    backlog, work = ctx.state.backlog, ctx.work
    if backlog is None or backlog.workers <= 0:
        return None
    if phase(backlog) is Phase.RESTORING:
        return backlog.workers
    # Terminating pods count, because they still start the runs in their queues.
    return ctx.current.workers if work is None else min(ceil(backlog.limit / max(work.pods, 1.0)), backlog.workers)


def _replicas_for_limit(ctx: DecisionContext, work: Work, backlog: Backlog, workers: int) -> int:
    """Return the replicas that hold the runs within the limit, and queue the others."""
    # A queue that clients do not outlast wastes the workers on runs that time out.
    outlasted = backlog.usual_goodput * backlog.patience_seconds or ceil(POD_STEP * backlog.pods) * QUEUE_PER_POD
    for_queue = min(ceil(HEADROOM * work.load / QUEUE_PER_POD), int(outlasted / QUEUE_PER_POD))
    for_runs = backlog.limit / min(trusted_runs(ctx), workers)
    kept = min(ctx.current.replicas, ceil(HEADROOM * for_runs))  # so that the noise of the limit moves no pods
    return max(ceil(for_runs), kept, for_queue)


def _begun(ctx: DecisionContext, work: Work) -> Backlog | None:
    """Return a new backlog if runs are slow and that hurts."""
    errors = ctx.state.ended.failed / max(ctx.state.ended.runs, 1.0)
    begun = Backlog(ctx.now, work.load, errors, usual_seconds=_usual(ctx), usual_pods=ctx.state.work[0].pods)
    return begun if _is_slow(ctx, work) and _hurts(ctx, work, begun) else None


def _advanced(ctx: DecisionContext, work: Work, old: Backlog) -> Backlog:
    """Return a backlog without a limit after one more pass."""
    current = phase(old)
    if current is Phase.MEASURING:
        old = _with_usual_goodput(ctx, work, old)
    measured = _measured(ctx, old)
    if _may_start_limit(ctx, old) and _has_collapsed(ctx, work, old):
        return _limited(ctx, work, replace(measured, is_shared=True), old.usual_goodput)
    if current is Phase.MEASURING or old.running <= 0:  # earlier versions stored no runs
        return _while_measuring(ctx, old, measured)
    growth = min(measured.running / old.running, measured.pods / old.pods)
    if measured.goodput > max(THROUGHPUT_CHANGE, sqrt(growth)) * old.goodput:
        return measured  # more runs complete, so pods may grow by another step
    if current is Phase.SHARED:
        return _while_shared(ctx, work, old, measured)
    return _while_adding_pods(ctx, work, old, measured)


def _while_measuring(ctx: DecisionContext, old: Backlog, measured: Backlog) -> Backlog:
    """Take the first measurement once the rates cover only the backlog."""
    return measured if ctx.now - old.at >= ctx.observation.rate_seconds else old


def _while_adding_pods(ctx: DecisionContext, work: Work, old: Backlog, measured: Backlog) -> Backlog:
    """Conclude that the bottleneck is shared once the added pods have had their time. At the maximum, try a limit."""
    has_grown, replicas = work.pods >= TELLING_GROWTH * old.pods, ctx.policy.replicas
    if not has_grown and work.pods < replicas.max and replicas.mode is Mode.AUTO:
        return replace(old, at=ctx.now)  # the added pods are not serving yet
    # Pods that help show it only slowly while runs time out, so a small gain gets more time.
    gains = measured.goodput > old.goodput and _is_failing(ctx, old)
    wait = SLOW_EFFECT_SECONDS if gains else ctx.observation.rate_seconds + ctx.amount(SignalName.SERVICE_TIME)
    if ctx.now - old.at < wait or not _is_certain(ctx) or not _hurts(ctx, work, old):
        return old
    if has_grown:
        return measured if _may_have_shrunk(ctx) else replace(old, at=ctx.now, is_shared=True)
    should_limit = _wastes_runs(ctx, old) and _own_ceiling(ctx) is None
    return _limited(ctx, work, measured, old.goodput) if should_limit else old


def _while_shared(ctx: DecisionContext, work: Work, old: Backlog, measured: Backlog) -> Backlog:
    """Limit the concurrency if it wastes runs. Try pods again after a while, or if removing them cost throughput."""
    if _wastes_runs(ctx, old):
        return _limited(ctx, work, replace(measured, is_shared=True), old.goodput)
    falls = not _is_failing(ctx, old) and _is_clearly_less(ctx, measured.goodput, old.goodput)
    return measured if falls or ctx.now - old.at >= RETRY_SECONDS else old


def _while_limiting(ctx: DecisionContext, old: Backlog) -> Backlog:
    """Return the backlog with a limit that follows the throughput, or without one if it is needless or harmful."""
    work, ending, goodput = ctx.work, ctx.amount(SignalName.REQUEST_RATE_60), _goodput(ctx, old)
    undone = replace(_lifted(ctx, old), usual_seconds=0.0)
    if ctx.now - old.at >= DOUBT_SECONDS:
        return undone
    if work is None or not _is_certain(ctx):
        return old
    if max(fmean(each.load for each in ctx.state.work), work.load) <= old.limit or not _may_limit(ctx, old):
        return _lifted(ctx, old)
    # The throughput is a mean over the last minute. While the old runs time out, the present runs fall long before it
    # recovers, so they are averaged too.
    running = _mean_running(ctx)
    falls = HARMFUL_FALL * running < old.running and _is_below(ctx, HARMFUL_FALL * goodput, old.goodput)
    has_applied = max(each.running for each in ctx.state.work) < APPLIED_RUNS * old.limit
    if falls or (has_applied and _is_below(ctx, LIMITED_SLOWDOWN * ending, running / old.usual_seconds)):
        return undone
    helps = not _is_failing(ctx, old) or _is_clearly_less(ctx, old.goodput, goodput)
    return replace(
        old,
        at=ctx.now if helps else old.at,
        # Failed runs count too. Otherwise runs that time out after a long queue would lower the limit again and again.
        limit=max(HEADROOM * max(ending, old.usual_goodput) * old.usual_seconds, 1.0),
        patience_seconds=old.patience_seconds or _patience(ctx, work, old),
    )


def _with_usual_goodput(ctx: DecisionContext, work: Work, old: Backlog) -> Backlog:
    """Note the throughput before a burst or a relapse. A slower dependency cannot be compared with that time."""
    before = ctx.amount(SignalName.REQUEST_RATE_600)
    is_burst = _is_below(ctx, BURST_ARRIVALS * before, _arrivals(ctx, work))
    if old.usual_goodput or not (is_burst or ctx.state.ended.usual_seconds is not None):
        return old
    return replace(old, usual_goodput=before * (1.0 - old.usual_errors))


def _measured(ctx: DecisionContext, old: Backlog) -> Backlog:
    """Return the backlog with the present pods, runs and throughput as those to compare with."""
    pods = min(fmean(each.pods for each in ctx.state.work), ctx.target.replicas)  # terminating pods report too
    return replace(old, at=ctx.now, pods=pods, running=_mean_running(ctx), goodput=_goodput(ctx, old), is_shared=False)


def _has_collapsed(ctx: DecisionContext, work: Work, backlog: Backlog) -> bool:
    """Return whether a burst has lowered the throughput, although no pod gets more arrivals than before it."""
    before, pods, goodput = backlog.usual_goodput, min(each.pods for each in ctx.state.work), _goodput(ctx, backlog)
    return (
        _is_clearly_less(ctx, goodput, before)
        # After a change to longer runs, hardly any run ends for a while, and then ever more do.
        and before / MAX_COLLAPSE < goodput <= THROUGHPUT_CHANGE * backlog.goodput
        and ctx.now - backlog.at >= ctx.observation.rate_seconds / 2
        and pods >= backlog.usual_pods * max(_arrivals(ctx, work) / before, TELLING_GROWTH)
        and work.queued < MAX_QUEUED_SHARE * work.running
    )


def _wastes_runs(ctx: DecisionContext, backlog: Backlog) -> bool:
    """Return whether a limit may start because timeouts cost throughput as concurrency grew, or are very many."""
    if not _may_start_limit(ctx, backlog):
        return False
    has_grown = _mean_running(ctx) >= TELLING_GROWTH * backlog.running
    if has_grown and _is_clearly_less(ctx, _goodput(ctx, backlog), backlog.goodput):
        return _is_failing(ctx, backlog)
    added_errors = ctx.amount(SignalName.ERROR_RATIO) - backlog.usual_errors
    return ctx.now - backlog.at >= SLOW_EFFECT_SECONDS and added_errors > HOPELESS_SHARE


def _limited(ctx: DecisionContext, work: Work, backlog: Backlog, goodput: float) -> Backlog:
    limit, patience = max(HEADROOM * goodput * backlog.usual_seconds, 1.0), _patience(ctx, work, backlog)
    return replace(backlog, limit=limit, workers=ctx.applied_workers, usual_goodput=goodput, patience_seconds=patience)


def _lifted(ctx: DecisionContext, old: Backlog) -> Backlog:
    return replace(old, at=ctx.now, is_shared=False, limit=0.0, usual_goodput=0.0)


def _may_limit(ctx: DecisionContext, backlog: Backlog) -> bool:
    """Return whether a limit can be computed, and whether pods apply and undo it at once."""
    is_live = ctx.policy.workers.mode is Mode.AUTO and ctx.live.workers is not None and not ctx.target.restart_delivery
    return is_live and backlog.usual_seconds > 0


def _may_start_limit(ctx: DecisionContext, backlog: Backlog) -> bool:
    return _may_limit(ctx, backlog) and _is_certain(ctx)


def _is_certain(ctx: DecisionContext) -> bool:
    return ctx.knowledge is Knowledge.KNOWN and not provider.is_unobservable(ctx)


def _own_ceiling(ctx: DecisionContext) -> int | None:
    """Return the ceiling, unless only open calls show one. A shared database closes calls too."""
    return worker_cap(ctx) and ceiling(ctx)


def _overloads_pods(ctx: DecisionContext) -> bool:
    """Return whether pods are far above their own ceiling. They then waste their work on runs that time out.

    The onset of a shared bottleneck can raise the suspicion of a ceiling, and runs that all outlast the horizon never
    remove it. A suspicion therefore counts only once runs fail, and does not end a limit.
    """
    work, most, backlog = ctx.work, _own_ceiling(ctx), ctx.state.backlog
    if not most and ctx.amount(SignalName.ERROR_RATIO) >= FAILING_SHARE and not (backlog and backlog.limit):
        most = min(suspected_ceilings(ctx.state.capacity), default=None)
    return work is not None and most is not None and work.running > (OVERLOADED_POD * most + 1) * work.pods


def _may_have_shrunk(ctx: DecisionContext) -> bool:
    """Return whether the first runs of the added pods suggest a new ceiling. A shared bottleneck slows those too.

    Timeouts waste so much work that twice the pods may complete no more runs, although each pod is the bottleneck.
    """
    capacity = ctx.state.capacity
    return curve.is_likely_below(capacity.curve, SHRUNK_CAPACITY * capacity.proven_concurrency)


def _is_slow(ctx: DecisionContext, work: Work) -> bool:
    usual = _arrivals(ctx, work) * _usual(ctx)
    return usual > 0 and work.load > BACKLOG_LOAD * usual + NOISE_SIGMAS * sqrt(usual)


def _hurts(ctx: DecisionContext, work: Work, backlog: Backlog) -> bool:
    """Return whether the load grows, runs queue for too long, or timeouts keep the load from growing."""
    first = ctx.state.work[0]
    growing = work.load - first.load > NOISE_SIGMAS * sqrt(work.load + first.load)
    return work.load >= backlog.load and (work.surge or growing or _is_failing(ctx, backlog))


def _is_failing(ctx: DecisionContext, backlog: Backlog) -> bool:
    return ctx.amount(SignalName.ERROR_RATIO) >= backlog.usual_errors + FAILING_SHARE


def _is_clearly_less(ctx: DecisionContext, goodput: float, other: float) -> bool:
    return _is_below(ctx, THROUGHPUT_CHANGE * goodput, other)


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
