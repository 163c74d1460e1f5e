"""The MemoryLeak condition."""

from __future__ import annotations

from agentscaler.api.conditions import Condition, ConditionType, Reason
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.wording import duration
from agentscaler.core.sizing.replacement import obstacle


def memory_leak(ctx: DecisionContext) -> Condition | None:
    """Return the condition while a leak is known, else None."""
    leak = ctx.state.leak
    if leak is None:
        return None
    why = (
        "The memory of the pods grows with their age, not with their load. At this rate, the largest pod reaches its "
        f"memory limit within {duration(leak.seconds_left)}. "
    )
    advice = obstacle(ctx) or "The operator replaces pods before that, one at a time."
    return Condition(ConditionType.MEMORY_LEAK, True, Reason.MEMORY_LEAK, why + advice)
