"""Turns the response to the cohort query into the cohort of each object."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from math import isfinite

from agentscaler.core.model.cohort import LEVELS, Cohort, Level
from agentscaler.signals.client.prometheus import QueryResponse
from agentscaler.signals.client.servers import Server
from agentscaler.signals.evaluation.rows import MALFORMED, Key
from agentscaler.signals.query.cohorts import EXPORTING, LEVEL, LOG_SPEED, RUNS, SQUARES
from agentscaler.signals.query.promql import OBJECT, SIGNAL


@dataclass(frozen=True, slots=True)
class Counted:
    """The fields `cohort` and `counts_cohorts` of one observation."""

    cohort: Cohort | None
    counts_cohorts: bool


def parse(
    response: QueryResponse, server: Server, objects: Collection[Key], start: float, end: float
) -> dict[Key, Counted]:
    """Return what is known about some objects. That is nothing if the response is incomplete or malformed."""
    if response.partial:
        return {}
    found: dict[Key, dict[tuple[str, str], float]] = {}
    try:
        for row in response.result:
            labels = row["metric"]
            if (key := (labels.get(server.namespace_label), labels.get(OBJECT))) in objects:
                found.setdefault(key, {})[labels[SIGNAL], labels.get(LEVEL, "")] = float(row["value"][1])
    except MALFORMED:
        return {}
    return {
        key: Counted(_cohort(rows, start, end) if pods else None, bool(pods))
        for key, rows in found.items()
        if (pods := rows.get((EXPORTING, ""))) is not None
    }


def _cohort(rows: Mapping[tuple[str, str], float], start: float, end: float) -> Cohort | None:
    """Return the cohort, or None if the counters break the agent contract."""
    if not all(isfinite(value) and value >= 0 for value in rows.values()):
        return None
    levels = tuple(
        Level(level, runs, rows.get((LOG_SPEED, str(level)), 0.0))
        for level in LEVELS
        if (runs := rows.get((RUNS, str(level))))
    )
    if len(levels) != len({level for row, level in rows if row in {RUNS, LOG_SPEED}}):
        return None  # The sum of squares would include runs that no level has.
    return Cohort(start, end, levels, rows.get((SQUARES, ""), 0.0))
