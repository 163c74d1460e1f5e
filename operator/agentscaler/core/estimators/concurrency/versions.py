"""What may the operator assume about the capacity of pods that it has not measured yet?

That question arises twice: when the operator first sees a service, and when the pods get a new *version*, which is
another pod template, a restart or a resize. A new version may serve more or fewer runs than the old one.

Terms:

- The *proven concurrency* is the most runs per pod at which run times were seen not to rise. The *assumed concurrency*
  is used without such proof.
- A *ceiling* is a number of runs above which a pod only gets slower.
- The *mixed period* is the time during and after a rollout in which the metrics may include runs of old pods. Run times
  from that period are ignored.

Invariant: a new version has to prove its concurrency again, and keeps the earlier ceilings until evidence disproves
them. That holds only for pods that report their run times, because other pods could neither prove nor disprove
anything.

Example: a concurrency of 24 is proven, and the user releases a new image. The proof starts again from 1. Meanwhile,
24 / 1.5 = 16 runs are assumed, so the release adds half as many pods again instead of tripling them.
"""

from __future__ import annotations

from agentscaler.core.estimators.concurrency.capacity import DEFAULT_WORKERS, EXPLORATION_FACTOR
from agentscaler.core.estimators.concurrency.run_times import cohorts
from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.curve import Curve
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.values import replace


def for_current_version(ctx: DecisionContext) -> Capacity:
    """Return the stored capacity, without what does not apply to the version that the pods run now."""
    stored = ctx.state.capacity
    target = ctx.target
    # The version is empty while the operator does not know the image. It then keeps the stored one.
    capacity = replace(stored, image=target.image, version=target.version) if target.version else stored
    # Pods report a run a fixed time after its start, the *horizon*. That includes a run that an old pod starts now.
    old_runs_reported_by = ctx.now + cohorts.applied_horizon(ctx)

    # An empty stored value shows no change: the service is new, or an earlier operator stored only the image.
    is_same_version = stored.image in {"", capacity.image} and stored.version in {"", capacity.version}
    if not is_same_version:
        return _for_new_version(ctx, capacity, mixed_until=old_runs_reported_by)
    return _with_updated_mixed_period(ctx, capacity, old_runs_reported_by)


def _with_updated_mixed_period(ctx: DecisionContext, capacity: Capacity, old_runs_reported_by: float) -> Capacity:
    """Move the end of a mixed period that is in progress to the time by which all runs of old pods are reported."""
    was_mixed_at_last_decision = _has_had_mixed_period(capacity) and capacity.mixed_until >= ctx.state.decided_at
    # Old pods start runs for as long as the rollout lasts, so the period has to be extended until then.
    old_pods_may_serve = ctx.target.rolling_out
    # The stored end is too late if the horizon has become shorter, or the clock has moved backwards.
    ends_too_late = capacity.mixed_until > old_runs_reported_by
    if was_mixed_at_last_decision and (old_pods_may_serve or ends_too_late):
        return replace(capacity, mixed_until=old_runs_reported_by)
    return capacity


def _has_had_mixed_period(capacity: Capacity) -> bool:
    """Return whether a mixed period is in progress or has passed. Its end time stays stored afterwards."""
    return capacity.mixed_until > 0


def _for_new_version(ctx: DecisionContext, old: Capacity, mixed_until: float) -> Capacity:
    """Return the capacity with which a new version starts.

    The run times of the old version are dropped. Its ceilings stay until they are tested again. The new version may
    serve fewer runs, so only two thirds (1 / `EXPLORATION_FACTOR`) of the measured runs are assumed.
    """
    if old.reports_no_run_times:
        # Nothing could remove the ceiling later, or prove the concurrency again.
        return replace(old, curve=Curve(), ceiling=None)

    # An earlier assumption stays if it is higher, as after a second release that comes before any new proof.
    assumed = max(old.proven_concurrency / EXPLORATION_FACTOR, old.assumed_concurrency or 0.0)
    # The pods' open provider calls are a second measurement (see `knee`), to which the same rule applies.
    runs_shown_by_calls = old.knee.ceiling or int(old.knee.runs / EXPLORATION_FACTOR)

    # If no earlier version has ever been measured, there is nothing to keep apart, and learning can start at once.
    has_measurements = old.curve.points or old.knee.levels
    needs_mixed_period = has_measurements or old.mixed_until
    return replace(
        old,
        proven_concurrency=min(old.proven_concurrency, 1.0),  # 0 stays, because it means "never observed".
        proof=(),
        assumed_concurrency=_if_above_initial_workers(ctx, assumed),
        mixed_until=mixed_until if needs_mixed_period else 0.0,
        curve=Curve(),
        long_curve=Curve(),
        knee=replace(old.knee, runs=runs_shown_by_calls),
        pause=None,  # The new version may serve more runs, so pods may try that at once.
        accepted_seconds=0.0,  # A limit from refused runs now expires soon after its last report.
    )


def with_first_observation(ctx: DecisionContext, capacity: Capacity) -> Capacity:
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
    # Every pod can serve one run, so that much needs no proof.
    return replace(capacity, proven_concurrency=1.0, assumed_concurrency=_if_above_initial_workers(ctx, runs_per_pod))


def _if_above_initial_workers(ctx: DecisionContext, runs: float) -> float | None:
    """Return the runs if they exceed the capacity that is assumed anyway, else None."""
    return runs if runs > (ctx.policy.workers.initial or DEFAULT_WORKERS) else None
