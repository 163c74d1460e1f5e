"""One decision.

    workers  = the most runs that fit into a pod's memory, up to the concurrency at which the pod only gets slower
    replicas = the load expected when a new pod is ready, plus headroom, divided by the runs that a pod can serve

The `estimators` turn signals into load, memory use and capacity. `sizing` computes each setting from them, and
`constraints` bounds the results. The cache gets the memory that runs do not need, and the circuit breaker follows the
provider's health.

Invariants, whatever the signals say:
- no setting leaves the user's bounds, and zero replicas mean zero;
- missing data may hold or raise capacity, never lower it; only memory may lower workers and cache in that state;
- a pause, a mode or a conflict applies to every setting that it names;
- the same inputs give the same decision, bit for bit.
"""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.behavior import MAX_PERIOD_SECONDS
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.limits import limits
from agentscaler.core.constraints.modes import apply_modes, clamp_to_ranges, manual_overrides, with_existing_replicas
from agentscaler.core.constraints.schedules import apply_schedules
from agentscaler.core.estimators.concurrency.capacity import trusted_runs
from agentscaler.core.estimators.demand import queue, sleep
from agentscaler.core.estimators.memory.nesting import extra_runs
from agentscaler.core.estimators.removal.drain import tokens_after
from agentscaler.core.estimators.startup import starting_pods
from agentscaler.core.explanation.report import conditions, diagnose, hpa_replicas, reason_and_summary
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
from agentscaler.core.sizing.cache import idle_worker_limits, tune_cache
from agentscaler.core.sizing.edits import apply_edits, initial_values
from agentscaler.core.sizing.exploration import scout_runs
from agentscaler.core.sizing.proposal import Proposal, apply_limits
from agentscaler.core.sizing.replacement import replace_leaking_pod
from agentscaler.core.sizing.replicas import compute_replicas, keep_unavailable, slots
from agentscaler.core.sizing.workers import compute_workers, effective_workers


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
    ctx = build_context(apply_schedules(policy, target.replicas, now), target, observation, state, now)
    proposal = Proposal(ctx.live)
    if ctx.is_stopped:
        return _conclude(
            ctx,
            proposal.set(
                "zero", SettingName.REPLICAS, 0, Reason.SCALED_TO_ZERO, "the service is scaled to zero, so tuning stops"
            ),
        )
    found = limits(ctx)
    proposal = compute_workers(ctx, apply_edits(ctx, proposal))
    proposal = apply_limits(proposal, SettingName.WORKERS, (*idle_worker_limits(ctx, proposal), *found))
    proposal = apply_limits(tune_cache(ctx, proposal), SettingName.CACHE, found)
    proposal = apply_limits(keep_unavailable(ctx, compute_replicas(ctx, proposal)), SettingName.REPLICAS, found)
    ctx, proposal = replace_leaking_pod(ctx, proposal)
    return _conclude(ctx, tune_breaker(ctx, proposal))


def _conclude(ctx: DecisionContext, proposal: Proposal) -> Decision:
    cache = clamp_to_ranges(proposal.settings.cache, ctx.policy.cache)
    breaker = clamp_to_ranges(proposal.settings.breaker, ctx.policy.breaker)
    recommended, work = replace(proposal.settings, cache=cache, breaker=breaker), ctx.work
    settings, diagnosis = apply_modes(ctx, recommended), diagnose(ctx)
    state = _next_state(ctx, settings)
    kept = (*manual_overrides(ctx, recommended, settings, proposal.kept), *proposal.kept)
    # List replicas first, because users ask about them most often.
    proposal = replace(proposal, kept=tuple(sorted(kept, key=lambda each: each.knob is not SettingName.REPLICAS)))
    reason, summary = reason_and_summary(ctx, proposal, settings, diagnosis)
    requested = ctx.current != ctx.live and not ctx.is_stopped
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
        kept=proposal.kept,
        ordered=requested
        or any(each.cause is Cause.SCHEDULE and each.max is not None for each in proposal.limiting)
        or None,
        from_queue=(ctx.knowledge is Knowledge.EXTERNAL and not queue.busy_workers(ctx)) or None,
        work=work,
        demand_runs=work.ahead if work else None,
        margin_runs=slots(ctx, work) - work.lasting if work else None,
        hpa_replicas=hpa_replicas(ctx, effective_workers(ctx, recommended.workers)),
        horizon_seconds=state.capacity.horizon_seconds,
        preferred_runs=trusted if (trusted := trusted_runs(ctx)) < (settings.workers or 0) else None,
        trial_runs=scout_runs(ctx, settings.workers),
        extra_runs=extra_runs(ctx, settings.workers),
        standby=sleep.needs_standby(ctx, settings.replicas) or None,
        leaving_pod=proposal.leaving_pod,
    )


def _next_state(ctx: DecisionContext, settings: Settings) -> ControllerState:
    state, added, requested = ctx.state, settings.replicas - ctx.target.replicas, ctx.state.open_order
    changes = tuple(change for change in state.changes if ctx.now - change.at < MAX_PERIOD_SECONDS)
    # A request for fewer replicas ends when it is reached or the load adds pods. Stateless pods need no request,
    # because they are removed automatically.
    is_open = (
        requested is not None and ctx.policy.state_in_memory and requested < settings.replicas <= ctx.target.replicas
    )
    tuned = (settings.workers or 0) > (ctx.live.workers or 0) or settings.cache != ctx.live.cache
    return replace(
        state,
        settings=settings,
        decided_at=ctx.now,
        initial=initial_values(ctx),
        tuned_at=ctx.now if tuned else state.tuned_at,
        changes=(*changes, Change(ctx.now, added)) if added else changes,
        starting_pods=tuple(pod.name for pod in starting_pods(ctx)),
        cut_tokens=tokens_after(ctx, gone=-added),
        open_order=requested if is_open else None,
    )
