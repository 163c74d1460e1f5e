"""A ceiling: memory that looked like a leak stops growing below the container's limit, and then runs fail.

A runtime with a heap limit of its own, such as .NET or the JVM, is never OOMKilled. Its allocations fail instead, while
its health check still responds. Such a plateau is the end of a leak, and no evidence against one.
"""

from __future__ import annotations

from agentscaler.core.estimators import provider
from agentscaler.core.estimators.slo.misses import missed
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Objective
from agentscaler.core.model.leak import Leak
from agentscaler.core.model.observation import SignalName

NEAR_SHARE = 0.9
"""A pod should be gone at this share of the ceiling. Memory varies, and runs begin to fail just below it."""
BROKEN_SHARE = 0.5
"""A pod at its ceiling fails nearly all of its runs. Failures count from this share of the runs of one pod, because
pods get unequal loads."""


def fails_like_a_broken_pod(ctx: DecisionContext) -> bool:
    """Return whether as many runs fail as a pod at its ceiling would explain, and the provider does not."""
    if Objective.ERROR_RATE not in missed(ctx):
        return False
    if ctx.state.upstream_bad_since is not None or provider.is_throttled(ctx):
        return False
    return ctx.amount(SignalName.ERROR_RATIO) >= BROKEN_SHARE / max(ctx.target.ready_replicas, 1)


def most_bytes(leak: Leak) -> float:
    """Return the memory, without the cache, at which a pod is too close to the ceiling; infinite without one."""
    return NEAR_SHARE * leak.ceiling_bytes if leak.ceiling_bytes else float("inf")
