"""Runs that end with their pod: scale-in cuts those that outlive its grace period, and may cut few."""

from __future__ import annotations

from math import ceil, exp, inf, sqrt

from agentscaler.core.memory import Memory
from agentscaler.core.observation import RATE_SECONDS, Observation, SignalName
from agentscaler.core.scene import Scene
from agentscaler.core.values import replace

CUT_SHARE, SAVED_SECONDS = 0.0004, 3600.0
"""Share of the runs that scale-in may cut, a 25th of what a promise of 99 % leaves, and how long it is saved."""
LONGEST_DRAIN_SECONDS = 12 * 3600.0
"""A pod whose runs never end may go after so long."""


def cut_runs(s: Scene) -> float:
    """Runs that are expected to be cut with the emptiest pod: those that outlive its grace period.

    Of runs in flight the share that needs longer than g is 1 - E[min(D, g)] / E[D]: the residual life of renewals.
    """
    service = s.value(SignalName.SERVICE_TIME)
    if not service and s.value(SignalName.REQUEST_RATE_600) == 0:
        service = LONGEST_DRAIN_SECONDS  # runs go on and none has ended: nobody knows how long they take
    if not service or s.work is None:
        return 0.0
    outlive = max(1.0 - work_within(s.observation, service, s.target.grace_seconds) / service, 0.0)
    mean = s.work.running / s.serving_pods
    return outlive * max(mean - sqrt(mean), mean / 2)


def pods_that_may_go(s: Scene, each: float) -> int:
    """Idle ones, and as many more as the runs that may be cut allow; `each`: runs that are cut with a pod."""
    return _idle_pods(s) + int(min(s.memory.cut_tokens / each, s.current.replicas))


def remember_cuts(s: Scene, replicas: int, memory: Memory) -> Memory:
    """Runs that may be cut come with those that end, and go with the pods that go. `replicas`: what is ordered now."""
    elapsed = min(max(s.now - s.memory.decided_at, 0.0), RATE_SECONDS) if s.memory.decided_at else 0.0
    rate, each = s.value(SignalName.REQUEST_RATE_60) or 0.0, cut_runs(s)
    tokens = memory.cut_tokens + max(CUT_SHARE * rate, each / LONGEST_DRAIN_SECONDS) * elapsed
    tokens -= each * max(s.target.replicas - replicas - _idle_pods(s), 0)
    return replace(memory, cut_tokens=max(min(tokens, max(1.5 * each, CUT_SHARE * rate * SAVED_SECONDS)), 0.0))


def _idle_pods(s: Scene) -> int:
    """Pods that surely run nothing: scale-in takes them first."""
    return max(s.serving_pods - ceil(s.work.running + s.work.queued), 0) if s.work is not None else 0


def work_within(observation: Observation, service_seconds: float, horizon_seconds: float) -> float:
    """E[min(duration, horizon)]: seconds of work that a run arriving now does within the horizon.

    From the histogram of run durations where it is known (trapezoids under the survival curve), else from an
    exponential law with the mean service time. Never above the horizon.
    """
    buckets = observation.service_buckets
    if len(buckets) < 2 or buckets[-1][1] <= 0:
        return service_seconds * (1.0 - exp(-horizon_seconds / service_seconds))
    area, bound, below = 0.0, 0.0, 0.0
    for upper, share in buckets:
        if upper == inf:
            break
        if upper > horizon_seconds:
            at_end = below + (share - below) * (horizon_seconds - bound) / (upper - bound)
            return area + (horizon_seconds - bound) * (1.0 - (below + at_end) / 2)
        area += (upper - bound) * (1.0 - (below + share) / 2)
        bound, below = upper, share
    return area + (horizon_seconds - bound) * (1.0 - below)
