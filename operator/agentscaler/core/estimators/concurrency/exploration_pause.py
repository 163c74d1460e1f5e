"""When should pods stop trying a higher concurrency, and for how long?

To learn whether a pod can serve more runs, the operator lets some pods try more than they are planned for. That is the
*exploration* (see `sizing.exploration`). If a pod is at its *ceiling*, the number of runs above which it only gets
slower, the exploration harms the clients. It therefore takes a *pause* when run times confirm a ceiling, or
when unusually many runs fail.

Pauses are measured in *horizons*. A horizon is the time after its start at which a pod reports a run, 60 s by default.

Invariant: every pause ends, so the operator eventually notices a ceiling that has disappeared.

Example: run times confirm a ceiling, and the exploration pauses for 4 minutes. If it then meets the ceiling again, the
next pauses last 12 and 36 minutes, and so on up to 6 hours.
"""

from __future__ import annotations

from agentscaler.core.estimators.concurrency.capacity import is_paused
from agentscaler.core.estimators.concurrency.run_times import cohorts
from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.sample import Sample
from agentscaler.core.model.values import replace

FIRST_PAUSE_HORIZONS = 4.0
"""The length of the first pause of the exploration, in horizons. It scales with them, because the runs that were
admitted before the pause are counted only one horizon later."""
PAUSE_GROWTH = 3.0
"""Each repeated pause is longer by this factor, so that a lasting ceiling slows ever fewer runs."""
MAX_PAUSE_SECONDS = 6 * 3600.0
"""The longest pause. A ceiling that has disappeared is tested again after at most this time."""
USUAL_FAILURES_FACTOR = 2
"""Failures up to this multiple of their usual share are tolerated, because that share varies."""
MIN_UNUSUAL_FAILURES = 1.5
"""The exploration pauses if this many runs fail in the metrics window (2 minutes by default), beyond the tolerated
ones. A single failed run is therefore not enough."""


def runs_fail_unusually(ctx: DecisionContext) -> bool:
    """Return whether clearly more runs fail in the metrics window than in about the last hour."""
    last_hour = ctx.state.ended
    tolerated_error_ratio = USUAL_FAILURES_FACTOR * last_hour.failed / max(last_hour.runs, 1.0)
    runs_in_window = ctx.amount(SignalName.REQUEST_RATE_120) * ctx.policy.window_seconds
    unusual_failures = (ctx.failed_share - tolerated_error_ratio) * runs_in_window
    return unusual_failures >= MIN_UNUSUAL_FAILURES


def with_pause(ctx: DecisionContext, capacity: Capacity) -> Capacity:
    """Start a pause of the exploration, unless one is in progress."""
    if is_paused(capacity, ctx.now):
        return capacity
    seconds = min(_next_pause_seconds(ctx, capacity), MAX_PAUSE_SECONDS)
    return replace(capacity, pause=Sample(at=ctx.now, value=seconds))


def _next_pause_seconds(ctx: DecisionContext, capacity: Capacity) -> float:
    """Return a longer pause than the last one if its cause seems to persist, and otherwise the shortest pause."""
    shortest_seconds = FIRST_PAUSE_HORIZONS * cohorts.applied_horizon(ctx)
    if capacity.pause is None:
        return shortest_seconds

    last_pause_began_at = capacity.pause.at
    last_pause_seconds = capacity.pause.value
    longer_seconds = PAUSE_GROWTH * last_pause_seconds
    # A known ceiling is a cause that persists. Without one, the cause is failed runs. If the last pause was long ago,
    # the exploration has gone well since, so the new failures are taken to be a new problem.
    was_last_pause_recent = ctx.now - last_pause_began_at < longer_seconds
    return longer_seconds if capacity.ceiling or was_last_pause_recent else shortest_seconds
