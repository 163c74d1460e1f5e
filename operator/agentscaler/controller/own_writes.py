"""The operator's last writes to the workload and the ConfigMap of one object."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from agentscaler.kube.read.live_state import ConfigMapFacts, LiveState
from agentscaler.kube.read.live_state_parser import config_map_facts
from agentscaler.kube.read.workload import Workload

_OWNER_RETRY_SECONDS = 300.0
"""Retry delay after an ownerReference was refused."""
_CACHE_LAG_SECONDS = 15.0
"""The longest time for which the watch cache may lack an object that the operator has just created."""
_LOST_WRITE_SECONDS = 60.0
"""A write that the cache lacks for this long was undone by a restore of etcd. A stalled watch is noticed sooner."""


@dataclass(slots=True)
class OwnWrites:
    """What all writers of one object share. The observe stage uses it to recognize a cache that lags."""

    config_map_version: int = 0
    """The ConfigMap's resourceVersion after the operator's last write."""
    config_map_written_at: float = 0.0
    deployment_version: int = 0
    deployment_written_at: float = 0.0
    owner_refused_at: float = -1e9
    """When the API server last refused an ownerReference but accepted the rest of the write."""
    _replicas: int | None = None
    """The replica count of the last write to the Deployment, if that write went to `/scale`."""
    _config_map: ConfigMapFacts | None = None
    """The ConfigMap as the operator's last write left it."""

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

    def is_ahead_of(self, live: LiveState, now: float) -> bool:
        """Return whether the live state predates the operator's last write, and so must not be acted on."""
        return _behind(live.workload, self.deployment_version, now - self.deployment_written_at) or _behind(
            live.configmap, self.config_map_version, now - self.config_map_written_at
        )


def _behind(facts: Workload | ConfigMapFacts | None, written: int, age_seconds: float) -> bool:
    if facts is None:
        return written > 0 and age_seconds < _CACHE_LAG_SECONDS
    return _version(facts.resource_version) < written and age_seconds < _LOST_WRITE_SECONDS


def _version(resource_version: str) -> int:
    return int(resource_version) if resource_version.isdigit() else 0
