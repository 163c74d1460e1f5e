"""Guards for a service in trouble: failing calls or runs, missing metrics, a rollout, and pods that do not start.

In each case the measured load or the replica count is misleading, so these guards mostly keep the current capacity.
"""

from __future__ import annotations

from collections.abc import Iterator

from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.limits import Limit, no_reduction
from agentscaler.core.estimators import provider
from agentscaler.core.estimators.demand import queue
from agentscaler.core.estimators.slo import experiment
from agentscaler.core.estimators.slo.error_budget import budget_burns
from agentscaler.core.estimators.startup import blocking_pod, is_rollout_stalled
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.settings import SettingName

DEGRADED_GROWTH = 4
"""The factor by which the replicas may grow during a partial provider outage.

Hanging calls occupy workers, and more pods let the other runs proceed. The factor bounds what an outage can cost.
"""


def failures(ctx: DecisionContext) -> Iterator[Limit]:
    """Hold capacity while provider failures distort the load, or until pods are tested against failing runs."""
    replicas_before_outage = ctx.state.replicas_before_outage
    if not replicas_before_outage:
        if budget_burns(ctx):
            yield Limit(Cause.FAILING_RUNS, min=experiment.held_replicas(ctx))
    elif provider.hides_demand(ctx):
        yield from _outage_limits(ctx, replicas_before_outage)
    else:  # Metrics are missing, so the outage may or may not have ended. That does not block a scale-out.
        yield Limit(Cause.UNKNOWN_DEMAND, min=min(replicas_before_outage, ctx.current.replicas))


def _outage_limits(ctx: DecisionContext, replicas_before_outage: int) -> Iterator[Limit]:
    """Keep the pods that the load needed before the outage, and add no capacity for the runs that it holds up."""
    current = ctx.current.replicas
    if provider.is_throttled(ctx):
        cause = Cause.THROTTLED
        # 429s arrive in waves as breakers open and close, so removed pods would be needed again between the waves.
        minimum = current
    else:
        cause = Cause.FAILING_PROVIDER
        minimum = min(replicas_before_outage, current)
    yield Limit(cause, min=minimum)

    more_pods_help = provider.most_calls_succeed(ctx) and not provider.gates_hold_runs(ctx)
    growth = DEGRADED_GROWTH if more_pods_help else 1
    yield Limit(cause, max=max(replicas_before_outage * growth, current), reported=True)
    yield Limit(cause, max=ctx.current.workers, setting=SettingName.WORKERS)


def missing_data(ctx: DecisionContext) -> Iterator[Limit]:
    """Forbid reductions while data is missing, and until a full metrics window has passed after that."""
    policy = ctx.policy
    # The short history comes first, so that the user reads about the missing data while both limits apply.
    if ctx.known_for_seconds < policy.window_seconds:
        yield from no_reduction(ctx, Cause.SHORT_HISTORY, seconds=policy.window_seconds)
    if ctx.knowledge not in {Knowledge.KNOWN, Knowledge.EXTERNAL}:
        yield from no_reduction(ctx, Cause.UNKNOWN_DEMAND)
    if policy.replicas.external_target is not None and not queue.is_known(policy, ctx.observation):
        yield Limit(Cause.UNKNOWN_BACKLOG, min=ctx.current.replicas)
    if not ctx.current.replicas and queue.is_blind(ctx):  # A job may be waiting unnoticed, so one pod starts.
        yield Limit(Cause.UNKNOWN_QUEUE, min=1)
    if ctx.target.remembered:
        yield from no_reduction(ctx, Cause.UNKNOWN_TARGET)


def rollout(ctx: DecisionContext) -> Iterator[Limit]:
    """Forbid reductions during a rollout. A stalled one may never end, so it only has to keep one ready pod."""
    if is_rollout_stalled(ctx):
        yield Limit(Cause.STALLED_ROLLOUT, min=min(ctx.target.unavailable_replicas + 1, ctx.current.replicas))
    elif ctx.target.rolling_out:
        yield from no_reduction(ctx, Cause.ROLLOUT)


def fallback(ctx: DecisionContext) -> Iterator[Limit]:
    """Run at least the user's fallback replicas after several observations without load metrics."""
    policy = ctx.policy.replicas.fallback
    if policy is not None and ctx.state.blind_observations >= policy.failure_threshold:
        yield Limit(Cause.FALLBACK, min=policy.replicas, numbers={"times": policy.failure_threshold})


def missing_pods(ctx: DecisionContext) -> Iterator[Limit]:
    """Block scale-out while requested pods fail to become ready."""
    if ctx.target.old_ready_replicas:
        return  # In a rollout, the old, working ReplicaSet receives most of the additional replicas.
    pod = blocking_pod(ctx)
    if pod:
        numbers = {"problem": pod.problem, "kind": pod.problem_kind}
        yield Limit(Cause.MISSING_PODS, max=ctx.current.replicas, numbers=numbers, reported=True)
