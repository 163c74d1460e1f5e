"""Over which time are runs grouped, so that their durations can be compared?

To find out whether runs are slower in fuller pods, `curve` and `proof` need groups of runs that started at about the
same time. Such runs met the same provider, so the provider cannot explain a difference between them. Such a group is a
*cohort*.

A pod adds a run to its counters a fixed time after the run started, and not when it ends. That time is the *horizon*.
The increase of the counters within a short period is therefore a cohort. This module has two jobs:

- It chooses the horizon, and keeps it at a few run times. A short horizon hides the duration of every run that outlasts
  it. A long horizon delays all evidence.
- It joins the counts of successive passes into cohorts. A *pass* is one decision of the operator, every 15 s by
  default.

Invariant: no run is counted in two cohorts.

Example: runs take 100 s on average, so most of them outlast the default horizon of 60 s. The horizon becomes
2 * 100 + 60 = 260 s, and a cohort then spans about a quarter of that, 65 s.
"""

from __future__ import annotations

from math import ceil, inf

from agentscaler.core.model.cohort import DEFAULT_HORIZON_SECONDS, Cohort
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SCRAPES_PER_RATE, Observation, SignalName
from agentscaler.core.model.state import Capacity

HORIZON_RUNS = 3.0
"""The length of a new horizon, in mean run times. A run can be that many times slower and still show its duration."""
MIN_HORIZON_RUNS = 1.5
"""A horizon shorter than this many mean run times is replaced, because too many runs outlast it."""
MAX_HORIZON_RUNS = 10.0
"""A horizon longer than this many mean run times is replaced, because it delays the evidence for no gain. The range is
wide, because a change of the horizon can make the pods drop the runs that they have not counted yet."""
LONG_HORIZON_RUNS = 2.0
"""A new horizon is at most this many mean run times plus the default horizon. That is less than `HORIZON_RUNS` for runs
of over a minute, where the delay of the evidence matters most."""
MIN_HORIZON_SECONDS = 15
"""The shortest horizon. It equals the default time between two decisions."""
MAX_HORIZON_SECONDS = 3840
"""The longest horizon, a little over an hour. Longer runs give no evidence."""
COHORTS_PER_HORIZON = 4
"""The number of cohorts that span one horizon. Shorter cohorts have fewer runs to compare. In longer ones, the
provider's speed has more time to change."""
QUICK_TIME_SHARE = 0.05
"""The shortest runs, such as cache hits, count as *quick* here if together they take at most this share of the time of
all runs. They hardly load a pod."""
MIN_QUICK_RUN_SHARE = 0.25
"""The horizon ignores quick runs if they are more than this share of all runs. So many of them pull the mean run time
well below the duration of the runs that load the pod."""


def gather_cohort(ctx: DecisionContext) -> Cohort | None:
    """Return the cohort in progress, extended by the runs that the pods have counted since the last pass."""
    return extended(ctx.state.cohort, ctx.observation.cohort, span_seconds(ctx.state.capacity, ctx.observation))


def extended(gathered: Cohort | None, newest: Cohort | None, complete_seconds: float) -> Cohort | None:
    """Add the `newest` counts to the cohort that has been `gathered` so far.

    A cohort is complete once it spans `complete_seconds`. The following call then begins the next cohort.
    """
    if gathered is not None and gathered.end - gathered.start >= complete_seconds:
        # The last pass has used this cohort. The next one starts empty, and remembers where this one ended.
        gathered = Cohort(gathered.end, gathered.end)

    if newest is None or newest.end <= newest.start:
        return gathered
    if gathered is None:
        return newest
    if newest.start < gathered.end:  # The periods overlap, so some of these runs have been counted already.
        return gathered

    # After a long gap in the metrics, the old and the new runs did not start at about the same time. The cohort then
    # starts again with the new runs.
    gap_seconds = newest.start - gathered.end
    follows_closely = gap_seconds < newest.end - newest.start
    return gathered.joined(newest) if follows_closely else newest


def is_complete(ctx: DecisionContext, cohort: Cohort) -> bool:
    """Return whether a cohort spans enough time."""
    return cohort.end - cohort.start >= span_seconds(ctx.state.capacity, ctx.observation)


def span_seconds(capacity: Capacity, observation: Observation) -> float:
    """Return the time that a complete cohort spans: its share of the horizon, and at least one scrape interval."""
    horizon_seconds = capacity.horizon_seconds or DEFAULT_HORIZON_SECONDS
    scrape_seconds = observation.rate_seconds / SCRAPES_PER_RATE
    wanted_seconds = max(horizon_seconds / COHORTS_PER_HORIZON, scrape_seconds)
    # Decisions are not evenly spaced, so a cohort may be a tenth shorter.
    return 0.9 * wanted_seconds


def applied_horizon(ctx: DecisionContext) -> int:
    """Return the horizon with which the pods currently count, in seconds."""
    return ctx.state.capacity.horizon_seconds or DEFAULT_HORIZON_SECONDS


def horizon(ctx: DecisionContext) -> int | None:
    """Return the horizon in seconds that the pods should use, or None while their default suits the run time."""
    run_seconds = _mean_seconds_without_quick_runs(ctx)
    if not run_seconds or MIN_HORIZON_RUNS <= applied_horizon(ctx) / run_seconds <= MAX_HORIZON_RUNS:
        return ctx.state.capacity.horizon_seconds

    usual = min(HORIZON_RUNS * run_seconds, LONG_HORIZON_RUNS * run_seconds + DEFAULT_HORIZON_SECONDS)
    # Runs of 5 s would get a horizon of only 15 s, and an overload that makes them four times slower would hide their
    # durations. Short runs therefore get a horizon of 8 run times. The price is a delay of the evidence, so this rule
    # gives no more than the default horizon.
    for_short_runs = min(0.8 * MAX_HORIZON_RUNS * run_seconds, DEFAULT_HORIZON_SECONDS)
    return ceil(min(max(usual, for_short_runs, MIN_HORIZON_SECONDS), MAX_HORIZON_SECONDS))


def _mean_seconds_without_quick_runs(ctx: DecisionContext) -> float:
    """Return the mean duration of the runs that take almost all of the worker time, or 0 if it is unknown.

    For example, 90 % of the runs are cache hits that take almost no time, and the others take 100 s. The mean of all
    runs is 10 s, and a horizon for that mean would hide the duration of every long run. The result is
    10 / (1 - 0.9) = 100 s.
    """
    reported_mean = ctx.amount(SignalName.SERVICE_TIME)
    # Each bucket of the histogram is a duration, and the share of all runs that took at most that long.
    buckets = [(bound, share) for bound, share in ctx.observation.service_buckets if bound < inf]
    contributions = _contributions_to_mean(buckets)

    # The reported mean and the histogram are read at different times, and can disagree. The mean is therefore computed
    # from the histogram, unless some runs are longer than its highest bound.
    covers_all_runs = bool(buckets) and buckets[-1][1] >= 1
    mean_seconds = sum(contributions) if covers_all_runs else reported_mean

    # Take buckets from the shortest on, for as long as their runs together are quick. Not all runs can be quick.
    quick_shares = []
    cumulative_seconds = 0.0
    for (_, share), contribution in zip(buckets, contributions, strict=True):
        cumulative_seconds += contribution
        if cumulative_seconds <= QUICK_TIME_SHARE * mean_seconds and share < 1:
            quick_shares.append(share)
    quick_share = max(quick_shares, default=0.0)

    if quick_share > MIN_QUICK_RUN_SHARE:
        return mean_seconds / (1.0 - quick_share)  # The other runs account for almost the whole mean.
    return reported_mean


def _contributions_to_mean(buckets: list[tuple[float, float]]) -> list[float]:
    """Return the seconds that each bucket adds to the mean run time: its share of the runs times its middle."""
    contributions = []
    lower_bound = 0.0
    share_below = 0.0
    for upper_bound, share in buckets:
        contributions.append((share - share_below) * (lower_bound + upper_bound) / 2)
        lower_bound = upper_bound
        share_below = share
    return contributions
