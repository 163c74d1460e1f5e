"""Whether a dry run has a recommendation, and the words with which every output compares it with the real count."""

from __future__ import annotations

from agentscaler.core.estimators.demand import sleep
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.wording import counted


def lacks_recommendation(ctx: DecisionContext) -> bool:
    """Return whether the load is unknown. A sleeping service has no metrics, but is known to be idle."""
    return ctx.is_load_unknown and not sleep.needs_no_pods(ctx)


def comparison(recommended: int | None, replicas: int) -> str:
    """Return a clause such as "would use 6, has 4 replicas". `recommended` is None while the load is unknown."""
    advice = "no recommendation" if recommended is None else f"would use {recommended}"
    return f"{advice}, has {counted(replicas, 'replica')}"
