"""Pods that are leaving a Deployment or have restarted. Their scrapes fail or their counters reset, without a fault."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from agentscaler.signals.query.cross_checks import CHECKED_SECONDS
from agentscaler.signals.query.templates import LOST_AFTER_SECONDS

REMEMBERED_SECONDS: Final = 2 * LOST_AFTER_SECONDS
"""How long a deleted pod is remembered. By then its failed scrapes no longer count."""
RESTART_SECONDS: Final = 2 * CHECKED_SECONDS
"""How long a restart is remembered. Its reset is visible for `CHECKED_SECONDS` after the kubelet's backoff."""


@dataclass(frozen=True, slots=True)
class Departures:
    """The terminating, deleted and restarted pods of one Deployment, by name.

    Only a pod that the API server has listed can be counted as deleted. A scrape target with an unknown name remains a
    pod whose load is missing.
    """

    listed: frozenset[str] = frozenset()
    """All pods of the last listing."""
    terminating: frozenset[str] = frozenset()
    """Those of them that are shutting down. They may still have runs."""
    deleted: Mapping[str, float] = field(default_factory=dict)
    """Pods that no longer exist, with the Unix time at which that was noticed."""
    restarted: Mapping[str, float] = field(default_factory=dict)
    """Pods in which a container has recently ended, with the Unix time at which it did."""

    def after(self, pods: Mapping[str, bool], now: float, restarted: Mapping[str, float] | None = None) -> Departures:
        """Return the state after a new listing.

        Args:
            pods: Whether each pod of the Deployment is terminating, by name.
            now: Unix seconds.
            restarted: When a container last ended, in Unix seconds, for each pod in which one has.
        """
        restarts = {**self.restarted, **(restarted or {})}
        deleted = {**self.deleted, **dict.fromkeys(self.listed, now)}
        return Departures(
            frozenset(pods),
            frozenset(name for name, terminating in pods.items() if terminating),
            {name: at for name, at in deleted.items() if name not in pods and now - at < REMEMBERED_SECONDS},
            {name: at for name, at in restarts.items() if now - at < RESTART_SECONDS},
        )

    def restarted_pods(self, now: float) -> int:
        """Return the number of pods whose restart explains a reset of their counters at a Unix time."""
        return sum(now - at < RESTART_SECONDS for at in self.restarted.values())


NO_DEPARTURES: Final = Departures()
