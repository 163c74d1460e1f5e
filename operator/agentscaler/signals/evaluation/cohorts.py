"""Turns the responses to the two cohort queries into the cohort of each object."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from math import isfinite, log
from typing import Final, NamedTuple

from agentscaler.core.model.cohort import LEVELS, MAX_SPEED, QUICK_SPEED, Cohort, Level
from agentscaler.core.model.observation import MAX_VALUE
from agentscaler.core.model.open_calls import CallLevel
from agentscaler.signals.client.prometheus import QueryResponse
from agentscaler.signals.client.servers import Server
from agentscaler.signals.evaluation.rows import MALFORMED, Key
from agentscaler.signals.query.cohorts import (
    CALL_SECONDS,
    LOG_SPEED,
    QUICK_LOG_SPEED,
    QUICK_RUNS,
    QUICK_SQUARES,
    RUN_SECONDS,
    RUNS,
    SQUARES,
)
from agentscaler.signals.query.moving_pods import EXPORTING, LEVEL, Movement, Pod
from agentscaler.signals.query.promql import OBJECT, SIGNAL

_ROUNDING: Final = 0.01
"""More than the rounding error in the increase of a large counter, and far less than one quick run adds."""
_Rows = Mapping[tuple[str, str], float]


class _Sums(NamedTuple):
    levels: tuple[Level, ...]
    squares: float


@dataclass(frozen=True, slots=True)
class Counted:
    """The fields `cohort`, `counts_cohorts` and `calls` of one observation."""

    cohort: Cohort | None
    counts_cohorts: bool
    calls: tuple[CallLevel, ...] = ()


@dataclass(frozen=True, slots=True)
class Survey:
    """The response to the query for moving pods."""

    counted: Mapping[Key, Counted] = field(default_factory=dict)
    """The result of each object, if none of its counters has grown."""
    movements: Mapping[Pod, Movement] = field(default_factory=dict)
    exporting_pods: float = 0.0
    """Of all objects in the queried namespaces."""


def parse_survey(response: QueryResponse, server: Server, objects: Collection[Key], start: float, end: float) -> Survey:
    """Return what is known about some objects. That is nothing if the response is incomplete or malformed."""
    if response.partial:
        return Survey()
    exporting: dict[Key, float] = {}
    movements: dict[Pod, Movement] = {}
    try:
        for row in response.result:
            labels = row["metric"]
            namespace = labels.get(server.namespace_label)
            key = (namespace, labels.get(OBJECT))
            if labels[SIGNAL] == EXPORTING:
                exporting[key] = float(row["value"][1])
            elif key in objects:
                pod = (namespace, str(labels.get(server.pod_label, "")))
                movements[pod] = movements.get(pod, Movement.ANY) | int(row["value"][1])
    except MALFORMED:
        return Survey()
    without_runs = Counted(Cohort(start, end), counts_cohorts=True)
    without_counters = Counted(None, counts_cohorts=False)
    counted = {key: without_runs if pods else without_counters for key, pods in exporting.items() if key in objects}
    return Survey(counted, movements, sum(exporting.values()))


def parse_increase(response: QueryResponse, server: Server, survey: Survey) -> Survey:
    """Add the increase of the counters to a survey. Nothing is known if the response is incomplete or malformed."""
    if response.partial:
        return Survey()
    found: dict[Key, dict[tuple[str, str], float]] = {}
    try:
        for row in response.result:
            labels = row["metric"]
            if (key := (labels.get(server.namespace_label), labels.get(OBJECT))) in survey.counted:
                found.setdefault(key, {})[labels[SIGNAL], labels.get(LEVEL, "")] = float(row["value"][1])
    except MALFORMED:
        return Survey()
    counted = dict(survey.counted)
    for key, rows in found.items():
        if (empty := counted[key].cohort) is not None:
            counted[key] = Counted(_cohort(rows, empty.start, empty.end), counts_cohorts=True, calls=_calls(rows))
    return replace(survey, counted=counted)


def _calls(rows: _Rows) -> tuple[CallLevel, ...]:
    """Return the increase of the counters of open calls, or nothing if one of them has fallen or is absurd."""
    if not all(0 < value < MAX_VALUE for (row, _), value in rows.items() if row in {RUN_SECONDS, CALL_SECONDS}):
        return ()
    return tuple(
        CallLevel(level, seconds, rows.get((CALL_SECONDS, str(level)), 0.0))
        for level in LEVELS
        if (seconds := rows.get((RUN_SECONDS, str(level)), 0.0)) > _ROUNDING
    )


def _cohort(rows: _Rows, start: float, end: float) -> Cohort | None:
    """Return the cohort, or None if the counters break the agent contract. Invalid quick runs are only left out."""
    if (whole := _sums(rows, RUNS, LOG_SPEED, SQUARES)) is None:
        return None
    quick = _sums(rows, QUICK_RUNS, QUICK_LOG_SPEED, QUICK_SQUARES)
    if quick is None or not _is_part(quick, whole):
        return Cohort(start, end, *whole)
    return Cohort(start, end, *whole, *quick)


def _sums(rows: _Rows, of_runs: str, of_log_speed: str, of_squares: str) -> _Sums | None:
    """Return the increase of three counters that belong together, or None if it is invalid."""
    its = {key: value for key, value in rows.items() if key[0] in {of_runs, of_log_speed, of_squares}}
    if not all(isfinite(value) and value >= 0 for value in its.values()):
        return None
    levels = tuple(
        Level(level, runs, its.get((of_log_speed, str(level)), 0.0))
        for level in LEVELS
        if (runs := its.get((of_runs, str(level))))
    )
    if len(levels) != len({level for row, level in its if row != of_squares}):
        return None  # The sum of squares would include runs that no level has.
    return _Sums(levels, its.get((of_squares, ""), 0.0))


def _is_part(quick: _Sums, whole: _Sums) -> bool:
    """Return whether these can be the quick runs of a cohort. They cannot if one of their counters is missing."""
    levels = {level.concurrency: level for level in whole.levels}
    least = log(QUICK_SPEED)

    def fits(part: Level) -> bool:
        level = levels.get(part.concurrency, Level(part.concurrency, 0.0, 0.0))
        in_range = least * part.runs - _ROUNDING <= part.log_speed <= level.log_speed + _ROUNDING
        return in_range and part.runs <= level.runs

    least_squares = least * sum(level.log_speed for level in quick.levels)
    most_squares = min(whole.squares, log(MAX_SPEED) * sum(level.log_speed for level in quick.levels))
    return all(map(fits, quick.levels)) and least_squares - _ROUNDING <= quick.squares <= most_squares + _ROUNDING
