"""How much concurrency a pod can serve, learned from what pods have been seen to deliver.

Invariant: pods are only packed one step beyond the concurrency at which runs have been seen to keep their speed.

Each measurement is compared with the baseline run time. If runs are as fast as usual, their concurrency is proven. If
they are slow, or the latency objective is missed, `trials.py` finds out whether more pods help. The limits that a trial
finds are retested from time to time, because the agent may have changed or the trial may have been misled.
"""

from __future__ import annotations

from math import ceil, log, sqrt
from statistics import fmean

from agentscaler.core.estimators import provider, trials
from agentscaler.core.estimators.trials import FIRST_RETEST_SECONDS, LARGE_TRIAL, SLOW
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.measurement import SCRAPES_PER_RATE, Measurement
from agentscaler.core.model.observation import RATE_SECONDS, SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.state import LASTING_SECONDS, RECENT_SECONDS, Capacity, ControllerState, Lateness
from agentscaler.core.model.values import replace

CONSOLIDATION_STEP = 1.3
"""Factor by which scale-in may raise the concurrency of a pod beyond what is proven. A larger step consolidates sooner,
but overloads a pod with an unknown ceiling more before that is noticed."""
LIGHT_LOAD = 0.8
"""Below this share of the proven concurrency, run time does not depend on load, so the baseline follows it."""
MAX_DISPERSION = 25.0
"""One measurement counts for at most this multiple of the expected variance, so that a recovery is not taken for it."""
RETEST_BACKOFF, MAX_RETEST_INTERVAL_SECONDS = 4.0, 86400.0
"""Each retest that confirms the limits multiplies the time until the next one, because a retest slows runs down."""
RETEST_WORKERS, RETEST_EXTRA_WORKERS = 1.5, 3
"""A retest allows this multiple of the ceiling plus this many workers, so that the mean concurrency can exceed the
ceiling despite headroom. The gate queues the rest, which bounds the slowdown."""


def learn_capacity(ctx: DecisionContext) -> ControllerState:
    """Extend the current measurement, and draw conclusions from it once it is conclusive."""
    capacity, sample = _schedule_retest(ctx, _expire(ctx, _note_image(ctx))), _sample(ctx)
    if capacity.trial is not None and trials.is_abandoned(ctx, capacity.trial):
        capacity = trials.abandon(ctx, capacity)
    elif capacity.trial is not None and not trials.has_settled(ctx, capacity.trial):
        capacity, sample = trials.note_readiness(ctx, capacity), None
    capacity = capacity if capacity.baseline_seconds else _first_impression(ctx, capacity, sample)
    if sample is None:
        return replace(ctx.state, capacity=capacity, measurement=None)
    measured = ctx.state.measurement.extended(sample, ctx.elapsed) if ctx.state.measurement else sample
    capacity, judged = _note_dispersion(ctx, _mature(ctx, capacity), measured), None
    usual = capacity.baseline_seconds or (
        ctx.amount(SignalName.SERVICE_TIME) if capacity.doubtful else measured.run_seconds
    )
    if trials.is_long_enough(measured, usual):
        trial = capacity.trial
        judged = trials.judge(ctx, capacity, trial, measured) if trial else _judge(ctx, capacity, measured)
    if judged is None:
        return replace(ctx.state, capacity=capacity, measurement=measured)
    state = replace(ctx.state, capacity=judged, measurement=None)
    if judged.ceiling is not None and capacity.trial is not None and judged.ceiling != capacity.ceiling:
        # Runs were late because capacity was misjudged, which is no reason for more headroom.
        return replace(state, learned=replace(state.learned, lateness=Lateness()))
    return state


def worker_cap(ctx: DecisionContext) -> int | None:
    """Return the most workers that the concurrency ceiling allows now, or None if there is no ceiling."""
    ceiling = ctx.state.capacity.ceiling
    if ceiling is None or not ctx.state.capacity.retesting:
        return ceiling
    return ceil(RETEST_WORKERS * max(ceiling, ctx.state.capacity.proven_concurrency)) + RETEST_EXTRA_WORKERS


def latency_concurrency(ctx: DecisionContext) -> float | None:
    """Return the concurrency per pod that the latency objective allows now, or None if it sets no limit."""
    capacity = ctx.state.capacity
    return None if capacity.retesting or ctx.policy.objectives.latency is None else capacity.latency_concurrency


def consolidation_floor(ctx: DecisionContext) -> int:
    """Return the fewest replicas that scale-in may leave before the next measurement."""
    capacity = ctx.state.capacity
    replicas = min(ctx.current.replicas, ctx.serving_pods)  # other pods serve nothing yet
    if ctx.work is None or ctx.policy.replicas.mode is not Mode.AUTO or ctx.value(SignalName.REQUEST_RATE_600) == 0:
        return 0  # nothing can be measured, or the steps would never be taken
    running, proven = fmean(each.running for each in ctx.state.work), max(capacity.proven_concurrency, 1.0)
    # Throughput is the steadier measure of load: a lucky scrape must not allow two steps at once.
    if capacity.baseline_seconds:
        served = ctx.amount(SignalName.REQUEST_RATE_60) * capacity.baseline_seconds
        running = max(served, min(running, SLOW * max(ctx.work.running, served)))
    scaled_in_at = max((change.at for change in ctx.state.changes if change.amount < 0), default=0.0)
    if capacity.verified_at > scaled_in_at:
        return min(ceil(running / (CONSOLIDATION_STEP * proven)), replicas - 1)
    return min(ceil(running / proven), replicas)


def _sample(ctx: DecisionContext) -> Measurement | None:
    """Return the last minute as a measurement, or None if it says nothing about the pods' capacity."""
    throughput, work = ctx.value(SignalName.REQUEST_RATE_60), ctx.state.work
    trusted = ctx.known_for_seconds >= ctx.observation.rate_seconds and not ctx.is_load_unknown
    # Means over all pods say nothing while some get no traffic.
    uneven = ctx.state.routing.uneven and ctx.state.capacity.trial is None
    if not trusted or uneven or provider.is_failing(ctx) or not _covers_rate_window(ctx):
        return None
    if ctx.knowledge is not Knowledge.KNOWN or throughput is None:
        return ctx.state.measurement  # a pod that is starting or terminating is not scraped for a moment
    # The rate covers a minute, so the gauges are averaged over the same minute.
    minute = [each for each in work if work[-1].at - each.at < RATE_SECONDS]
    first = minute[0] if len(minute) > 1 else work[0]
    error_ratio = min(ctx.amount(SignalName.ERROR_RATIO), 1.0)
    succeeded = throughput * (1.0 - error_ratio) * RATE_SECONDS
    certain = max(succeeded - sqrt(succeeded), 0.0) / RATE_SECONDS  # the best of several samples is partly luck
    return Measurement(
        started_at=ctx.now - RATE_SECONDS,
        seconds=RATE_SECONDS,
        pods=fmean(each.pods for each in minute),
        running=fmean(each.running for each in minute),
        queued=fmean(each.queued for each in minute),
        throughput=throughput,
        growth=(work[-1].running - first.running) / max(work[-1].at - first.at, 1.0),
        error_ratio=error_ratio,
        latency_seconds=ctx.amount(SignalName.LATENCY),
        busiest=fmean(each.busiest for each in minute),
        rate_seconds=ctx.observation.rate_seconds,
        peak_pod_goodput=certain / max(*(each.pods for each in minute), 1.0),
        sample_seconds=(work[-1].at - work[0].at) / (len(work) - 1) if len(work) > 1 else _expected_spacing(ctx),
    )


def _covers_rate_window(ctx: DecisionContext) -> bool:
    """Return whether the recorded load reaches as far back as the rates. The end of an outage discards it."""
    work = ctx.state.work
    return bool(work) and work[-1].at - work[0].at + max(_expected_spacing(ctx), ctx.elapsed) >= RATE_SECONDS


def _expected_spacing(ctx: DecisionContext) -> float:
    """Return the longest usual time between two samples of the load. Each needs a new scrape and a decision."""
    return max(ctx.policy.interval_seconds, ctx.observation.rate_seconds / SCRAPES_PER_RATE)


def _first_impression(ctx: DecisionContext, capacity: Capacity, sample: Measurement | None) -> Capacity:
    """Trust the concurrency that a service is found with, unless it is overloaded before it has a baseline."""
    work = ctx.work
    flooded = work is not None and work.surge and 2 * work.queued > work.running
    if capacity.doubtful or flooded or (sample is not None and sample.error_ratio >= trials.FAILING_SHARE):
        return replace(capacity, doubtful=True, proven_concurrency=0.0)
    if sample is None:
        return capacity
    # Short runs give a baseline at once, before a rising load can inflate it. The mean of the ended ones is more
    # precise than the sample, unless the agent's metrics do not count the same runs.
    seconds, ended, noise = sample.run_seconds, ctx.amount(SignalName.SERVICE_TIME), sample.noise(capacity.dispersion)
    usable = trials.TURNOVERS * ended < RATE_SECONDS and seconds / noise < ended < seconds * noise
    proven = capacity.proven_concurrency or sample.concurrency
    return replace(capacity, proven_concurrency=proven, baseline_seconds=ended if usable else 0.0)


def _mature(ctx: DecisionContext, capacity: Capacity) -> Capacity:
    """Let the baseline of a new service rise, but only as fast as long runs that end for the first time explain."""
    ended, baseline = ctx.amount(SignalName.SERVICE_TIME), capacity.baseline_seconds
    young = ctx.amount(SignalName.REQUEST_RATE_600) * SLOW < ctx.amount(SignalName.REQUEST_RATE_60)
    if not young or capacity.trial is not None or ended <= baseline:
        return capacity
    rise = ctx.elapsed * ended * (1.0 + ctx.duration_variance) / ctx.known_for_seconds**2
    return replace(capacity, baseline_seconds=min(ended, baseline * (1.0 + rise)))


def _note_dispersion(ctx: DecisionContext, capacity: Capacity, measured: Measurement) -> Capacity:
    """Learn how much bursts and uneven runs scatter the measurements."""
    mean = ctx.value(SignalName.SERVICE_TIME)
    if capacity.trial is not None or not mean:
        return capacity
    seen, usual = capacity.dispersion, min(capacity.baseline_seconds, mean)
    if 0 < measured.run_seconds < usual:  # only low values count, because saturation cannot cause them
        seen = log(measured.run_seconds / usual) ** 2 / measured.variance
    seen = min(max(seen, ctx.duration_variance), MAX_DISPERSION)
    return replace(
        capacity, dispersion=capacity.dispersion + (seen - capacity.dispersion) * ctx.elapsed / RECENT_SECONDS
    )


def _judge(ctx: DecisionContext, capacity: Capacity, measured: Measurement) -> Capacity | None:
    """Compare a measurement with the baseline. Return None if more samples are needed."""
    if not measured.running or not measured.throughput:
        return capacity
    if not capacity.baseline_seconds:
        # A light load has so few runs in flight that chance can make them look fast. The ended runs correct that.
        ended = min(
            ctx.amount(SignalName.SERVICE_TIME), measured.run_seconds * measured.noise(capacity.dispersion) ** 2
        )
        first = replace(capacity, baseline_seconds=max(measured.run_seconds, ended), doubtful=False)
        return (trials.begin(ctx, first, measured) or first) if capacity.doubtful else _prove(ctx, first, measured)
    slowdown, noise = measured.run_seconds / capacity.baseline_seconds, measured.noise(capacity.dispersion)
    overdue, missed = trials.is_overdue(measured, capacity), trials.misses_latency(ctx, measured)
    # In a retest the slowdown is expected, so less evidence suffices.
    if slowdown >= SLOW * (sqrt(noise) if overdue or capacity.retesting else noise):
        return capacity if measured.is_draining else _respond_to_slowdown(ctx, capacity, measured)
    if missed and capacity.retesting and capacity.latency_concurrency is not None:
        return _end_retest(ctx, capacity)
    if missed and ctx.now >= capacity.latency_trial_at and (begun := trials.begin(ctx, capacity, measured)):
        return begun
    if slowdown < (SLOW if overdue else SLOW / noise):
        return _prove(ctx, capacity, measured)
    return capacity if overdue else None


def _respond_to_slowdown(ctx: DecisionContext, capacity: Capacity, measured: Measurement) -> Capacity | None:
    """Test for saturation, unless the slowdown is moderate and the pods have served this concurrency at full speed."""
    if capacity.retesting:
        ceiling = capacity.ceiling and max(
            capacity.ceiling, trials.ceiling_of(measured, capacity.baseline_seconds, 0.0)
        )
        return _end_retest(ctx, replace(capacity, ceiling=ceiling))
    # Pods that are full cannot show a higher concurrency: their excess is in the queue.
    backlog = trials.has_backlog(ctx, capacity, measured)
    if capacity.bottleneck is not None and not backlog:
        # The rest of the backlog would inflate the new baseline, which then hides saturation.
        if not trials.is_long_enough(measured, measured.run_seconds):
            return None
        return trials.accept(capacity, measured) if measured.growth >= 0 else capacity
    proven = max(capacity.proven_concurrency, 1.0) * (LIGHT_LOAD if backlog else 1.0)
    usual = capacity.usual_seconds or capacity.baseline_seconds
    if measured.concurrency <= proven:
        # The provider is the likely cause. But the agent may have changed, and a pod that saturates gradually must not
        # raise the baseline without end.
        if measured.run_seconds < LARGE_TRIAL * usual:
            return trials.accept(replace(capacity, usual_seconds=usual), measured)
        if ctx.amount(SignalName.SERVICE_TIME) < SLOW * usual:
            return capacity  # bursts can distort a measurement, so the runs that have ended must be slow too
    untested = replace(capacity, baseline_seconds=min(capacity.baseline_seconds, usual), usual_seconds=0.0)
    return (ctx.now >= capacity.trial_at and trials.begin(ctx, untested, measured)) or capacity


def _prove(ctx: DecisionContext, capacity: Capacity, measured: Measurement) -> Capacity:
    """Record that runs keep their speed at this concurrency, and drop the limits that this disproves."""
    baseline = _next_baseline(ctx, capacity, measured)
    proven, concurrency = capacity.proven_concurrency, measured.concurrency
    proven *= baseline / capacity.baseline_seconds  # what was proven is throughput: faster runs need fewer workers
    ceiling, allowed, usual = capacity.ceiling, capacity.latency_concurrency, capacity.usual_seconds or baseline
    return replace(
        capacity,
        baseline_seconds=baseline,
        usual_seconds=usual + (baseline - usual) * min(measured.seconds / LASTING_SECONDS, 1.0),
        proven_concurrency=max(proven, concurrency),
        verified_goodput=measured.pod_goodput,
        verified_at=measured.started_at,
        ceiling=None if ceiling and concurrency > CONSOLIDATION_STEP * ceiling else ceiling,
        latency_concurrency=None if allowed and concurrency > CONSOLIDATION_STEP * allowed else allowed,
        bottleneck=None,
        unreachable=capacity.unreachable
        and (trials.misses_latency(ctx, measured) or ctx.now < capacity.latency_trial_at),
    )


def _next_baseline(ctx: DecisionContext, capacity: Capacity, measured: Measurement) -> float:
    """Return the baseline after a measurement in which runs were not slow."""
    baseline = capacity.baseline_seconds
    if measured.is_filling:
        return baseline
    if measured.concurrency <= LIGHT_LOAD * capacity.proven_concurrency:
        baseline += (measured.run_seconds - baseline) * min(measured.seconds / RECENT_SECONDS / 2, 1.0)
    # The runs that ended in the last ten minutes have to confirm that runs are faster now.
    faster = max(measured.run_seconds, ctx.value(SignalName.SERVICE_TIME) or baseline)
    return faster if faster * sqrt(measured.noise(capacity.dispersion)) < baseline else baseline


def _note_image(ctx: DecisionContext) -> Capacity:
    """Keep the limits for a new image, which probably has them too, but retest them at once."""
    capacity, image = ctx.state.capacity, ctx.target.image
    if not image or image == capacity.image:
        return capacity
    if not capacity.image:
        return replace(capacity, image=image)
    return Capacity(
        image=image,
        baseline_seconds=capacity.baseline_seconds,
        ceiling=capacity.ceiling,
        latency_concurrency=capacity.latency_concurrency,
    )


def _expire(ctx: DecisionContext, capacity: Capacity) -> Capacity:
    """Drop results that only hold for a while. A bottleneck that cannot be confirmed must not block real load."""
    overruled = ctx.current.replicas != ctx.live.replicas
    if capacity.bottleneck and (
        overruled or (not capacity.trial and ctx.now > capacity.trial_at + trials.PAUSE_SECONDS)
    ):
        capacity = replace(capacity, bottleneck=None)
    if capacity.released and ctx.now - capacity.released.at > 2 * RECENT_SECONDS:
        capacity = replace(capacity, released=None)
    return capacity


def after_clock_jump(capacity: Capacity, now: float) -> Capacity:
    """Return what still holds after the clock moved backwards: the results, but none of the times."""
    capacity = replace(capacity, trial=None, released=None, retest_at=now + FIRST_RETEST_SECONDS)
    return replace(capacity, verified_at=0.0, trial_at=0.0, latency_trial_at=0.0)


def _schedule_retest(ctx: DecisionContext, capacity: Capacity) -> Capacity:
    """Start a retest when it is due. It ends by itself once no limit is left."""
    if capacity.ceiling is None and capacity.latency_concurrency is None:
        return replace(capacity, retesting=False) if capacity.retesting else capacity
    work, busy = ctx.work, capacity.retesting or capacity.trial is not None or capacity.bottleneck is not None
    if work is None or not work.certain or busy or ctx.target.rolling_out:
        return capacity
    due = ctx.now >= capacity.retest_at
    if work.surge:
        # At the maximum of pods only more workers can end a surge, so an unconfirmed ceiling does not wait its turn.
        due = ctx.target.ready_replicas >= ctx.policy.replicas.max and (due or not capacity.retest_interval)
    # Full pods were fast only because the gate queued the excess, so the steps start from the current concurrency.
    proven = min(capacity.proven_concurrency, fmean(each.running / max(each.pods, 1.0) for each in ctx.state.work))
    return replace(capacity, retesting=True, proven_concurrency=proven) if due else capacity


def _end_retest(ctx: DecisionContext, capacity: Capacity) -> Capacity:
    interval = min(RETEST_BACKOFF * (capacity.retest_interval or FIRST_RETEST_SECONDS), MAX_RETEST_INTERVAL_SECONDS)
    # The restored limits get time to work before a slowdown starts a trial.
    trial_at = ctx.now + ctx.state.learned.start_up_seconds + 3 * RATE_SECONDS
    return replace(
        capacity,
        retesting=False,
        retest_at=ctx.now + interval,
        retest_interval=interval,
        trial_at=trial_at,
        latency_trial_at=max(capacity.latency_trial_at, trial_at + ctx.policy.window_seconds),
    )
