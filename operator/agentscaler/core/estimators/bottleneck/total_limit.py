"""Would the service complete more runs if all pods together admitted fewer?

Some shared dependencies get less done when they are overloaded, as when a model server has to evict its cache. The
operator then sets a *limit* on the concurrent runs of all pods together, by lowering their workers. The gates queue the
other runs. `backlog` calls this module to start such a limit, to adjust it and to end it.

The *goodput* is the number of successful runs per second. The argument `backlog` is the stored record of the overload.
Its fields that start with `usual_` describe the service before the overload. Its `running` and `goodput` are the last
measurement during the overload, and its `at` is the time at which the operator began its current wait.

Invariant: a limit stays only if it helps. A provider that is merely slow can look like an overloaded dependency. A
limit then lowers the goodput, and is undone.

Example: runs usually take 10 s, and 4 pods completed 2 of them per second. With 8 pods and twice the runs in flight,
only 1 run per second succeeds, and the others time out. By Little's law (runs in flight = rate * duration), 2 * 10 = 20
runs made progress before. With headroom, the limit is 25 runs.

The limit starts two to four minutes after the overload, and takes about two minutes to rise again. It may not start if
the dependency loses most of its throughput, because that looks as if runs had become longer. It usually does not start
if a fixed number of clients each wait for their response. It follows from the usual run time, so it is too low if each
call to the dependency has also become slower.
"""

from __future__ import annotations

from statistics import fmean

from agentscaler.core.estimators.bottleneck.throughput import (
    SLOW_EFFECT_SECONDS,
    TESTABLE_GROWTH,
    THROUGHPUT_CHANGE,
    are_metrics_complete,
    arrival_rate,
    client_patience_seconds,
    current_goodput,
    is_below,
    is_clearly_less,
    mean_running,
    runs_time_out,
)
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.load import Backlog, Work
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.values import replace

HEADROOM = 1.25
"""The limit is this multiple of the runs that make progress, so that the throughput can rise as the bottleneck eases.
`bounds` leaves the same margin in the workers and the queues."""
HOPELESS_SHARE = 1 / 3
"""If this share of the runs fails in addition to the usual errors, a limit risks little and needs no other evidence."""
MAX_COLLAPSE = 4.0
"""A goodput that has fallen by more than this factor suggests longer runs, and not an overloaded server."""
MAX_QUEUED_SHARE = 0.5
"""With more queued runs per running one, a low goodput may only mean that long runs keep short ones from starting."""
APPLIED_LIMIT_FACTOR = 1.5
"""A limit has taken effect once the runs in flight stay below this multiple of it. They can remain above the limit
itself, because each pod's share is rounded up."""
HARMFUL_FALL = 2.0
"""A limit is undone if the concurrency and the goodput both fall by this factor. The runs then did make progress."""
LIMITED_SLOWDOWN = 2.0
"""A limit is also undone if runs still take this multiple of their usual time after it has taken effect. The
concurrency is then not what slows them."""
UNHELPFUL_LIMIT_SECONDS = 600.0
"""The time for which a limit stays although it is not seen to help. It is long, because the runs that were admitted
before the limit have to end first, and the rates follow later still."""


# When a limit starts


def may_start_limit(ctx: DecisionContext, backlog: Backlog) -> bool:
    """Return whether a limit is possible, and the metrics are complete enough to justify one."""
    return _may_limit(ctx, backlog) and are_metrics_complete(ctx)


def _may_limit(ctx: DecisionContext, backlog: Backlog) -> bool:
    """Return whether a limit can be computed, and whether the pods would apply and undo it without a restart."""
    sets_workers = ctx.policy.workers.mode is Mode.AUTO and ctx.live.workers is not None
    new_workers_need_restart = ctx.target.restart_delivery
    is_usual_run_time_known = backlog.usual_seconds > 0
    return sets_workers and not new_workers_need_restart and is_usual_run_time_known


def has_collapsed(ctx: DecisionContext, work: Work, backlog: Backlog) -> bool:
    """Return whether a burst has lowered the goodput, although no pod gets more arrivals than before the burst.

    The pods cannot be the cause then, so a limit need not wait for a test with more of them.

    For example, 4 pods completed 2 runs per second. A burst doubles the arrivals, and the service grows to 8 pods, so
    each pod gets as many arrivals as before. If the goodput still stays at 1 run per second, it has collapsed.
    """
    usual_goodput = backlog.usual_goodput
    goodput = current_goodput(ctx, backlog)
    if not is_clearly_less(ctx, goodput, usual_goodput):
        return False

    # A change to longer runs lowers the goodput too. In that case, hardly any run ends for a while, and then the
    # goodput keeps rising. A collapse is therefore a goodput that is neither near zero nor rising.
    is_not_near_zero = goodput > usual_goodput / MAX_COLLAPSE
    is_not_rising = goodput <= THROUGHPUT_CHANGE * backlog.goodput or not is_below(ctx, backlog.goodput, goodput)
    has_lasted = ctx.now - backlog.at >= ctx.observation.rate_seconds / 2
    if not (is_not_near_zero and is_not_rising and has_lasted):
        return False

    # The pods must have grown as much as the arrivals, and by enough to show an effect. The rates cover the last
    # minute, so the fewest pods of that minute count.
    fewest_pods = min(scrape.pods for scrape in ctx.state.work)
    arrival_growth = arrival_rate(ctx, work) / usual_goodput
    pods_kept_pace = fewest_pods >= backlog.usual_pods * max(arrival_growth, TESTABLE_GROWTH)
    is_queue_short = work.queued < MAX_QUEUED_SHARE * work.running
    return pods_kept_pace and is_queue_short


def concurrency_wastes_runs(ctx: DecisionContext, backlog: Backlog) -> bool:
    """Return whether a limit should start: timeouts cost goodput as the concurrency grew, or they are very many."""
    if not may_start_limit(ctx, backlog):
        return False

    concurrency_has_grown = mean_running(ctx) >= TESTABLE_GROWTH * backlog.running
    if concurrency_has_grown and is_clearly_less(ctx, current_goodput(ctx, backlog), backlog.goodput):
        # Runs that have merely become longer lower the goodput too. The work is wasted only if they time out.
        return runs_time_out(ctx, backlog)

    # Nothing shows that fewer runs did better. A limit is still worth trying if more pods have had their time, and a
    # third of the runs fail anyway.
    has_waited = ctx.now - backlog.at >= SLOW_EFFECT_SECONDS
    added_error_ratio = ctx.failed_share - backlog.usual_errors
    return has_waited and added_error_ratio > HOPELESS_SHARE


def with_limit(ctx: DecisionContext, work: Work, backlog: Backlog, goodput: float) -> Backlog:
    """Start a limit for a goodput that a lower concurrency has achieved, and remember the workers to restore."""
    return replace(
        backlog,
        limit=_limit_for(goodput, backlog),
        workers=ctx.applied_workers,
        usual_goodput=goodput,
        patience_seconds=client_patience_seconds(ctx, work, backlog),
    )


def _limit_for(runs_per_second: float, backlog: Backlog) -> float:
    """Return the concurrent runs that a throughput needs at the usual run time (Little's law), with headroom."""
    return max(HEADROOM * runs_per_second * backlog.usual_seconds, 1.0)


# While a limit applies


def while_limiting(ctx: DecisionContext, backlog: Backlog) -> Backlog:
    """Return the backlog with a limit that follows the throughput, or without one if it is needless or harmful."""
    if ctx.now - backlog.at >= UNHELPFUL_LIMIT_SECONDS:
        return _without_failed_limit(ctx, backlog)
    work = ctx.work
    if work is None or not are_metrics_complete(ctx):  # The limit cannot be judged, so it stays until it expires.
        return backlog

    mean_load = fmean(scrape.load for scrape in ctx.state.work)
    # The limit must be above both loads, so that one low scrape does not end it.
    is_needless = max(mean_load, work.load) <= backlog.limit
    if is_needless or not _may_limit(ctx, backlog):
        return without_limit(ctx, backlog)

    goodput = current_goodput(ctx, backlog)
    if _limit_has_failed(ctx, backlog, goodput):
        return _without_failed_limit(ctx, backlog)

    # The limit helps if the timeouts have stopped, or if the goodput is clearly higher than when it started. The wait
    # for `UNHELPFUL_LIMIT_SECONDS` then starts again.
    is_helping = not runs_time_out(ctx, backlog) or is_clearly_less(ctx, backlog.goodput, goodput)
    # The limit is recomputed from all runs that end, including the failed ones. Runs that time out after a long queue
    # lower the goodput. A limit that was computed from the goodput would then fall again and again. For the
    # same reason, it never falls below its first value, which came from `usual_goodput`.
    completion_rate = ctx.amount(SignalName.REQUEST_RATE_60)
    return replace(
        backlog,
        at=ctx.now if is_helping else backlog.at,
        limit=_limit_for(max(completion_rate, backlog.usual_goodput), backlog),
        patience_seconds=backlog.patience_seconds or client_patience_seconds(ctx, work, backlog),
    )


def _limit_has_failed(ctx: DecisionContext, backlog: Backlog, goodput: float) -> bool:
    """Return whether the limit has cost goodput, or has taken effect without making the runs fast again."""
    # The goodput is a mean over the last minute, so the runs in flight are averaged too. When the old runs time out,
    # their current number falls long before the goodput recovers, and a good limit would look harmful.
    running = mean_running(ctx)
    concurrency_has_fallen = HARMFUL_FALL * running < backlog.running
    if concurrency_has_fallen and is_below(ctx, HARMFUL_FALL * goodput, backlog.goodput):
        return True

    has_taken_effect = max(scrape.running for scrape in ctx.state.work) < APPLIED_LIMIT_FACTOR * backlog.limit
    # By Little's law, this many runs would end per second if they took their usual time.
    rate_at_usual_speed = running / backlog.usual_seconds
    completion_rate = ctx.amount(SignalName.REQUEST_RATE_60)
    return has_taken_effect and is_below(ctx, LIMITED_SLOWDOWN * completion_rate, rate_at_usual_speed)


def without_limit(ctx: DecisionContext, backlog: Backlog) -> Backlog:
    """End the limit. The record keeps the workers from before the limit, so that `bounds` can restore them."""
    return replace(backlog, at=ctx.now, is_shared=False, limit=0.0, usual_goodput=0.0)


def _without_failed_limit(ctx: DecisionContext, backlog: Backlog) -> Backlog:
    """End the limit, and forget the usual run time that it was based on. This backlog can then start no other limit."""
    return replace(without_limit(ctx, backlog), usual_seconds=0.0)
