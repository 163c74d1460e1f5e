"""Decide which columns of a trace file contain the load, and what their values mean."""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import StrEnum

import numpy as np

from agentscaler_cli.simulate.traces.numbers import numbers, rate_unit
from agentscaler_cli.simulate.traces.table import Table, TraceError, column_key
from agentscaler_cli.simulate.traces.times import Times


class Values(StrEnum):
    """What the values of a load column are."""

    PER_SECOND = "per-second"
    PER_MINUTE = "per-minute"
    PER_HOUR = "per-hour"
    COUNT = "count"
    COUNTER = "counter"
    SECONDS = "seconds"
    MILLISECONDS = "milliseconds"


MEANINGS = {
    Values.PER_SECOND: "requests per second",
    Values.PER_MINUTE: "requests per minute",
    Values.PER_HOUR: "requests per hour",
    Values.COUNT: "the number of requests in each step",
    Values.COUNTER: "a cumulative request counter",
    Values.SECONDS: "the duration of a request in seconds",
    Values.MILLISECONDS: "the duration of a request in milliseconds",
}
DURATIONS = {Values.SECONDS: 1.0, Values.MILLISECONDS: 0.001}
"""Seconds per unit."""
REQUEST_COLUMNS = ("input_tokens", "output_tokens", "service_seconds", "llm_s")
_DURATION = r"((request|run|response|total|mean|avg)_)?(service|duration|latency|elapsed|response_time)"
_REQUESTS = r"(requests?|reqs?|runs?)"
_CERTAIN = (
    (rf"rate|rate_per_second|(.*_)?rps|qps|{_REQUESTS}_per_(s|sec|second)", Values.PER_SECOND),
    (rf"(.*_)?rpm|{_REQUESTS}_per_(m|min|minute)", Values.PER_MINUTE),
    (rf"{_REQUESTS}_per_(h|hr|hour)", Values.PER_HOUR),
    ("requests|count|request_count", Values.COUNT),
)
"""Names that identify a load column among any others."""
_SUGGESTIVE = (
    (r".*_per_(s|sec|second)", Values.PER_SECOND),
    (r".*_per_(m|min|minute)", Values.PER_MINUTE),
    (r".*_per_(h|hr|hour)", Values.PER_HOUR),
    (r".*_total(\{.*\})?", Values.COUNTER),
    (rf"{_DURATION}_(s|sec|seconds)", Values.SECONDS),
    (rf"{_DURATION}_(ms|milliseconds)", Values.MILLISECONDS),
)
"""Names that give the meaning of a column once it is known to contain the load."""
_CONCURRENCY = re.compile(r".*(concurren|in_?flight).*|(active_)?(users|vus)|user_count")


@dataclass(frozen=True, slots=True)
class Hints:
    """The options that describe a file. Each field is named after its flag, and None means autodetect."""

    column: str | None = None
    values: Values | None = None
    decimal_mark: str | None = None


@dataclass(frozen=True, slots=True)
class LoadColumn:
    """A column that contains the load."""

    key: str
    values: Values
    assumed: bool = False
    """Whether neither the file nor the user says what the values are."""


def load_columns(table: Table, times: Times, hints: Hints) -> list[LoadColumn]:
    """Return the columns with rates, or the one with the duration of each request, or none for a list of requests.

    Raises:
        TraceError: The file is ambiguous.
    """
    keys = _load_keys(table, times, hints)
    if hints.values is None:
        return [_interpret(table, times, key) for key in keys]
    if not keys or (len(keys) > 1 and hints.values in DURATIONS):
        raise table.in_header("it is unclear to which column --values applies", "pass --column NAME too")
    return [LoadColumn(key, hints.values) for key in keys]


def duration_column(table: Table) -> LoadColumn | None:
    """Return the column of durations, if there is exactly one whose name includes the unit."""
    if "service_seconds" in table.columns:
        return LoadColumn("service_seconds", Values.SECONDS)
    found = [LoadColumn(key, values) for key in table.columns if (values := _by_name(key, _SUGGESTIVE)) in DURATIONS]
    return found[0] if len(found) == 1 else None


def _load_keys(table: Table, times: Times, hints: Hints) -> list[str]:
    others = [key for key in table.columns if key != times.key]
    if hints.column is not None:
        if column_key(hints.column) not in others:
            raise table.in_header(f"there is no column {hints.column}", f"pass one of: {table.listed(others)}")
        return [column_key(hints.column)]
    certain = [key for key in others if _by_name(key, _CERTAIN)]
    if certain or any(key in REQUEST_COLUMNS for key in others):
        return certain
    # A log of requests may also have paths and status codes. Any other numeric column could be the load.
    candidates = [key for key in others if "status" not in key and (len(others) == 1 or _is_numeric(table, key))]
    if len(candidates) > 1:
        remedy = "pass --column NAME, or name that column rps (per second) or requests (per step)"
        raise table.in_header(f"it is unclear which column contains the load: {table.listed(candidates)}", remedy)
    return candidates


def _is_numeric(table: Table, key: str) -> bool:
    return any(re.match(r"\s*-?[\d.,]", cell) for cell in table.text(key))


def _by_name(key: str, patterns: tuple[tuple[str, Values], ...]) -> Values | None:
    return next((values for pattern, values in patterns if re.fullmatch(pattern, key)), None)


def _interpret(table: Table, times: Times, key: str) -> LoadColumn:
    label = table.label(key)
    if (unit := rate_unit(table, key)) is not None:
        return LoadColumn(key, Values.PER_SECOND if unit[1] == 1 else Values.PER_MINUTE)
    if (values := _by_query(table, label) or _by_name(key, (*_CERTAIN, *_SUGGESTIVE))) is not None:
        return LoadColumn(key, values)
    if re.fullmatch(_DURATION, key):
        raise table.in_header(f"column {label} has no unit", "pass --values seconds or --values milliseconds")
    if _CONCURRENCY.fullmatch(key):
        remedy = "export the request rate instead, or pass --values per-second if the column is a rate"
        raise table.in_header(f"column {label} looks like concurrency, which depends on the service's capacity", remedy)
    # A rising column beside offsets has always been read as a ramp, so only files with timestamps are refused.
    if times.absolute and (steps := np.diff(numbers(table, key))).any() and (steps >= 0).all():
        problem = f"column {label} never decreases, so it could be a counter or a rising rate"
        raise TraceError(table.file, None, problem, "pass --values counter or --values per-second")
    return LoadColumn(key, Values.PER_SECOND, assumed=True)


def _by_query(table: Table, label: str) -> Values | None:
    """Interpret a column that is named after its PromQL query, as Grafana does for a series without labels."""
    if not re.search(r"\b(i?rate|increase)\(", label):
        return None
    if "increase(" in label or re.search(r"\)\s*[*/]|[*/]\s*\w+\(", label):
        remedy = "pass --values per-second, per-minute, per-hour or count"
        raise table.in_header(f"the unit of the query {label} is unclear", remedy)
    return Values.PER_SECOND
