"""How soon does a leaking pod have to be replaced?

The operator can replace a pod that leaks memory before it is OOMKilled. `detection` finds the leak, and
`sizing.replacement` replaces the pods. This module gives the deadline. Time is counted in *rounds*. One round is one
replacement: a new pod starts, reports its first metrics, and the old pod drains.

Terms:

- A pod's *floor* is its lowest memory within a few minutes, and its *peak* is the highest. The *swing* is how far the
  peaks are above the floor, for example because of garbage.
- The *usable memory* is the container's limit, less the part of the agent's cache that cannot be freed.
- The *memory ceiling* is a heap limit of the runtime, at which an earlier pod stopped growing and its runs failed.

Invariant: a pod has to be gone before the first of three events: its floor gets too high, its peaks get too close to
the limit, or it nears a known memory ceiling.

Example: a pod with 1,000 MiB of usable memory is at 650 MiB, and leaks 10 MiB per minute. It should be gone at 750 MiB.
A round takes 30 s to start a pod, 60 s for its metrics and 30 s to drain, in which the leak adds 20 MiB. The pod has
5 rounds left.
"""

from __future__ import annotations

from math import inf

from agentscaler.core.estimators.memory.footprint import cache_bytes
from agentscaler.core.estimators.memory.leak.climb import usable_bytes
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.leak import Leak
from agentscaler.core.model.observation import RATE_SECONDS, SignalName

REPLACE_SHARE = 0.75
"""A leaking pod should be gone when its floor reaches this share of the usable memory, or the memory objective if that
is lower. Above it, the leak would take the memory that workers are sized for."""

PEAK_SHARE = 0.9
"""It should also be gone when its peaks reach this share. If the garbage grows with the heap, the peaks reach the limit
long before the floor does."""

NEAR_CEILING_SHARE = 0.9
"""A pod should be gone at this share of the memory ceiling. Memory varies, and runs begin to fail just below it."""


def rounds_left(ctx: DecisionContext, leak: Leak, pod_bytes: float) -> float:
    """Return how many replacements in a row can end before a pod with this floor, including its cache, must be gone."""
    usable = usable_bytes(ctx)
    floor_share = min(ctx.policy.objectives.memory_ratio or REPLACE_SHARE, REPLACE_SHARE)
    # Each of the three events comes at some floor. The lowest of them is reached first.
    too_high_floor = floor_share * usable
    floor_with_too_high_peaks = PEAK_SHARE * usable - leak.swing_bytes
    max_floor = min(too_high_floor, floor_with_too_high_peaks, max_bytes_below_ceiling(leak))

    growth_per_round = leak.bytes_per_second * round_seconds(ctx)
    if usable > 0 and growth_per_round > 0:
        return bytes_until(ctx, max_floor, pod_bytes) / growth_per_round
    return inf  # Without a memory limit or without growth, there is no deadline.


def round_seconds(ctx: DecisionContext) -> float:
    """Return the time that one replacement takes: the new pod's startup, its first metrics, and the old pod's drain."""
    # A pod has drained when its runs have ended, or when its grace period has.
    drain_seconds = min(ctx.amount(SignalName.SERVICE_TIME), ctx.target.grace_seconds)
    first_metrics_seconds = RATE_SECONDS
    return ctx.state.startup.seconds + first_metrics_seconds + drain_seconds


def bytes_until(ctx: DecisionContext, max_floor: float, pod_bytes: float) -> float:
    """Return how far a pod may still grow. `pod_bytes` includes the cache, and `max_floor` does not."""
    return max_floor - pod_bytes + (cache_bytes(ctx) or 0.0)


def max_bytes_below_ceiling(leak: Leak) -> float:
    """Return the memory, without the cache, at which a pod is too close to the ceiling; infinite without one."""
    return NEAR_CEILING_SHARE * leak.ceiling_bytes if leak.ceiling_bytes else inf


def is_near_ceiling(ctx: DecisionContext, leak: Leak, pod_bytes: float) -> bool:
    """Return whether a pod with this floor, including its cache, is too near the memory ceiling to stay."""
    return pod_bytes - (cache_bytes(ctx) or 0.0) >= max_bytes_below_ceiling(leak)


def lookback_seconds(leak: Leak) -> float:
    """Return how far back a pod's memory is compared, to check that this very pod is growing before it is replaced.

    That is half of the time over which the leak was measured.
    """
    return leak.seconds / 2
