"""How long after the start of a run should a pod report how long the run took?

The operator compares only runs that started at about the same time (see `cohorts`). Pods therefore do not report a run
when it ends, but a fixed time after its start. That time is the *horizon*. It is 60 s unless the operator sets another.

The choice is a trade-off. If a run is still in progress at the horizon, the pod cannot report its duration, so a short
horizon loses the slow runs. But all evidence arrives one horizon late, so a long horizon makes the operator learn
slowly. This module keeps the horizon at a few times the mean run time.

Invariant: the horizon changes only if it is far off, because pods may drop their unreported runs when it changes.

For example, these services start with the default of 60 s:

    mean run time    horizon      why
    1 s              15 s         the minimum
    5 s              40 s         8 run times, for short runs
    10 s             unchanged    60 s is between 1.5 and 10 run times
    50 s             150 s        3 run times, the usual choice
    100 s            260 s        2 run times plus 60 s, for long runs
"""

from __future__ import annotations

from math import ceil, inf

from agentscaler.core.estimators.concurrency.run_times.cohorts import applied_horizon
from agentscaler.core.model.cohort import DEFAULT_HORIZON_SECONDS
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName

MIN_KEPT_RUN_TIMES = 1.5
"""A horizon shorter than this many mean run times is replaced, because too many runs outlast it."""
MAX_KEPT_RUN_TIMES = 10.0
"""A horizon longer than this many mean run times is replaced, because it delays the evidence for no gain."""
USUAL_RUN_TIMES = 3.0
"""The usual new horizon, in mean run times. A run can be that many times slower and still show its duration."""
RUN_TIMES_FOR_SHORT_RUNS = 8.0
"""The new horizon for short runs, in mean run times. It is near the top of the range that is kept."""
RUN_TIMES_FOR_LONG_RUNS = 2.0
"""The new horizon for long runs is this many mean run times plus the default horizon."""
MIN_HORIZON_SECONDS = 15
"""The shortest horizon. It equals the default time between two decisions."""
MAX_HORIZON_SECONDS = 3840
"""The longest horizon, a little over an hour. Longer runs give no evidence."""
TRIVIAL_TIME_SHARE = 0.05
"""The shortest runs, such as cache hits, are *trivial* if together they take at most this share of the time of all
runs. They hardly load a pod."""
MIN_TRIVIAL_RUN_SHARE = 0.25
"""Trivial runs are left out of the mean run time if they are more than this share of all runs. Fewer of them lower the
mean by at most a quarter, which the horizon has room for."""


def choose_horizon(ctx: DecisionContext) -> int | None:
    """Return the horizon in seconds that the pods should use, or None if they should keep their default."""
    chosen_before = ctx.state.capacity.horizon_seconds
    run_seconds = _mean_seconds_without_trivial_runs(ctx)
    if not run_seconds:
        return chosen_before
    is_still_suitable = MIN_KEPT_RUN_TIMES <= applied_horizon(ctx) / run_seconds <= MAX_KEPT_RUN_TIMES
    return chosen_before if is_still_suitable else _new_horizon(run_seconds)


def _new_horizon(run_seconds: float) -> int:
    """Return the best horizon for a mean run time, in seconds."""
    seconds = USUAL_RUN_TIMES * run_seconds

    # With runs of over a minute, the evidence is minutes late already. Such runs get less than the usual horizon.
    seconds = min(seconds, RUN_TIMES_FOR_LONG_RUNS * run_seconds + DEFAULT_HORIZON_SECONDS)

    # Runs of 5 s would get only 15 s, and an overload that makes them four times slower would hide their durations.
    # Short runs therefore get more. That delays the evidence, so this rule goes no further than the default horizon.
    for_short_runs = min(RUN_TIMES_FOR_SHORT_RUNS * run_seconds, DEFAULT_HORIZON_SECONDS)
    seconds = max(seconds, for_short_runs)

    return ceil(min(max(seconds, MIN_HORIZON_SECONDS), MAX_HORIZON_SECONDS))


def _mean_seconds_without_trivial_runs(ctx: DecisionContext) -> float:
    """Return the mean duration of the runs that load the pods, or 0 if it is unknown.

    For example, 90 % of the runs are cache hits that take almost no time, and the others take 100 s. The mean of all
    runs is 10 s, and a horizon for that mean would hide the duration of every long run. The other 10 % of the runs
    account for almost all of the time, so their mean is 10 / 0.1 = 100 s.
    """
    reported_mean = ctx.amount(SignalName.SERVICE_TIME)
    # The histogram of the run times. Each bucket is a duration, and the share of all runs that took at most that long.
    # The last bucket has no upper bound, so the time that its runs take cannot be estimated.
    buckets = [(bound, share) for bound, share in ctx.observation.service_buckets if bound < inf]
    contributions = _contributions_to_mean(buckets)

    # The contributions are about to be compared with the mean. The reported mean is read at another time than the
    # histogram, and can disagree with it. The histogram's own mean is therefore better, if its buckets have all runs.
    _, share_in_buckets = buckets[-1] if buckets else (0.0, 0.0)
    mean_seconds = sum(contributions) if share_in_buckets >= 1 else reported_mean

    trivial_share = _share_of_trivial_runs(buckets, contributions, mean_seconds)
    if trivial_share > MIN_TRIVIAL_RUN_SHARE:
        return mean_seconds / (1.0 - trivial_share)
    return reported_mean


def _share_of_trivial_runs(
    buckets: list[tuple[float, float]], contributions: list[float], mean_seconds: float
) -> float:
    """Return the largest share of the runs, counted from the shortest, that takes at most 5 % of the time."""
    trivial_shares = []
    contribution_so_far = 0.0
    for (_, share_so_far), contribution in zip(buckets, contributions, strict=True):
        contribution_so_far += contribution
        leaves_other_runs = share_so_far < 1  # Otherwise no runs would remain to take the mean of.
        if contribution_so_far <= TRIVIAL_TIME_SHARE * mean_seconds and leaves_other_runs:
            trivial_shares.append(share_so_far)
    return max(trivial_shares, default=0.0)


def _contributions_to_mean(buckets: list[tuple[float, float]]) -> list[float]:
    """Return the seconds that each bucket adds to the mean run time.

    Each run is taken to be in the middle of its bucket. For example, if 20 % of the runs take between 10 and 30 s, they
    add 0.2 * 20 = 4 s.
    """
    contributions = []
    lower_bound = 0.0
    share_below = 0.0
    for upper_bound, share in buckets:
        contributions.append((share - share_below) * (lower_bound + upper_bound) / 2)
        lower_bound = upper_bound
        share_below = share
    return contributions
