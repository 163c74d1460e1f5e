"""The write state of one object, kept between reconcile passes."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from agentscaler.core.constraints.causes import Cause
from agentscaler.core.model.settings import Settings
from agentscaler.kube.client.errors import Problem
from agentscaler.kube.manifests.template_identity import template_hash
from agentscaler.kube.read.live_state import ConfigMapFacts, LiveState
from agentscaler.kube.read.live_state_parser import config_map_facts
from agentscaler.kube.read.workload import Workload
from agentscaler.kube.watch.store import AgentDeploymentRecord
from agentscaler.stored import settings_file

REPORT_AFTER_SECONDS = 60.0
"""How long status hides a transient failure. Other tools wait on status, and most failures end sooner."""
NAME_RETRY_SECONDS = 10.0
"""Retry delay after a name conflict. Shorter than the interval of blocked objects, so that every pass retries."""
_OWNER_RETRY_SECONDS = 300.0
"""Retry delay after an ownerReference was refused."""
_CACHE_LAG_SECONDS = 15.0
"""The longest time for which the watch cache may lack an object that the operator has just created."""
_LOST_WRITE_SECONDS = 60.0
"""A write that the cache lacks for this long was undone by a restore of etcd. A stalled watch is noticed sooner."""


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
class WriteProgress:
    """The write state of one object. Losing it in a restart may cost a repeated write or a short delay, no more."""

    wanted: Settings | None = None
    """The settings of the last decision."""
    config_map_version: int = 0
    """The ConfigMap's resourceVersion after the operator's last write."""
    config_map_written_at: float = 0.0
    deployment_version: int = 0
    deployment_written_at: float = 0.0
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
    refused_hash: str = ""
    """Hash of the pod template that the API server rejected."""
    refused: Problem | None = None
    retry_at: float = 0.0
    """The earliest time to retry the rejected template."""
    fingerprint: str = ""
    """Fingerprint of the live pod template after the operator's last write."""
    owner_refused_at: float = -1e9
    """When the API server last refused an ownerReference but accepted the rest of the write."""
    restored_at: float = 0.0
    """When an outside change of the pod template was last checked and the operator's fields were restored."""
    hold: Cause | None = None
    """Why the last decision could not scale in."""
    marked: set[str] = field(default_factory=set)
    """Pods on which the operator has set a deletion cost."""
    has_budget: bool | None = None
    """Whether the PodDisruptionBudget of the protected pods exists; None until that has been checked."""
    gate_update_due_at: float = 0.0
    """The earliest time of the next attempt to update the gate to the operator's image."""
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
    transient_problem: Problem | None = None
    """The ongoing transient problem, as it was first seen."""
    transient_problem_since: float = 0.0
    metrics_missing_since: float | None = None
    """Since when the required metrics have been unavailable; None while they are available."""
    status_basis: tuple[object, ...] = ()
    """The `document.basis` of the last pass that found the stored status up to date."""
    saved_at: float = 0.0
    """When status was last known to contain all that had been learned."""
    peers: PeerProgress = field(default_factory=PeerProgress)
    _replicas: int | None = None
    """The replica count of the last write to the Deployment, if that write went to `/scale`."""
    _config_map: ConfigMapFacts | None = None
    """The ConfigMap as the operator's last write left it."""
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

    def last_native(self, file: str) -> str | None:
        """Return the last written content of the framework's file, or None if it had another name."""
        return self.native if self.native_file == file else None

    def is_owner_refused(self, now: float) -> bool:
        """Return whether an ownerReference was refused recently. Writes omit it during that time."""
        return 0 <= now - self.owner_refused_at < _OWNER_RETRY_SECONDS

    def wrote_deployment(self, response_body: Mapping[str, Any], now: float) -> None:
        """Record a write to the Deployment or its `/scale`."""
        self.deployment_version, self.deployment_written_at = (
            _version(response_body["metadata"]["resourceVersion"]),
            now,
        )
        self._replicas = (
            int(response_body["spec"].get("replicas") or 0) if response_body.get("kind") == "Scale" else None
        )

    def wrote_config_map(self, response_body: Mapping[str, Any], now: float) -> None:
        """Record a write to the ConfigMap."""
        self.config_map_version, self.config_map_written_at = (
            _version(response_body["metadata"]["resourceVersion"]),
            now,
        )
        self._config_map = config_map_facts(response_body)

    def with_own_writes(self, live: LiveState) -> LiveState:
        """Apply the operator's own writes to the last known state, so that scaling can continue while reads fail."""
        workload, config_map = live.workload, live.configmap
        if workload is not None and self._replicas is not None and _behind(workload, self.deployment_version, 0.0):
            version = str(self.deployment_version)
            workload = replace(workload, replicas=self._replicas, resource_version=version)
        if self._config_map is not None and _behind(config_map, self.config_map_version, 0.0):
            config_map = self._config_map
        return replace(live, workload=workload, configmap=config_map)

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

    def is_ahead_of(self, live: LiveState, now: float) -> bool:
        """Return whether the live state predates the operator's last write, and so must not be acted on."""
        return _behind(live.workload, self.deployment_version, now - self.deployment_written_at) or _behind(
            live.configmap, self.config_map_version, now - self.config_map_written_at
        )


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


def _behind(facts: Workload | ConfigMapFacts | None, written: int, age_seconds: float) -> bool:
    if facts is None:
        return written > 0 and age_seconds < _CACHE_LAG_SECONDS
    return _version(facts.resource_version) < written and age_seconds < _LOST_WRITE_SECONDS


def _version(resource_version: str) -> int:
    return int(resource_version) if resource_version.isdigit() else 0
