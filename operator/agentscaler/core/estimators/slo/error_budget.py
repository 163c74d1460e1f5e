"""Do so many runs fail that the operator should not reduce capacity?

The *error budget* is the share of runs that the error objective allows to fail. Like a burn-rate alert, this module
checks it over two windows. The long one, about an hour, shows that the failures matter. The short one, the metrics
window, shows that they continue.

Invariant: neither one failed run in a quiet minute nor an outage that has ended is a reason to keep pods.

For example, the objective allows 1 % of the runs to fail, and 5 of the last 120 runs have failed. If 10 of the hour's
3,600 runs have failed, the budget holds. If 50 have, it burns.
"""

from __future__ import annotations

from math import exp

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.state import LONG_TERM_SECONDS, RECENT_SECONDS, Ended, Sample

MAX_COUNTED_INTERVALS = 2.0
"""The most decision intervals that one pass counts. The current rates say little about a longer gap."""


def budget_burns(ctx: DecisionContext) -> bool:
    """Return whether more runs fail than the objective allows, both in the metrics window and over about an hour."""
    allowed_share = ctx.policy.objectives.error_ratio
    if allowed_share is None or ctx.amount(SignalName.ERROR_RATIO) <= allowed_share:
        return False
    last_hour = ctx.state.ended
    has_no_history = last_hour.runs == 0
    return last_hour.failed > allowed_share * last_hour.runs or has_no_history


def count_ended(ctx: DecisionContext) -> Ended:
    """Add the runs that have ended since the last decision to the counts, and let the earlier ones decay."""
    previous = ctx.state.ended
    seconds = min(ctx.elapsed, MAX_COUNTED_INTERVALS * ctx.passes * ctx.policy.interval_seconds)
    decay = exp(-seconds / LONG_TERM_SECONDS)
    new_runs = ctx.amount(SignalName.REQUEST_RATE_60) * seconds
    new_failures = new_runs * min(ctx.amount(SignalName.ERROR_RATIO), 1.0)
    return Ended(
        runs=decay * previous.runs + new_runs,
        failed=decay * previous.failed + new_failures,
        usual_seconds=_run_time_before_bottleneck(ctx),
    )


def _run_time_before_bottleneck(ctx: DecisionContext) -> Sample | None:
    """Return the mean run time from before a shared bottleneck, during it and for `RECENT_SECONDS` after it.

    The slow runs of a bottleneck stay in the measured mean for minutes. If the bottleneck returns in that time,
    `concurrency.bottleneck` needs the earlier mean to see that runs are slow.
    """
    backlog = ctx.state.backlog
    if backlog is not None and backlog.workers:  # total concurrency is limited, or the limit has just ended
        return Sample(ctx.now, backlog.usual_seconds) if backlog.usual_seconds else None
    remembered = ctx.state.ended.usual_seconds
    if remembered is not None and 0 <= ctx.now - remembered.at < RECENT_SECONDS:
        return remembered
    return None
