"""Recognizes a framework by its metric names, and explains a mismatch with what the pods export."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import fields
from functools import lru_cache
from typing import Final

from agentscaler.catalog.metrics import OF_CONTAINERS, Metric, MetricKind, Metrics
from agentscaler.frameworks.registry import PRESETS

_EXPECTED: Final = ("requests", "duration", "in_flight")
"""Without at least one of these, the load is unknown."""
_MAX_NAMES: Final = 5
GATE: Final = "add spec.gate to measure an HTTP agent with the gate sidecar"


@lru_cache
def names(framework: str) -> frozenset[str]:
    """Return the series names that a framework's preset reads, without process and container metrics."""
    return frozenset(_series(PRESETS[framework].metrics, (field.name for field in fields(Metrics))))


def likely_framework(framework: str, seen: Collection[str]) -> str:
    """Return the other framework whose load metrics are among the names that pods export, or "" if there is none."""
    others = {name: len((_load_series(name) - names(framework)) & set(seen)) for name in PRESETS if name != framework}
    likely = max(others, key=lambda name: others[name])
    return likely if others[likely] else ""


def unread_work(metrics: Sequence[str]) -> str:
    """Build the message for pods that record work in some metrics, while the mapped ones show no run."""
    return (
        f"The pods record work in {', '.join(metrics[:_MAX_NAMES])}, but the metrics that the operator reads show no "
        f"run. Give the right metric names and label values in spec.signals.overrides, or {GATE}."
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
    expected = ", ".join(metric_names(PRESETS[framework].metrics, _EXPECTED))
    head = f"Prometheus scrapes the pods, but none exports a metric of the framework {framework} ({expected})"
    if not seen:
        return (
            f"{head} or any other application metric. Check the port and the path that Prometheus scrapes, or {GATE}. "
            "Some agents export metrics only after their first run."
        )
    shown = ", ".join(sorted(seen)[:_MAX_NAMES])
    if likely:
        return f"{head}. They export {shown}. Set spec.framework: {likely}, or {GATE}."
    return (
        f"{head}. They export {shown}. Name the agent's metrics in spec.signals.overrides, or {GATE}. "
        "If you have named them, send a request: many agents export them only after their first run."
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
