"""The HPA's algorithm: autoscaling/v2 in Kubernetes 1.36 (`replica_calculator.go`), with its integer arithmetic.

Usage is in thousandths, and utilization is in whole percent.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from math import ceil

from agentscaler.core.model.sample import Sample

CPU_INITIALIZATION_SECONDS = 300.0
READINESS_DELAY_SECONDS = 30.0


@dataclass(frozen=True, slots=True)
class Tolerance:
    """How far the ratio of usage to target may differ from 1 before the HPA acts."""

    down: float = 0.1
    up: float = 0.1

    def covers(self, ratio: float) -> bool:
        """Return whether the ratio is within the tolerance."""
        return 1.0 - self.down <= ratio <= 1.0 + self.up


DEFAULT_TOLERANCE = Tolerance()


class Group(StrEnum):
    """How the algorithm classifies a pod."""

    READY = "ready"
    UNREADY = "unready"
    MISSING = "missing"
    IGNORED = "ignored"


@dataclass(frozen=True, slots=True)
class PodFacts:
    """One pod as the HPA sees it. Times are seconds on one common clock, or None if absent."""

    gone: bool = False
    """Being deleted, or failed."""
    pending: bool = False
    started_at: float | None = None
    ready: bool | None = None
    ready_changed_at: float = 0.0
    sampled_at: float | None = None
    sample_window_seconds: float = 60.0


def group(
    pod: PodFacts,
    now: float,
    *,
    cpu: bool,
    initialization_seconds: float = CPU_INITIALIZATION_SECONDS,
    readiness_delay_seconds: float = READINESS_DELAY_SECONDS,
) -> Group:
    """Classify a pod. Readiness matters only for CPU, whose usage is misleading while a pod starts."""
    if pod.gone:
        return Group.IGNORED
    if pod.pending:
        return Group.UNREADY
    if pod.sampled_at is None:
        return Group.MISSING
    if not cpu:
        return Group.READY
    if pod.ready is None or pod.started_at is None:
        return Group.UNREADY
    if pod.started_at + initialization_seconds > now:
        early = pod.sampled_at < pod.ready_changed_at + pod.sample_window_seconds
        return Group.UNREADY if not pod.ready or early else Group.READY
    never_ready = pod.started_at + readiness_delay_seconds > pod.ready_changed_at
    return Group.UNREADY if not pod.ready and never_ready else Group.READY


@dataclass(frozen=True, slots=True)
class Usage:
    """Usage of the pods, by group, in thousandths.

    Attributes:
        ready: usage of each ready pod that has a sample.
        requests: of the same pods, for utilization; empty for a plain metric.
        ready_count: ready pods; more than `ready` where samples belong to no pod.
        unready: requests of unready pods (anything for a plain metric).
        missing: requests of pods without a sample (anything for a plain metric).
    """

    ready: Sequence[int]
    requests: Sequence[int] = ()
    ready_count: int | None = None
    unready: Sequence[int] = ()
    missing: Sequence[int] = ()


def per_pod_replicas(
    current: int, usage: Usage, target: int, *, tolerance: Tolerance = DEFAULT_TOLERANCE
) -> tuple[int, int]:
    """Return the replicas for a per-pod metric, and the usage that was compared with the target.

    Args:
        current: the replica count in the target's spec.
        usage: the usage of its pods.
        target: per pod; whole percent of the request if there are requests, otherwise thousandths.
        tolerance: the range in which nothing changes.

    Raises:
        ValueError: no ready pod has a sample, or their requests are zero.
    """
    if not usage.ready:
        raise ValueError("no sample belongs to a ready pod")
    compared = _compared(usage.ready, usage.requests)
    ratio = compared / target
    count = len(usage.ready) if usage.ready_count is None else usage.ready_count
    if not usage.missing and not (usage.unready and ratio > 1.0):
        return (current if tolerance.covers(ratio) else ceil(ratio * count)), compared
    values, requests = list(usage.ready), list(usage.requests)
    if ratio < 1.0:
        full = max(100, target)
        values += [request * full // 100 if usage.requests else target for request in usage.missing]
    elif ratio > 1.0:
        values += [0] * (len(usage.missing) + len(usage.unready))
    added = len(values) - len(usage.ready)
    if usage.requests:
        requests += [*usage.missing, *usage.unready][:added]
    again = _compared(values, requests) / target
    if tolerance.covers(again) or (ratio < 1.0 < again) or (again < 1.0 < ratio):
        return current, compared
    wanted = ceil(again * len(values))
    wrong_way = (again < 1.0 and wanted > current) or (again > 1.0 and wanted < current)
    return (current if wrong_way else wanted), compared


def value_replicas(
    current: int, ready: int, value: int, target: int, *, tolerance: Tolerance = DEFAULT_TOLERANCE
) -> tuple[int, int]:
    """Return the replicas for an object or external metric with a target of type Value, and that value."""
    ratio = value / target
    if current == 0:
        return ceil(ratio), value
    return (current if tolerance.covers(ratio) else ceil(ratio * ready)), value


def average_value_replicas(
    status_replicas: int, value: int, target: int, *, tolerance: Tolerance = DEFAULT_TOLERANCE
) -> tuple[int, int]:
    """Return the replicas for a target of type AverageValue, as KEDA uses, and the value per replica."""
    if status_replicas == 0:
        return ceil(value / target), 0
    near = tolerance.covers(value / (target * status_replicas))
    return (status_replicas if near else ceil(value / target)), ceil(value / status_replicas)


def combined(current: int, proposals: Iterable[int | None]) -> int:
    """Return the largest proposal of several metrics. A failed metric (None) only blocks scale-down."""
    proposed = list(proposals)
    valid = [proposal for proposal in proposed if proposal is not None]
    if not valid or (len(valid) < len(proposed) and max(valid) < current):
        return current
    return max(valid)


def stabilized(
    current: int,
    wanted: int,
    *,
    ups: Iterable[Sample],
    downs: Iterable[Sample],
    up_window_seconds: float,
    down_window_seconds: float,
    now: float,
) -> int:
    """Bound scale-up by the lowest recent recommendation, and scale-down by the highest.

    A sample exactly as old as the window is outside of it.
    """
    floor = min([wanted, *(int(s.value) for s in ups if 0 <= now - s.at < up_window_seconds)])
    ceiling = max([wanted, *(int(s.value) for s in downs if 0 <= now - s.at < down_window_seconds)])
    return min(max(current, floor), ceiling)


def _compared(values: Sequence[int], requests: Sequence[int]) -> int:
    if not requests:
        return sum(values) // len(values)
    total = sum(requests)
    if total == 0:
        raise ValueError("the requests are zero")
    return sum(values) * 100 // total
