"""Find and parse the time column of a trace file, and check that it has no gaps."""

from __future__ import annotations

import re
from dataclasses import dataclass

import iso8601
import numpy as np

from agentscaler.files.limits import MAX_TRACE_DAYS
from agentscaler_cli.simulate.traces.numbers import numbers
from agentscaler_cli.simulate.traces.table import TIME, TIME_NAMES, Floats, Table, TraceError

MAX_SECONDS = MAX_TRACE_DAYS * 86_400.0
MIN_GAP_SECONDS = 600.0
GAP_RATIO = 30.0
"""A pause between requests is a gap in the recording if it is also this many times as long as any other pause."""
_DATE = re.compile(r"\s*\d+[-/.:]\d+[-/.:]\d+(\s|T|$)|\s*\d+:\d+")
_MIN_EPOCH = 1e8
"""Times from this value up are Unix times: 1973 in seconds."""
_SERIAL_DATES = (30_000, 80_000)
"""A spreadsheet stores a date as the days since 1900. These are the years 1982 and 2119."""
_SERIAL_SPAN = 366
_SERIAL_REMEDY = (
    "format the column as yyyy-mm-dd hh:mm:ss and export it again, or count seconds from the start of the file"
)
_UNIT_SUFFIXES = ("_s", "_sec", "seconds", "_ms")
_ROUNDED_SECONDS = 60.0
"""Timestamps of requests count as rounded if they repeat, and no two different ones are closer than this."""
_EPOCH_UNITS = ((1e17, "nanoseconds", 1e9), (1e14, "microseconds", 1e6), (1e11, "milliseconds", 1e3), (0, "seconds", 1))


@dataclass(frozen=True, slots=True, eq=False)
class Times:
    """The time column of a file."""

    key: str
    seconds: Floats
    """Since the start of the file."""
    form: str
    """How the file writes them, for the user."""
    absolute: bool
    """Whether the file has timestamps instead of offsets."""


def read_times(table: Table, *, ordered: bool = True) -> Times:
    """Find and parse the time column. Raise TraceError if it is missing or invalid, or out of order with `ordered`."""
    key = _time_key(table)
    times = _dates(table, key) if _DATE.match(table.text(key)[0]) else _numeric(table, key)
    seconds, cells, label = times.seconds, table.text(key), table.label(key)
    if len(bad := np.flatnonzero(seconds < 0)):
        raise table.at(int(bad[0]), f"time {cells[bad[0]]} is negative", "count time from the start of the file")
    if ordered and len(bad := np.flatnonzero(np.diff(seconds) < 0)):
        at = int(bad[0]) + 1
        raise table.at(at, f"time {cells[at]} comes after {cells[at - 1]}", f"sort the file by {label}")
    if (span := float(np.ptp(seconds))) > MAX_SECONDS:
        remedy = "shorten the file" + (
            "" if times.absolute else f", or rename {label} to t_ms if it contains milliseconds"
        )
        raise TraceError(
            table.file, None, f"the times span {span / 86_400:.0f} days, more than {MAX_TRACE_DAYS}", remedy
        )
    return times


def _time_key(table: Table) -> str:
    if TIME in table.columns:
        return TIME
    found = [key for key in table.columns if TIME_NAMES.fullmatch(key)]
    if len(found) > 1:
        problem = f"several columns could contain the time: {table.listed(found)}"
        raise table.in_header(problem, f"keep only one of them, or rename the right one to {TIME}")
    if not found:
        remedy = (
            f"add a column {TIME} with the seconds since the start, or a column time with timestamps, and remove any "
            "title above the header"
        )
        raise table.in_header(f"none of the columns contains the time: {table.listed()}", remedy)
    return found[0]


def _numeric(table: Table, key: str) -> Times:
    values = numbers(table, key, minimum=None)
    if (first := float(values.min())) >= _MIN_EPOCH:
        unit, divisor = next((unit, divisor) for bound, unit, divisor in _EPOCH_UNITS if first > bound)
        return Times(key, (values - first) / divisor, f"Unix time in {unit}", absolute=True)
    has_unit = key.endswith(_UNIT_SUFFIXES)
    is_serial = _SERIAL_DATES[0] <= first <= _SERIAL_DATES[1] and np.ptp(values) <= _SERIAL_SPAN
    if is_serial and (np.any(values % 1.0) or not has_unit):
        problem = f"{table.label(key)} is {table.text(key)[0]}, which looks like a spreadsheet's serial date"
        raise table.at(0, problem, _SERIAL_REMEDY)
    if 0.0 < values.max() < 1.0 and not has_unit:
        problem = f"{table.label(key)} stays below 1, so it looks like a spreadsheet's serial time of day"
        raise TraceError(table.file, None, problem, _SERIAL_REMEDY)
    if key.endswith(("_ms", "_milliseconds")):
        return Times(key, values / 1000, "milliseconds since the start", absolute=False)
    return Times(key, values, "seconds since the start", absolute=False)


def _dates(table: Table, key: str) -> Times:
    values = np.empty(len(cells := table.text(key)))
    for index, cell in enumerate(cells):
        try:
            values[index] = iso8601.parse_date(cell.strip()).timestamp()
        except iso8601.ParseError:
            remedy = (
                "use ISO 8601 times such as 2026-01-31 12:00:00, Unix times, or seconds since the start, and remove "
                "any title above the header"
            )
            raise table.at(index, f"{table.label(key)} is {cell!r}, which is not a known time format", remedy) from None
    return Times(key, values - values.min(), "dates and times", absolute=True)


def even_step(table: Table, times: Times) -> float:
    """Return the seconds between rows. Raise TraceError if a row is missing, duplicated or out of step."""
    if len(times.seconds) < 2:
        raise TraceError(table.file, None, "one row does not define a time step", "add at least two rows of rates")
    steps = np.diff(times.seconds)
    step = float(np.median(steps))
    if len(bad := np.flatnonzero(steps <= 0.0)):
        at = int(bad[0]) + 1
        raise table.at(at, f"time {table.text(times.key)[at]} appears twice", "keep one row for each time")
    if len(bad := np.flatnonzero(np.abs(steps - step) > 0.01 * step)):
        at = int(bad[0]) + 1
        if steps[at - 1] > step:
            problem = f"there is a gap of {steps[at - 1]:g} s before time {table.text(times.key)[at]}"
            remedy = "fill it with the rates of that time (0 if there was no traffic), or cut the file there"
        else:
            problem = f"this row is {steps[at - 1]:g} s after the previous one"
            remedy = "resample the file to equal steps"
        raise table.at(at, f"{problem}, while other rows are {step:g} s apart", remedy)
    return step


def reject_rounded(table: Table, times: Times) -> None:
    """Raise TraceError if the timestamps of requests have lost their seconds, which would turn them into bursts."""
    distinct = np.unique(times.seconds)
    repeat = len(times.seconds) > 2 * len(distinct)
    if times.absolute and repeat and np.all(np.diff(distinct) >= _ROUNDED_SECONDS):
        problem = f"{table.label(times.key)} is {table.text(times.key)[0]} and repeats, so it looks rounded"
        raise table.at(0, problem, "export the times with their seconds, or write the file as requests per step")


def reject_gap(table: Table, seconds: Floats) -> None:
    """Raise TraceError if one pause between requests is so long that the recording was probably interrupted."""
    if seconds[-1] > MAX_SECONDS:
        problem = f"this request is {seconds[-1] / 86_400:.0f} days after the start, more than {MAX_TRACE_DAYS}"
        raise table.at(len(seconds) - 1, problem, "count time from the first request")
    pauses = np.diff(seconds, prepend=0.0)
    if len(pauses) < 3:
        return
    at = int(np.argmax(pauses))
    second = float(np.max(np.delete(pauses, at)))
    if pauses[at] >= MIN_GAP_SECONDS and pauses[at] > GAP_RATIO * second:
        problem = f"there is no request for {pauses[at]:.0f} s, while the next longest pause is {second:.1f} s"
        remedy = "cut the file there, count time from its first request, or write it as rates if there was no traffic"
        raise table.at(at, problem, remedy)
