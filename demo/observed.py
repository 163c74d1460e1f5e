"""Everything that the demo observed, with the time of each observation in Unix seconds."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple, TypeVar

Json = dict[str, Any]


class Replicas(NamedTuple):
    """The replica counts of the Deployment at one time."""

    at: float
    replicas: int
    ready: int


class SettingsWrite(NamedTuple):
    """A write of tuning.json."""

    at: float
    generation: int
    settings: Json


class AgentSample(NamedTuple):
    """One scrape of an agent's /metrics."""

    at: float
    pod: str
    workers: int
    generation: int
    breaker_state: int


class UpstreamSample(NamedTuple):
    """The provider's counters."""

    at: float
    calls: int
    failed: int


class PodsSample(NamedTuple):
    """The fleet's statistics about the agent processes."""

    at: float
    running: int
    worst_rss_bytes: int
    oom_kills: int
    lost_runs: int


class Ceiling(NamedTuple):
    """A change of `status.capacity.concurrencyCeiling`."""

    at: float
    runs: int | None


E = TypeVar("E", Replicas, SettingsWrite, Ceiling)


@dataclass
class Observations:
    """The timelines of one run of the demo."""

    sizes: list[Replicas] = field(default_factory=list)
    settings_writes: list[SettingsWrite] = field(default_factory=list)
    ceilings: list[Ceiling] = field(default_factory=list)
    agents: list[AgentSample] = field(default_factory=list)
    upstream: list[UpstreamSample] = field(default_factory=list)
    pods: list[PodsSample] = field(default_factory=list)
    objects: list[tuple[float, Json]] = field(default_factory=list)
    """The AgentDeployment after each change."""
    records: dict[float, Json] = field(default_factory=dict)
    """Full records of decisions by their time."""
    load: Json = field(default_factory=dict)
    """The load generator's statistics for the last few seconds."""
    metrics_missing_since: float = 0.0
    """When the last of the agents' series disappeared from Prometheus."""
    listeners: list[Callable[[str], None]] = field(default_factory=list)
    """Callbacks that receive a message for each change."""

    @property
    def body(self) -> Json:
        """The latest AgentDeployment, or an empty dict before the first."""
        return self.objects[-1][1] if self.objects else {}

    @property
    def status(self) -> Json:
        """The status of the latest AgentDeployment."""
        found: Json = self.body.get("status") or {}
        return found

    def emit(self, message: str) -> None:
        """Send a message to all listeners."""
        for listener in self.listeners:
            listener(message)

    def replicas_at(self, moment: float) -> Replicas | None:
        """Return the replica counts at that time."""
        return _last(self.sizes, moment)

    def ceiling_at(self, moment: float) -> int | None:
        """Return the concurrency ceiling in status at that time, or None if there was none."""
        found = _last(self.ceilings, moment)
        return found.runs if found else None

    def settings_at(self, moment: float) -> Json:
        """Return the settings in the ConfigMap at that time."""
        found = _last(self.settings_writes, moment)
        return found.settings if found else {}


def describe_ceiling(runs: int | None) -> str:
    """Format a concurrency ceiling for display."""
    return "none detected" if runs is None else f"{runs} concurrent runs per pod"


def _last(entries: list[E], moment: float) -> E | None:
    return next((entry for entry in reversed(entries) if entry.at <= moment), None)
