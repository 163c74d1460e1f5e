"""Generate the table in docs/reference/signals.md from the signal catalogue."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from agentscaler.catalog.metrics import Metric
from agentscaler.catalog.signals import CATALOGUE, CONTRACT, Source
from hack import markdown

_AGGREGATIONS: Final = {"sum": "sum of", "min": "lowest", "max": "highest", "avg": "mean", "count": "pods that export"}


def generate() -> Iterator[str]:
    """Yield the generated blocks of the page."""
    # Signals that differ only in their window, such as requestRate60 and requestRate120, share a row.
    groups: dict[str, dict[str, Source]] = {}
    for name, source in CATALOGUE.items():
        groups.setdefault(name.removesuffix(str(source.window)), {})[name] = source
    rows = (_row(group) for group in groups.values())
    yield markdown.table(("Signal", "Unit", "Definition"), rows)


def _row(group: Mapping[str, Source]) -> tuple[str, str, str]:
    first = next(iter(group.values()))
    return markdown.codes(group), first.unit, _definition(first, ", ".join(str(each.window) for each in group.values()))


def _definition(source: Source, windows: str) -> str:
    metrics = getattr(CONTRACT, source.metric, None) or ()
    names = " or else ".join(f"`{_selector(each)}`" for each in (metrics if isinstance(metrics, tuple) else (metrics,)))
    aggregation = "" if source.window and source.pods == "sum" else f"{_AGGREGATIONS[source.pods]} "
    query = names and f"{aggregation}{'rate of ' if source.window else ''}{names}"
    first, *rest = filter(None, (query, source.about))
    return "; ".join([f"{first} over {windows} s" if source.window else first, *rest])


def _selector(metric: Metric) -> str:
    """Return the PromQL selector without the container label, which depends on the object."""
    matchers = [f'{label}="{value}"'.replace('="~', '=~"') for label, value in metric.matchers if label != "container"]
    return f"{metric.name}{{{','.join(matchers)}}}" if matchers else metric.name
