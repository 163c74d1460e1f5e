"""The *floor*: the operator removes none of the pods that are known to work, until it is known to see their work.

Metrics that miss the work look like an idle service, so they must not remove pods.

Invariant: a service keeps its pods while it gets requests and its current release has shown no run (see
`estimators.demand.first_run`).

The floor is the higher of two counts. Pods that the operator adds above it can leave again.

- The *kept replicas* are those that the service had before it lost its proof in a release. So a floor that returns
  adds no pod, and a release that resets the count removes none. They apply until the next proof.
- The *found replicas* are the last count that someone other than the operator has chosen. They apply until the first
  proof. For an adopted workload, they also apply until the user has stated a minimum. That needs no metrics, so it
  protects work that no series shows.

Example: a Deployment has 6 pods, and the user adopts it without a minimum. A burst takes it to 9, and it returns to 6.
With `min: 1`, it follows its load down to 3. Its next release answers every request at once, so it stays at 3.
"""

from __future__ import annotations

from math import isclose

from agentscaler.core.estimators.demand import seen_work, sleep
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.state import ControllerState

RUN_TIME_TOLERANCE = 0.25
"""The share by which the run time has to change before the message shows a new one. Each change is a status write."""


def track_found_replicas(ctx: DecisionContext) -> int | None:
    """Return the replicas that the operator has found, or None once they have stopped being a floor."""
    state = ctx.state
    if state.has_seen_run and not ctx.policy.replicas.is_min_unstated:
        return None
    if state.found_replicas is not None:
        return _unless_user_has_chosen(ctx, state.found_replicas)
    # The operator may have set the count for an earlier object, at a peak.
    found = 0 if ctx.target.sized_by_us else ctx.current.replicas
    return None if state.decided_at else found


def track_kept_replicas(ctx: DecisionContext) -> int | None:
    """Return the replicas that stay until the release has shown a run, or None after that."""
    state = ctx.state
    before_release = max(_last_decided(ctx), ctx.target.replicas)
    kept = _unless_user_has_chosen(ctx, before_release if state.kept_replicas is None else state.kept_replicas)
    # A manifest can reset the count long before the first pod of its release ends the proof, as with `Recreate`.
    is_reset_by_release = ctx.target.is_template_unused and kept > ctx.target.replicas
    if state.has_seen_run and not is_reset_by_release:
        return None
    # Pods that have left an unused service do not return for the logins of the next morning.
    return min(kept, ctx.current.replicas) if _is_idle(ctx) else kept


def _last_decided(ctx: DecisionContext) -> int:
    """Return the replica count after the last decision, or the live one before the first."""
    return (ctx.state.settings or ctx.live).replicas


def _unless_user_has_chosen(ctx: DecisionContext, floor: int) -> int:
    """Return the current replicas if the user or another autoscaler has just chosen them, and otherwise `floor`."""
    target = ctx.target
    # In Auto mode, a new `spec.replicas` is the current count. In the other modes, the operator writes it for the user.
    if ctx.current != ctx.live or ctx.state.manual_takes_precedence:
        return ctx.current.replicas
    has_count_changed = _last_decided(ctx) != target.replicas
    # A workload that is replaced or created again gets the count of its manifest, or 1. Nobody chose that for the load.
    is_deliberate = target.sized_through_scale or target.replicas > floor
    # After a restart, the stored settings can be older than the operator's own last write.
    return target.replicas if has_count_changed and is_deliberate and not target.sized_by_us else floor


def _is_idle(ctx: DecisionContext) -> bool:
    """Return whether a gate shows that the service gets no requests. Missing metrics do not show that."""
    has_been_idle = ctx.amount(SignalName.IDLE_TIME) >= ctx.policy.window_seconds or sleep.needs_no_pods(ctx)
    return has_been_idle and not seen_work.is_used_without_runs(ctx)


def replicas(ctx: DecisionContext) -> int:
    """Return the fewest replicas that the floor allows now, or 0 if it does not apply.

    A gate sees every request, so a gated service without any is idle, and may shrink or sleep. Its found replicas
    return if the next requests are no runs either.
    """
    floor = 0 if _is_idle(ctx) else ctx.state.kept_replicas or 0
    if ctx.policy.replicas.is_min_unstated or seen_work.is_used_without_runs(ctx):
        floor = max(floor, ctx.state.found_replicas or 0)
    return min(floor, ctx.policy.replicas.max)


def count(state: ControllerState) -> int:
    """Return the replicas of the floor while the service is in use, or 0 without a floor."""
    return max(state.found_replicas or 0, state.kept_replicas or 0)


def shown_run_seconds(ctx: DecisionContext) -> float:
    """Return the run time for the message about the floor. A service without requests keeps the last one."""
    if not count(ctx.state):
        return 0.0
    shown = ctx.state.shown_run_seconds
    measured = seen_work.run_seconds(ctx)
    return shown if not measured or isclose(measured, shown, rel_tol=RUN_TIME_TOLERANCE) else measured
