"""Has a leak ended at a heap limit, instead of having stopped?

A runtime with a heap limit of its own, such as .NET or the JVM, is never OOMKilled. Its memory stops growing below the
container's limit, and its allocations fail while its health check still responds. That level is the *memory ceiling*.
It has nothing to do with the concurrency ceiling. Memory that stops growing usually disproves a leak. If runs fail at
the same time, `leak_detection` takes it as a confirmation instead.

Invariant: failures that the provider may explain are no evidence of a memory ceiling.

Example: one of 4 pods stops growing at 750 MiB. The error objective is missed, and 20 % of all runs fail. That is more
than half of one pod's share of 25 %, so the ceiling is 750 MiB. Later pods should be gone at 675 MiB.
"""

from __future__ import annotations

from math import inf

from agentscaler.core.estimators import provider
from agentscaler.core.estimators.slo.misses import missed
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Objective
from agentscaler.core.model.leak import Leak
from agentscaler.core.model.observation import SignalName

NEAR_SHARE = 0.9
"""A pod should be gone at this share of the memory ceiling. Memory varies, and runs begin to fail just below it."""
BROKEN_SHARE = 0.5
"""The share of one pod's runs that has to fail. A pod at its ceiling fails nearly all of its runs, but it may get fewer
runs than the other pods."""


def fails_like_a_broken_pod(ctx: DecisionContext) -> bool:
    """Return whether as many runs fail as a pod at its ceiling would explain, while the provider is healthy."""
    if Objective.ERROR_RATE not in missed(ctx):
        return False
    provider_may_be_the_cause = ctx.state.upstream_bad_since is not None or provider.is_throttled(ctx)
    if provider_may_be_the_cause:
        return False
    error_ratio_of_one_broken_pod = BROKEN_SHARE / max(ctx.target.ready_replicas, 1)
    return ctx.amount(SignalName.ERROR_RATIO) >= error_ratio_of_one_broken_pod


def max_bytes_below_ceiling(leak: Leak) -> float:
    """Return the memory, without the cache, at which a pod is too close to the ceiling; infinite without one."""
    return NEAR_SHARE * leak.ceiling_bytes if leak.ceiling_bytes else inf
