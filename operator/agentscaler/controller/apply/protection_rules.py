"""Decides when the disruption protection of a pod begins, is renewed and ends. Pure.

`maxSeconds` keeps a run that hangs from blocking its node for ever. For the annotations, it counts from the start of
the oldest open run, so a pod that is always busy stays protected while its runs end. For the budget, it counts from the
first mark, so that a node drain ends.

Invariant: the age of a run can only prolong a protection. Without an age, or with that of a connection which was open
long before the pod had work, the limit counts from the first mark or from the last renewal.

A pod on a cordoned node keeps getting runs, so a pod that has left the budget returns only after a pause in its long
runs. The same pause renews a protection whose work has no known age, as without a gate or for background work.

Example: `maxSeconds` is 3600, and a pod always has runs of 20 minutes. It keeps its annotations, and leaves the budget
after an hour. If one of its runs hangs, it loses the annotations an hour after that run began, until the run has ended.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from math import inf
from types import MappingProxyType
from typing import Final, NamedTuple

from agentscaler.api.disruption import DisruptionProtection
from agentscaler.core.estimators.removal.disruption import EvictionRisk
from agentscaler.kube.manifests import disruption_marks
from agentscaler.kube.manifests.disruption_marks import Annotations, Marks
from agentscaler.kube.read.live_state import PodFacts

_RENEWAL_SHARE: Final = 0.1
"""A pod's record is renewed when its oldest run is this share of the limit younger than recorded.

That needs few writes, and leaves the runs most of their time if the metrics fail.
"""
_NO_AGES: Final[Mapping[str, float]] = MappingProxyType({})


class Change(NamedTuple):
    """A change to the marks of one pod."""

    pod: PodFacts
    annotations: Annotations
    expires: bool = False


def changes(
    pods: Iterable[PodFacts],
    at_risk: Mapping[str, EvictionRisk],
    owner: str,
    protection: DisruptionProtection,
    now: float,
    *,
    oldest_run_seconds: Mapping[str, float] = _NO_AGES,
) -> list[Change]:
    """Return the changes that are due.

    Args:
        pods: The pods of the workload.
        at_risk: Which evictions would interrupt a run, by pod name. Pods without data are absent.
        owner: Name of the AgentDeployment.
        protection: Its `spec.disruptionProtection`.
        now: Unix seconds.
        oldest_run_seconds: The age of the oldest open run, by pod name. A pod without an open run has 0.
    """
    due = []
    for_budget = bool(protection.pod_disruption_budget)
    for pod in pods:
        marks = pod.marks
        if pod.terminating or marks.owner not in {"", owner}:
            continue
        risk = at_risk.get(pod.name)
        age_seconds = oldest_run_seconds.get(pod.name) or inf
        if risk is EvictionRisk.NONE:
            due.append(Change(pod, disruption_marks.release(marks) if marks.owner else {}))
        elif risk is not None and risk > marks.risk:
            begun = replace(marks, owner=owner, since=now, renewed_at=now, risk=risk)
            due.append(Change(pod, disruption_marks.protect(begun, for_budget=for_budget)))
        elif risk is not None and _is_renewal_due(marks, age_seconds, protection, now):
            renewed = replace(marks, renewed_at=now - age_seconds, risk=risk)
            due.append(Change(pod, disruption_marks.protect(renewed, for_budget=for_budget)))
        elif marks.is_active and _has_passed(marks.renewed_at, protection, now):
            due.append(Change(pod, disruption_marks.expire(marks), expires=True))
        elif marks.is_active and risk is not None and risk < marks.risk:
            due.append(Change(pod, disruption_marks.protect(replace(marks, risk=risk))))
    return [change for change in due if change.annotations]


def is_budget_over(marks: Marks, protection: DisruptionProtection, now: float) -> bool:
    """Return whether a protected pod must leave the budget."""
    return _has_passed(marks.since, protection, now)


def _is_renewal_due(marks: Marks, age_seconds: float, protection: DisruptionProtection, now: float) -> bool:
    """Return whether the limit must now count from the start of the oldest open run, which has this age."""
    if age_seconds >= protection.limit_seconds:
        return False
    would_expire = marks.is_active and _has_passed(marks.renewed_at, protection, now)
    gained_seconds = now - age_seconds - marks.renewed_at
    return would_expire or gained_seconds >= _RENEWAL_SHARE * protection.limit_seconds


def _has_passed(counted_from: float, protection: DisruptionProtection, now: float) -> bool:
    return abs(now - counted_from) >= protection.limit_seconds
