"""How many additional replicas does a service need while its rollout is stalled?

A rollout is *stalled* if its new pods do not start, while the old ones keep serving. The Deployment divides every
change of the count among its ReplicaSets, so some replicas stay with the broken ReplicaSet and serve nothing. Those
replicas are *unavailable*. This module adds a lower bound on the replicas that makes up for them.

Example: a service that needs 6 pods and has 2 unavailable replicas gets at least 8 replicas.
"""

from __future__ import annotations

from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.constraint import Constraint
from agentscaler.core.estimators.startup import is_rollout_stalled
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.settings import SettingName
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.proposal import Proposal, apply_constraints


def make_up_for_unavailable(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Keep enough replicas for the need, plus those that a stalled rollout leaves without a ready pod."""
    if not is_rollout_stalled(ctx):
        return proposal
    unavailable = ctx.target.unavailable_replicas
    need = max(proposal.needed or 0, ctx.policy.replicas.min)

    # A scale-in keeps the pods that the stabilization window would keep, plus the unavailable replicas. The proposal
    # carries that window as a constraint of its own, so applying no further constraints gives the stabilized count.
    with_own_constraints = apply_constraints(proposal, SettingName.REPLICAS, constraints=())
    stabilized = max(with_own_constraints.settings.replicas, need)
    scale_in_minimum = min(stabilized + unavailable, ctx.current.replicas)

    # Pods that are still starting are unavailable too, so each scale-out would justify the next one. A scale-out
    # therefore goes to at most twice the need.
    scale_out_minimum = need + min(unavailable, need)

    constraint = Constraint(Cause.STALLED_ROLLOUT, min=max(scale_in_minimum, scale_out_minimum))
    return replace(proposal, constraints=(*proposal.constraints, constraint))
