"""How long are the stabilization windows of a service?

As in an HPA, a scale-in stops at the highest need of the last minutes, and a scale-out at the lowest. Those two periods
are the *stabilization windows*. The user can set both in the HPA's field `behavior`. Otherwise a scale-out has no
window, and the scale-in window adapts to the service. It is the longest of three times:

- The time within which a burst may return: 3 minutes at first, and more or less depending on how many runs are *late*.
  A late run is one that waited longer for a worker than the queue-wait objective allows.
- Four times as long as a pod takes to start.
- The time for which a run can be in progress without showing in the metrics. This one also applies with `behavior`.

Example: the pods of a new service take 60 s to start, and export their runs in flight. The three times are 180 s, 240 s
and 0 s, so the scale-in window is 240 s.
"""

from __future__ import annotations

from math import inf
from typing import NamedTuple

from agentscaler.core.estimators.slo.lateness import lateness_ratio
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS, SignalName
from agentscaler.core.model.state import RECENT_SECONDS

SCALE_IN_WINDOW_SECONDS = 180.0
"""The scale-in window of a new service, in seconds. Late runs lengthen it, and their absence shortens it.

A burst that returns within the window still finds its pods. A longer window keeps more idle pods.
"""
MIN_WINDOW_STARTUPS = 4.0
"""The shortest scale-in window, in pod startup times. Pods that start slowly take long to get back, so they stay."""
_LONGEST_RUN_QUANTILE = 0.99
"""The quantile of the run durations that stands for the longest run. Single outliers do not lengthen the window."""
_LONGEST_RUN_MEANS = 5.0
"""The longest run, in mean run times, if the histogram does not show it. 99 % of exponential durations are shorter."""
_MAX_INVISIBLE_SECONDS = 2.0 * RECENT_SECONDS
"""The longest window that invisible runs can cause, 30 minutes. It bounds the time for which idle pods stay."""


class Windows(NamedTuple):
    """The stabilization windows of both directions."""

    scale_in_seconds: float
    scale_out_seconds: float


def stabilization_windows(ctx: DecisionContext) -> Windows:
    """Return the windows of `behavior`, or else those that the operator chooses."""
    behavior = ctx.policy.replicas.behavior
    invisible_seconds = _invisible_run_seconds(ctx)
    if behavior is not None:
        return Windows(
            scale_in_seconds=max(behavior.scale_down.stabilization_window_seconds, invisible_seconds),
            scale_out_seconds=behavior.scale_up.stabilization_window_seconds,
        )
    seconds_for_bursts = _seconds_for_bursts(ctx)
    seconds_for_startup = MIN_WINDOW_STARTUPS * ctx.state.startup.seconds
    return Windows(
        scale_in_seconds=max(seconds_for_bursts, seconds_for_startup, invisible_seconds),
        scale_out_seconds=0.0,
    )


def _seconds_for_bursts(ctx: DecisionContext) -> float:
    """Return for how long the pods of a burst should wait for the next one, at most 15 minutes."""
    # `lateness_ratio` is above 1 if too many runs were late, and lengthens the window. A longer window helps only if
    # bursts return, which a single burst does not show. The factor is therefore at most the number of separate times at
    # which runs were late.
    times_with_late_runs = ctx.state.lateness.episodes
    lateness_factor = min(lateness_ratio(ctx), max(times_with_late_runs, 1.0))
    return min(SCALE_IN_WINDOW_SECONDS * lateness_factor, RECENT_SECONDS)


def _invisible_run_seconds(ctx: DecisionContext) -> float:
    """Return for how long a run can be in progress without showing in the load. The scale-in window covers that time.

    The time is 0 if the pods export their runs in flight. Otherwise the operator derives the load from completed runs,
    so a run is invisible until it ends. A shorter window could remove pods that only seem to be idle.
    """
    if not ctx.observation.signal(SignalName.IN_FLIGHT).derived:
        return 0.0
    # A run that has ended reaches the load through a rate, which is an average over `RATE_SECONDS`.
    return min(_longest_run_seconds(ctx) + RATE_SECONDS, _MAX_INVISIBLE_SECONDS)


def _longest_run_seconds(ctx: DecisionContext) -> float:
    """Return a duration that almost no run exceeds: from the histogram, else from the mean, else 15 minutes."""
    for upper_bound, cumulative_share in ctx.observation.service_buckets:
        if cumulative_share >= _LONGEST_RUN_QUANTILE and upper_bound < inf:
            return upper_bound
    mean_seconds = ctx.amount(SignalName.SERVICE_TIME)
    return _LONGEST_RUN_MEANS * mean_seconds if mean_seconds else RECENT_SECONDS
