"""The concurrency limit per pod: the most runs that safely fit. An idle worker costs nothing."""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.core.estimators.concurrency.capacity import (
    DEFAULT_WORKERS,
    ceiling,
    most_workers,
    trusted_runs,
    worker_cap,
)
from agentscaler.core.estimators.concurrency.proof import is_doubtful
from agentscaler.core.estimators.memory.fit import fit, fit_with_outlier
from agentscaler.core.estimators.memory.leak import restorable_workers
from agentscaler.core.estimators.slo.objectives import budget_burns
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS, SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.settings import SettingName
from agentscaler.core.model.values import last_result
from agentscaler.core.model.wording import counted
from agentscaler.core.sizing.proposal import Proposal

MIN_GAIN, MIN_GAIN_WITH_RESTART = 1.08, 1.25
"""Workers are only raised if this multiple of the current workers fits, so that the setting settles. The second factor
applies if the change needs a restart, so that pods are not rolled for a few more workers."""


def compute_workers(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Raise workers to the most runs that safely fit. Only limits lower them, and missing metrics hold them."""
    policy, work = ctx.policy.workers, ctx.work
    if policy.mode is Mode.OFF:
        return proposal
    if proposal.settings.workers is None and not ctx.is_paused and (start := policy.initial or ctx.applied_workers):
        proposal = proposal.set(
            "first", SettingName.WORKERS, min(max(start, policy.min), policy.max), Reason.INITIAL, "initial values"
        )
    current, fits = proposal.settings.workers, fit(ctx, conservative=True)
    if work is None or fits is None or current is None or ctx.target.worker_gate:  # which sees no run to learn from
        return proposal
    fits = max(fits, restorable_workers(ctx))
    fits = min(fits, worker_cap(ctx) or fits)
    is_stuck = work.surge and ctx.current.replicas >= ctx.policy.replicas.max  # otherwise new pods are the answer
    most = policy.max if is_stuck and _has_room(ctx) else most_workers(ctx)
    why = _explain_growth(fits, policy.min, most)
    fits = min(max(fits, policy.min), most)
    if (planned := ceiling(ctx)) and planned < fits:
        why = f"a pod may admit more than the {counted(planned, 'concurrent run')} that it is sized for"
    min_gain = MIN_GAIN_WITH_RESTART if ctx.target.restart_delivery else MIN_GAIN
    # Runs may have grown, which is not confirmed yet.
    unsure = ctx.state.grown is not None and not ctx.state.grown.value
    # After a scale-in, a pod's runs rise before its memory samples do, so runs look smaller than they are.
    scaled_in = any(each.amount < 0 and ctx.now - each.at < RATE_SECONDS for each in ctx.state.changes)
    if fits < min_gain * current:
        return proposal
    if policy.mode is Mode.AUTO:  # a recommendation is not applied, so it needs no care
        # Runs may use their memory late, so the effect of the last change takes a while to show.
        pause = 0.0 if work.surge else min(ctx.value(SignalName.SERVICE_TIME) or RATE_SECONDS, RATE_SECONDS)
        may_grow = ctx.scraped_at > ctx.state.tuned_at + pause and not unsure and (work.surge or not scaled_in)
        fits = fits if may_grow else current
    return proposal.set("plan", SettingName.WORKERS, fits, Reason.ECONOMY, why)


def _has_room(ctx: DecisionContext) -> bool:
    """Return whether nothing suggests that runs already wait inside the agent."""
    capacity = ctx.state.capacity
    return not is_doubtful(capacity.proof, capacity.proven_concurrency) and not budget_burns(ctx)


def _explain_growth(fits: int, least: int, most: int) -> str:
    """Name the value that workers are raised to. A bound from the spec is not presented as a measurement."""
    if fits >= most:
        return f"memory does not limit a pod below the maximum of {counted(most, 'worker')}"
    if fits < least:
        return f"the minimum is {counted(least, 'worker')}"
    return f"a pod has room for {counted(fits, 'concurrent run')}"


def effective_workers(ctx: DecisionContext, workers: int | None) -> int:
    """Return the runs that make progress in a full pod. Workers that have not reached the pods yet do not count."""
    found = _reported_workers(ctx, workers)
    return min(found, ceiling(ctx) or found)


def lasting_workers(ctx: DecisionContext, workers: int | None) -> int:
    """Return the effective workers without those for a burst. Pods that left for them would be needed again at once."""
    found, policy = effective_workers(ctx, workers), ctx.policy.workers
    return min(found, policy.usual_max) if policy.mode is Mode.AUTO else found


def _reported_workers(ctx: DecisionContext, workers: int | None) -> int:
    policy, reported = ctx.policy.workers, ctx.value(SignalName.WORKER_LIMIT)
    fixed = policy.mode is Mode.OFF or (policy.mode is Mode.RECOMMEND and ctx.policy.replicas.mode is Mode.AUTO)
    unstated = trusted_runs(ctx) if ctx.has_unknown_capacity else DEFAULT_WORKERS
    found = (None if fixed else workers) or ctx.applied_workers or policy.initial or unstated
    return max(min(found, int(reported or found)), 1)


@last_result
def planned_runs(ctx: DecisionContext, workers: int | None) -> int:
    """Return the runs per pod that sustained load is sized for: its workers, or fewer if that may be unsafe.

    The memory reserve for a large run never goes below `workers.initial`. It is based on a single pod, and OOM kills
    show whether that value is too high.
    """
    each, policy = lasting_workers(ctx, workers), ctx.policy.workers
    each = each if ctx.state.capacity.counted else min(each, trusted_runs(ctx))
    fits = fit_with_outlier(ctx) if policy.mode is Mode.AUTO else None
    return each if fits is None else min(each, max(fits, policy.initial or DEFAULT_WORKERS, policy.min))


def background_runs_per_pod(ctx: DecisionContext) -> int:
    """Return the background runs that one pod is sized for. The tuned workers do not apply to them."""
    policy = ctx.policy.workers
    return max(min(policy.initial or DEFAULT_WORKERS, policy.max), 1)
