"""What each writer keeps between passes. Losing it in a restart may cost a repeated write or a short delay, no more."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from agentscaler.controller.own_writes import OwnWrites
from agentscaler.controller.sleep.state import SleepState
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.model.settings import Settings
from agentscaler.core.model.target import TerminatingPod
from agentscaler.kube.client.errors import Problem
from agentscaler.kube.manifests.template_identity import template_hash
from agentscaler.kube.read.live_state import ConfigMapFacts, PodFacts
from agentscaler.kube.watch.store import AgentDeploymentRecord
from agentscaler.stored import settings_file

REPORT_AFTER_SECONDS = 60.0
"""How long status hides a transient failure. Other tools wait on status, and most failures end sooner."""
NAME_RETRY_SECONDS = 10.0
"""Retry delay after a name conflict. Shorter than the interval of blocked objects, so that every pass retries."""


@dataclass(slots=True)
class PeerProgress:
    """The state of the peer Service and of the gates that use it."""

    service: Mapping[str, Any] | None = None
    """The Service that was wanted at the last check; None if it should not exist."""
    checked_at: float = -1e9
    version: str | None = None
    """`LiveState.peer_service_version` at the last check."""
    problem: Problem | None = None
    """Why the Service is not as wanted, if the user must act."""
    retry: bool = False
    """Whether the last check failed for a transient reason."""
    failing_since: float | None = None
    """Since when the gates have not all seen each other."""


@dataclass(slots=True)
class SettingsProgress:
    """The state of the settings ConfigMap, and of its delivery to the pods."""

    own: OwnWrites
    tuning: str | None = None
    """The last written or accepted content of `tuning.json`, without its hints."""
    native: str | None = None
    """The same for the framework's own file; None if there is none or it is unknown."""
    native_file: str = ""
    """The name of that file, which changes with the framework."""
    tuning_written_at: float = 0.0
    name_taken_at: float = -1e9
    """When a foreign ConfigMap was last found under the name of the settings ConfigMap."""
    waiting_since: float | None = None
    """Since when the operator has been waiting for pods to report the current generation."""
    delivered: int = 0
    """Generation that every ready pod has reported."""
    freed_at: float = 0.0
    """When the first of two steps was written. The first frees memory, and the second uses it."""
    touched_at: float = 0.0
    touches: int = 0

    def last_native(self, file: str) -> str | None:
        """Return the last written content of the framework's file, or None if it had another name."""
        return self.native if self.native_file == file else None


@dataclass(slots=True)
class TemplateProgress:
    """The state of the Deployment's pod template."""

    own: OwnWrites
    refused_hash: str = ""
    """Hash of the pod template that the API server rejected."""
    refused: Problem | None = None
    retry_at: float = 0.0
    """The earliest time to retry the rejected template."""
    fingerprint: str = ""
    """Fingerprint of the live pod template after the operator's last write."""
    restored_at: float = 0.0
    """When an outside change of the pod template was last checked and the operator's fields were restored."""
    gate_update_due_at: float = 0.0
    """The earliest time of the next attempt to update the gate to the operator's image."""
    exiting_revision: str = ""
    """See `observe.pod_exits`. Each decision copies it to the controller state, which outlasts a restart."""
    terminating_pods: tuple[PodFacts, ...] = ()
    """The pods of the last pass whose end can change `exiting_revision`."""
    _hashed: tuple[object, object, str] = (None, None, "")

    def wanted_template_hash(
        self, record: AgentDeploymentRecord, restart_generation: int | None, workers: int | None
    ) -> str:
        """Return `template_hash`, which is computed again only after a change."""
        spec, settings, known = self._hashed
        if spec is not record.spec_raw or settings != (restart_generation, workers):
            known = template_hash(record, restart_generation, workers)
            self._hashed = record.spec_raw, (restart_generation, workers), known
        return known


@dataclass(slots=True)
class ScaleProgress:
    """The state of the replica count."""

    own: OwnWrites
    wanted: Settings | None = None
    """The settings of the last decision."""
    constraint: Cause | None = None
    """Why the last decision could not scale in."""
    marked: set[str] = field(default_factory=set)
    """Pods on which the operator has set a deletion cost."""
    leaving: tuple[PodFacts, ...] = ()
    """The ready pods that the prepared scale-in removes, and in the end those of them that may need more time."""
    grace_obstacle: str = ""
    """Why the last check found that the pods cannot get a longer grace period; empty if they could."""
    grace_checked_at: float = 0.0
    terminating_pods: tuple[TerminatingPod, ...] = ()
    """With their work at the latest decision."""


@dataclass(slots=True)
class ProtectionProgress:
    """The state of disruption protection."""

    has_budget: bool | None = None
    """Whether the PodDisruptionBudget of the protected pods exists; None until that has been checked."""


@dataclass(slots=True)
class StatusProgress:
    """The state of the status writer."""

    transient_problem: Problem | None = None
    """The ongoing transient problem, as it was first seen."""
    transient_problem_since: float = 0.0
    metrics_missing_since: float | None = None
    """Since when the required metrics have been unavailable; None while they are available."""
    status_basis: tuple[object, ...] = ()
    """The `document.basis` of the last pass that found the stored status up to date."""
    is_up_to_date: bool = False
    """Whether the latest pass found nothing to write, as opposed to writing or postponing it."""
    saved_at: float = 0.0
    """When status was last known to contain all that had been learned."""

    def problem_to_report(self, problem: Problem | None, now: float) -> Problem | None:
        """Return the problem to report: at once if the user must act, else with a stable message once it has lasted."""
        if problem is None or problem.stalled:
            self.transient_problem = None
            return problem
        if self.transient_problem is None or now < self.transient_problem_since:
            self.transient_problem, self.transient_problem_since = problem, now
        return self.transient_problem if now - self.transient_problem_since >= REPORT_AFTER_SECONDS else None

    def is_metrics_outage_brief(self, missing: bool, now: float) -> bool:
        """Return whether metrics are unavailable, but not yet for long enough to report it in status."""
        if not missing:
            self.metrics_missing_since = None
        elif self.metrics_missing_since is None or now < self.metrics_missing_since:
            self.metrics_missing_since = now
        return self.metrics_missing_since is not None and now - self.metrics_missing_since < REPORT_AFTER_SECONDS


@dataclass(slots=True)
class FloorProgress:
    """The last write of the floor's copy, until the cache shows it."""

    attempt: Mapping[str, Any] | None = None
    attempted_at: float = 0.0


class WriteProgress:
    """The states of all writers of one object. A stage passes each writer only its own."""

    __slots__ = ("floor", "own", "peers", "protection", "scale", "settings", "sleep", "status", "template")

    def __init__(self) -> None:
        self.own = OwnWrites()
        self.peers = PeerProgress()
        self.settings = SettingsProgress(self.own)
        self.template = TemplateProgress(self.own)
        self.scale = ScaleProgress(self.own)
        self.sleep = SleepState(self.own)
        self.floor = FloorProgress()
        self.protection = ProtectionProgress()
        self.status = StatusProgress()


def recovered_tuning(record: AgentDeploymentRecord, facts: ConfigMapFacts) -> str | None:
    """Recover `tuning.json` at startup: from status, or from the ConfigMap if status is one write behind.

    A new object that finds existing settings, because its Deployment was adopted before, continues from those.
    """
    settings, generation = settings_file.from_status(record.status.get("settings") or {})
    live = facts.tuning or ""
    newer = facts.generation == generation + 1 or not generation
    if newer and settings_file.settings_of(live):
        return settings_file.without_hints(live)
    return settings_file.text(settings, generation) if generation else None
