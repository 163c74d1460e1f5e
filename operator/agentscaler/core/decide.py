"""One decision: the replicas, the workers, the cache and the circuit breaker of one object.

    workers  = the most runs that fit into a pod's memory, up to the concurrency at which the pod only gets slower
    replicas = the load expected when a new pod is ready, plus headroom, divided by the runs that a pod can serve

`decide` is the entry point of the core. The operator calls it for each AgentDeployment, by default every 15 seconds.
The `estimators` learn the load, the memory use and the capacity of a pod from the metrics. `sizing` computes each
setting from those estimates, and `constraints` bounds the results. The cache gets the memory that runs do not need, and
the circuit breaker follows the provider's health. `conclude` turns the result into a decision with an explanation.

The order matters: the workers come first, because they determine both the cache's memory and the runs per replica.

Invariants, whatever the metrics say:

- No setting in mode Auto leaves the user's bounds, unless another controller sets or bounds the replicas. In the
  other modes, `spec.replicas` applies as it is. A service that the user has scaled to zero stays at zero.
- While metrics are missing, capacity may stay or rise, but the operator does not lower it. The exception is a lack of
  memory, which may still lower the workers and the cache. The user can lower a setting, for example with its maximum.
- The user's pauses and modes, and a conflict with another autoscaler, apply to every setting that they cover.
- The same inputs give the same decision, bit for bit.

Terms:

- A *signal* is one number that the operator reads from Prometheus, such as the runs in flight of all pods.
- The *controller state* is what the operator remembers about a service from one decision to the next.
- A *proposal* is a decision in progress: the settings chosen so far, with the reason for each change.
- A *constraint* is a lower or upper bound on one setting, with a cause that the user is shown.
"""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.core.conclude import conclude
from agentscaler.core.constraints.guards.priority import all_constraints
from agentscaler.core.constraints.replica_requests import with_existing_replicas
from agentscaler.core.constraints.schedules import apply_schedules
from agentscaler.core.learn import build_context
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.observation import Observation
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.settings import SettingName
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target
from agentscaler.core.sizing.breaker import tune_breaker
from agentscaler.core.sizing.cache import tune_cache
from agentscaler.core.sizing.edits import apply_edits
from agentscaler.core.sizing.idle_workers import idle_worker_constraints
from agentscaler.core.sizing.proposal import Proposal, apply_constraints
from agentscaler.core.sizing.replacement import replace_leaking_pod
from agentscaler.core.sizing.replicas import compute_replicas
from agentscaler.core.sizing.rules import Rule
from agentscaler.core.sizing.stalled_rollout import make_up_for_unavailable
from agentscaler.core.sizing.workers import compute_workers


def decide(policy: Policy, target: Target, observation: Observation, state: ControllerState, now: float) -> Decision:
    """Decide all four settings of one object. This function raises no exceptions.

    Args:
        policy: The user's spec, with every default filled in.
        target: The live state of the Deployment.
        observation: All signals that the operator has just read.
        state: The state that the object's last decision returned, or `ControllerState()` for a new object.
        now: The time in Unix seconds.
    """
    # An adopted workload and a schedule can each change the user's bounds on the replicas.
    policy = with_existing_replicas(policy, target.replicas)
    policy = apply_schedules(policy, target.replicas, now)
    ctx = build_context(policy, target, observation, state, now)
    proposal = Proposal(ctx.live)
    if ctx.is_stopped:
        why = "the service is scaled to zero, so tuning stops"
        return conclude(ctx, proposal.set_replicas("zero", Rule.STOP, 0, Reason.SCALED_TO_ZERO, why))

    # Each setting is first sized for the load, and then clamped to these constraints, before the next setting uses it.
    constraints = all_constraints(ctx)
    proposal = apply_edits(ctx, proposal)

    proposal = compute_workers(ctx, proposal)
    proposal = apply_constraints(proposal, SettingName.WORKERS, (*idle_worker_constraints(ctx, proposal), *constraints))

    proposal = tune_cache(ctx, proposal)
    proposal = apply_constraints(proposal, SettingName.CACHE, constraints)

    proposal = compute_replicas(ctx, proposal)
    proposal = make_up_for_unavailable(ctx, proposal)
    proposal = apply_constraints(proposal, SettingName.REPLICAS, constraints)
    # This comes after the constraints, because a replacement must not wait for the rules that keep pods for the load.
    ctx, proposal = replace_leaking_pod(ctx, proposal)

    proposal = tune_breaker(ctx, proposal)
    return conclude(ctx, proposal)
