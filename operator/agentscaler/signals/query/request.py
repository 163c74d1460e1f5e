"""Describes the signals that one object needs in a reconcile pass."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from math import inf
from typing import Final

from agentscaler.api import signals as api
from agentscaler.api.signals import OVERRIDABLE, Signals
from agentscaler.catalog.exporters import PRODUCT_GAUGES
from agentscaler.catalog.metrics import Metric, MetricKind
from agentscaler.core.model.observation import SignalName

FIELDS: Final[Mapping[str, str]] = {
    name: "successful_duration" if name == "latency" else re.sub(r"(?<=[a-z])(?=[A-Z\d])", "_", name).lower()
    for name in OVERRIDABLE
}
"""The field of `Metrics` for each override name in the resource."""


@dataclass(frozen=True, slots=True)
class Override:
    """A metric that replaces the preset's."""

    field: str
    """The field of `Metrics`. For `memory` and `cpu`, the override replaces the whole list."""
    metric: Metric


@dataclass(frozen=True, slots=True)
class SignalRequest:
    """Where the signals of one object are, and how they are measured."""

    uid: str
    namespace: str
    workload: str
    """Name of the workload. Without `pods`, series are matched to it by pod name or the `agent_deployment` label."""
    server: str
    preset: str
    container: str = ""
    """The agent's container. While it is empty (not known yet), container metrics are unknown too."""
    window_seconds: int = 120
    """The window of quantiles and ratios: 60, 120, 300 or 600."""
    queue_wait_quantile: float | None = None
    queue_wait_target_seconds: float | None = None
    """If set, the share of runs that waited longer is queried too."""
    latency_quantile: float | None = None
    """None if there is no latency objective, in which case latency is not queried."""
    latency_target_seconds: float | None = None
    """If set, a latency that has only a lower bound below this objective is Invalid."""
    overrides: tuple[Override, ...] = ()
    has_builtin_overrides: bool = False
    """Whether the overrides are those of a recognized exporter, of which the user has changed none."""
    external_template: str = ""
    """The name of a demand template of the server. Empty if there is no external demand."""
    external_parameters: tuple[tuple[str, str], ...] = ()
    external_target: float = inf
    """The jobs per pod."""
    has_min_zero: bool = False
    """Whether the service has no pods while its queue is empty."""
    running_template: str = ""
    """The demand template of the running jobs, if they are counted separately. It has the same parameters."""
    gated: bool = False
    """Whether the pods have the gate sidecar, which exports additional metrics."""
    required: frozenset[SignalName] = frozenset()
    """The signals whose absence is reported as a problem."""
    pods: str | None = None
    """A regular expression (RE2) for the names of exactly this object's pods. If it is empty, there are no pods.

    None: the pods are identified by `workload`, which costs far fewer queries.
    """

    @property
    def key(self) -> tuple[str, str]:
        """What identifies the object in a query result."""
        return self.namespace, self.workload

    @property
    def demand_templates(self) -> dict[SignalName, str]:
        """The template of each demand signal that the object has."""
        both = {SignalName.EXTERNAL_DEMAND: self.external_template, SignalName.EXTERNAL_RUNNING: self.running_template}
        return {name: template for name, template in both.items() if template}


def listed_pods(requests: Iterable[SignalRequest]) -> tuple[tuple[str, str], ...]:
    """Return the workloads that list their pods, each with its expression. See `Dialect.pods`."""
    return tuple(sorted((each.workload, each.pods) for each in requests if each.pods is not None))


def metric_of(name: str, override: api.Override) -> Metric:
    """Convert one override of a resource.

    Most exporters create a labeled gauge with the first run, so a scraped pod without it has no runs.
    """
    known = PRODUCT_GAUGES.get(override.metric) if name == "inFlight" else None
    return replace(
        known or Metric(override.metric, MetricKind(override.kind)),
        matchers=tuple(sorted((override.matchers or {}).items())),
        scale=1.0 if override.scale is None else float(override.scale),
        late=name == "inFlight",
    )


def overrides_of(signals: Signals | None) -> tuple[Override, ...]:
    """Convert the overrides of a resource. If only `latency` is given, it also serves as `duration`."""
    if signals is None or not signals.overrides:
        return ()
    metrics = {FIELDS[name]: metric_of(name, override) for name, override in signals.overrides.items()}
    if "successful_duration" in metrics:
        metrics.setdefault("duration", metrics["successful_duration"])
    return tuple(Override(field, metrics[field]) for field in sorted(metrics))
