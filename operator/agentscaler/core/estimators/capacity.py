"""How many concurrent runs a pod can serve at full speed, from the cohorts that the pods count.

Invariant: a pod is not planned for much more concurrency than has been shown to be harmless. Pods always admit more
runs than they are planned for, so the evidence keeps coming, and it can remove a ceiling as well as set one.
"""

from __future__ import annotations

from math import ceil, inf, log2

from agentscaler.core.estimators import curve
from agentscaler.core.model.cohort import DEFAULT_HORIZON_SECONDS, LEVELS, Cohort
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SCRAPES_PER_RATE, SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.state import Capacity, Curve
from agentscaler.core.model.values import replace

DEFAULT_WORKERS = 8
"""The runs that a pod is assumed to serve at once if neither the user nor the agent says otherwise."""
STEP, EXTRA_RUNS = 1.5, 2
"""Without a ceiling, a pod is planned for this multiple of the proven concurrency plus this many runs. With a ceiling,
it admits the same multiple of the ceiling plus one run."""
HORIZON_RUNS, MIN_HORIZON_RUNS, MAX_HORIZON_RUNS = 4.0, 1.5, 10.0
"""A new horizon is at least the first number of mean run times. It is replaced only outside the other two, because a
change makes the pods drop the runs that they have not counted yet."""
MIN_HORIZON_SECONDS, MAX_HORIZON_SECONDS = 15, 3840
"""The bounds of the horizon. It is the first value times a power of two."""
COHORTS_PER_HORIZON = 4
"""A cohort spans this fraction of the horizon, about one run time, and at least one scrape interval."""


def gather_cohort(ctx: DecisionContext) -> Cohort | None:
    """Return the cohort in progress, extended by the newest runs. No run is counted twice."""
    old, new = ctx.state.cohort, ctx.observation.cohort
    if old is not None and _is_complete(ctx, old):
        old = Cohort(old.end, old.end)
    if new is None or new.end <= new.start or (old is not None and new.start < old.end):
        return old
    return old.joined(new) if old is not None and new.start - old.end < new.end - new.start else new


def learn_capacity(ctx: DecisionContext) -> Capacity:
    """Add a complete cohort to the curve."""
    capacity, cohort, counted = _for_image(ctx), ctx.state.cohort, ctx.observation.counts_cohorts
    if counted is not None:
        capacity = replace(capacity, counted=counted, horizon_seconds=_horizon(ctx) if counted else None)
    if not capacity.proven_concurrency:
        capacity = replace(capacity, proven_concurrency=_found_concurrency(ctx))
    if cohort is None or not cohort.levels or not _is_complete(ctx, cohort):
        return capacity
    known = capacity.curve if curve.is_usable(capacity.curve) else None
    learned = curve.update(known or curve.assumed(capacity.proven_concurrency, capacity.ceiling), cohort)
    ceiling, proven = curve.ceiling(learned, capacity.ceiling), float(curve.proven(learned))
    return replace(capacity, curve=learned, ceiling=ceiling, proven_concurrency=proven)


def ceiling(ctx: DecisionContext) -> int | None:
    """Return the ceiling that pods are planned for, or None. The user's minimum of workers overrides it."""
    found = ctx.state.capacity.ceiling
    return found and max(found, ctx.policy.workers.min)


def worker_cap(ctx: DecisionContext) -> int | None:
    """Return the most workers that the ceiling allows, or None if there is no ceiling."""
    capacity = ctx.state.capacity
    return capacity.ceiling and (capacity.ceiling if capacity.counted is False else ceil(STEP * capacity.ceiling) + 1)


def harmless_runs(ctx: DecisionContext) -> int:
    """Return the concurrency that is known, declared or assumed not to slow runs down."""
    policy, capacity = ctx.policy.workers, ctx.state.capacity
    fixed = 0 if policy.mode is Mode.AUTO else ctx.applied_workers
    declared = policy.initial or fixed or (0 if _has_evidence(capacity) else DEFAULT_WORKERS)
    return ceiling(ctx) or max(ceil(capacity.proven_concurrency), declared, policy.min, 1)


def trusted_runs(ctx: DecisionContext) -> float:
    """Return the most runs that a pod is planned for. A step beyond what is known needs evidence."""
    capacity = ctx.state.capacity
    if capacity.ceiling is not None or not _has_evidence(capacity):
        return harmless_runs(ctx)
    if capacity.proven_concurrency >= LEVELS[-1]:
        return inf
    return max(harmless_runs(ctx), round(STEP * capacity.proven_concurrency) + EXTRA_RUNS)


def _has_evidence(capacity: Capacity) -> bool:
    """Return whether the pods report runs that end within the horizon. Sessions that last for hours never do."""
    return bool(capacity.counted and capacity.curve.points)


def _found_concurrency(ctx: DecisionContext) -> float:
    """Return the concurrency to trust at first, so that adopting a service does not multiply its pods; 0 if unknown."""
    running, pods = ctx.value(SignalName.IN_FLIGHT), ctx.value(SignalName.PODS_REPORTING) or ctx.serving_pods
    if running is None:
        return 0.0
    return 1.0 if ctx.amount(SignalName.QUEUE_DEPTH) > running / 2 else max(running / pods, 1.0)


def _is_complete(ctx: DecisionContext, cohort: Cohort) -> bool:
    horizon = ctx.state.capacity.horizon_seconds or DEFAULT_HORIZON_SECONDS
    seconds = max(horizon / COHORTS_PER_HORIZON, ctx.observation.rate_seconds / SCRAPES_PER_RATE)
    return cohort.end - cohort.start >= 0.9 * seconds  # decisions are not evenly spaced


def _for_image(ctx: DecisionContext) -> Capacity:
    """Keep the results for a new image, which probably has the same limits, but discard their evidence."""
    capacity, image = ctx.state.capacity, ctx.target.image
    if not image or image == capacity.image:
        return capacity
    if not capacity.image:
        return replace(capacity, image=image)
    kept = None if capacity.counted is False else capacity.ceiling  # nothing else could remove it without the counters
    return replace(capacity, image=image, curve=Curve(), ceiling=kept)


def _horizon(ctx: DecisionContext) -> int | None:
    """Return the horizon for the current run time, or None while the default will do."""
    current, seconds = ctx.state.capacity.horizon_seconds, ctx.value(SignalName.SERVICE_TIME)
    if not seconds or MIN_HORIZON_RUNS <= (current or DEFAULT_HORIZON_SECONDS) / seconds <= MAX_HORIZON_RUNS:
        return current
    doublings = max(ceil(log2(HORIZON_RUNS * seconds / MIN_HORIZON_SECONDS)), 0)
    return min(MIN_HORIZON_SECONDS << doublings, MAX_HORIZON_SECONDS)
