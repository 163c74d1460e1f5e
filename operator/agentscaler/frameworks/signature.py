"""Recognizes a framework by its metric names, and explains a mismatch with what the pods export."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import fields
from functools import lru_cache
from typing import Final

from agentscaler.catalog.exporters import EXPORTERS, with_prefixes
from agentscaler.catalog.metrics import OF_CONTAINERS, Metric, MetricKind, Metrics
from agentscaler.frameworks import generic
from agentscaler.frameworks.registry import PRESETS

_EXPECTED: Final = ("requests", "duration", "in_flight")
"""Without at least one of these, the load is unknown."""
_MAX_NAMES: Final = 5
GATE: Final = "add spec.gate to measure an HTTP or WebSocket agent with the gate sidecar"
RECOGNIZE: Final = "Remove spec.framework, so that the operator recognizes their exporter."
_COUNT_WITH_GATE: Final = (
    "If the agent streams or uses WebSockets, add spec.gate, and set spec.tuning.workers.initial to the runs that a "
    "pod executes at once. If it works after its response, also set spec.gate.providers."
)
"""The remedy for unread work that needs no suitable metric in the agent."""
_NAME_TIMER: Final = "Alternatively, name a metric that times whole runs in spec.signals.overrides."
"""The remedy for work in another metric. That metric may time only a part of a run, such as the first token."""
_SELECT_LABELS: Final = (
    "By default, only POST requests are runs. To count other requests without a gate, such as GET streams, select "
    "their label values in spec.signals.overrides."
)
"""The remedy for work in a metric that the operator reads with other label values."""
_AWAIT_METHOD: Final = (
    "Without a gate, the operator counts GET streams as runs once several have ended, unless POST requests have been "
    "runs before. For that, set spec.objectives.latency to a target that the streams can meet. Alternatively, select "
    "the runs' label values in spec.signals.overrides."
)
"""The same for a recognized exporter, for which `recognition` chooses the method."""
_OF_REQUESTS: Final = re.compile("request|response|latency|duration")
"""Part of a name that suggests a metric of requests."""


@lru_cache
def names(framework: str) -> frozenset[str]:
    """Return the series names that a framework's preset reads, without process and container metrics."""
    return frozenset(_series(PRESETS[framework].metrics, (field.name for field in fields(Metrics))))


def likely_framework(framework: str, seen: Collection[str]) -> str:
    """Return the other framework whose load metrics are among the names that pods export, or "" if there is none."""
    others = {name: len((_load_series(name) - names(framework)) & set(seen)) for name in PRESETS if name != framework}
    likely = max(others, key=lambda name: others[name])
    return likely if others[likely] else ""


def unread_work(metrics: Sequence[str], mapped: Collection[str], *, is_recognized: bool) -> str:
    """Build the message for pods that record work in some metrics, while the mapped ones show no run.

    The gate comes first, because no choice among HTTP metrics shows the work on a WebSocket or after a response.

    Args:
        metrics: The metrics that record work.
        mapped: The names of the metrics from which the operator reads the load.
        is_recognized: Whether the operator has chosen all of those itself.
    """
    if {name.removesuffix("_bucket") for name in mapped}.isdisjoint(metrics):
        alternative = _NAME_TIMER
    else:
        alternative = _AWAIT_METHOD if is_recognized else _SELECT_LABELS
    return (
        f"The pods record work in {', '.join(metrics[:_MAX_NAMES])}, but the series that the operator reads show no "
        f"run. {_COUNT_WITH_GATE} {alternative}"
    )


def metrics_mismatch(framework: str, seen: Collection[str]) -> str:
    """Build the message for scraped pods that export none of their framework's load metrics.

    Args:
        framework: The framework that the object names.
        seen: The names of the pods' application metrics.

    Returns:
        The message, or "" if the names point only to this framework, which means that no run has happened yet.
    """
    likely = likely_framework(framework, seen)
    if not likely and names(framework) & set(seen):
        return ""
    is_generic = framework == generic.PRESET.name
    expected = f"the framework {framework} ({', '.join(metric_names(PRESETS[framework].metrics, _EXPECTED))})"
    if is_generic:
        expected = "the agent contract or of a known exporter"
    head = f"Prometheus scrapes the pods, but none exports a metric of {expected}"
    if not seen:
        return (
            f"{head}. They export no other application metric either. Check the port and the path that Prometheus "
            f"scrapes, or {GATE}. Many exporters create their metrics with the first request, so send one."
        )
    shown = ", ".join(_most_relevant(seen))
    if not is_generic and not likely and has_other_exporter(framework, seen):
        return f"{head}. They export {shown}. {RECOGNIZE}"
    if likely:
        return f"{head}. They export {shown}. Set spec.framework: {likely}, or {GATE}."
    return (
        f"{head}. They export {shown}. To measure an HTTP or WebSocket agent, add spec.gate. {_NAME_TIMER} "
        "Many exporters create their metrics with the first request, so send one."
    )


def _most_relevant(seen: Collection[str]) -> list[str]:
    """Return a few of the names, first those that seem to measure requests."""
    return sorted(seen, key=lambda name: (not _OF_REQUESTS.search(name), name))[:_MAX_NAMES]


def has_other_exporter(framework: str, seen: Collection[str]) -> bool:
    """Return whether the names include the histogram of a known exporter, and no metric of the framework."""
    return names(framework).isdisjoint(seen) and any(
        f"{name}_count" in seen for each in (*EXPORTERS, *with_prefixes(seen)) for name in each.histograms
    )


def metric_names(metrics: Metrics, of: Iterable[str] | None = None) -> tuple[str, ...]:
    """Return the base names of a preset's metrics, in order of precedence.

    Args:
        metrics: The preset's metrics.
        of: Fields of `Metrics`. None selects all except process and container metrics.
    """
    chosen = [field.name for field in fields(Metrics)] if of is None else of
    found = (name for metric in _metrics(metrics, chosen) for name in metric.name.split("|")[:1])
    return tuple(dict.fromkeys(found))


@lru_cache
def _load_series(framework: str) -> frozenset[str]:
    """Return the series names from which a framework's preset reads the load."""
    return frozenset(_series(PRESETS[framework].metrics, _EXPECTED))


def _series(metrics: Metrics, of: Iterable[str]) -> Iterable[str]:
    for metric in _metrics(metrics, of):
        for name in metric.name.split("|"):
            yield name
            if metric.kind is MetricKind.HISTOGRAM:
                yield from (f"{name}{part}" for part in ("_bucket", "_sum", "_count"))


def _metrics(metrics: Metrics, of: Iterable[str]) -> list[Metric]:
    chosen = [name for name in of if name not in OF_CONTAINERS]
    values = (getattr(each, name) for name in chosen for each in metrics.chain)
    return [value for value in values if isinstance(value, Metric)]
