"""Reads which metrics and labels the pods of one object have, apart from the shared queries of a pass."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from math import inf, isfinite
from typing import NamedTuple

from agentscaler.catalog.exporters import EXPORTERS, Exporter, with_prefixes
from agentscaler.catalog.inventory import Inventory, Labels, Selection, Timings
from agentscaler.catalog.metrics import Metric, histogram
from agentscaler.core.model.runs import quick_seconds
from agentscaler.frameworks.recognition import has_contract, present, without_probe_paths
from agentscaler.signals.client.errors import InvalidOverride, QueryError
from agentscaler.signals.endpoint import Endpoint, OfObject, Owned, instant
from agentscaler.signals.evaluation.rows import MALFORMED
from agentscaler.signals.query import inventory
from agentscaler.signals.query.inventory import row
from agentscaler.signals.query.item import Item
from agentscaler.signals.query.plan import fitting
from agentscaler.signals.query.promql import SIGNAL, Dialect, union
from agentscaler.signals.query.request import SignalRequest, listed_pods


class _Result(NamedTuple):
    labels: Labels
    value: float


class InventoryReader:
    """Reads the series of the pods that a request lists.

    Args:
        endpoint: The server.
        request: The object.
        at: The evaluation time, Unix seconds.
    """

    def __init__(self, endpoint: Endpoint, request: SignalRequest, at: float) -> None:
        self._endpoint = endpoint
        self._request = request
        self._namespaces = frozenset([request.namespace])
        self._at = at
        self._dialect = Dialect(
            endpoint.server, (request.namespace,), endpoint.capabilities, pods=listed_pods([request])
        )

    async def exporters(self) -> Inventory | None:
        """Return the series of all exporters that can be recognized, or None if a query fails."""
        found = await self._series(EXPORTERS)
        if found is None or has_contract(found):
            return found
        if not present(found) and (guesses := with_prefixes(await self.names() or ())):
            found = await self._series(guesses)
        return found and await self._with_timings(found)

    async def selections(self, overrides: Mapping[str, Metric]) -> dict[str, Selection] | None:
        """Return what each override selects, or None if the query fails or an override is invalid."""
        try:
            rows = await self._rows(inventory.of_overrides(self._dialect, overrides), has_overrides=True)
        except InvalidOverride:
            return None  # The object's own signals report the error.
        return None if rows is None else {name: _selection(rows, name, each) for name, each in overrides.items()}

    async def _series(self, exporters: Sequence[Exporter]) -> Inventory | None:
        rows = await self._rows(inventory.of_exporters(self._dialect, exporters), has_overrides=False)
        if rows is None:
            return None
        series = {name: tuple(each.labels for each in found) for name, found in _of(rows, inventory.SERIES).items()}
        bounds = {name: _highest_bound(found) for name, found in _of(rows, inventory.BOUNDS).items()}
        lowest = {name: found[0].value for name, found in _of(rows, inventory.LOWEST).items()}
        return Inventory(series, bounds, lowest)

    async def names(self) -> frozenset[str] | None:
        """Return the names of the pods' metrics, or None if the query fails. Some managed services refuse it."""
        request = self._request
        text = self._dialect.names(request.namespace, request.workload, request.pods)
        response = await self._endpoint.ask(text, OfObject(self._namespaces, instant(text, self._at)))
        if isinstance(response, QueryError):
            return None
        try:
            return frozenset(str(each["metric"]["__name__"]) for each in response.result)
        except MALFORMED:
            return None

    async def _with_timings(self, found: Inventory) -> Inventory | None:
        """Add the durations of each method. Without a latency target, no request is quick, so they show nothing."""
        limit_seconds = quick_seconds(self._request.latency_target_seconds)
        subjects = {
            name: (each.method_label, limit_seconds / float(each.scale or 1))
            for each in present(found)
            for name in each.histograms
            if limit_seconds and found.values(name, each.method_label)
        }
        items: list[Item] = []
        for name, subject in subjects.items():
            metric = histogram(name, *without_probe_paths(found, name).items())
            items += inventory.of_timings(self._dialect, metric, *subject)
        rows = await self._rows(items, has_overrides=False)
        if rows is None:
            return None
        return replace(found, timings={name: _timings(rows, name, *subject) for name, subject in subjects.items()})

    async def _rows(self, items: list[Item], *, has_overrides: bool) -> dict[str, list[_Result]] | None:
        rows: dict[str, list[_Result]] = {}
        for part in filter(None, fitting(self._dialect, items)):
            text = union([item.tagged for item in part])
            kind = Owned if has_overrides else OfObject
            response = await self._endpoint.ask(text, kind(self._namespaces, instant(text, self._at)))
            if isinstance(response, QueryError) or response.partial:
                return None
            try:
                for each in response.result:
                    labels = dict(each["metric"])
                    rows.setdefault(labels.pop(SIGNAL), []).append(_Result(labels, float(each["value"][1])))
            except MALFORMED:
                return None
        return rows


def _of(rows: Mapping[str, list[_Result]], *kind: str) -> dict[str, list[_Result]]:
    """Return the rows whose names start with these words, by the rest of their names."""
    prefix = row(*kind, "")
    return {name.removeprefix(prefix): found for name, found in rows.items() if name.startswith(prefix)}


def _timings(rows: Mapping[str, list[_Result]], name: str, label: str, quick_bound: float) -> dict[str, Timings]:
    """Return the durations in a histogram, by the values of its label for the method."""
    counts, sums = (
        {each.labels.get(label, ""): each.value for each in rows.get(row(kind, name), ())}
        for kind in (inventory.COUNTS, inventory.SUMS)
    )
    # Buckets are cumulative, so the smallest one that contains every quick request contains the fewest runs.
    not_long = dict(counts)
    for each in rows.get(row(inventory.BUCKETS, name), ()):
        method = each.labels.get(label, "")
        if _number(each.labels.get("le", "inf")) >= quick_bound:
            not_long[method] = min(not_long.get(method, inf), each.value)
    return {method: Timings(count, sums.get(method, 0.0), count - not_long[method]) for method, count in counts.items()}


def _highest_bound(buckets: Sequence[_Result]) -> float:
    """Return the highest finite bound. Queries prefer classic buckets, so a native copy does not count."""
    bounds = [_number(each.labels["le"]) for each in buckets if "le" in each.labels]
    return max(filter(isfinite, bounds), default=0.0) if bounds else inf


def _number(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        return inf


def _selection(rows: Mapping[str, list[_Result]], name: str, metric: Metric) -> Selection:
    if row(inventory.SERIES, name) not in rows:
        return Selection(
            has_series=False, values=None, existing_name=min(_of(rows, inventory.SIMILAR, name), default="")
        )
    values = {
        label: tuple(sorted(each.labels[label] for each in found if label in each.labels))
        for label, found in _of(rows, inventory.VALUES, name).items()
    }
    labels = [label for label, _ in metric.matchers]
    return Selection(
        has_series=row(inventory.SELECTED, name) in rows,
        values={label: values.get(label, ()) for label in labels},
        unmatched_labels=tuple(label for label in labels if row(inventory.SELECTED, name, label) not in rows),
    )
