"""Builds the pattern that selects a workload's series, for workloads that the names of their pods do not identify."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from agentscaler.kube.read.live_state import Owner, PodFacts
from agentscaler.signals.query.promql import ORDINAL_SUFFIX, RANDOM_SUFFIX, one_of

REMEMBERED_SECONDS: Final = 900.0
"""How long the series of a deleted pod stay selected. This covers the longest rate window."""
_MAX_PREFIX_LENGTH: Final = 58
"""The API server cuts the prefix of a generated name to this length."""
_MAX_ORDINAL_DIGITS: Final = 4


class PodNames:
    """The current and recent pods of one workload."""

    def __init__(self) -> None:
        self._seen_at: dict[str, float] = {}

    def pattern(self, pods: Iterable[PodFacts], now: float) -> str:
        """Record the current pods, and return a regular expression for their names and those of recent pods."""
        recent = {each: at for each, at in self._seen_at.items() if now - at < REMEMBERED_SECONDS}
        self._seen_at = recent | dict.fromkeys(map(_pattern, pods), now)
        return "|".join(sorted(self._seen_at))


def _pattern(pod: PodFacts) -> str:
    """Match all pods of the same controller if their names are unique to it. That includes past and future pods."""
    kind, owner = pod.owner
    prefix, _, suffix = pod.name.rpartition("-")
    if prefix == owner and kind == "StatefulSet" and len(suffix) <= _MAX_ORDINAL_DIGITS:
        return one_of((owner,)) + ORDINAL_SUFFIX
    return pattern_of_template(pod.name, pod.owner)


def pattern_of_template(name: str, owner: Owner) -> str:
    """Match a pod, and only such others as have its template. Those are all pods of its ReplicaSet, if it has one."""
    is_named_after_owner = name.rpartition("-")[0] == owner.name and len(owner.name) < _MAX_PREFIX_LENGTH
    if is_named_after_owner and owner.kind == "ReplicaSet":
        return one_of((owner.name,)) + RANDOM_SUFFIX
    return one_of((name,))
