"""What do the newest metrics add to the evidence about a pod's capacity?

A pod's *capacity* is the number of runs that it serves at once at full speed. `learn_capacity` runs in each *pass*,
which is one decision of the operator. It gives each new measurement to the module that judges it:

- `curve` looks in the run times for a *ceiling*, a concurrency above which runs only get slower.
- `proof` finds the *proven concurrency*, up to which run times do not rise.
- `knee` looks for the *knee*, a concurrency above which a pod opens no more calls to its model provider.
- `fullness` looks at refused runs, CPU use and slow readiness probes.

This module also pauses the *exploration*, in which pods try more runs than they are planned for, when that does harm.
And it discards the evidence about an earlier *version* of the pods: another pod template, a restart or a resize.

Terms:

- A *cohort* is the runs of all pods that started at about the same time. Gates and client libraries export the *cohort
  counters*, which report those runs by *level*, a range of concurrencies.
- The *horizon* is the time after its start at which a pod reports a run, 60 s by default.
- A *quick run* takes at most a fiftieth of the horizon, such as a cache hit. The others are *long runs*.
- The *mixed period* is the time during and after a rollout in which the counters may include runs of old pods. It ends
  at `Capacity.mixed_until`, which is 0 if there has been none.
- A *backlog* means that runs are slow and pile up, possibly because all pods share a bottleneck.

Invariant: a new version has to prove its concurrency again, and keeps the earlier ceilings until evidence disproves
them. That holds only for pods with cohort counters, because other pods could neither prove nor disprove anything.

Example: a concurrency of 24 is proven, and the user releases a new image. The proof starts again from 1. Meanwhile,
24 / 1.5 = 16 runs are assumed, so the release adds half as many pods again instead of tripling them.
"""

from __future__ import annotations

from itertools import repeat
from typing import NamedTuple

from agentscaler.core.estimators import provider
from agentscaler.core.estimators.concurrency import cohorts, curve, fullness, knee, proof
from agentscaler.core.estimators.concurrency.capacity import DEFAULT_WORKERS, EXPLORATION_STEP, is_paused, trusted_runs
from agentscaler.core.model.cohort import DEFAULT_HORIZON_SECONDS, Cohort, Level
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.open_calls import WARM_UP_SECONDS, Knee
from agentscaler.core.model.state import Capacity, Curve, Sample
from agentscaler.core.model.values import replace

FIRST_PAUSE_HORIZONS = 4.0
"""The length of the first pause of the exploration, in horizons. It scales with them, because the runs that were
admitted before the pause are counted only one horizon later."""
PAUSE_GROWTH = 3.0
"""Each repeated pause is longer by this factor, so that a lasting ceiling slows ever fewer runs."""
MAX_PAUSE_SECONDS = 6 * 3600.0
"""The longest pause. A ceiling that has disappeared is tested again after at most this time."""
MIN_UNUSUAL_FAILURES = 1.5
"""The exploration pauses if this many runs fail in the metrics window (2 minutes by default), beyond twice the usual
share. A single failed run is therefore not enough."""


class _CurveUpdate(NamedTuple):
    """One curve before and after a cohort."""

    before: Curve
    after: Curve


def learn_capacity(ctx: DecisionContext) -> Capacity:
    """Return the capacity with all evidence of this pass."""
    capacity = _for_current_version(ctx)
    # The proven concurrency is 0 only until the operator first sees the load.
    if not capacity.proven_concurrency:
        capacity = _with_first_observation(ctx, capacity)

    cohort = _complete_cohort(ctx, capacity)
    if cohort is not None:
        capacity = _with_curves(ctx, capacity, cohort)
        capacity = _with_proof(ctx, capacity, cohort.without_quick_runs())

    counts_cohorts = ctx.observation.counts_cohorts
    if counts_cohorts is not None:
        horizon_seconds = cohorts.horizon(ctx) if counts_cohorts else None
        capacity = replace(capacity, has_cohort_counters=counts_cohorts, horizon_seconds=horizon_seconds)

    capacity = _with_open_calls(ctx, capacity)
    if _runs_fail_unusually(ctx) and not is_paused(capacity, ctx.now):
        capacity = _after_failures(ctx, capacity)
    return fullness.learn_fullness(ctx, capacity, trusted_runs(ctx))


def remember_runs(ctx: DecisionContext, capacity: Capacity) -> tuple[Level, ...]:
    """Return the recent runs that `proof` compares the next cohort with. `capacity` comes from `learn_capacity`."""
    previous_version = ctx.state.capacity.version
    has_new_version = bool(previous_version) and capacity.version != previous_version
    horizon_growth = (capacity.horizon_seconds or DEFAULT_HORIZON_SECONDS) / cohorts.applied_horizon(ctx)
    if horizon_growth < 1 or has_new_version:
        return ()

    recent = ctx.state.recent_runs
    cohort = _complete_cohort(ctx, capacity)
    if cohort is not None:
        recent = proof.recent_runs_after(recent, cohort.without_quick_runs())
    # Pods report a run's speed relative to the horizon, so runs from different horizons cannot be compared as they are.
    # The horizon grows when an overload slows the runs. Just then the proof needs the earlier, faster runs for
    # comparison, so they are converted instead of dropped.
    return proof.for_longer_horizon(recent, horizon_growth) if horizon_growth > 1 else recent


def _for_current_version(ctx: DecisionContext) -> Capacity:
    """Return the stored capacity, without what does not apply to the version that the pods run now."""
    stored = ctx.state.capacity
    target = ctx.target
    capacity = replace(stored, image=target.image, version=target.version) if target.version else stored
    # A run that an old pod starts now is reported one horizon later. Until then, cohorts may contain such runs.
    mixed_until = ctx.now + cohorts.applied_horizon(ctx)

    is_same_version = stored.image in {"", capacity.image} and stored.version in {"", capacity.version}
    if not is_same_version:
        return _for_new_version(ctx, capacity, mixed_until)

    # Old pods start runs for as long as the rollout lasts, so a mixed period that had not ended at the last decision is
    # extended. One that would end more than a horizon from now is shortened to that.
    is_still_mixed = capacity.mixed_until > 0 and capacity.mixed_until >= ctx.state.decided_at
    if is_still_mixed and (target.rolling_out or capacity.mixed_until > mixed_until):
        return replace(capacity, mixed_until=mixed_until)
    return capacity


def _for_new_version(ctx: DecisionContext, old: Capacity, mixed_until: float) -> Capacity:
    """Return the capacity with which a new version starts.

    The run times of the old version are dropped. Its ceilings stay until they are tested again. The new version may
    serve fewer runs, so only two thirds of the measured runs are assumed.
    """
    if old.has_cohort_counters is False:
        # These pods count no cohorts, so nothing could remove the ceiling later, or prove the concurrency again.
        return replace(old, curve=Curve(), ceiling=None)

    assumed = max(old.proven_concurrency / EXPLORATION_STEP, old.assumed_concurrency or 0.0)
    # A mixed period is needed only if there has been evidence about an earlier version.
    has_learned_before = old.curve.points or old.knee.levels or old.mixed_until
    return replace(
        old,
        proven_concurrency=min(old.proven_concurrency, 1.0),
        proof=(),
        assumed_concurrency=_if_above_initial_workers(ctx, assumed),
        mixed_until=mixed_until if has_learned_before else 0.0,
        curve=Curve(),
        long_curve=Curve(),
        knee=replace(old.knee, runs=old.knee.ceiling or int(old.knee.runs / EXPLORATION_STEP)),
        pause=None,
        accepted_seconds=0.0,
    )


def _with_first_observation(ctx: DecisionContext, capacity: Capacity) -> Capacity:
    """Assume that a pod can serve the runs that it has when the operator first sees the service.

    If an existing service had 40 runs per pod, the default of 8 would otherwise multiply its pods by five.
    """
    running = ctx.value(SignalName.IN_FLIGHT)
    if running is None:
        return capacity

    pods = ctx.value(SignalName.PODS_REPORTING) or ctx.serving_pods
    # The concurrency of a service that does not keep up is no evidence of what its pods can serve.
    has_long_queue = ctx.amount(SignalName.QUEUE_DEPTH) > running / 2
    runs_per_pod = 1.0 if has_long_queue else max(running / pods, 1.0)
    return replace(capacity, proven_concurrency=1.0, assumed_concurrency=_if_above_initial_workers(ctx, runs_per_pod))


def _if_above_initial_workers(ctx: DecisionContext, runs: float) -> float | None:
    """Return the runs if they exceed what a pod is trusted with anyway, else None."""
    return runs if runs > (ctx.policy.workers.initial or DEFAULT_WORKERS) else None


def _complete_cohort(ctx: DecisionContext, capacity: Capacity) -> Cohort | None:
    """Return the gathered cohort if it is complete, has runs, and has none of an earlier version. Else return None."""
    cohort = ctx.state.cohort
    if cohort is None or not cohort.levels or cohort.start < capacity.mixed_until:
        return None
    return cohort if cohorts.is_complete(ctx, cohort) else None


def _with_curves(ctx: DecisionContext, old: Capacity, cohort: Cohort) -> Capacity:
    """Add a cohort to the curves, and take the lowest ceiling that one of them shows.

    Suppose that the agent has a pool of 4 threads. If quick runs wait for that pool too, their delay reveals the
    ceiling. If they bypass the pool, they stay fast in a full pod, and hide the ceiling. The operator does not know
    which is the case, so it keeps two curves: the *main curve* includes the quick runs, and the *long curve* does not.
    """
    main = _update_main_curve(ctx, old, cohort)
    long = _update_long_curve(old, cohort, main.before)
    capacity = replace(old, curve=main.after, long_curve=Curve() if long is None else long.after)

    findings = []
    for update in (main, long):
        if update is None:
            continue
        runs = curve.ceiling(update.after, old.ceiling)
        if runs:
            findings.append((runs, update))
    # If an earlier ceiling has been disproved, the exploration may resume at once.
    if not findings:
        return replace(capacity, ceiling=None, pause=None) if old.ceiling else capacity

    ceiling, update = min(findings, key=lambda finding: finding[0])
    # More runs above a confirmed ceiling would only be slow, so the exploration pauses.
    if _confirms_ceiling(cohort, update, ceiling):
        capacity = _with_pause(ctx, capacity)
    return replace(capacity, ceiling=ceiling)


def _update_main_curve(ctx: DecisionContext, old: Capacity, cohort: Cohort) -> _CurveUpdate:
    """Add all runs of a cohort to the main curve, or only the quick ones if the gates share their queue."""
    before = old.curve if curve.is_usable(old.curve) else curve.from_results(old.proven_concurrency, old.ceiling)
    # Gates with a shared queue explore by moving runs to one pod, the scout. They move only long runs. The fullest pod
    # then has the smallest share of quick runs, so a curve of all runs would show a slowdown that does not exist. Only
    # such gates export the signal `PEER_LINKS`.
    gates_share_queue = ctx.value(SignalName.PEER_LINKS) is not None
    compared_runs = cohort.only_quick_runs() if cohort.quick and gates_share_queue else cohort
    return _CurveUpdate(before, curve.update(before, compared_runs))


def _update_long_curve(old: Capacity, cohort: Cohort, main_curve: Curve) -> _CurveUpdate | None:
    """Add the long runs of a cohort to the long curve. Return None if there have never been quick runs."""
    if curve.is_usable(old.long_curve):
        before = old.long_curve
    elif cohort.quick:
        before = Curve(main_curve.scores)  # Until now, the main curve has had only long runs.
    else:
        return None
    return _CurveUpdate(before, curve.update(before, cohort.without_quick_runs()))


def _confirms_ceiling(cohort: Cohort, update: _CurveUpdate, ceiling: int) -> bool:
    """Return whether a cohort has tested the ceiling, and the ceiling has held.

    That requires runs above the ceiling. The score of "no ceiling", which is the last one, must also be low enough to
    rule it out, and must not have risen with this cohort.
    """
    has_exceeded_ceiling = cohort.levels[-1].concurrency > ceiling
    return has_exceeded_ceiling and update.after.scores[-1] <= min(update.before.scores[-1], -curve.CERTAIN)


def _with_proof(ctx: DecisionContext, capacity: Capacity, long_runs: Cohort) -> Capacity:
    """Add the long runs of a cohort to the proof, and update the proven concurrency."""
    if capacity.ceiling:  # Nothing above a ceiling can be proven.
        return replace(capacity, proof=(), proven_concurrency=min(capacity.proven_concurrency, float(capacity.ceiling)))

    has_quick_runs = bool(capacity.long_curve.scores)
    curve_of_long_runs = capacity.long_curve if has_quick_runs else capacity.curve
    variance = curve.variance(curve_of_long_runs)
    scores = proof.update(capacity.proof, ctx.state.recent_runs, long_runs, variance, has_quick=has_quick_runs)
    if ctx.state.backlog is not None:
        # In a backlog, runs are equally slow at every concurrency. The proof would conclude that a higher concurrency
        # does no harm. Its scores may therefore fall during a backlog, but not rise.
        scores = tuple(map(min, scores, capacity.proof or repeat(0.0)))

    # First take back what later run times have contradicted. Then go up through the levels that the scores support.
    still_proven = min(
        max(capacity.proven_concurrency, 1.0), proof.lowest_contradicted_level(scores, curve_of_long_runs)
    )
    return replace(capacity, proof=scores, proven_concurrency=proof.proven_concurrency(scores, still_proven))


def _with_open_calls(ctx: DecisionContext, old: Capacity) -> Capacity:
    """Add the open provider calls of this pass to the knee, unless something outside the pod distorts them."""
    backlog = ctx.state.backlog
    if backlog is not None and (backlog.is_shared or backlog.limit):
        # The bottleneck is shared, or the operator has limited the total concurrency because of one. Runs that wait for
        # a shared database have no open call, which would look like a ceiling in the pod. The evidence is therefore
        # dropped, and only the runs that a pod is planned for are kept.
        return replace(old, knee=Knee(runs=old.knee.runs))
    # While the provider fails, calls wait in the gate or between retries. That says nothing about the pod.
    if provider.is_failing(ctx):
        return old

    running = ctx.amount(SignalName.IN_FLIGHT)
    # If runs have had calls before, a pass with runs and without calls is evidence too.
    expects_calls = running and old.knee.runs
    if not ctx.observation.calls and not expects_calls:
        return old

    # A new pod counts no calls while it warms up. The counts of old pods therefore dominate beyond the mixed period.
    is_mixed = ctx.now < old.mixed_until + 2 * WARM_UP_SECONDS
    updated = knee.update(old.knee, ctx.observation.calls, ctx.elapsed, is_mixed=is_mixed)

    # Pods whose calls are no longer seen could never disprove a ceiling, so the conclusions are dropped.
    calls_have_vanished = running > updated.runs and not is_mixed and not knee.has_calls(updated)
    if calls_have_vanished:
        updated = replace(updated, runs=0, ceiling=None)
    return replace(old, knee=updated)


def _runs_fail_unusually(ctx: DecisionContext) -> bool:
    """Return whether clearly more runs fail in the metrics window than in about the last hour."""
    ended = ctx.state.ended
    # `ended` counts the runs of about the last hour, and those of them that failed.
    tolerated_error_ratio = 2 * ended.failed / max(ended.runs, 1.0)
    runs_in_window = ctx.amount(SignalName.REQUEST_RATE_120) * ctx.policy.window_seconds
    unusual_failures = (ctx.amount(SignalName.ERROR_RATIO) - tolerated_error_ratio) * runs_in_window
    return unusual_failures >= MIN_UNUSUAL_FAILURES


def _after_failures(ctx: DecisionContext, capacity: Capacity) -> Capacity:
    """Pause the exploration. Unless the provider explains the failures, also make a new ceiling easier to find."""
    capacity = _with_pause(ctx, capacity)
    if provider.is_failing(ctx):
        return capacity
    # The agent may have lost capacity without a new version. Hours of evidence against a ceiling would then outweigh
    # the new run times, so that evidence is weakened.
    return replace(capacity, curve=curve.reopened(capacity.curve), long_curve=curve.reopened(capacity.long_curve))


def _with_pause(ctx: DecisionContext, capacity: Capacity) -> Capacity:
    """Start a pause of the exploration, unless one is in progress."""
    if is_paused(capacity, ctx.now):
        return capacity

    seconds = FIRST_PAUSE_HORIZONS * cohorts.applied_horizon(ctx)
    last_pause = capacity.pause
    if last_pause is not None:
        # `at` is the start of a pause, and `value` is its length in seconds.
        longer_seconds = PAUSE_GROWTH * last_pause.value
        # While a ceiling is known, each pause is longer than the last one. Without a ceiling, that holds only if the
        # last pause was recent. Otherwise the exploration has gone well for a while, and gets the shortest pause.
        is_repeated = capacity.ceiling or ctx.now - last_pause.at < longer_seconds
        if is_repeated:
            seconds = longer_seconds
    return replace(capacity, pause=Sample(ctx.now, min(seconds, MAX_PAUSE_SECONDS)))
