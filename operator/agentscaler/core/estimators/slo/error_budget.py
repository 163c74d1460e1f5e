"""Do so many runs fail that the operator should not reduce capacity?

Runs that fail early make the load look low, so a failing service could be scaled in just when it needs its pods.

The *error budget* is the share of runs that the error objective allows to fail. The budget *burns* if more runs fail
than that. Like a burn-rate alert, this module checks two windows. The long one, about an hour, shows that the failures
matter. The short one shows that they continue. It is the *metrics window*, 2 minutes by default.

Invariant: neither one failed run in a quiet minute nor an outage that has ended is a reason to keep pods.

For example, the objective allows 1 % of the runs to fail, and 5 of the last 120 runs have failed. If 10 of the hour's
3,600 runs have failed, the service is within its budget. If 50 have, it burns.
"""

from __future__ import annotations

from math import exp

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.run_counts import Ended
from agentscaler.core.model.sample import Sample
from agentscaler.core.model.state import LONG_TERM_SECONDS, RECENT_SECONDS

MAX_COUNTED_INTERVALS = 2.0
"""The longest time that one update counts, in decision intervals.

After a longer gap between two decisions, the current rates say little about the runs during the gap.
"""


def budget_burns(ctx: DecisionContext) -> bool:
    """Return whether more runs fail than the objective allows, both in the metrics window and over about an hour."""
    allowed_share = ctx.policy.objectives.error_ratio
    if allowed_share is None or ctx.amount(SignalName.ERROR_RATIO) <= allowed_share:
        return False
    last_hour = ctx.state.ended
    has_no_history = last_hour.runs == 0  # The metrics window then decides alone.
    # The counts include quick requests, which earn no budget.
    return last_hour.failed > allowed_share * last_hour.runs * ctx.run_share or has_no_history


def count_ended(ctx: DecisionContext) -> Ended:
    """Add the runs that have ended since the last decision to the counts, and let the earlier ones decay.

    The counts shrink by a factor of e per hour (`LONG_TERM_SECONDS`), so at a steady rate they equal one hour's runs.
    The result also carries a run time for `estimators.bottleneck`, which has nothing to do with errors.
    """
    previous = ctx.state.ended
    # `ctx.decisions` is 1, except for an unused service, for which one update covers several skipped decisions.
    seconds = min(ctx.elapsed, MAX_COUNTED_INTERVALS * ctx.decisions * ctx.policy.interval_seconds)
    decay = exp(-seconds / LONG_TERM_SECONDS)
    new_runs = ctx.amount(SignalName.REQUEST_RATE_60) * seconds
    new_failures = new_runs * min(ctx.failed_share, 1.0)
    return Ended(
        runs=decay * previous.runs + new_runs,
        failed=decay * previous.failed + new_failures,
        usual_seconds=_run_time_before_bottleneck(ctx),
    )


def _run_time_before_bottleneck(ctx: DecisionContext) -> Sample | None:
    """Return the mean run time from before a shared bottleneck, or None if there has been no recent bottleneck.

    A *shared bottleneck* is something that all pods wait for, such as a database. `estimators.bottleneck` recognizes
    one by runs that are slower than their ten-minute mean. But the slow runs raise that mean, so a bottleneck that
    returns soon would go unnoticed. The earlier mean is therefore kept until 15 minutes (`RECENT_SECONDS`) after the
    bottleneck.

    For example, runs took 10 s, and a slow database has raised the mean to 40 s. If runs take 40 s again five minutes
    later, they look slow only next to the remembered 10 s.
    """
    backlog = ctx.state.backlog
    # The operator may relieve a bottleneck with a limit on the runs of all pods together. `backlog.workers` is set
    # while that limit applies, and just after it has ended.
    if backlog is not None and (backlog.is_shared or backlog.workers):
        # The current time is stored with the mean, so the 15 minutes begin when the bottleneck ends.
        return Sample(ctx.now, backlog.usual_seconds) if backlog.usual_seconds else None
    remembered = ctx.state.ended.usual_seconds
    if remembered is not None and 0 <= ctx.now - remembered.at < RECENT_SECONDS:
        return remembered
    return None
