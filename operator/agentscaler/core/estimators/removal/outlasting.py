"""Which share of the runs in flight would outlast the termination grace period of their pod?

A removed pod has its grace period to finish its runs. A run that takes longer is interrupted, or *cut*. The share of
the runs in flight to which that would happen is the *outlasting share*. `drain` and `disruption` derive from it how
many runs the removal of a pod would cost.

There are two estimates, and the higher one counts. One uses the durations of completed runs. The other uses the number
of runs that complete per second, which also reveals runs that never end.

Invariant: if nothing is known about the duration of runs, all of them are taken to outlast the grace period, unless the
user has declared otherwise.

Example: the grace period is 30 s, and every run takes 40 s. A run is cut if its pod is removed in its first 10 s, so
the outlasting share is 25 %.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import exp, inf

from agentscaler.core.estimators.demand import queue
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.target import PodLoad


def outlasting_share(ctx: DecisionContext) -> float:
    """Return the share of the runs in flight that would outlast the grace period; 1 if nothing is known about them."""
    if reports_no_completed_runs(ctx):
        # No duration is known, so only the user can say that the runs end in time (`spec.jobs.finishOnSigterm`).
        return 0.0 if queue.finishes_jobs(ctx) else 1.0

    work = ctx.work
    if work is not None and work.running:
        return max(_share_by_duration(ctx), _share_by_throughput(ctx, work.running), 0.0)
    # Without runs in flight to compare the throughput with, only the durations are left.
    is_duration_known = bool(ctx.value(SignalName.SERVICE_TIME))
    return max(_share_by_duration(ctx), 0.0) if is_duration_known else 1.0


def is_share_measured(ctx: DecisionContext) -> bool:
    """Return whether `outlasting_share` comes from measured run durations.

    Otherwise the share is a cautious substitute, which may be far too high.
    """
    return bool(ctx.value(SignalName.SERVICE_TIME)) and _share_by_duration(ctx) >= outlasting_share(ctx)


def reports_no_completed_runs(ctx: DecisionContext) -> bool:
    """Return whether the pods export their runs in flight, but no count or duration of completed runs."""
    return ctx.has_only_gauge and not ctx.value(SignalName.SERVICE_TIME)


def has_background_work(ctx: DecisionContext, pods: Iterable[PodLoad]) -> bool:
    """Return whether the pods have background work, whose duration is not measured.

    Such work continues after a response, or has no request at all. `PodLoad.runs` includes it, and the signal of the
    runs in flight does not. A difference of at least one run therefore shows it.
    """
    return sum(pod.runs for pod in pods) >= ctx.amount(SignalName.IN_FLIGHT) + 1


def _share_by_duration(ctx: DecisionContext) -> float:
    """Estimate the outlasting share from the durations of completed runs.

    A removal can come at any moment of a run. The run survives only if that moment is within one grace period of its
    end. Of a run's whole duration, min(duration, grace) seconds are therefore safe. Over all runs, the safe share is
    mean(min(duration, grace)) / mean(duration), and the outlasting share is the rest.

    For example, the grace period is 30 s. Half of the runs take 10 s, and half take 90 s. The safe share is
    mean(10, 30) / mean(10, 90) = 0.4, so 60 % of the runs in flight would be cut.
    """
    mean_seconds = ctx.value(SignalName.SERVICE_TIME)
    if not mean_seconds:
        return 0.0
    return 1.0 - _mean_seconds_within_grace(ctx, mean_seconds) / mean_seconds


def _mean_seconds_within_grace(ctx: DecisionContext, mean_seconds: float) -> float:
    """Return the mean of min(duration, grace period) over the completed runs.

    Plot the share of the runs that are still running against their age. This *survival curve* falls from 1 to 0, and
    the result is the area under it from 0 to the grace period. The histogram of run durations gives points of the
    curve: each bucket is a pair of an upper bound and the share of the runs that have ended by then. Straight lines
    connect the points, so each bucket adds a trapezoid.

    For example, half of the runs end within 10 s, all end within 50 s, and the grace period is 30 s. From 0 to 10 s,
    the curve falls from 1 to 0.5, which is an area of 7.5 s. From 10 to 30 s, it falls to 0.25, which adds another
    7.5 s. The result is 15 s.

    The default buckets of most exporters end at 10 s, so the curve often has to be continued (see `_area_of_tail`).
    """
    buckets = ctx.observation.service_buckets
    grace_seconds = ctx.target.grace_seconds
    lacks_histogram = len(buckets) < 2 or buckets[-1][1] <= 0  # The last share is 0 if no run has ended.
    if lacks_histogram:  # Assume exponentially distributed durations, for which this is the area.
        return mean_seconds * (1.0 - exp(-grace_seconds / mean_seconds))

    area = 0.0
    lower_bound = 0.0
    ended_at_lower = 0.0
    for upper_bound, ended_at_upper in buckets:
        if upper_bound == inf:
            break
        if upper_bound > grace_seconds:
            # The grace period ends within this bucket, so only the first part of the bucket counts.
            width = grace_seconds - lower_bound
            ending_within_width = (ended_at_upper - ended_at_lower) * width / (upper_bound - lower_bound)
            return area + width * (1.0 - ended_at_lower - ending_within_width / 2)
        # The whole bucket lies within the grace period.
        area += (upper_bound - lower_bound) * (1.0 - (ended_at_lower + ended_at_upper) / 2)
        lower_bound = upper_bound
        ended_at_lower = ended_at_upper
    # The whole area under the curve is the mean, so the runs beyond the last bucket account for the rest of it.
    return area + _area_of_tail(1.0 - ended_at_lower, mean_seconds - area, grace_seconds - lower_bound)


def _area_of_tail(running_share: float, whole_area: float, seconds: float) -> float:
    """Return the area under the first `seconds` of an exponential curve that starts at `running_share`.

    For example, the buckets end at 10 s, and 90 % of the runs take longer. The mean is 24 s, of which the buckets cover
    9.6 s. The longer runs therefore go on for another 14.4 / 0.9 = 16 s on average. The 20 s up to a grace period of
    30 s add an area of 14.4 * (1 - exp(-20 / 16)) = 10.3 s.
    """
    if whole_area <= 0:  # The straight lines within wide buckets can overestimate their area.
        return 0.0
    return whole_area * (1.0 - exp(-seconds * running_share / whole_area))


def _share_by_throughput(ctx: DecisionContext, running: float) -> float:
    """Estimate the outlasting share from how many runs complete within one grace period. It is negative for short runs.

    The durations cover only the runs that have ended in the last ten minutes. If some runs stay open for hours, those
    that have ended may all be short ones, and `_share_by_duration` is far too low.

    For example, 100 runs are in flight, and 0.1 runs end per second. In a grace period of 30 s, only 3 runs end, so
    97 % would be cut.
    """
    completion_rate = ctx.value(SignalName.REQUEST_RATE_600)
    if completion_rate is None:
        return 0.0
    completed_within_grace = completion_rate * ctx.target.grace_seconds
    return 1.0 - completed_within_grace / running
