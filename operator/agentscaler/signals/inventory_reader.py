"""Reads which metrics and labels the pods of one object have, apart from the shared queries of a pass."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import inf, isfinite
from typing import NamedTuple

from agentscaler.catalog.inventory import Inventory, Labels, Selection
from agentscaler.catalog.metrics import Metric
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
        self._namespaces = frozenset([request.namespace])
        self._at = at
        self._dialect = Dialect(
            endpoint.server, (request.namespace,), endpoint.capabilities, pods=listed_pods([request])
        )

    async def exporters(self) -> Inventory | None:
        """Return the series of all known exporters, or None if the query fails."""
        rows = await self._rows(inventory.of_exporters(self._dialect), has_overrides=False)
        if rows is None:
            return None
        series = {name: tuple(each.labels for each in found) for name, found in _of(rows, inventory.SERIES).items()}
        bounds = {name: _highest_bound(found) for name, found in _of(rows, inventory.BOUNDS).items()}
        lowest = {name: found[0].value for name, found in _of(rows, inventory.LOWEST).items()}
        return Inventory(series, bounds, lowest)

    async def selections(self, overrides: Mapping[str, Metric]) -> dict[str, Selection] | None:
        """Return what each override selects, or None if the query fails or an override is invalid."""
        try:
            rows = await self._rows(inventory.of_overrides(self._dialect, overrides), has_overrides=True)
        except InvalidOverride:
            return None  # The object's own signals report the error.
        return None if rows is None else {name: _selection(rows, name, each) for name, each in overrides.items()}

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
