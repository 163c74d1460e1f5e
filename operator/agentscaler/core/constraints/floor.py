"""The *floor*: the operator runs no fewer pods than it found, until it is known to see their work.

The pods that a service has when the operator takes over are the only count that is known to work. Metrics that miss the
work look like an idle service, so they must not remove those pods. The floor ends for good once both of these are true:

- The operator has seen a run (see `estimators.demand.seen_work`).
- The user has stated a minimum, if the workload is adopted. This needs no metrics, so it also protects work that no
  series shows.

Invariant: while there is a floor, it is the last replica count that someone other than the operator has chosen. Pods
that the operator has added can leave again.

Example: a Deployment has 6 pods, and the user adopts it without a minimum. A burst takes it to 9, and it returns to 6.
The user scales it to 4 by hand, and it stays at 4. With `min: 1`, it then follows its load.
"""

from __future__ import annotations

from math import isclose

from agentscaler.core.estimators.demand import seen_work, sleep
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import Mode

RUN_TIME_TOLERANCE = 0.25
"""The share by which the run time has to change before the message shows a new one. Each change is a status write."""


def track_found_replicas(ctx: DecisionContext) -> int | None:
    """Return the replicas that the operator has found, or None if the floor has ended.

    An object whose first decision was made by a release without the floor never gets one.
    """
    state = ctx.state
    if state.has_seen_run and not ctx.policy.replicas.is_min_unstated:
        return None
    is_first_decision = not state.decided_at
    if is_first_decision or (state.found_replicas is not None and _is_count_set_by_user(ctx)):
        return ctx.current.replicas
    return state.found_replicas


def _is_count_set_by_user(ctx: DecisionContext) -> bool:
    """Return whether the user, or another controller, has chosen the current replica count."""
    has_spec_changed = ctx.current != ctx.live
    last_settings = ctx.state.settings
    has_count_changed = last_settings is not None and last_settings.replicas != ctx.target.replicas
    # After a restart, the stored settings can be older than the operator's own last write.
    was_scaled_by_hand = has_count_changed and not ctx.target.sized_by_us
    return has_spec_changed or was_scaled_by_hand or ctx.policy.replicas.mode is not Mode.AUTO


def replicas(ctx: DecisionContext) -> int:
    """Return the fewest replicas that the floor allows now, or 0 if it does not apply.

    A gate sees every request, so a gated service without any is idle, and may shrink or sleep. Its pods return if the
    next requests are no runs either.
    """
    found = min(ctx.state.found_replicas or 0, ctx.policy.replicas.max)
    if ctx.policy.replicas.is_min_unstated or seen_work.is_used_without_runs(ctx):
        return found
    is_idle = ctx.amount(SignalName.IDLE_TIME) >= ctx.policy.window_seconds or sleep.is_idle(ctx)
    # A new pod has no idle time yet either. That is a reason to keep pods, but not to add any.
    return 0 if is_idle else min(found, ctx.current.replicas)


def shown_run_seconds(ctx: DecisionContext) -> float:
    """Return the run time for the message about the floor. A service without requests keeps the last one."""
    if ctx.state.found_replicas is None:
        return 0.0
    shown = ctx.state.shown_run_seconds
    measured = seen_work.run_seconds(ctx)
    return shown if not measured or isclose(measured, shown, rel_tol=RUN_TIME_TOLERANCE) else measured
