"""Which requests are runs?

A service also gets logins, polls and feedback, and its timer may stop at a 202 or at the headers of a stream. Such
*quick requests* say nothing about the agent's work. This definition applies to the metrics of the gate and to those of
a service alike.

Invariant: a request is a run if it takes at least `quick_seconds`, or if it fails.

Example: with a latency target of 30 s or more, a request of 0.8 s is quick. With a target of 6 s, it is a run, and one
of 0.1 s is quick.
"""

from __future__ import annotations

from dataclasses import dataclass

MAX_QUICK_SECONDS = 1.0
"""A request that takes this long is a run, whatever the latency target."""
TARGET_FACTOR = 30
"""A request is a run if the latency target is at most this many times its duration."""
OUTLIER_SHARE = 0.01
"""Below this share, requests are outliers. Even a service with only quick requests has a few slow or failed ones."""


def quick_seconds(target_seconds: float | None) -> float:
    """Return the duration below which a request is quick. Without a latency target, no request is."""
    if target_seconds is None:
        return 0.0
    return min(MAX_QUICK_SECONDS, target_seconds / TARGET_FACTOR)


@dataclass(frozen=True, slots=True)
class ReleaseRuns:
    """What the pods of one release show of their runs. A value that is unknown is 0, because it proves nothing."""

    mean_seconds: float = 0.0
    """The mean duration of their requests in the last ten minutes."""
    buckets: tuple[tuple[float, float], ...] = ()
    """The durations of those requests, in the form of `Observation.service_buckets`."""
    open_requests: float = 0.0
    """The requests that they have in flight."""
    background_runs: float = 0.0
    """Their runs without an open request. See `estimators.demand.background`."""


NO_RUNS = ReleaseRuns()
