"""The last part of a decision: turn the computed settings into a `Decision`.

`decide` passes in a *proposal*: the settings that it has computed, with the reason for each change. Those settings are
the *recommendation*. This module chooses which of them are applied, and adds everything else that a decision contains:

- the explanation for the user: conditions, a reason and a summary;
- the *hints*, which are values that the pods receive in addition to the four settings, such as `preferred_runs`;
- the *controller state*, which is what the operator remembers about the service until the next decision.

The context has three views of the service before this decision:

- `ctx.target` is the workload as Kubernetes reports it.
- `ctx.live` is the four settings that are applied now. Its replicas are those of `ctx.target`.
- `ctx.current` is the settings from which the decision starts. It equals `ctx.live`, unless the user has just edited
  `spec.replicas`, and then has that count.

Example: the proposal has 8 replicas, and the service has 5. The user has set the mode of the replicas to Recommend. The
decision then recommends 8 replicas, applies 5, and names the mode as the cause of the difference.
"""

from __future__ import annotations

from agentscaler.core.constraints.behavior import MAX_PERIOD_SECONDS
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.modes import apply_modes, manual_overrides
from agentscaler.core.constraints.ranges import clamp_to_ranges
from agentscaler.core.estimators.concurrency.capacity import pod_capacity
from agentscaler.core.estimators.demand import queue, sleep
from agentscaler.core.estimators.memory.nesting import extra_runs
from agentscaler.core.estimators.removal.drain import cut_budget_after
from agentscaler.core.estimators.startup import starting_pods
from agentscaler.core.explanation.conditions import conditions
from agentscaler.core.explanation.diagnosis import diagnose
from agentscaler.core.explanation.dry_run import lacks_recommendation
from agentscaler.core.explanation.hpa import hpa_replicas
from agentscaler.core.explanation.objectives import judge_objectives
from agentscaler.core.explanation.summary import reason_and_summary
from agentscaler.core.explanation.work_visibility import WITH_COMPLETE_LOAD, work_visibility
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.settings import SettingName, Settings
from agentscaler.core.model.state import Change, ControllerState
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.edits import initial_values
from agentscaler.core.sizing.headroom import required_slots
from agentscaler.core.sizing.proposal import Proposal
from agentscaler.core.sizing.runs_per_pod import effective_workers
from agentscaler.core.sizing.scout import scout_runs


def conclude(ctx: DecisionContext, proposal: Proposal) -> Decision:
    """Return the decision for a finished proposal. `Decision` describes each field."""
    recommended = replace(
        proposal.settings,
        cache=clamp_to_ranges(proposal.settings.cache, ctx.policy.cache),
        breaker=clamp_to_ranges(proposal.settings.breaker, ctx.policy.breaker),
    )
    settings = apply_modes(ctx, recommended)
    proposal = _with_manual_overrides(ctx, proposal, recommended, settings)
    state = _next_state(ctx, settings)
    visibility = work_visibility(ctx)
    diagnosis = diagnose(ctx, proposal, settings.replicas, visibility)
    objectives_met, objectives = judge_objectives(ctx, visibility)
    reason, summary = reason_and_summary(ctx, proposal, settings, diagnosis)
    work = ctx.work
    # A flag that does not apply is None instead of False, like the other optional fields of a decision.
    return Decision(
        current=ctx.live,  # not `ctx.current`, because an edit of `spec.replicas` is a change that is still to apply
        settings=settings,
        recommended=recommended,
        diagnosis=diagnosis,
        steps=proposal.steps,
        conditions=conditions(ctx, proposal, state, settings.replicas, objectives_met),
        objectives=objectives,
        state=state,
        reason=reason,
        summary=summary,
        needed=proposal.needed,
        basis=proposal.basis,
        binding_constraints=proposal.binding_constraints,
        is_count_requested=_is_count_requested(ctx, proposal) or None,
        from_queue=_follows_queue_totals(ctx) or None,
        is_load_unknown=lacks_recommendation(ctx) or None,
        may_miss_work=visibility not in WITH_COMPLETE_LOAD or None,
        work=work,
        # The runs that are expected when new pods are ready.
        demand_runs=work.forecast_load if work else None,
        # The workers that are requested beyond the lasting load, which excludes the queue of a surge.
        margin_runs=required_slots(ctx, work) - work.sustained_load if work else None,
        hpa_replicas=hpa_replicas(ctx, effective_workers(ctx, recommended.workers)),
        horizon_seconds=state.capacity.horizon_seconds,
        preferred_runs=_preferred_runs(ctx, settings.workers),
        # The runs that one pod, the scout, takes in order to test whether pods can serve more.
        trial_runs=scout_runs(ctx, settings.workers),
        # The runs that a gate may start above its workers to end a deadlock, if memory allows fewer than the default.
        extra_runs=extra_runs(ctx, settings.workers),
        # Whether a gate without an agent must run, which parks requests while the service has no pods.
        standby=sleep.needs_standby(ctx, settings.replicas) or None,
        # The leaking pod that a scale-in is to remove, instead of the idlest one.
        leaving_pod=proposal.leaving_pod,
    )


def _with_manual_overrides(
    ctx: DecisionContext, proposal: Proposal, recommended: Settings, settings: Settings
) -> Proposal:
    """Tell the user if a mode, or another controller such as an HPA, keeps a setting from following the recommendation.

    The *binding constraints* are the bounds that have determined a setting, the strongest first. A mode or another
    controller overrides them all, so it goes to the front.
    """
    constraints = (
        *manual_overrides(ctx, recommended, settings, proposal.binding_constraints),
        *proposal.binding_constraints,
    )
    # Users ask about the replicas most often. The sort is stable, so the constraints of each setting keep their order.
    replicas_first = sorted(constraints, key=lambda constraint: constraint.setting is not SettingName.REPLICAS)
    return replace(proposal, binding_constraints=tuple(replicas_first))


def _is_count_requested(ctx: DecisionContext, proposal: Proposal) -> bool:
    """Return whether the count comes from a change of `spec.replicas` or a schedule's maximum, and not from load."""
    # `current` differs from `live` only in the decision that follows an edit of `spec.replicas`. A service is *stopped*
    # if the user wants no pods: `spec.replicas` is 0, or the Deployment was scaled to zero by hand.
    has_spec_changed = ctx.current != ctx.live and not ctx.is_stopped
    return has_spec_changed or any(
        constraint.cause is Cause.SCHEDULE and constraint.max is not None for constraint in proposal.applied_constraints
    )


def _follows_queue_totals(ctx: DecisionContext) -> bool:
    """Return whether the count follows a broker's queue, and no pod is known to be busy.

    The pods of such a service are not expected to export their runs. The controller therefore does not report those
    metrics as missing, and does not wait for the runs of each pod before a scale-in.
    """
    return ctx.knowledge is Knowledge.EXTERNAL and not queue.max_busy_pods(ctx)


def _preferred_runs(ctx: DecisionContext, workers: int | None) -> int | None:
    """Return the number of runs from which a gate offers new runs to the gates of other pods.

    That is the number of runs that a pod is known or assumed to serve at full speed. The result is None if a pod has no
    more workers than that, because the gate then offers runs only when all of its workers are busy.
    """
    capacity_runs = pod_capacity(ctx)
    return capacity_runs if capacity_runs < (workers or 0) else None


def _next_state(ctx: DecisionContext, settings: Settings) -> ControllerState:
    """Return the state for the case that the settings are applied. `commit` handles the other cases."""
    added_replicas = settings.replicas - ctx.target.replicas
    # The rate limits of `behavior` count past changes of the replicas, but none older than their longest period.
    changes = tuple(change for change in ctx.state.changes if ctx.now - change.at < MAX_PERIOD_SECONDS)
    if added_replicas:
        changes = (*changes, Change(ctx.now, added_replicas))
    # More workers or another cache change a pod's memory. `tuned_at` makes further growth wait for that effect.
    has_more_workers = (settings.workers or 0) > (ctx.live.workers or 0)
    has_new_cache_values = settings.cache != ctx.live.cache
    return replace(
        ctx.state,
        settings=settings,
        decided_at=ctx.now,
        initial=initial_values(ctx),
        tuned_at=ctx.now if has_more_workers or has_new_cache_values else ctx.state.tuned_at,
        changes=changes,
        starting_pods=tuple(pod.name for pod in starting_pods(ctx)),
        # Each removed pod uses up a part of the runs that scale-ins are allowed to interrupt.
        cut_budget_runs=cut_budget_after(ctx, removed_pods=-added_replicas),
        pending_replica_request=_open_request(ctx, settings.replicas),
    )


def _open_request(ctx: DecisionContext, replicas: int) -> int | None:
    """Return the user's request for fewer replicas while it is still open, else None.

    The operator never removes pods that keep state in memory by itself. The user can ask for that by lowering
    `spec.replicas`, but the load may still need the pods. The request is therefore remembered until the service has the
    requested count, or until the load causes a scale-out.
    """
    requested = ctx.state.pending_replica_request
    if requested is None or not ctx.policy.state_in_memory:
        return None
    is_reached = replicas <= requested
    is_scale_out = replicas > ctx.target.replicas
    return None if is_reached or is_scale_out else requested
