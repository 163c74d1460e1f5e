"""How long does the search wait before it repeats a test?

A test costs pods or harms clients, so a test that keeps failing is repeated ever more rarely.

Invariant: no pause is longer than six hours, so a service that has changed is tested several times a day.

For example, a step fails at noon. The next tests follow at 13:00, at 16:00 and at 22:00.
"""

from __future__ import annotations

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.search import Pause

SHORT_WINDOWS = 7.5
"""The first pause after a harm, in metrics windows: 15 minutes by default. The new limit may be far too low."""

LONG_WINDOWS = 30.0
"""The first pause after a failed trial, and the first time for which a harm is tolerated: an hour by default."""

GROWTH_FACTOR = 3.0
"""The factor from one pause to the next."""

MAX_SECONDS = 6 * 3600.0
"""The longest pause."""


def is_over(ctx: DecisionContext, pause: Pause) -> bool:
    """Return whether the next test may start. A clock that has moved back to before the pause ends it."""
    return not 0 <= ctx.now - pause.at < pause.seconds


def next_pause(ctx: DecisionContext, previous: Pause, first_windows: float) -> Pause:
    """Return a pause that starts now. It is longer than the previous one, unless that was long ago."""
    grown_seconds = GROWTH_FACTOR * previous.seconds
    is_repeated = ctx.now - previous.at < grown_seconds
    seconds = grown_seconds if is_repeated else first_windows * ctx.policy.window_seconds
    return Pause(ctx.now, min(seconds, MAX_SECONDS))
