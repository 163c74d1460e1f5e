"""Trials: add pods to a slow service, and keep only the effect that they are seen to have.

A saturated pod, a slow provider and an overloaded database look alike: runs take longer, so more are in flight. Only an
experiment tells them apart, and the safe experiment is to add pods.

    runs get faster                        the pods were saturated: cap workers at their concurrency ceiling
    only latency falls                     runs were queueing: size the pods for lower concurrency
    only throughput rises                  the service is still overloaded: add pods again
    nothing changes, and a backlog stays   the pods share a bottleneck: stop adding them
    nothing changes                        runs have become slower: accept the new baseline and release the pods
"""

from __future__ import annotations

from math import ceil, inf, sqrt

from agentscaler.core.estimators import provider
from agentscaler.core.estimators.drain import cut_runs
from agentscaler.core.estimators.startup import late_pod
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.measurement import Measurement
from agentscaler.core.model.observation import NOISE_SIGMAS, RATE_SECONDS, SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.state import RECENT_SECONDS, Capacity, Sample, Trial
from agentscaler.core.model.values import replace

SLOW = 1.25
"""Runs are slow when they take this many times their baseline, beyond noise. A trial has to win back this factor."""
SMALL_TRIAL, LARGE_TRIAL, MIN_TRIAL = 1.5, 2.0, 1.2
"""Factors by which a trial multiplies the pods: the second if run time has at least doubled. If the maximum leaves less
than the third, the effect would be lost in noise, and there is no trial."""
MAX_TRIAL, ARRIVAL_SECONDS = 4.0, 35.0
"""A trial multiplies the pods by up to this factor if the runs that arrived in about this time need that many."""
UNPROVEN_GROWTH = 3.0
"""Factor by which load may multiply the pods during a trial while throughput has not risen. It protects a shared
database, and delays scale-out only if a provider becomes more than this many times slower."""
LATENCY_GAIN = 1.1
"""The smallest factor by which the latency quantile has to fall for added pods to count as helpful."""
MIN_RUNS, RATE_WINDOWS, TURNOVERS = 20, 1.25, 3.0
"""A measurement needs this many completed runs, and lasts this many rate windows and baseline run times at least."""
DECISIVE_SECONDS, MAX_SECONDS = 300.0, 1200.0
"""An ambiguous measurement is judged after the first time, and one with too few or too long runs after the second."""
REMAINING_LOAD = 0.25
"""A trial ends without a result if both concurrency and throughput fall below this share of their earlier values."""
MAX_HIDDEN_CAPACITY = 1.5
"""A pod is assumed to deliver at most this multiple of what it has been seen to deliver. A ceiling that is too high is
corrected by the next consolidation, but one that is too low costs pods until the next retest."""
SMALL_CEILING = 3
"""A ceiling up to this value is retested early, because an error of one can double the pods behind a plain Service."""
MIN_SHARE = 0.25
"""Pods with less than this part of the runs that their share of the load would cause are taken to get no traffic."""
UNEVEN_VARIANCE, BURST_GROWTH = 4.0, 0.2
"""Above this relative variance of durations, the runs in flight are mostly long ones from earlier bursts. A new burst
then makes runs look faster, if it adds this many runs in flight per completed run."""
FAILING_SHARE = 0.05
"""Share of failed runs from which a slow service counts as overloaded: timeouts hide the real run time."""
PAUSE_SECONDS, FIRST_RETEST_SECONDS, MAX_LATENCY_PAUSE_SECONDS = 300.0, 1800.0, 43200.0
"""Time until the next trial after a shared bottleneck or an abandoned trial, and until a result is first retested. The
pause between trials of an unreachable latency objective doubles from the second time to the third."""


def is_long_enough(measured: Measurement, baseline_seconds: float) -> bool:
    """Return whether a measurement covers enough time and runs to be judged."""
    seconds = max(RATE_WINDOWS * measured.rate_seconds, TURNOVERS * baseline_seconds)
    enough = measured.completed >= MIN_RUNS and measured.seconds >= seconds
    return enough or measured.seconds >= MAX_SECONDS


def is_overdue(measured: Measurement, capacity: Capacity) -> bool:
    """Return whether a measurement has to be judged although it is ambiguous."""
    return measured.seconds >= min(max(DECISIVE_SECONDS, 2 * TURNOVERS * capacity.baseline_seconds), MAX_SECONDS)


def misses_latency(ctx: DecisionContext, measured: Measurement) -> bool:
    """Return whether the latency objective was missed during a measurement and still is."""
    objective = ctx.policy.objectives.latency
    latency = min(measured.latency_seconds, ctx.amount(SignalName.LATENCY))
    return objective is not None and latency > objective.target_seconds


def has_backlog(ctx: DecisionContext, capacity: Capacity, measured: Measurement) -> bool:
    """Return whether the service could not keep up: slow runs failed, or runs queued for longer than the objective."""
    timeouts = measured.error_ratio >= FAILING_SHARE and _is_slow(measured, capacity)
    return timeouts or measured.queued > ctx.wait_target_seconds * measured.throughput


def begin(
    ctx: DecisionContext, capacity: Capacity, before: Measurement, previous: Trial | None = None
) -> Capacity | None:
    """Start a trial. Return None if pods cannot be added, or if the suspicion is too weak for pods that would stay."""
    failing = before.error_ratio >= FAILING_SHARE
    overloaded = failing or before.run_seconds >= LARGE_TRIAL * capacity.baseline_seconds
    if ctx.policy.state_in_memory and not (failing and _is_slow(before, capacity)):
        return None
    long_runs = ctx.amount(SignalName.SERVICE_TIME) > ctx.target.grace_seconds and cut_runs(ctx) >= 1
    if long_runs and not (overloaded or misses_latency(ctx, before)):
        return None  # runs outlast the grace period, so scale-in would take hours
    factor = LARGE_TRIAL if overloaded and capacity.bottleneck is None else SMALL_TRIAL
    best_goodput = max(previous.best_goodput if previous else 0.0, before.pod_goodput, before.peak_pod_goodput)
    factor = max(factor, min(_pods_for_arrivals(ctx, capacity, best_goodput) / max(before.pods, 1.0), MAX_TRIAL))
    trial = Trial(
        before,
        replicas=min(max(ceil(factor * round(before.pods, 1)), ctx.current.replicas), ctx.policy.replicas.max),
        started_at=ctx.now,
        replicas_before=previous.replicas_before if previous else ctx.current.replicas,
        unprovoked=_is_unprovoked(ctx, capacity, before, previous),
        best_goodput=best_goodput,
    )
    return replace(capacity, trial=trial, released=None) if can_add_pods(ctx, before.pods) else None


def can_add_pods(ctx: DecisionContext, pods: float) -> bool:
    """Return whether a trial could add enough pods to these."""
    policy, target = ctx.policy, ctx.target
    blocked = policy.paused_scale_out or target.conflict or target.rolling_out or ctx.is_stopped
    return policy.replicas.mode is Mode.AUTO and not blocked and policy.replicas.max >= MIN_TRIAL * pods


def is_abandoned(ctx: DecisionContext, trial: Trial) -> bool:
    """Return whether a trial cannot give a valid result any more."""
    waited = ctx.now - trial.started_at - ctx.state.learned.start_up_seconds
    overdue = waited > (3 * MAX_SECONDS if trial.ready_at else RECENT_SECONDS) or ctx.now < trial.started_at
    useless = _load_has_left(ctx, trial.before) or (ctx.state.routing.uneven and trial.workers is None)
    return (
        overdue
        or useless
        or provider.is_failing(ctx)
        or late_pod(ctx) is not None
        or not can_add_pods(ctx, trial.before.pods)
    )


def abandon(ctx: DecisionContext, capacity: Capacity) -> Capacity:
    """End a trial without a result."""
    at = ctx.now + (FIRST_RETEST_SECONDS if late_pod(ctx) else PAUSE_SECONDS)
    return replace(capacity, trial=None, trial_at=at, latency_trial_at=max(capacity.latency_trial_at, at))


def note_readiness(ctx: DecisionContext, capacity: Capacity) -> Capacity:
    """Record when the pods of a trial became ready. If a scaling policy slows them down, fewer have to do."""
    trial = capacity.trial
    if trial is None or trial.ready_at:
        return capacity
    slowed = ctx.now - trial.started_at > ctx.state.learned.start_up_seconds + PAUSE_SECONDS
    needed = MIN_TRIAL * trial.before.pods if slowed else min(trial.replicas, ctx.policy.replicas.max)
    return (
        replace(capacity, trial=replace(trial, ready_at=ctx.now)) if ctx.target.ready_replicas >= needed else capacity
    )


def has_settled(ctx: DecisionContext, trial: Trial) -> bool:
    """Return whether the signals cover only the time since the pods of a trial became ready."""
    window = max(ctx.policy.window_seconds if _missed_before(ctx, trial) else 0.0, ctx.observation.rate_seconds)
    turnover = min(ctx.state.capacity.baseline_seconds, RECENT_SECONDS)
    return bool(trial.ready_at) and ctx.now >= trial.ready_at + window + turnover


def replica_cap(ctx: DecisionContext, trial: Trial) -> int | None:
    """Return the most replicas during a trial, or None once throughput has risen."""
    if ctx.amount(SignalName.REQUEST_RATE_60) > MIN_TRIAL * trial.before.throughput:
        return None
    return max(trial.replicas, ceil(UNPROVEN_GROWTH * trial.before.pods), ctx.current.replicas)


def judge(ctx: DecisionContext, capacity: Capacity, trial: Trial, after: Measurement) -> Capacity | None:
    """Compare the service before and after a trial added pods. Return None if more samples are needed."""
    if after.is_draining:
        return capacity  # the backlog inside the old pods is still draining, so the measurement starts again
    after = after.without_busiest() if _has_straggler(after, capacity) else after
    before, noise, backlog = trial.before, after.noise(capacity.dispersion), has_backlog(ctx, capacity, after)
    speedup = before.run_seconds / after.run_seconds if after.run_seconds else 1.0
    if speedup < SLOW and _is_lopsided(after) and _is_slow(after, capacity):
        return _with_fewer_workers(ctx, capacity, trial, after)
    # Missing a ceiling overloads the service, so it takes more evidence to deny a speedup than to accept one.
    if SLOW / noise < speedup < SLOW * sqrt(noise) and not (is_overdue(after, capacity) or backlog):
        return None
    known_baseline, capacity = _exceeds_baseline(before, capacity), replace(capacity, trial=None)
    trial = replace(trial, best_goodput=max(trial.best_goodput, _hidden_goodput(capacity, before, after)))
    if speedup >= max(SLOW, noise) and _was_relieved(before, after):
        # Pods that deliver as much as before, or are still slow, may be saturated and have a lower ceiling still.
        delivered = max(before.pod_throughput, trial.best_goodput if known_baseline else 0.0)
        again = after.pod_throughput * MIN_TRIAL > delivered or _is_slow(after, capacity)
        capacity = replace(capacity, proven_concurrency=min(capacity.proven_concurrency, after.concurrency))
        # A provider that recovers looks the same. If the pods were the cause, consolidation provokes it again.
        load_rose = after.throughput > SMALL_TRIAL * max(before.throughput, capacity.verified_goodput * before.pods)
        if again or load_rose or not trial.unprovoked:
            capacity = _with_ceiling(ctx, capacity, trial, after)
    elif _needs_more_pods(ctx, capacity, before, after):
        capacity, again = replace(capacity, bottleneck=None), True
    elif backlog:
        return _with_bottleneck(ctx, capacity)
    elif _is_onset(before) and not known_baseline:
        # The baseline is from the first moments of an overload, so it cannot show that these pods have room.
        capacity, again = replace(capacity, baseline_seconds=after.run_seconds), True
    else:
        released = Sample(ctx.now, float(trial.replicas_before))
        capacity, again = replace(_without_effect(capacity, before, after), released=released), False
    if _missed_before(ctx, trial):
        capacity, helped = _judge_latency(ctx, capacity, before, after)
        again = again or (helped and misses_latency(ctx, after))
    return (again and begin(ctx, capacity, after, trial)) or capacity


def accept(capacity: Capacity, measured: Measurement) -> Capacity:
    """Take the run time of a measurement as the new baseline, because the pods do not cause it."""
    proven = max(capacity.proven_concurrency, measured.concurrency)
    return replace(capacity, baseline_seconds=measured.run_seconds, proven_concurrency=proven, bottleneck=None)


def ceiling_of(saturated: Measurement, baseline_seconds: float, best_goodput: float) -> int:
    """Return the runs that make progress in a saturated pod: its throughput times the baseline run time.

    Runs arrive at random, so a pod is slow before all of its capacity is in use. The less slow it is, the more of one
    slot is still idle.
    """
    idle = min(baseline_seconds / saturated.run_seconds, 1.0) if saturated.run_seconds else 1.0
    if saturated.error_ratio >= FAILING_SHARE:
        # Timeouts hide capacity: an agent may keep working on those runs, while pods without a backlog have room.
        idle = 1.0
    # Runs that timed out used up about half of their capacity.
    delivered = max((saturated.pod_goodput + saturated.pod_throughput) / 2, best_goodput)
    return max(round(delivered * baseline_seconds + idle + 0.1), 1)


def _pods_for_arrivals(ctx: DecisionContext, capacity: Capacity, best_goodput: float) -> float:
    """Return the pods that the arriving runs need, if each completes as many as a pod has been seen to complete."""
    recent = [each for each in ctx.state.work if ctx.scraped_at - each.at < ARRIVAL_SECONDS]
    if len(recent) < 2 or capacity.bottleneck is not None:
        return 0.0
    first, last, throughput = recent[0], recent[-1], ctx.amount(SignalName.REQUEST_RATE_60)
    growth = (last.running + last.queued - first.running - first.queued) / max(last.at - first.at, 1.0)
    goodput = throughput * (1.0 - min(ctx.amount(SignalName.ERROR_RATIO), 1.0)) / max(last.pods, 1.0)
    delivered = max(best_goodput, goodput, capacity.verified_goodput)
    return MIN_TRIAL * (throughput + growth) / delivered if delivered else 0.0


def _with_ceiling(ctx: DecisionContext, capacity: Capacity, trial: Trial, after: Measurement) -> Capacity:
    # A ceiling that is too low costs pods until the next retest, so both estimates of run time are generous.
    baseline = min(capacity.baseline_seconds, after.run_seconds * sqrt(after.noise(capacity.dispersion)))
    uncontended = after.run_seconds if _is_slow(after, capacity) else baseline
    ceiling = ceiling_of(trial.before, uncontended, max(trial.best_goodput, after.pod_goodput))
    if ceiling <= SMALL_CEILING and _is_new_burst(ctx, trial.before, after):
        return capacity  # a false ceiling this low would make every later burst wait
    retest_at = ctx.now + (PAUSE_SECONDS if ceiling <= SMALL_CEILING else FIRST_RETEST_SECONDS)
    return replace(
        capacity,
        baseline_seconds=baseline,
        ceiling=ceiling,
        retesting=False,
        bottleneck=None,
        retest_at=min(capacity.retest_at if capacity.ceiling else inf, retest_at),
        retest_interval=0.0,
        trial_at=ctx.now + PAUSE_SECONDS,
    )


def _hidden_goodput(capacity: Capacity, before: Measurement, after: Measurement) -> float:
    """Estimate what a pod delivers if the measurement before a trial could not show it. Otherwise return 0.

    That measurement only shows it if all pods were full all the time, and no runs timed out. Once the added pods keep
    up, a pod delivers at least their share of the load, and less than the share that overloaded the earlier pods.
    """
    partial = _exceeds_baseline(before, capacity) and _has_straggler(before, capacity)
    hidden = partial or _is_onset(before) or before.error_ratio >= FAILING_SHARE
    # A baseline that may include waiting cannot show that the pods keep up. Only faster runs can.
    limit = LARGE_TRIAL if _exceeds_baseline(before, capacity) else 1.0 / SLOW
    if not hidden or after.run_seconds >= limit * capacity.baseline_seconds:
        return 0.0
    low = max(before.pod_goodput, after.pod_throughput)
    high = after.throughput / (1.0 if partial else max(before.pods, 1.0))
    return min(sqrt(low * high), MAX_HIDDEN_CAPACITY * low)


def _with_bottleneck(ctx: DecisionContext, capacity: Capacity) -> Capacity:
    """Keep the pods that there are, since the first measurement may include the onset. A repeated trial is undone."""
    replicas = min(capacity.bottleneck or ctx.current.replicas, ctx.current.replicas)
    at = ctx.now + PAUSE_SECONDS * (2 if capacity.bottleneck else 1)
    return replace(capacity, bottleneck=replicas, trial_at=at, latency_trial_at=at)


def _without_effect(capacity: Capacity, before: Measurement, after: Measurement) -> Capacity:
    """Prove the concurrency before the trial, which lets its pods go, unless run time did depend on it a little."""
    if after.run_seconds > capacity.baseline_seconds:
        capacity = accept(capacity, after)
    proven = before.concurrency if before.run_seconds < SLOW * capacity.baseline_seconds else after.concurrency
    return replace(capacity, proven_concurrency=max(capacity.proven_concurrency, proven), bottleneck=None)


def _judge_latency(
    ctx: DecisionContext, capacity: Capacity, before: Measurement, after: Measurement
) -> tuple[Capacity, bool]:
    """Record whether the added pods lowered latency, and return that as well."""
    # A high quantile rests on few runs. An objective that is met now needs less evidence than a partial gain.
    chance = NOISE_SIGMAS / sqrt(max(min(before.completed, after.completed), 1.0))
    gain = max(LATENCY_GAIN, 1.0 + chance * (2 if misses_latency(ctx, after) else 1))
    if after.latency_seconds * gain < before.latency_seconds:
        # The objective was missed at the first concurrency, so the pods are sized between the two.
        between = sqrt(before.concurrency * after.concurrency)
        at = ctx.now + FIRST_RETEST_SECONDS
        return replace(capacity, latency_concurrency=between, unreachable=False, latency_pause=0.0, retest_at=at), True
    pause = min(max(2 * capacity.latency_pause, FIRST_RETEST_SECONDS), MAX_LATENCY_PAUSE_SECONDS)
    missed = misses_latency(ctx, after)
    return replace(capacity, unreachable=missed, latency_pause=pause, latency_trial_at=ctx.now + pause), False


def _needs_more_pods(ctx: DecisionContext, capacity: Capacity, before: Measurement, after: Measurement) -> bool:
    """Return whether runs are no faster only because the added pods are overloaded too."""
    proven, baseline = capacity.proven_concurrency, capacity.baseline_seconds
    # Under timeouts, successful runs can stay near zero until there are enough pods. Other errors do not change.
    steady = before.error_ratio / SLOW < after.error_ratio < min(before.error_ratio * SLOW, 0.5)
    if after.error_ratio >= FAILING_SHARE and not steady and SLOW * after.pod_throughput * baseline > max(proven, 1.0):
        return True
    expected = min(sqrt(after.pods / max(before.pods, 1.0)), SLOW)
    chance = 1.0 + NOISE_SIGMAS / sqrt(max(before.completed, 1.0))
    overloaded = has_backlog(ctx, capacity, after) or (_is_slow(after, capacity) and after.concurrency > proven)
    # If runs kept getting slower, the first measurement saw only the onset, and the comparison has to be repeated.
    onset = after.run_seconds > SLOW * before.run_seconds and not has_backlog(ctx, capacity, after)
    return overloaded and (onset or after.goodput > before.goodput * max(expected, chance))


def _is_unprovoked(ctx: DecisionContext, capacity: Capacity, before: Measurement, previous: Trial | None) -> bool:
    """Return whether a slowdown came abruptly, and neither scale-in, more load nor an earlier round explains it."""
    if before.error_ratio >= FAILING_SHARE:
        return False
    if previous is not None:
        return previous.unprovoked and before.pod_goodput * MIN_TRIAL < previous.before.pod_goodput
    scaled_in = any(each.amount < 0 and each.at > before.started_at - 2 * RATE_SECONDS for each in ctx.state.changes)
    running = max(ctx.amount(SignalName.IN_FLIGHT), before.running)  # one scrape can be low by chance
    abrupt = running >= LARGE_TRIAL * before.throughput * capacity.baseline_seconds
    return abrupt and not scaled_in and before.pod_goodput < MIN_TRIAL * capacity.verified_goodput


def _load_has_left(ctx: DecisionContext, before: Measurement) -> bool:
    """Return whether so little of the load remains that the pods of a trial would only stand idle."""
    running, throughput = ctx.value(SignalName.IN_FLIGHT), ctx.value(SignalName.REQUEST_RATE_60)
    if running is None or throughput is None:
        return False
    return running < REMAINING_LOAD * before.running and throughput < REMAINING_LOAD * before.throughput


def _is_lopsided(measured: Measurement) -> bool:
    """Return whether the busiest pod has so much of the load that the added pods cannot have got their share."""
    return measured.busiest - NOISE_SIGMAS * sqrt(measured.busiest) > LARGE_TRIAL * measured.concurrency


def _was_relieved(before: Measurement, after: Measurement) -> bool:
    """Return whether runs had to share a pod before a trial, and do so less now. Otherwise pods explain no speedup."""
    return after.concurrency < before.concurrency and (before.concurrency > 1.0 or _is_lopsided(before))


def _is_new_burst(ctx: DecisionContext, before: Measurement, after: Measurement) -> bool:
    """Return whether a burst of uneven runs can explain a speedup. Return False if runs were failing before."""
    uneven = ctx.duration_variance > UNEVEN_VARIANCE
    return uneven and after.growth > BURST_GROWTH * after.throughput and before.error_ratio < FAILING_SHARE


def _exceeds_baseline(before: Measurement, capacity: Capacity) -> bool:
    """Return whether runs were known to be faster before a trial. If not, the baseline may include waiting."""
    return before.run_seconds >= SLOW * capacity.baseline_seconds


def _is_onset(measured: Measurement) -> bool:
    """Return whether most of the runs in flight built up during a measurement."""
    return measured.running < measured.growth * measured.seconds


def _has_straggler(measured: Measurement, capacity: Capacity) -> bool:
    """Return whether one pod has a backlog while the others get their share of the load.

    A pod that was overloaded before others were added needs minutes to catch up, because it still gets its share.
    """
    others = measured.without_busiest()
    stands_out = measured.busiest - NOISE_SIGMAS * sqrt(measured.busiest) > LARGE_TRIAL * others.concurrency
    return measured.pods >= 2 and stands_out and others.run_seconds > MIN_SHARE * capacity.baseline_seconds


def _with_fewer_workers(ctx: DecisionContext, capacity: Capacity, trial: Trial, measured: Measurement) -> Capacity:
    """Relieve the busy pods with fewer workers instead. A gate that queues also closes its clients' connections."""
    if trial.workers is not None or measured.queued >= 1 or ctx.policy.workers.mode is not Mode.AUTO:
        return abandon(ctx, capacity)
    before = replace(measured, pods=max(measured.running / measured.busiest, 1.0))
    capped = Trial(before, trial.replicas, ctx.now, trial.replicas_before, workers=ceil(measured.busiest / 2))
    return replace(capacity, trial=replace(capped, ready_at=ctx.now, best_goodput=before.pod_goodput))


def _is_slow(measured: Measurement, capacity: Capacity) -> bool:
    return measured.run_seconds >= SLOW * measured.noise(capacity.dispersion) * capacity.baseline_seconds


def _missed_before(ctx: DecisionContext, trial: Trial) -> bool:
    objective = ctx.policy.objectives.latency
    return objective is not None and trial.before.latency_seconds > objective.target_seconds
