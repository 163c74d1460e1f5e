"""Parse the numbers in a column of a trace file: plain, with a decimal comma, or formatted by a dashboard."""

from __future__ import annotations

import re

import numpy as np

from agentscaler_cli.simulate.traces.table import Floats, Table

_MAX_NUMBER = 9e18
"""Fits into 64 bits, and is above any Unix time in nanoseconds."""
_MULTIPLIERS = {"": 1.0, "k": 1e3, "K": 1e3, "M": 1e6, "Mil": 1e6}
_FORMATTED = re.compile(r"(-?[\d.,]++)\s*+(Mil|[kKM]|)\s*+(.*)")
"""A number, a multiplier and a unit, as in Grafana's `1.2 K` or `3 req/s`."""
_PER_SECOND = re.compile(r"\w+/s(ec)?|rps|reqps|ops")
_PER_MINUTE = re.compile(r"\w+/m(in)?|rpm|opm")
_GROUPED = {".": re.compile(r"-?[1-9]\d{0,2}(,\d{3})+(\.\d*)?"), ",": re.compile(r"-?[1-9]\d{0,2}(\.\d{3})+(,\d*)?")}
"""A number with thousands separators, by its decimal mark."""


def numbers(
    table: Table, key: str, *, minimum: float | None = 0.0, maximum: float = _MAX_NUMBER, unit: str = ""
) -> Floats:
    """Parse a column of finite numbers that may be followed by `unit`. Raise TraceError for the first invalid cell."""
    cells, label = table.text(key), table.label(key)
    try:
        plain = None if table.decimal_mark == "," else np.array(cells, dtype=np.float64)
    except ValueError:
        plain = None
    values = _formatted(table, key, unit) if plain is None else plain
    if len(bad := np.flatnonzero(~np.isfinite(values))):
        raise table.at(int(bad[0]), f"{label} is {cells[bad[0]]!r}", "write a finite number, or remove the row")
    if minimum is not None and len(bad := np.flatnonzero(values < minimum)):
        raise table.at(int(bad[0]), f"{label} is {values[bad[0]]:g}", f"use values of at least {minimum:g}")
    if len(bad := np.flatnonzero(np.abs(values) > maximum)):
        raise table.at(int(bad[0]), f"{label} is {values[bad[0]]:g}", f"use values up to the limit of {maximum:g}")
    return values


def rate_unit(table: Table, key: str) -> tuple[str, float] | None:
    """Return the rate unit in a column's first cell, such as `req/s`, and its period in seconds."""
    match = _FORMATTED.fullmatch(table.text(key)[0].strip())
    unit = match[3] if match else ""
    if _PER_SECOND.fullmatch(unit):
        return unit, 1.0
    return (unit, 60.0) if _PER_MINUTE.fullmatch(unit) else None


def _formatted(table: Table, key: str, unit: str) -> Floats:
    cells = table.text(key)
    mark = table.decimal_mark or _decimal_mark(table, key)
    values = np.empty(len(cells))
    for index, cell in enumerate(cells):
        part = _FORMATTED.fullmatch(cell.strip())
        digits, multiplier = (part[1], part[2]) if part is not None and part[3] in {"", unit} else (cell, "")
        try:
            values[index] = _number(digits, mark) * _MULTIPLIERS[multiplier]
        except ValueError:
            problem = f"{table.label(key)} is {cell!r}, not a number"
            raise table.at(index, problem, "write a number, or remove the row") from None
    return values


def _number(text: str, mark: str) -> float:
    thousands = "," if mark == "." else "."
    if thousands in text and not _GROUPED[mark].fullmatch(text):
        raise ValueError(text)
    return float(text.replace(thousands, "").replace(mark, "."))


def _decimal_mark(table: Table, key: str) -> str:
    """Detect the decimal mark of a column. Raise TraceError if its commas could also separate thousands."""
    first = None
    has_thousands = False
    for index, cell in enumerate(table.text(key)):
        if "," not in cell or (part := _FORMATTED.fullmatch(cell.strip())) is None or "," not in (digits := part[1]):
            continue
        if not _GROUPED["."].fullmatch(digits):
            return ","
        first = first or (index, digits)
        has_thousands = has_thousands or "." in digits or digits.count(",") > 1
    if first is None or has_thousands:
        return "."
    problem = f"{table.label(key)} is {first[1]!r}, where the comma could mark decimals or thousands"
    raise table.at(first[0], problem, "pass --decimal-mark comma or --decimal-mark point")


def increases(counter: Floats) -> Floats:
    """Return how much a counter has risen in each step. As in Prometheus, a decrease is a reset to 0."""
    steps = np.diff(counter)
    return np.where(steps < 0, counter[1:], steps)
