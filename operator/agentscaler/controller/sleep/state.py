"""What sleep keeps in memory between reconcile passes."""

from __future__ import annotations

from dataclasses import dataclass

from agentscaler.controller.own_writes import OwnWrites
from agentscaler.core.model.observation import Observation


@dataclass(slots=True)
class SleepState:
    """The state of one object. The stored part is the label on its Deployment."""

    own: OwnWrites
    standby_problem: str = ""
    """Why the standby could not be started, with the remedy."""
    standby_failed_at: float = 0.0
    standby_told_at: float | None = None
    """When the standby's pod was last annotated; None once the standby has read that list of pods."""
    standby_changed_at: float = 0.0
    """When that list last changed."""
    old_pod_seen_at: float = 0.0
    """When a failing wake last had a terminating pod of the agent beside it."""
    other_pod_seen_at: float = 0.0
    """When a terminating standby last had a pod beside it that could still release its quota."""
    last_version_started_for: str = ""
    """Fingerprint of the untested template beside which the version from before sleep was started."""
    observation: Observation | None = None
    """The latest one while a standby runs, so that a wake need not wait for Prometheus. Otherwise None."""
