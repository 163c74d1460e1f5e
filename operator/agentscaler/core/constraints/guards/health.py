"""Guards for a service in trouble: failing calls or runs, missing metrics, a rollout, and pods that do not start.

In each case the measured load or the replica count is misleading, so these guards mostly keep the current capacity.

Example: a service needs 5 pods when its model provider goes down. Runs hang, and the load soon asks for 30 pods, which
would only wait for the provider too. `failures` keeps the service at 5.

Terms:

- A *guard* is a function that yields *constraints*: lower or upper bounds on a setting, each with a cause that the user
  is shown. Constraints apply after the settings have been sized for the load.
- `agentscaler explain` can show any constraint. One with `reported=True` also sets the ScalingLimited condition
  whenever it changes a value.
- The *metrics window* is the time that latency quantiles and error ratios cover, 2 minutes by default.
- A rollout is *stalled* if the new pods do not start, so that the pods of the old version keep serving.
"""

from __future__ import annotations

from collections.abc import Iterator

from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.constraint import Constraint, no_reduction
from agentscaler.core.estimators import provider
from agentscaler.core.estimators.demand import queue
from agentscaler.core.estimators.slo import failing_runs
from agentscaler.core.estimators.slo.error_budget import budget_burns
from agentscaler.core.estimators.startup import blocking_pod, is_rollout_stalled
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.settings import SettingName

DEGRADED_GROWTH = 4
"""The factor by which the replicas may grow during a partial provider outage.

Hanging calls occupy workers, and more pods let the other runs proceed. The factor bounds what an outage can cost.
"""


def failures(ctx: DecisionContext) -> Iterator[Constraint]:
    """Keep the capacity during an outage of the model provider, and for a while when too many runs fail.

    Runs that fail quickly lower the load, and runs that hang raise it. Neither change shows the real demand.

    `sizing.history.note_outage` has run before. It sets `replicas_before_outage` when the provider begins to hide the
    demand, and resets it to 0 as soon as the metrics show a recovery. If it is still set although the provider no
    longer seems to hide the demand, those metrics must be missing.
    """
    replicas_before_outage = ctx.state.replicas_before_outage
    is_outage_recorded = replicas_before_outage != 0
    if not is_outage_recorded:
        if budget_burns(ctx):
            # There is no outage, but more runs fail than the error objective allows. The pods stay until the operator
            # can test whether more pods help.
            yield Constraint(Cause.FAILING_RUNS, min=failing_runs.replicas_to_keep(ctx))
    elif provider.hides_demand(ctx):  # The provider still fails so badly that the load does not show the demand.
        yield from _outage_constraints(ctx, replicas_before_outage)
    else:  # Metrics are missing, so the outage may or may not have ended. That does not block a scale-out.
        yield Constraint(Cause.UNKNOWN_DEMAND, min=min(replicas_before_outage, ctx.current.replicas))


def _outage_constraints(ctx: DecisionContext, replicas_before_outage: int) -> Iterator[Constraint]:
    """Keep the pods that the load needed before the outage, and add no capacity for the runs that it delays.

    The exception is a partial outage, in which most calls still succeed. A service that needed 5 pods may then grow to
    4 * 5 = 20, so that hanging runs do not take the workers of those that could succeed.
    """
    current = ctx.current.replicas
    if provider.is_throttled(ctx):
        cause = Cause.THROTTLED
        # The provider answers with HTTP 429. Those errors come in waves as circuit breakers open and close. No pod is
        # removed, because it would be needed again between two waves.
        minimum = current
    else:
        cause = Cause.FAILING_PROVIDER
        minimum = min(replicas_before_outage, current)
    yield Constraint(cause, min=minimum)

    # If the gates keep new runs in their queues until the provider recovers, the gates of new pods would do the same.
    more_pods_help = provider.most_calls_succeed(ctx) and not provider.gates_keep_runs_queued(ctx)
    growth = DEGRADED_GROWTH if more_pods_help else 1
    # The cap is at least the current count, because it should only stop growth, and never remove a pod.
    yield Constraint(cause, max=max(replicas_before_outage * growth, current), reported=True)
    yield Constraint(cause, max=ctx.current.workers, setting=SettingName.WORKERS)


def missing_data(ctx: DecisionContext) -> Iterator[Constraint]:
    """Forbid reductions while data is missing, and until a full metrics window has passed after that."""
    policy = ctx.policy
    # If two constraints give the same value, the user is shown the later one. This constraint comes first, so that the
    # user reads about missing metrics while they are still missing.
    if ctx.known_for_seconds < policy.window_seconds:
        yield from no_reduction(ctx, Cause.SHORT_HISTORY, seconds=policy.window_seconds)
    # `EXTERNAL` means that the service follows a broker's queue, and its pods are not expected to report runs.
    if ctx.knowledge not in {Knowledge.KNOWN, Knowledge.EXTERNAL}:
        yield from no_reduction(ctx, Cause.UNKNOWN_DEMAND)
    if policy.replicas.external_target is not None and not queue.is_known(policy, ctx.observation):
        # The service also scales on a broker's queue, and the length of that queue is unknown.
        yield Constraint(Cause.UNKNOWN_BACKLOG, min=ctx.current.replicas)
    # A job may be waiting unnoticed, so one pod starts. Any gap in the queue's metrics keeps the pods above, but
    # `is_blind` tolerates a brief gap in which a lower bound is known, so that one failed query starts no pod.
    if not ctx.current.replicas and queue.is_blind(ctx):
        yield Constraint(Cause.UNKNOWN_QUEUE, min=1)
    is_workload_unreadable = ctx.target.remembered  # The API server could not be read, so `target` may be outdated.
    if is_workload_unreadable:
        yield from no_reduction(ctx, Cause.UNKNOWN_TARGET)


def rollout(ctx: DecisionContext) -> Iterator[Constraint]:
    """Forbid reductions during a rollout.

    A stalled rollout may never end, so it must not block every scale-in. It only keeps one replica more than the
    unavailable ones, so that one pod still serves. `sizing.stalled_rollout` adds a second lower bound with the same
    cause: the replicas that the load needs, plus the unavailable ones.
    """
    if is_rollout_stalled(ctx):
        yield Constraint(Cause.STALLED_ROLLOUT, min=min(ctx.target.unavailable_replicas + 1, ctx.current.replicas))
    elif ctx.target.rolling_out:
        yield from no_reduction(ctx, Cause.ROLLOUT)


def fallback(ctx: DecisionContext) -> Iterator[Constraint]:
    """Run at least the user's fallback replicas after several observations without load metrics."""
    policy = ctx.policy.replicas.fallback
    if policy is not None and ctx.state.blind_observations >= policy.failure_threshold:
        yield Constraint(Cause.FALLBACK, min=policy.replicas, numbers={"times": policy.failure_threshold})


def missing_pods(ctx: DecisionContext) -> Iterator[Constraint]:
    """Block scale-out while requested pods fail to become ready. A pod may wait at least 5 minutes for a node."""
    if ctx.target.old_ready_replicas:
        # A scale-out still helps in a rollout, because the old, working ReplicaSet gets most of the added replicas.
        return
    pod = blocking_pod(ctx)
    if pod:
        numbers = {"problem": pod.problem, "kind": pod.problem_kind}
        yield Constraint(Cause.MISSING_PODS, max=ctx.current.replicas, numbers=numbers, reported=True)
