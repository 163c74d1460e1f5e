"""While runs are slow and pile up, do more pods raise the throughput? If not, do fewer concurrent runs?

If all pods wait for the same database, more pods only cost money. The metrics do not show where runs wait, so the
operator experiments. It stores a measurement of the pods, the runs and their throughput, changes something, and
compares.

The experiment lasts as long as the *backlog*. A backlog begins when runs are far slower than usual, and that *hurts*:
the load grows, runs queue for too long, or they time out. It ends when runs are no longer slow and nothing hurts.
Meanwhile it moves through these phases:

    MEASURING    -> ADDING_PODS  The rates cover only the backlog, so the first measurement is taken.
    ADDING_PODS  -> ADDING_PODS  The goodput has risen, so the pods may grow by another step.
    ADDING_PODS  -> SHARED       The added pods have not raised the goodput.
    SHARED       -> ADDING_PODS  It is time to try again, or the goodput has changed.
    any of these -> LIMITING     More concurrent runs have lowered the goodput, or very many runs time out.
    LIMITING     -> RESTORING    The limit is needless, harmful, or has not helped for a long time.
    RESTORING    -> ADDING_PODS  The earlier workers have returned.

`bottleneck` turns the phase into limits on replicas and workers. `throughput` defines the measurements.

Terms:

- The *load* is the running and queued runs of all pods together. `work` has it for the newest scrape, and
  `ctx.state.work` for each scrape of about the last minute, oldest first.
- The *goodput* is the number of successful runs per second. *Usual* means before the backlog.
- A *step* doubles the pods.
- The *limit* is the most runs that all pods together may admit. The operator applies it by lowering their workers.
- A *ceiling* is a number of runs above which one pod only gets slower, such as the size of its thread pool.
- A *pass* is one decision of the operator. The *rate window* is the time that the rates cover, usually a minute.
- In the code, `old` is the stored backlog, and `measured` is a copy with the current pods, runs and goodput. `at` is
  the time at which the current wait began.

Invariant: a limit stays only if it helps, and always ends through RESTORING, which gives the pods their workers back. A
provider that is merely slow can look like a bottleneck. A limit then lowers the throughput, and is undone.

Example: runs usually take 10 s, and 4 pods completed 2 of them per second at the first measurement. With 8 pods and
twice the runs in flight, only 1 run per second succeeds, and the others time out. By Little's law, 2 * 10 = 20 runs
made progress before. With headroom, the limit is 25 runs in all pods together, and the gates queue the rest.
"""

from __future__ import annotations

from enum import Enum, auto
from math import sqrt
from statistics import fmean

from agentscaler.core.estimators import provider
from agentscaler.core.estimators.concurrency import curve
from agentscaler.core.estimators.concurrency.capacity import suspected_ceilings
from agentscaler.core.estimators.concurrency.throughput import (
    FAILING_SHARE,
    THROUGHPUT_CHANGE,
    arrival_rate,
    client_patience_seconds,
    current_goodput,
    is_below,
    is_clearly_less,
    mean_running,
    own_ceiling,
    runs_time_out,
    usual_run_seconds,
)
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import NOISE_SIGMAS, SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.state import Backlog, Work
from agentscaler.core.model.values import replace

BACKLOG_LOAD = 2.0
"""Runs count as slow if the load is this multiple of what the arrivals usually cause, plus noise. A lower multiple
would restrict the scale-out for ordinary changes of the provider's speed."""
HOPELESS_SHARE = 1 / 3
"""If this share of the runs fails in addition to the usual errors, a limit risks little and needs no other evidence."""
TESTABLE_GROWTH = 1.5
"""Pods or concurrent runs have to grow by this factor before their effect is judged. The effect of less could hardly
exceed `THROUGHPUT_CHANGE`."""
BURST_ARRIVALS = 1.5
"""Arrivals at this multiple of their 10-minute rate are a burst, as opposed to steady arrivals whose runs got slow."""
HEADROOM = 1.25
"""The limit is this multiple of the runs that make progress, so that the throughput can rise as the bottleneck eases.
`bottleneck` leaves the same margin in the workers and the queues."""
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
OVERLOADED_POD = 2.0
"""A pod with this multiple of its own ceiling wastes its work on runs that time out."""
SHRUNK_CAPACITY = 0.5
"""Pods have lost capacity themselves if run times suggest a ceiling below this share of the concurrency at which they
earlier served runs at full speed."""
RETRY_SECONDS = 300.0
"""The time until pods are added again after they did not help. A shorter time would notice sooner that the bottleneck
is gone, and start more pods in vain."""
SLOW_EFFECT_SECONDS = 300.0
"""The time that added pods get to show their effect while runs time out. The goodput then recovers only slowly."""
UNHELPFUL_LIMIT_SECONDS = 600.0
"""The time for which a limit stays although it is not seen to help. It is long, because the runs that were admitted
before the limit have to end first, and the rates follow later still."""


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


def phase_of(backlog: Backlog) -> Phase:
    """Return the phase of a backlog."""
    if backlog.limit > 0:
        return Phase.LIMITING
    if backlog.workers:
        return Phase.RESTORING
    if backlog.pods <= 0:
        return Phase.MEASURING
    return Phase.SHARED if backlog.is_shared else Phase.ADDING_PODS


def learn_backlog(ctx: DecisionContext) -> Backlog | None:
    """Return the backlog after this pass, or None if there is none."""
    old = ctx.state.backlog
    work = ctx.work
    is_invalid = _is_experiment_invalid(ctx, old)

    if old is not None and phase_of(old) is Phase.LIMITING:
        return _without_limit(ctx, old) if is_invalid else _while_limiting(ctx, old)
    if work is None or is_invalid:
        return None
    if old is None:
        return _new_backlog(ctx, work)
    if _hurts(ctx, work, old) or _runs_are_slow(ctx, work):
        # RESTORING lasts for one pass, so the stored workers have returned by now.
        return _next_without_limit(ctx, work, replace(old, workers=0))
    return None


# When a backlog begins and ends


def _is_experiment_invalid(ctx: DecisionContext, backlog: Backlog | None) -> bool:
    """Return whether the slow runs have another known cause, or the stored measurement no longer applies."""
    user_changed_replicas = ctx.current.replicas != ctx.live.replicas
    clock_moved_backwards = backlog is not None and ctx.now < backlog.at
    return provider.is_failing(ctx) or user_changed_replicas or _pods_are_overloaded(ctx) or clock_moved_backwards


def _pods_are_overloaded(ctx: DecisionContext) -> bool:
    """Return whether pods are far above their own ceiling. They are then the bottleneck, and more of them are needed.

    A ceiling that is only suspected needs more care. When a shared bottleneck begins, run times can suggest a false
    ceiling. If runs then become too slow for pods to report their durations, nothing corrects that suspicion. It
    therefore counts only once runs fail, and never while a limit applies.
    """
    backlog = ctx.state.backlog
    is_limiting = backlog is not None and backlog.limit
    runs_fail = ctx.amount(SignalName.ERROR_RATIO) >= FAILING_SHARE

    pod_ceiling = own_ceiling(ctx)
    if not pod_ceiling and runs_fail and not is_limiting:
        pod_ceiling = min(suspected_ceilings(ctx.state.capacity), default=None)

    work = ctx.work
    if work is None or pod_ceiling is None:
        return False
    return work.running > (OVERLOADED_POD * pod_ceiling + 1) * work.pods


def _new_backlog(ctx: DecisionContext, work: Work) -> Backlog | None:
    """Return a new backlog if runs are slow and that hurts, else None. It records what was usual until now."""
    ended = ctx.state.ended
    backlog = Backlog(
        at=ctx.now,
        load=work.load,
        usual_errors=ended.failed / max(ended.runs, 1.0),
        usual_seconds=usual_run_seconds(ctx),
        usual_pods=ctx.state.work[0].pods,
    )
    return backlog if _runs_are_slow(ctx, work) and _hurts(ctx, work, backlog) else None


def _runs_are_slow(ctx: DecisionContext, work: Work) -> bool:
    """Return whether the load is far above what the arrivals would cause at the usual run time.

    For example, 2 arrivals per second and runs of 10 s usually give a load of 20. Runs count as slow above twice that
    plus two standard deviations: 2 * 20 + 2 * sqrt(20) = 49.
    """
    usual_load = arrival_rate(ctx, work) * usual_run_seconds(ctx)
    return usual_load > 0 and work.load > BACKLOG_LOAD * usual_load + NOISE_SIGMAS * sqrt(usual_load)


def _hurts(ctx: DecisionContext, work: Work, backlog: Backlog) -> bool:
    """Return whether the load grows, runs queue for too long, or only timeouts keep the load from growing.

    A load below the one at which the backlog began does not hurt.
    """
    # A load of n runs varies by sqrt(n) by chance, so the difference of two loads varies by the root of their sum.
    # `work.surge` means that the queue takes longer to drain than the queue-wait objective allows.
    oldest = ctx.state.work[0]
    is_growing = work.load - oldest.load > NOISE_SIGMAS * sqrt(work.load + oldest.load)
    return work.load >= backlog.load and (work.surge or is_growing or runs_time_out(ctx, backlog))


# The phases without a limit


def _next_without_limit(ctx: DecisionContext, work: Work, old: Backlog) -> Backlog:
    """Return the next state of a backlog in MEASURING, ADDING_PODS or SHARED."""
    phase = phase_of(old)
    if phase is Phase.MEASURING:
        old = _with_usual_goodput(ctx, work, old)
    measured = _with_new_measurement(ctx, old)

    if _may_start_limit(ctx, old) and _has_collapsed(ctx, work, old):
        return _with_limit(ctx, work, replace(measured, is_shared=True), old.usual_goodput)
    # A backlog that an earlier operator stored has no `running`, so it is measured again.
    if phase is Phase.MEASURING or old.running <= 0:
        rates_cover_only_backlog = ctx.now - old.at >= ctx.observation.rate_seconds
        return measured if rates_cover_only_backlog else old
    if _has_gained_goodput(old, measured):
        return measured  # Pods may grow by another step from here.
    if phase is Phase.SHARED:
        return _while_shared(ctx, work, old, measured)
    return _while_adding_pods(ctx, work, old, measured)


def _with_usual_goodput(ctx: DecisionContext, work: Work, old: Backlog) -> Backlog:
    """Record the goodput of the last 10 minutes as the usual one, if the service should still be able to reach it.

    That is so if a burst caused the backlog, or if a limit has ended recently. Otherwise a dependency has probably
    become slower, and its earlier goodput is nothing to compare with.
    """
    earlier_rate = ctx.amount(SignalName.REQUEST_RATE_600)
    is_burst = is_below(ctx, BURST_ARRIVALS * earlier_rate, arrival_rate(ctx, work))
    follows_recent_limit = ctx.state.ended.usual_seconds is not None
    if not old.usual_goodput and (is_burst or follows_recent_limit):
        return replace(old, usual_goodput=earlier_rate * (1.0 - old.usual_errors))
    return old


def _with_new_measurement(ctx: DecisionContext, old: Backlog) -> Backlog:
    """Return the backlog in ADDING_PODS, with the current pods, runs and goodput as those to compare with."""
    reporting_pods = fmean(scrape.pods for scrape in ctx.state.work)
    return replace(
        old,
        at=ctx.now,
        pods=min(reporting_pods, ctx.target.replicas),  # Terminating pods report too.
        running=mean_running(ctx),
        goodput=current_goodput(ctx, old),
        is_shared=False,
    )


def _has_gained_goodput(old: Backlog, measured: Backlog) -> bool:
    """Return whether the goodput has risen enough to justify another step.

    Twice the pods with twice the runs would ideally double the goodput, and a shared bottleneck would leave it as it
    is. The threshold is the geometric mean of the two, sqrt(2) = 1.41. It is never below `THROUGHPUT_CHANGE`.
    """
    growth = min(measured.running / old.running, measured.pods / old.pods)
    return measured.goodput > max(THROUGHPUT_CHANGE, sqrt(growth)) * old.goodput


def _while_adding_pods(ctx: DecisionContext, work: Work, old: Backlog, measured: Backlog) -> Backlog:
    """Wait for the effect of the added pods, and conclude that the bottleneck is shared if they have none.

    If no pod can be added, try a limit instead.
    """
    policy = ctx.policy.replicas
    pods_have_grown = work.pods >= TESTABLE_GROWTH * old.pods
    pods_can_grow = work.pods < policy.max and policy.mode is Mode.AUTO
    if not pods_have_grown and pods_can_grow:
        return replace(old, at=ctx.now)  # The wait begins only once the added pods serve.

    is_too_early = ctx.now - old.at < _seconds_until_effect(ctx, old, measured)
    if is_too_early or not _is_certain(ctx) or not _hurts(ctx, work, old):
        return old

    # The added pods have had their time and have not helped. The bottleneck is shared, unless each pod may have lost
    # capacity. In that case, a new measurement permits another step.
    if pods_have_grown:
        return measured if _pods_may_have_lost_capacity(ctx) else replace(old, at=ctx.now, is_shared=True)
    # No pod could be added, so a limit is the only remedy that is left.
    if _concurrency_wastes_runs(ctx, old) and own_ceiling(ctx) is None:
        return _with_limit(ctx, work, measured, old.goodput)
    return old


def _seconds_until_effect(ctx: DecisionContext, old: Backlog, measured: Backlog) -> float:
    """Return how long added pods get to raise the goodput: usually one run time and one rate window."""
    # While runs time out, even pods that help show it only slowly. Any gain at all then earns them more time.
    if measured.goodput > old.goodput and runs_time_out(ctx, old):
        return SLOW_EFFECT_SECONDS
    return ctx.observation.rate_seconds + ctx.amount(SignalName.SERVICE_TIME)


def _pods_may_have_lost_capacity(ctx: DecisionContext) -> bool:
    """Return whether run times suggest a new, much lower ceiling in each pod.

    Timeouts waste so much work that twice the pods may complete no more runs, although each pod is the bottleneck. The
    first runs in the added pods, which are still empty, tell the two cases apart. They are fast if each pod is the
    bottleneck, and `curve` then favors a low ceiling. A shared bottleneck would slow those runs too.
    """
    capacity = ctx.state.capacity
    return curve.is_likely_below(capacity.curve, SHRUNK_CAPACITY * capacity.proven_concurrency)


def _while_shared(ctx: DecisionContext, work: Work, old: Backlog, measured: Backlog) -> Backlog:
    """Limit the concurrency if it wastes runs. Try pods again after a while, or if removing them cost goodput."""
    if _concurrency_wastes_runs(ctx, old):
        return _with_limit(ctx, work, replace(measured, is_shared=True), old.goodput)
    removal_cost_goodput = not runs_time_out(ctx, old) and is_clearly_less(ctx, measured.goodput, old.goodput)
    is_retry_due = ctx.now - old.at >= RETRY_SECONDS
    return measured if removal_cost_goodput or is_retry_due else old


# The limit on the total concurrency


def _has_collapsed(ctx: DecisionContext, work: Work, backlog: Backlog) -> bool:
    """Return whether a burst has lowered the goodput, although no pod gets more arrivals than before the burst.

    The pods cannot be the cause then, so a limit need not wait for the experiment with more of them.

    For example, 4 pods completed 2 runs per second. A burst doubles the arrivals, and the service grows to 8 pods, so
    each pod gets as many arrivals as before. If the goodput still stays at 1 run per second, it has collapsed.
    """
    usual_goodput = backlog.usual_goodput
    goodput = current_goodput(ctx, backlog)
    if not is_clearly_less(ctx, goodput, usual_goodput):
        return False

    # A change to longer runs lowers the goodput too. In that case, hardly any run ends for a while, and then the
    # goodput keeps rising. A collapse is therefore a goodput that is neither near zero nor rising.
    is_low_and_steady = usual_goodput / MAX_COLLAPSE < goodput <= THROUGHPUT_CHANGE * backlog.goodput
    has_lasted = ctx.now - backlog.at >= ctx.observation.rate_seconds / 2
    if not (is_low_and_steady and has_lasted):
        return False

    fewest_pods = min(scrape.pods for scrape in ctx.state.work)
    arrival_growth = arrival_rate(ctx, work) / usual_goodput
    pods_kept_pace = fewest_pods >= backlog.usual_pods * max(arrival_growth, TESTABLE_GROWTH)
    return pods_kept_pace and work.queued < MAX_QUEUED_SHARE * work.running


def _concurrency_wastes_runs(ctx: DecisionContext, backlog: Backlog) -> bool:
    """Return whether a limit should start: timeouts cost goodput as the concurrency grew, or they are very many."""
    if not _may_start_limit(ctx, backlog):
        return False

    concurrency_has_grown = mean_running(ctx) >= TESTABLE_GROWTH * backlog.running
    if concurrency_has_grown and is_clearly_less(ctx, current_goodput(ctx, backlog), backlog.goodput):
        return runs_time_out(ctx, backlog)

    has_waited = ctx.now - backlog.at >= SLOW_EFFECT_SECONDS
    added_error_ratio = ctx.amount(SignalName.ERROR_RATIO) - backlog.usual_errors
    return has_waited and added_error_ratio > HOPELESS_SHARE


def _with_limit(ctx: DecisionContext, work: Work, backlog: Backlog, goodput: float) -> Backlog:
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


def _while_limiting(ctx: DecisionContext, old: Backlog) -> Backlog:
    """Return the backlog with a limit that follows the throughput, or without one if it is needless or harmful."""
    if ctx.now - old.at >= UNHELPFUL_LIMIT_SECONDS:
        return _without_failed_limit(ctx, old)
    work = ctx.work
    if work is None or not _is_certain(ctx):
        return old

    mean_load = fmean(scrape.load for scrape in ctx.state.work)
    is_needless = max(mean_load, work.load) <= old.limit
    if is_needless or not _may_limit(ctx, old):
        return _without_limit(ctx, old)

    goodput = current_goodput(ctx, old)
    if _limit_has_failed(ctx, old, goodput):
        return _without_failed_limit(ctx, old)

    # While the limit helps, `at` moves forward, so the limit does not expire after `UNHELPFUL_LIMIT_SECONDS`.
    is_helping = not runs_time_out(ctx, old) or is_clearly_less(ctx, old.goodput, goodput)
    # The limit is recomputed from all runs that end, including the failed ones. Runs that time out after a long queue
    # lower the goodput. A limit that was computed from the goodput would then fall again and again.
    completion_rate = ctx.amount(SignalName.REQUEST_RATE_60)
    return replace(
        old,
        at=ctx.now if is_helping else old.at,
        limit=_limit_for(max(completion_rate, old.usual_goodput), old),
        patience_seconds=old.patience_seconds or client_patience_seconds(ctx, work, old),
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


def _without_limit(ctx: DecisionContext, old: Backlog) -> Backlog:
    """End the limit. The backlog is then in RESTORING, because it still holds the earlier workers."""
    return replace(old, at=ctx.now, is_shared=False, limit=0.0, usual_goodput=0.0)


def _without_failed_limit(ctx: DecisionContext, old: Backlog) -> Backlog:
    """End the limit, and forget the usual run time that it was based on. This backlog can then start no other limit."""
    return replace(_without_limit(ctx, old), usual_seconds=0.0)


def _may_start_limit(ctx: DecisionContext, backlog: Backlog) -> bool:
    """Return whether a limit is possible, and the metrics are complete enough to justify one."""
    return _may_limit(ctx, backlog) and _is_certain(ctx)


def _may_limit(ctx: DecisionContext, backlog: Backlog) -> bool:
    """Return whether a limit can be computed, and whether the pods would apply and undo it without a restart."""
    # `restart_delivery` means that new settings reach the pods only through a restart.
    sets_workers = ctx.policy.workers.mode is Mode.AUTO and ctx.live.workers is not None
    return sets_workers and not ctx.target.restart_delivery and backlog.usual_seconds > 0


def _is_certain(ctx: DecisionContext) -> bool:
    """Return whether the whole load is known, and a provider outage would not go unnoticed."""
    return ctx.knowledge is Knowledge.KNOWN and not provider.is_unobservable(ctx)
