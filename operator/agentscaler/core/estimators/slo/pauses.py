"""The growing pause between two tests of the same kind, so that a settled service is rarely disturbed."""

from __future__ import annotations

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Pause

FIRST_PAUSE_WINDOWS = 30.0
"""The first pause, in metrics windows. It is an hour by default."""
GROWTH = 3.0
"""The factor by which each further pause is longer."""
MAX_PAUSE_SECONDS = 6 * 3600.0
"""The longest pause. A service that has changed is still tested several times a day."""


def is_over(ctx: DecisionContext, pause: Pause) -> bool:
    """Return whether the next test may start."""
    return not 0 <= ctx.now - pause.at < pause.seconds


def longer(ctx: DecisionContext, last: Pause) -> Pause:
    """Return the next pause. After a long time without a test, it is the shortest again."""
    is_repeated = ctx.now - last.at < GROWTH * last.seconds
    seconds = GROWTH * last.seconds if is_repeated else FIRST_PAUSE_WINDOWS * ctx.policy.window_seconds
    return Pause(ctx.now, min(seconds, MAX_PAUSE_SECONDS))
