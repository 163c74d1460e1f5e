"""How long does the operator wait before it repeats a test?

The operator *tests* whether a service needs more or fewer pods by changing their number and watching the result
(`slo.experiment` and `own_metrics.steps`). A test with more pods costs money, and one with fewer pods may hurt clients.
Each repetition is therefore followed by a longer *pause*, so that a stable service is rarely disturbed.

Invariant: a pause is bounded, so the operator still notices when a service has changed.

For example, the pauses after consecutive tests are 1 hour, 3 hours, and then 6 hours. The first pause scales with the
*metrics window*, the time that latency and error metrics cover. These numbers are for its default of 2 minutes.
"""

from __future__ import annotations

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Pause

FIRST_PAUSE_WINDOWS = 30.0
"""The first pause, in metrics windows. That is an hour by default, which is several times the length of a test."""

GROWTH_FACTOR = 3.0
"""The factor by which each further pause is longer. By default, the third pause has the maximum length."""

MAX_PAUSE_SECONDS = 6 * 3600.0
"""The longest pause. A service that has changed is still tested several times a day."""


def is_over(ctx: DecisionContext, pause: Pause) -> bool:
    """Return whether the next test may start. A pause also ends if the clock moves back to before its start."""
    return not 0 <= ctx.now - pause.at < pause.seconds


def next_pause(ctx: DecisionContext, previous: Pause) -> Pause:
    """Return a pause that starts now. It is longer than the previous one, unless that was long ago.

    For example, a pause of 1 hour began at 12:00. A pause that starts before 15:00 lasts 3 hours. One that starts later
    lasts 1 hour again.
    """
    grown_seconds = GROWTH_FACTOR * previous.seconds
    is_repetition = ctx.now - previous.at < grown_seconds
    seconds = grown_seconds if is_repetition else FIRST_PAUSE_WINDOWS * ctx.policy.window_seconds
    return Pause(at=ctx.now, seconds=min(seconds, MAX_PAUSE_SECONDS))
