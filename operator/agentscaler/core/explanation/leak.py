"""The MemoryLeak condition."""

from __future__ import annotations

from agentscaler.api.conditions import Condition, ConditionType, Reason
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.wording import duration
from agentscaler.core.sizing.replacement import is_blocked, obstacle


def memory_leak(ctx: DecisionContext) -> Condition | None:
    """Return the condition while a leak is known, else None."""
    leak = ctx.state.leak
    if leak is None:
        return None
    why = (
        "The memory of the pods grows with their age, not with their load. At this rate, the largest pod reaches its "
        f"memory limit within {duration(leak.seconds_left)}. "
    )
    if leak.ceiling_bytes:
        why = (
            "The memory of the pods grows with their age, and stops below the memory limit. Then runs fail, which "
            "suggests that the agent has reached a heap limit of its own. "
        )
    blocked = "Pods are not replaced while new pods do not start. See the Stalled condition." if is_blocked(ctx) else ""
    replaces = "The operator replaces pods before that."
    if leak.is_proven and not leak.ceiling_bytes:
        replaces += (
            " The growth did not end before a pod came close to its limit. If it is a heap or a cache of fixed"
            " size, raise the memory limit to 1.5 times that size."
        )
    advice = obstacle(ctx) or blocked or replaces
    return Condition(ConditionType.MEMORY_LEAK, True, Reason.MEMORY_LEAK, why + advice)
