"""Has a leak ended at a heap limit, instead of having stopped?

When the memory of a pod stops growing, `leak_detection` usually concludes that there was no leak. This module
recognizes the exception.

A runtime with a heap limit of its own, such as .NET or the JVM, is never OOMKilled. Its memory stops growing below the
container's limit, and its allocations fail while its health check still responds. The memory at which that happens is
the *memory ceiling*. It has nothing to do with the concurrency ceiling. So if memory stops growing and runs fail at the
same time, the leak is confirmed, and the operator can replace later pods before they get that far.

Invariant: failures that the provider may explain are no evidence of a memory ceiling.

Example: one of 4 pods stops growing at 750 MiB. The error objective is missed, and 20 % of all runs fail. One pod gets
about 25 % of the runs, and more than half of that share fails, so the ceiling is 750 MiB. Later pods should be replaced
before they reach 90 % of that, or 675 MiB.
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
    # `upstream_bad_since` is set while the model provider is failing.
    provider_may_be_the_cause = ctx.state.upstream_bad_since is not None or provider.is_throttled(ctx)
    if provider_may_be_the_cause:
        return False
    error_ratio_of_one_broken_pod = BROKEN_SHARE / max(ctx.target.ready_replicas, 1)
    return ctx.amount(SignalName.ERROR_RATIO) >= error_ratio_of_one_broken_pod


def max_bytes_below_ceiling(leak: Leak) -> float:
    """Return the memory, without the cache, at which a pod is too close to the ceiling; infinite without one."""
    return NEAR_SHARE * leak.ceiling_bytes if leak.ceiling_bytes else inf
