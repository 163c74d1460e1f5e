"""How many runs a pod lets in: the most that surely fit, reached in steps. An idle slot costs nothing."""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.core.capacity import worker_cap
from agentscaler.core.context import DecisionContext
from agentscaler.core.fit import fit, fit_with_outlier
from agentscaler.core.observation import RATE_SECONDS, SignalName
from agentscaler.core.policy import Mode
from agentscaler.core.proposal import Proposal
from agentscaler.core.settings import Knob

MIN_GAIN, MIN_GAIN_WITH_RESTART = 1.08, 1.25
"""More workers are set from so many times those of now on; the second where only a restart brings them."""
STEP, SURGE_STEP = 1.35, 2.0
"""Workers grow by so much at a time, since what more runs take is seen before still more come: when a run has ended, or
after a minute. They grow by the second number with each scrape where runs wait."""
DEFAULT_WORKERS = 8
"""Where neither the user nor the agent names any."""


def compute_workers(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Workers grow to the most runs that surely fit. Only limits take them away; what nobody sees is held."""
    policy, work = ctx.policy.workers, ctx.work
    if policy.mode is Mode.OFF:
        return proposal
    if proposal.settings.workers is None and not ctx.is_paused and (start := policy.initial or ctx.applied_workers):
        proposal = proposal.set(
            "first", Knob.WORKERS, min(max(start, policy.min), policy.max), Reason.INITIAL, "initial value"
        )
    current, fits = proposal.settings.workers, fit(ctx, conservative=True)
    if work is None or fits is None or current is None:
        return proposal
    fits = min(fits, worker_cap(ctx) or fits)
    fits, min_gain = (
        min(max(fits, policy.min), policy.max),
        MIN_GAIN_WITH_RESTART if ctx.target.restart_delivery else MIN_GAIN,
    )
    settle_seconds = (
        ctx.value(SignalName.SERVICE_TIME) if effective_workers(ctx, current) == current else None
    )  # once pods have the last step
    pause = 0.0 if work.surge else min(settle_seconds or RATE_SECONDS, RATE_SECONDS)
    unsure = ctx.memory.grown is not None and not ctx.memory.grown.value  # runs may have grown
    may_grow = ctx.scraped_at > ctx.memory.tuned_at + pause and not unsure
    step = max(int((SURGE_STEP if work.surge else STEP) * current), current + 1) if may_grow else current
    wanted = min(fits, step) if policy.mode is Mode.AUTO else fits  # advice does not wait for what is not done
    why = f"a pod has room for {fits} concurrent runs"
    return proposal.set("plan", Knob.WORKERS, wanted, Reason.ECONOMY, why) if fits >= min_gain * current else proposal


def effective_workers(ctx: DecisionContext, workers: int | None) -> int:
    """Workers that replicas may count on: what has not reached the pods does no work."""
    policy, reported = ctx.policy.workers, ctx.value(SignalName.WORKER_LIMIT)
    fixed = policy.mode is Mode.OFF or (policy.mode is Mode.RECOMMEND and ctx.policy.replicas.mode is Mode.AUTO)
    found = (None if fixed else workers) or ctx.applied_workers or policy.initial or DEFAULT_WORKERS
    return max(min(found, int(reported or found), worker_cap(ctx) or found), 1)


def planned_runs(ctx: DecisionContext, workers: int | None) -> int:
    """Runs of a pod that lasting work is sized for: its workers, or fewer where a rare run needs room.

    That takes nothing of `workers.initial` away: it was one pod that held so much, and kills tell what is too much.
    """
    each, policy = effective_workers(ctx, workers), ctx.policy.workers
    fits = fit_with_outlier(ctx) if policy.mode is Mode.AUTO else None
    return each if fits is None else min(each, max(fits, policy.initial or DEFAULT_WORKERS, policy.min))
