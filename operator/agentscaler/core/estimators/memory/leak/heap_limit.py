"""Has a leak ended at a heap limit, instead of having stopped?

When the memory of a pod stops growing, `detection` usually concludes that there was no leak. It then records that
memory as the *plateau*. This module recognizes the exception.

A runtime with a heap limit of its own, such as .NET or the JVM, can leak without being OOMKilled. If the heap and
the memory outside it fit into the container's limit, its memory stops growing below that limit. Its allocations then
fail while its health check still responds. The memory at which that happens is the *memory ceiling*. It has nothing to
do with the concurrency ceiling. So if memory stops growing and runs fail at the same time, the leak is confirmed, and
the operator can replace later pods before they get that far.

The history of the largest pod's memory is a list of *marks* (see `climb`). Each has the pod's lowest memory during a
few minutes (`held_bytes`), and is 2.5 % of the limit above the previous one. `usable` is the container's limit, less
the part of the agent's cache that cannot be freed.

Invariant: failures that the provider may explain are no evidence of a memory ceiling.

Example: one of 4 pods stops growing at 750 MiB. The error objective is missed, and 20 % of all runs fail. One pod gets
about 25 % of the runs, and more than half of that share fails, so the ceiling is 750 MiB. Later pods should be replaced
before they reach 90 % of that, or 675 MiB.
"""

from __future__ import annotations

from agentscaler.core.estimators import provider
from agentscaler.core.estimators.memory.leak.climb import MARK_SPACING_SHARE, SUSPECT_SHARE
from agentscaler.core.estimators.memory.leak.deadline import NEAR_CEILING_SHARE
from agentscaler.core.estimators.memory.leak.evidence import MIN_WINDOWS, RISE_SHARE, is_next_mark_overdue
from agentscaler.core.estimators.slo.misses import missed
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.leak import Floor, Leak
from agentscaler.core.model.misses import Objective
from agentscaler.core.model.values import replace

BROKEN_SHARE = 0.5
"""The share of one pod's runs that has to fail. A pod at its ceiling fails nearly all of its runs, but it may get fewer
runs than the other pods."""


def with_memory_ceiling(ctx: DecisionContext, leak: Leak | None, usable: float) -> Leak | None:
    """Confirm a suspected leak, or bring back a disproved one, if the largest pod has stopped growing and runs fail."""
    marks = ctx.state.climb.marks
    # During a rollout, the largest pod and the failures may belong to the previous version.
    if not marks or ctx.target.rolling_out:
        return leak

    pod_bytes = marks[-1].held_bytes
    mark_spacing = MARK_SPACING_SHARE * usable
    if leak is not None and 0 < leak.ceiling_bytes < pod_bytes - 2 * mark_spacing:
        # The pod has grown well beyond the supposed ceiling, so the failures had another cause.
        leak = replace(leak, ceiling_bytes=0.0)

    # A memory ceiling needs three things: a large pod, failing runs, and growth that has stopped.
    is_large = pod_bytes >= SUSPECT_SHARE * usable
    if not is_large or not _fails_like_a_broken_pod(ctx):
        return leak
    suspected = leak or _leak_before_plateau(ctx, marks, usable)
    if suspected is None or not is_next_mark_overdue(ctx, suspected, _first_at_top(marks, mark_spacing), usable):
        return leak
    # A pod has reached any ceiling that is already known, so the heap limit cannot be lower than that.
    return replace(suspected, ceiling_bytes=max(pod_bytes, suspected.ceiling_bytes), seen_at=ctx.now)


def _first_at_top(marks: tuple[Floor, ...], mark_spacing: float) -> Floor:
    """Return the mark since which the pod's highest memory (`peak_bytes`) has not grown.

    A heap limit stops the peaks first. The lowest memory keeps rising until the runs fail, because the leak leaves less
    and less room for garbage. For example, the lowest memory of an ASP.NET Core pod rose from 373 to 416 MiB in ten
    minutes, while its peaks stayed between 410 and 417 MiB.
    """
    top_bytes = marks[-1].peak_bytes
    first = marks[-1]
    for mark in reversed(marks):
        if mark.peak_bytes <= top_bytes - mark_spacing:
            break
        first = mark
    return first


def _fails_like_a_broken_pod(ctx: DecisionContext) -> bool:
    """Return whether as many runs fail as a pod at its ceiling would explain, while the provider is healthy."""
    if Objective.ERROR_RATE not in missed(ctx):
        return False
    # `upstream_bad_since` is set while the model provider is failing.
    provider_may_be_the_cause = ctx.state.upstream_bad_since is not None or provider.is_throttled(ctx)
    if provider_may_be_the_cause:
        return False
    error_ratio_of_one_broken_pod = BROKEN_SHARE / max(ctx.target.ready_replicas, 1)
    return ctx.failed_share >= error_ratio_of_one_broken_pod


def _leak_before_plateau(ctx: DecisionContext, marks: tuple[Floor, ...], usable: float) -> Leak | None:
    """Reconstruct the leak that a plateau has disproved, if the largest pod is at that plateau.

    Runs can begin to fail long after the growth has ended, because a runtime first reuses the memory of its garbage.
    """
    last = marks[-1]
    # The plateau is recorded a little above the memory at which growth stopped, so a pod near it counts as being there.
    plateau_bytes = ctx.state.usage.plateau_bytes  # 0 if there is none
    is_at_plateau = 0 < NEAR_CEILING_SHARE * plateau_bytes <= last.held_bytes
    if not is_at_plateau:
        return None

    # The rate of the leak follows from how long the pod took to rise by a quarter of its usable memory.
    rise = RISE_SHARE * usable
    first = next((mark for mark in reversed(marks) if mark.held_bytes <= last.held_bytes - rise), None)
    # A restarted operator has not seen the climb, and assumes the fastest one. The next pod shows the real rate.
    seconds = MIN_WINDOWS * ctx.policy.window_seconds if first is None else last.at - first.at
    return Leak(rise / seconds, seconds, seen_at=ctx.now, image=ctx.target.image)
