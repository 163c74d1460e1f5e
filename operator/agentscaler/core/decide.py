"""One decision: the replicas, the workers, the cache and the circuit breaker of one object.

    workers  = the most runs that fit into a pod's memory, up to the concurrency at which the pod only gets slower
    replicas = the load expected when a new pod is ready, plus headroom, divided by the runs that a pod can serve

`decide` is the entry point of the core. The operator calls it for each AgentDeployment, by default every 15 seconds.
The `estimators` learn the load, the memory use and the capacity of a pod from the metrics. `sizing` computes each
setting from those estimates, and `constraints` bounds the results. The cache gets the memory that runs do not need, and
the circuit breaker follows the provider's health. `explanation` turns the result into conditions and a summary.

The order matters: the workers come first, because they determine both the cache's memory and the runs per replica.

Invariants, whatever the metrics say:

- No setting leaves the user's bounds. A service that the user has scaled to zero stays at zero.
- While metrics are missing, capacity may stay or rise, but does not fall. The exception is a lack of memory, which may
  still lower the workers and the cache.
- A pause, a mode or a conflict applies to every setting that it covers.
- The same inputs give the same decision, bit for bit.

Terms:

- A *signal* is one number that the operator reads from Prometheus, such as the runs in flight of all pods.
- The *controller state* is what the operator remembers about a service from one decision to the next.
- A *proposal* is a decision in progress: the settings chosen so far, with the reason for each change.
- The *binding limit* of a setting is the lower or upper bound that has determined its final value.
- Each setting has a *mode*. In Auto mode, the operator applies the value that it computes. In Recommend mode, it only
  reports that value. In Off mode, it does not tune the setting.
- A *conflict* means that another controller, such as an HPA, also writes the replica count.
"""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.behavior import MAX_PERIOD_SECONDS
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.guards.priority import all_limits
from agentscaler.core.constraints.modes import apply_modes, manual_overrides
from agentscaler.core.constraints.ranges import clamp_to_ranges
from agentscaler.core.constraints.replica_requests import with_existing_replicas
from agentscaler.core.constraints.schedules import apply_schedules
from agentscaler.core.estimators.concurrency.capacity import trusted_runs
from agentscaler.core.estimators.demand import queue, sleep
from agentscaler.core.estimators.memory.nesting import extra_runs
from agentscaler.core.estimators.removal.drain import cut_budget_after
from agentscaler.core.estimators.startup import starting_pods
from agentscaler.core.explanation.conditions import conditions
from agentscaler.core.explanation.diagnosis import diagnose
from agentscaler.core.explanation.hpa import hpa_replicas
from agentscaler.core.explanation.summary import reason_and_summary
from agentscaler.core.learn import build_context
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.observation import Observation
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.settings import SettingName, Settings
from agentscaler.core.model.state import Change, ControllerState
from agentscaler.core.model.target import Target
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.breaker import tune_breaker
from agentscaler.core.sizing.cache import tune_cache
from agentscaler.core.sizing.edits import apply_edits, initial_values
from agentscaler.core.sizing.exploration import scout_runs
from agentscaler.core.sizing.headroom import required_slots
from agentscaler.core.sizing.idle_workers import idle_worker_limits
from agentscaler.core.sizing.proposal import Proposal, apply_limits
from agentscaler.core.sizing.replacement import replace_leaking_pod
from agentscaler.core.sizing.replicas import compute_replicas, keep_unavailable
from agentscaler.core.sizing.runs_per_pod import effective_workers
from agentscaler.core.sizing.workers import compute_workers


def decide(policy: Policy, target: Target, observation: Observation, state: ControllerState, now: float) -> Decision:
    """Decide all four settings of one object. This function raises no exceptions.

    Args:
        policy: The user's spec, with every default filled in.
        target: The live state of the Deployment.
        observation: All signals of this pass.
        state: The state that the object's last decision returned, or `ControllerState()` for a new object.
        now: The time in Unix seconds.
    """
    policy = with_existing_replicas(policy, target.replicas)
    policy = apply_schedules(policy, target.replicas, now)
    ctx = build_context(policy, target, observation, state, now)
    proposal = Proposal(ctx.live)
    if ctx.is_stopped:
        why = "the service is scaled to zero, so tuning stops"
        return _conclude(ctx, proposal.set("zero", SettingName.REPLICAS, 0, Reason.SCALED_TO_ZERO, why))

    limits = all_limits(ctx)
    proposal = apply_edits(ctx, proposal)

    proposal = compute_workers(ctx, proposal)
    proposal = apply_limits(proposal, SettingName.WORKERS, (*idle_worker_limits(ctx, proposal), *limits))

    proposal = tune_cache(ctx, proposal)
    proposal = apply_limits(proposal, SettingName.CACHE, limits)

    proposal = compute_replicas(ctx, proposal)
    proposal = keep_unavailable(ctx, proposal)
    proposal = apply_limits(proposal, SettingName.REPLICAS, limits)
    ctx, proposal = replace_leaking_pod(ctx, proposal)

    proposal = tune_breaker(ctx, proposal)
    return _conclude(ctx, proposal)


def _conclude(ctx: DecisionContext, proposal: Proposal) -> Decision:
    """Turn the proposal into a decision: apply the modes, explain the result, and add the hints for the pods.

    *Hints* are values that the pods receive in addition to the four settings, such as `preferred_runs`. `Decision`
    describes each one.
    """
    recommended = replace(
        proposal.settings,
        cache=clamp_to_ranges(proposal.settings.cache, ctx.policy.cache),
        breaker=clamp_to_ranges(proposal.settings.breaker, ctx.policy.breaker),
    )
    settings = apply_modes(ctx, recommended)
    proposal = _with_manual_overrides(ctx, proposal, recommended, settings)
    state = _next_state(ctx, settings)
    diagnosis = diagnose(ctx)
    reason, summary = reason_and_summary(ctx, proposal, settings, diagnosis)
    work = ctx.work
    # A flag that does not apply is None instead of False, like the other optional fields of a decision.
    return Decision(
        current=ctx.live,
        settings=settings,
        recommended=recommended,
        diagnosis=diagnosis,
        steps=proposal.steps,
        conditions=conditions(ctx, proposal, state, settings.replicas),
        state=state,
        reason=reason,
        summary=summary,
        needed=proposal.needed,
        binding_limits=proposal.binding_limits,
        is_count_requested=_is_count_requested(ctx, proposal) or None,
        from_queue=_follows_queue_totals(ctx) or None,
        work=work,
        demand_runs=work.forecast_load if work else None,
        margin_runs=required_slots(ctx, work) - work.sustained_load if work else None,
        hpa_replicas=hpa_replicas(ctx, effective_workers(ctx, recommended.workers)),
        horizon_seconds=state.capacity.horizon_seconds,
        preferred_runs=_preferred_runs(ctx, settings.workers),
        trial_runs=scout_runs(ctx, settings.workers),
        extra_runs=extra_runs(ctx, settings.workers),
        standby=sleep.needs_standby(ctx, settings.replicas) or None,
        leaving_pod=proposal.leaving_pod,
    )


def _with_manual_overrides(
    ctx: DecisionContext, proposal: Proposal, recommended: Settings, settings: Settings
) -> Proposal:
    """Tell the user if a mode or a conflict keeps a setting from following the recommendation.

    A mode or a conflict overrides every limit. It therefore becomes the first of the setting's binding limits.
    """
    limits = (*manual_overrides(ctx, recommended, settings, proposal.binding_limits), *proposal.binding_limits)
    # Users ask about the replicas most often.
    replicas_first = sorted(limits, key=lambda limit: limit.setting is not SettingName.REPLICAS)
    return replace(proposal, binding_limits=tuple(replicas_first))


def _is_count_requested(ctx: DecisionContext, proposal: Proposal) -> bool:
    """Return whether the count comes from a change of `spec.replicas` or a schedule's maximum, and not from load."""
    # `current` differs from `live` only in the decision that follows an edit of `spec.replicas`.
    has_spec_changed = ctx.current != ctx.live and not ctx.is_stopped
    return has_spec_changed or any(
        limit.cause is Cause.SCHEDULE and limit.max is not None for limit in proposal.applied_limits
    )


def _follows_queue_totals(ctx: DecisionContext) -> bool:
    """Return whether the count follows a broker's queue, and no pod is known to be busy."""
    return ctx.knowledge is Knowledge.EXTERNAL and not queue.max_busy_pods(ctx)


def _preferred_runs(ctx: DecisionContext, workers: int | None) -> int | None:
    """Return the number of runs from which a gate offers new runs to the gates of other pods.

    That is the number of runs that a pod is known or assumed to serve at full speed. The result is None if a pod has no
    more workers than that, because the gate then offers runs only when all of its workers are busy.
    """
    trusted = trusted_runs(ctx)
    return trusted if trusted < (workers or 0) else None


def _next_state(ctx: DecisionContext, settings: Settings) -> ControllerState:
    """Return the state for the case that the settings are applied. `commit` handles the other cases."""
    added_replicas = settings.replicas - ctx.target.replicas
    changes = tuple(change for change in ctx.state.changes if ctx.now - change.at < MAX_PERIOD_SECONDS)
    if added_replicas:
        changes = (*changes, Change(ctx.now, added_replicas))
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
