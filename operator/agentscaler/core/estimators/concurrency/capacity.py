"""How many concurrent runs a pod can serve at full speed.

    trusted runs = the most that is told, proven or assumed, up to the lowest ceiling

Invariant: the service is planned only for the trusted runs. Pods admit more, so the evidence keeps coming.

`knee` finds both from open provider calls. Run times are slower, but need no visible calls: `curve` finds ceilings, and
`proof` raises the proven concurrency. `fullness` finds ceilings from direct signs.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import StrEnum
from itertools import repeat
from math import ceil, inf
from typing import NamedTuple

from agentscaler.core.estimators import provider
from agentscaler.core.estimators.concurrency import cohorts, curve, fullness, knee, proof
from agentscaler.core.model.cohort import DEFAULT_HORIZON_SECONDS, LEVELS, Cohort, Level
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.open_calls import WARM_UP_SECONDS, Knee
from agentscaler.core.model.policy import Mode, WorkerPolicy
from agentscaler.core.model.state import Capacity, Curve, Sample
from agentscaler.core.model.values import last_result, replace

DEFAULT_WORKERS = 8
"""The runs that a pod is assumed to serve at once if neither the user nor the agent says otherwise."""
STEP, EXTRA_RUNS = 1.5, 2
"""The next concurrency to try is this multiple of the last one, plus up to this many runs."""
BURST_FACTOR = 4
"""Unless the user sets a maximum, a pod may admit this multiple of the runs that it is known to serve while runs queue.
A burst would otherwise overflow the queue of an agent that has room for it."""
PAUSE_HORIZONS, PAUSE_GROWTH, MAX_PAUSE_SECONDS = 4.0, 3.0, 6 * 3600.0
"""Exploration stops for this many horizons when it confirms a ceiling or runs fail. Each further pause is longer."""
FAILED_RUNS = 1.5
"""Exploration stops if this many runs fail in the metrics window, beyond twice the usual share."""


class Source(StrEnum):
    """Where the trusted runs come from."""

    TOLD = "told"
    ASSUMED = "assumed"
    CALLS = "calls"
    PROOF = "proof"
    CURVE = "curve"
    REFUSALS = "refusals"
    CPU = "cpu"
    PROBES = "probes"


class Known(NamedTuple):
    """A number of runs per pod, and its source."""

    runs: int
    source: Source


class Ceiling(NamedTuple):
    """The runs that a pod may be planned for, and those that it may admit."""

    runs: int
    admitted: int | None
    source: Source


def ceilings(capacity: Capacity) -> Iterator[Ceiling]:
    """Yield the ceiling that each kind of evidence shows."""
    if capacity.accepted is not None and 1 <= capacity.accepted.value < inf:
        yield Ceiling(int(capacity.accepted.value), int(capacity.accepted.value), Source.REFUSALS)
    # The next three signs can have other causes, so they yield to run times: CPU use in part, and the others wholly.
    proven, cpu, probes = capacity.proven_concurrency, capacity.cpu.full_at, capacity.probes.full_at
    if capacity.knee.ceiling:  # no run is held back for what may be a slow tool
        yield Ceiling(max(capacity.knee.runs, ceil(proven), 1), None, Source.CALLS)
    if cpu is not None and 0 < cpu < inf:
        yield _below_full(max(cpu, proven / 2 / fullness.TARGET), Source.CPU)
    if probes is not None and 0 < probes < inf and (proven <= 1 or probes >= proven):
        yield _below_full(probes, Source.PROBES)
    if found := capacity.ceiling:
        yield Ceiling(found, found if capacity.counted is False else ceil(STEP * found) + 1, Source.CURVE)


def _below_full(full_at: float, source: Source) -> Ceiling:
    return Ceiling(max(round(fullness.TARGET * full_at), 1), ceil(STEP * full_at) + 1, source)


def suspected_ceilings(capacity: Capacity) -> list[int]:
    """Return the ceilings that the curves favor, whether or not they are certain."""
    return [found for each in (capacity.curve, capacity.long_curve) if (found := curve.suspected(each))]


@last_result
def lowest_ceiling(capacity: Capacity) -> Ceiling | None:
    """Return the concurrency ceiling, or None if none has been found."""
    return min(ceilings(capacity), key=lambda each: each.runs, default=None)


@last_result
def known(capacity: Capacity, policy: WorkerPolicy, applied_workers: int) -> Known:
    """Return the runs that a pod is planned for. The user's bounds for workers override the evidence."""
    told = policy.initial or (0 if policy.mode is Mode.AUTO else applied_workers)
    proven = ceil(capacity.proven_concurrency)
    if proven >= LEVELS[-1]:
        proven = max(policy.max, LEVELS[-1])  # the counters cannot tell higher levels apart
    default = min(proven + proof.chance(capacity.proof, proven) * (DEFAULT_WORKERS - proven), DEFAULT_WORKERS)
    assumed = capacity.assumed_concurrency or (0 if told else default)
    # Slower runs may wait with an open call, or only have a slow tool. They undo what the calls add to the default.
    by_calls = min(capacity.knee.runs, max(proof.slower_above(capacity.proof, proven), DEFAULT_WORKERS))
    lower = (
        Known(int(by_calls), Source.CALLS),
        Known(proven, Source.PROOF),
        Known(told, Source.TOLD),
        Known(ceil(assumed), Source.ASSUMED),
        Known(capacity.ceiling or 0, Source.CURVE),
        Known(capacity.knee.ceiling or 0, Source.CALLS),
    )
    upper = [Known(each.runs, each.source) for each in ceilings(capacity)]
    upper += [] if capacity.ceiling else [Known(each, Source.CURVE) for each in suspected_ceilings(capacity)]
    upper += [Known(max(capacity.knee.runs, proven), Source.CALLS)] if capacity.knee.is_suspected else []
    found = min([*upper, max(lower, key=lambda each: each.runs)], key=lambda each: each.runs)
    bounded = max(min(found.runs, policy.usual_max if policy.mode is Mode.AUTO else found.runs), policy.min, 1)
    is_default = found.runs >= bounded and policy.usual_max < policy.max
    return Known(bounded, found.source if bounded == found.runs or is_default else Source.TOLD)


def trusted_runs(ctx: DecisionContext) -> int:
    """Return the runs that a pod is planned for."""
    return known(ctx.state.capacity, ctx.policy.workers, ctx.applied_workers).runs


@last_result
def ceiling(ctx: DecisionContext) -> int | None:
    """Return the ceiling that pods are planned for. It is None if there is none, or if less than that is proven."""
    found = lowest_ceiling(ctx.state.capacity)
    if found is None or (not ctx.state.capacity.ceiling and found.runs > trusted_runs(ctx)):
        return None
    return max(found.runs, ctx.policy.workers.min)


def worker_cap(ctx: DecisionContext) -> int | None:
    """Return the most workers that the ceilings allow, or None if none of them limits admission."""
    return min((each.admitted for each in ceilings(ctx.state.capacity) if each.admitted), default=None)


def most_workers(ctx: DecisionContext) -> int:
    """Return the maximum workers while pods can be added. Runs that pile up because they are slow are no burst."""
    policy, capacity = ctx.policy.workers, ctx.state.capacity
    is_burst = ctx.state.backlog is None and any(each.queued for each in ctx.state.work)
    runs = max(capacity.proven_concurrency, capacity.knee.runs, capacity.assumed_concurrency or 0.0)
    return int(min(max(policy.usual_max, BURST_FACTOR * runs if is_burst else 0.0), policy.max))


def has_no_slack(ctx: DecisionContext) -> bool:
    """Return whether pods are planned for all the runs that they can serve, as with a pool of known size."""
    found, policy = lowest_ceiling(ctx.state.capacity), ctx.policy.workers
    if found is not None and ceiling(ctx):
        return found.source in {Source.CALLS, Source.CURVE, Source.REFUSALS}
    return policy.mode is Mode.AUTO and policy.initial == policy.max


def is_paused(capacity: Capacity, now: float) -> bool:
    """Return whether the exploration of a higher concurrency has been stopped for now."""
    return capacity.pause is not None and 0 <= now - capacity.pause.at < capacity.pause.value


def learn_capacity(ctx: DecisionContext) -> Capacity:
    """Take in the open calls, a complete cohort and the direct signs."""
    capacity, counted = _for_version(ctx), ctx.observation.counts_cohorts
    if not capacity.proven_concurrency and (found := _found_concurrency(ctx)):
        assumed = found if found > (ctx.policy.workers.initial or DEFAULT_WORKERS) else None
        capacity = replace(capacity, proven_concurrency=1.0, assumed_concurrency=assumed)
    if (cohort := _complete_cohort(ctx, capacity)) is not None:
        capacity = _with_proof(ctx, _with_curves(ctx, capacity, cohort), cohort.without_quick_runs())
    if counted is not None:
        capacity = replace(capacity, counted=counted, horizon_seconds=cohorts.horizon(ctx) if counted else None)
    capacity = _with_calls(ctx, capacity)
    if _fails_unusually(ctx) and not is_paused(capacity, ctx.now):
        capacity = _paused(ctx, capacity)
        if not provider.is_failing(ctx):  # the agent may have changed, so old evidence must not outvote new evidence
            capacity = replace(
                capacity, curve=curve.opened(capacity.curve), long_curve=curve.opened(capacity.long_curve)
            )
    return fullness.learn_fullness(ctx, capacity, trusted_runs(ctx))


def remember_runs(ctx: DecisionContext, capacity: Capacity) -> tuple[Level, ...]:
    """Return the runs that the next cohort is compared with. `capacity` is the result of `learn_capacity`."""
    before = ctx.state.capacity
    growth = (capacity.horizon_seconds or DEFAULT_HORIZON_SECONDS) / cohorts.applied_horizon(ctx)
    if growth < 1 or capacity.version != (before.version or capacity.version):
        return ()
    cohort, recent = _complete_cohort(ctx, capacity), ctx.state.recent_runs
    recent = proof.remembered(recent, cohort.without_quick_runs()) if cohort else recent
    # The horizon grows when overload slows the runs, and just then the faster ones are needed for comparison.
    return proof.stretched(recent, growth) if growth > 1 else recent


def _complete_cohort(ctx: DecisionContext, capacity: Capacity) -> Cohort | None:
    cohort = ctx.state.cohort
    if cohort is None or not cohort.levels or cohort.start < capacity.mixed_until:
        return None
    return cohort if cohorts.is_complete(ctx, cohort) else None


def _with_calls(ctx: DecisionContext, old: Capacity) -> Capacity:
    running, backlog = ctx.amount(SignalName.IN_FLIGHT), ctx.state.backlog
    if backlog is not None and (backlog.is_shared or backlog.limit):  # runs wait for something outside their pod
        return replace(old, knee=Knee(runs=old.knee.runs))
    # Held calls and the pauses between retries say nothing about the pod.
    if provider.is_failing(ctx) or not (ctx.observation.calls or (running and old.knee.runs)):
        return old
    is_mixed = ctx.now < old.mixed_until + 2 * WARM_UP_SECONDS
    new = knee.update(old.knee, ctx.observation.calls, ctx.elapsed, is_mixed=is_mixed)
    # Pods whose calls are no longer seen could never disprove a ceiling.
    is_lost = running > new.runs and not is_mixed and not knee.has_calls(new)
    return replace(old, knee=replace(new, runs=0, ceiling=None) if is_lost else new)


def _with_curves(ctx: DecisionContext, old: Capacity, cohort: Cohort) -> Capacity:
    """Update both curves. Quick calls hide a ceiling if they bypass the pool, and reveal it if they wait there."""
    before = old.curve if curve.is_usable(old.curve) else curve.assumed(old.proven_concurrency, old.ceiling)
    # Gates move runs to the scout, but not quick calls. With its smaller share of those, the scout would seem slow.
    apart = bool(cohort.quick) and ctx.value(SignalName.PEER_LINKS) is not None
    pairs = [(before, curve.update(before, cohort.only_quick_runs() if apart else cohort))]
    if curve.is_usable(old.long_curve) or cohort.quick:
        long = old.long_curve if curve.is_usable(old.long_curve) else Curve(before.scores)
        pairs.append((long, curve.update(long, cohort.without_quick_runs())))
    found = [(each, was, now) for was, now in pairs if (each := curve.ceiling(now, old.ceiling))]
    new = replace(old, curve=pairs[0][1], long_curve=pairs[1][1] if pairs[1:] else Curve())
    if not found:
        return replace(new, ceiling=None, pause=None) if old.ceiling else new
    runs, was, now = min(found, key=lambda each: each[0])
    is_confirmed = cohort.levels[-1].concurrency > runs and now.scores[-1] <= min(was.scores[-1], -curve.CERTAIN)
    return replace(_paused(ctx, new) if is_confirmed else new, ceiling=runs)


def _with_proof(ctx: DecisionContext, capacity: Capacity, cohort: Cohort) -> Capacity:
    if capacity.ceiling:
        return replace(capacity, proof=(), proven_concurrency=min(capacity.proven_concurrency, float(capacity.ceiling)))
    has_quick = bool(capacity.long_curve.scores)
    learned = capacity.long_curve if has_quick else capacity.curve
    scores = proof.update(capacity.proof, ctx.state.recent_runs, cohort, curve.variance(learned), has_quick=has_quick)
    if ctx.state.backlog is not None:  # All runs are then slow, which is a flat curve too. Only doubts count.
        scores = tuple(map(min, scores, capacity.proof or repeat(0.0)))
    proven = proof.proven(scores, min(max(capacity.proven_concurrency, 1.0), proof.contradicted(scores, learned)))
    return replace(capacity, proof=scores, proven_concurrency=proven)


def _fails_unusually(ctx: DecisionContext) -> bool:
    ended, runs = ctx.state.ended, ctx.amount(SignalName.REQUEST_RATE_120) * ctx.policy.window_seconds
    return (ctx.amount(SignalName.ERROR_RATIO) - 2 * ended.failed / max(ended.runs, 1.0)) * runs >= FAILED_RUNS


def _paused(ctx: DecisionContext, capacity: Capacity) -> Capacity:
    last = capacity.pause
    if is_paused(capacity, ctx.now):
        return capacity
    # Exploration that has gone well for as long as the last pause starts from the shortest pause again.
    is_repeated = last is not None and (capacity.ceiling or ctx.now - last.at < PAUSE_GROWTH * last.value)
    seconds = PAUSE_GROWTH * last.value if last and is_repeated else PAUSE_HORIZONS * cohorts.applied_horizon(ctx)
    return replace(capacity, pause=Sample(ctx.now, min(seconds, MAX_PAUSE_SECONDS)))


def _found_concurrency(ctx: DecisionContext) -> float:
    """Return the concurrency to assume at first, so that adoption does not multiply the pods; 0 if unknown."""
    running, pods = ctx.value(SignalName.IN_FLIGHT), ctx.value(SignalName.PODS_REPORTING) or ctx.serving_pods
    if running is None:
        return 0.0
    return 1.0 if ctx.amount(SignalName.QUEUE_DEPTH) > running / 2 else max(running / pods, 1.0)


def _for_version(ctx: DecisionContext) -> Capacity:
    """Keep the ceilings for a new version until they are tested again, and assume one step less than was proven."""
    before, target, mixed_until = ctx.state.capacity, ctx.target, ctx.now + cohorts.applied_horizon(ctx)
    old = replace(before, image=target.image, version=target.version) if target.version else before
    if before.image in {"", old.image} and before.version in {"", old.version}:
        is_mixed = 0 < old.mixed_until >= ctx.state.decided_at and (
            ctx.target.rolling_out or old.mixed_until > mixed_until
        )
        return replace(old, mixed_until=mixed_until) if is_mixed else old
    if old.counted is False:  # nothing else could remove the ceiling, or prove the concurrency again
        return replace(old, curve=Curve(), ceiling=None)
    assumed = max(old.proven_concurrency / STEP, old.assumed_concurrency or 0.0)
    return replace(
        old,
        proven_concurrency=min(old.proven_concurrency, 1.0),
        proof=(),
        assumed_concurrency=assumed if assumed > (ctx.policy.workers.initial or DEFAULT_WORKERS) else None,
        mixed_until=mixed_until if old.curve.points or old.knee.levels or old.mixed_until else 0.0,
        curve=Curve(),
        long_curve=Curve(),
        knee=replace(old.knee, runs=old.knee.ceiling or int(old.knee.runs / STEP)),
        pause=None,
        accepted_seconds=0.0,
    )
