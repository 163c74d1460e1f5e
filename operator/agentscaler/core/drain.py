"""Runs that end with their pod: scale-in cuts those that outlive its grace period, and may cut few."""

from __future__ import annotations

from math import ceil, exp, sqrt

from agentscaler.core.memory import LASTING_SECONDS
from agentscaler.core.observation import SignalName
from agentscaler.core.scene import Scene

CUT_SHARE = 0.0004
"""Share of the runs that scale-in may cut, a 25th of what a promise of 99 % leaves. It is saved up for an hour."""
LONGEST_DRAIN_SECONDS = 12 * 3600.0
"""A pod whose runs never end may go after so long."""


def cut_runs(s: Scene) -> float:
    """Runs that are expected to be cut with the emptiest pod: those that outlive its grace period.

    Of runs in flight the share that needs longer than g is 1 - E[min(D, g)] / E[D]: the residual life of renewals.
    """
    # Where runs go on and none has ended, nobody knows how long they take.
    unknown = LONGEST_DRAIN_SECONDS if s.value(SignalName.REQUEST_RATE_600) == 0 else 0.0
    service, work = s.value(SignalName.SERVICE_TIME) or unknown, s.work
    if not service or work is None:
        return 0.0
    mean = work.running / s.serving_pods
    return max(1.0 - _work_within_grace(s, service) / service, 0.0) * max(mean - sqrt(mean), mean / 2)


def idle_pods(s: Scene) -> int:
    """Pods that surely run nothing: scale-in takes them first."""
    return max(s.serving_pods - ceil(s.work.running + s.work.queued), 0) if s.work is not None else 0


def tokens_after(s: Scene, gone: int) -> float:
    """Runs that may be cut: they come with those that end, and go with the pods that go."""
    earned, each = CUT_SHARE * s.amount(SignalName.REQUEST_RATE_60), cut_runs(s)
    tokens = s.memory.cut_tokens + max(earned, each / LONGEST_DRAIN_SECONDS) * s.elapsed
    return max(min(tokens - each * max(gone - idle_pods(s), 0), max(1.5 * each, earned * LASTING_SECONDS)), 0.0)


def _work_within_grace(s: Scene, service_seconds: float) -> float:
    """E[min(D, g)]: trapezoids under the survival curve of the durations; without a histogram, an exponential law."""
    buckets, grace = s.observation.service_buckets, s.target.grace_seconds
    if len(buckets) < 2 or buckets[-1][1] <= 0:
        return service_seconds * (1.0 - exp(-grace / service_seconds))
    area, bound, below = 0.0, 0.0, 0.0
    for upper, share in buckets:
        if upper > grace:  # towards a bound that is infinite the share stays as it is
            return area + (grace - bound) * (1.0 - below - (share - below) * (grace - bound) / (upper - bound) / 2)
        area, bound, below = area + (upper - bound) * (1.0 - (below + share) / 2), upper, share
    return area + (grace - bound) * (1.0 - below)
