"""Load a trace file. Its format follows from its content and its columns.

A file contains rates or counts in equal time steps, or one row per request, or sessions that have no common clock.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from itertools import chain, repeat
from math import floor
from pathlib import Path

import numpy as np

from agentscaler.files import limits
from agentscaler.files.text_files import joined
from agentscaler_cli.simulate.traces import exports
from agentscaler_cli.simulate.traces.columns import (
    DURATIONS,
    MEANINGS,
    Hints,
    LoadColumn,
    Values,
    duration_column,
    load_columns,
)
from agentscaler_cli.simulate.traces.numbers import increases, numbers, rate_unit
from agentscaler_cli.simulate.traces.recording import SESSION_DAY_SECONDS, Blocks, Ints, Rates, Recording, Trace
from agentscaler_cli.simulate.traces.table import TIME, Floats, Table, TraceError, lines_of, parse_table
from agentscaler_cli.simulate.traces.times import MAX_SECONDS, Times, even_step, read_times, reject_gap, reject_rounded

__all__ = ["NO_HINTS", "Hints", "Rates", "Recording", "Trace", "TraceError", "agent_call_seconds", "load", "read"]

NO_HINTS = Hints()
JITTER_SECONDS = 3.0
"""Recordings with block ids have their times rounded to about this."""
_CV = "rate_weighted_cv"
_PERIODS = {Values.PER_SECOND: 1.0, Values.PER_MINUTE: 60.0, Values.PER_HOUR: 3600.0}
_TOKENS = {"input_tokens", "output_tokens"}
_MAX_TOKENS = 1e8
_OF_REQUESTS = ("input_tokens", "prefix_tokens", "output_tokens", "session_instance", "block_ranges")


def load(path: str | Path, *, seed: int, scale: float = 1.0, column: str | None = None) -> Trace:
    """Read a file and draw its trace for one seed. To draw several seeds, call `read` once. Raises TraceError."""
    return read(path).trace(seed=seed, scale=scale, column=column)


def read(path: str | Path, hints: Hints = NO_HINTS) -> Recording:
    """Read a plain or gzipped file in any known format. Raises TraceError."""
    file = str(Path(path))
    name = Path(path).name.removesuffix(".gz").removesuffix(".csv").removesuffix(".json")
    with lines_of(Path(path)) as lines:
        table = _table(file, lines)
    recording = _recording(name, replace(table, decimal_mark=hints.decimal_mark), hints)
    if table.has_title:
        recording = replace(recording, reading=f"The header is in row {table.header_line}. {recording.reading}")
    for rates in recording.rates:
        if rates.expected_requests <= 0.0:
            raise TraceError(file, None, f"column {rates.name} gives zero requests", "pass a file with load")
    return recording


def agent_call_seconds(folder: Path) -> Floats:
    """Return the measured durations of model calls in the trace collection, for traces that have only rates."""
    path = folder / "agent_calls.csv.gz"
    with lines_of(path) as lines:
        table = parse_table(str(path), lines)
    seconds: Floats = numbers(table, "api_s")[numbers(table, "api_imputed") == 0.0]
    return seconds


def _table(file: str, lines: Iterator[str]) -> Table:
    skipped, first = next(((index, line) for index, line in enumerate(lines) if line.strip()), (0, ""))
    whole = chain(repeat("\n", skipped), [first], lines)
    if first.lstrip().startswith(("{", "[")):
        return exports.prometheus_table(file, joined(whole))
    return parse_table(file, whole, (exports.K6, exports.LOCUST))


def _recording(name: str, table: Table, hints: Hints) -> Recording:
    for matches, reader in (
        (table.export is exports.K6, exports.k6_recording),
        (table.export is exports.LOCUST, exports.locust_recording),
        (TIME not in table.columns and "sess" in table.columns, _sessions),
    ):
        if matches:
            if hints.column is not None or hints.values is not None:
                raise TraceError(table.file, None, "this format has fixed columns", "remove --column and --values")
            return reader(name, table)
    times = read_times(table)
    columns = load_columns(table, times, hints)
    if columns and columns[0].values not in DURATIONS:
        return _series(name, table, times, columns)
    return _requests(name, table, times, columns[0] if columns else duration_column(table))


def _series(name: str, table: Table, times: Times, columns: list[LoadColumn]) -> Recording:
    """Read a file with one row per time step."""
    step, duration = even_step(table, times), duration_column(table)
    cvs = numbers(table, _CV, maximum=limits.MAX_CV) if _CV in table.columns else None
    durations = None if duration is None else _durations(table, duration)
    rates = tuple(replace(_rates(table, column, step, cvs), service_seconds=durations) for column in columns)
    sentences = [f"Rows are {step:g} s apart.", *(_meaning(table, column) for column in columns)]
    used = [_CV, *(column.key for column in columns)]
    if duration is not None:
        sentences.append(f"Column {table.label(duration.key)} is the duration of every request in its step.")
        used.append(duration.key)
    names = tuple(f"{name}:{each.name}" if len(rates) > 1 else name for each in rates)
    return Recording(table.file, names, rates, reading=_reading(table, times, sentences, used))


def _rates(table: Table, column: LoadColumn, step: float, cvs: Floats | None) -> Rates:
    label, unit = table.label(column.key), rate_unit(table, column.key)
    values = numbers(table, column.key, unit=unit[0] if unit else "")
    if column.values in _PERIODS:
        return Rates(label, step, values / _PERIODS[column.values], counted=False, cvs=cvs)
    if column.values is Values.COUNTER:
        values = increases(values)
        cvs = None if cvs is None else cvs[:-1]
    # Counts with fractions are means, and so describe a rate.
    if cvs is not None or bool(np.any(values % 1.0)):
        return Rates(label, step, values / step, counted=False, cvs=cvs)
    return Rates(label, step, values, counted=True)


def _requests(name: str, table: Table, times: Times, duration: LoadColumn | None) -> Recording:
    """Read a file with one row per request."""
    reject_rounded(table, times)
    reject_gap(table, times.seconds)
    sentences, used, service = ["Each row is one request."], list(_OF_REQUESTS), None
    if "llm_s" in table.columns:
        service = _seconds(table, "llm_s") + _seconds(table, "tool_s")
        sentences.append("Its duration is llm_s plus tool_s.")
        used += ["llm_s", "tool_s"]
    elif duration is not None:
        service = _durations(table, duration)
        sentences.append(_meaning(table, duration))
        used.append(duration.key)
    elif table.columns.keys() >= _TOKENS:
        sentences.append("Its duration is estimated from its tokens.")
    elif table.columns.keys() & _TOKENS:
        [missing] = _TOKENS - table.columns.keys()
        sentences.append(f"Durations cannot be estimated from tokens, because column {missing} is missing.")
    trace = Trace(
        name,
        times.seconds,
        floor(float(times.seconds[-1])) + 1.0,
        service_seconds=service,
        input_tokens=_optional(table, "input_tokens"),
        cached_tokens=_optional(table, "prefix_tokens"),
        output_tokens=_optional(table, "output_tokens"),
        session=_integers(table, "session_instance"),
        blocks=_blocks(table) if "block_ranges" in table.columns else None,
    )
    jitter, reading = JITTER_SECONDS if trace.blocks else 0.0, _reading(table, times, sentences, used)
    return Recording(table.file, (name,), requests=trace, jitter_seconds=jitter, reading=reading)


def _durations(table: Table, column: LoadColumn) -> Floats:
    unit = DURATIONS[column.values]
    return numbers(table, column.key, maximum=MAX_SECONDS / unit) * unit


def _seconds(table: Table, key: str) -> Floats:
    return numbers(table, key, maximum=MAX_SECONDS)


def _meaning(table: Table, column: LoadColumn) -> str:
    if column.assumed:
        return f"Column {table.label(column.key)} is assumed to be {MEANINGS[column.values]}; if not, pass --values."
    return f"Column {table.label(column.key)} is {MEANINGS[column.values]}."


def _reading(table: Table, times: Times, sentences: list[str], used: list[str]) -> str:
    ignored = [key for key in table.columns if key != times.key and key not in used]
    last = [f"Ignored columns: {table.listed(ignored)}."] if ignored else []
    return " ".join([f"Column {table.label(times.key)} contains {times.form}.", *sentences, *last])


def _sessions(name: str, table: Table) -> Recording:
    """Read sessions whose times are relative to their own start. Each seed draws when they start."""
    session = _integers(table, "sess")
    assert session is not None
    if "t_rel" in table.columns:
        begin, service = _seconds(table, "t_rel"), _seconds(table, "api_s")
    else:
        service = _seconds(table, "llm_s") + _seconds(table, "tool_s")
        begin = _since_start(session, _seconds(table, "user_gap_s"), service)
    trace = Trace(
        name,
        begin,
        SESSION_DAY_SECONDS,
        service_seconds=service,
        input_tokens=_optional(table, "input_tokens"),
        cached_tokens=_optional(table, "prefix_tokens"),
        output_tokens=_optional(table, "output_tokens"),
        session=session,
    )
    reading = "Each row is one request of a session. Sessions start at random times within a day."
    return Recording(table.file, (name,), requests=trace, sessions_drawn=True, reading=reading)


def _since_start(session: Ints, gap: Floats, service: Floats) -> Floats:
    """Return when each task begins within its session: the sum of its gap and all earlier gaps and tasks."""
    total = np.cumsum(gap + service)
    fresh = np.concatenate([[True], session[1:] != session[:-1]])
    before = np.concatenate([[0.0], total[:-1]])
    base = np.maximum.accumulate(np.where(fresh, before, 0.0))
    begun: Floats = before - base + gap
    return begun


def _blocks(table: Table) -> Blocks:
    sizes: list[int] = []
    first: list[int] = []
    last: list[int] = []
    blocks = 0
    for index, cell in enumerate(table.text("block_ranges")):
        ranges = cell.split()
        try:
            for part in ranges:
                low, _, high = part.partition("-")
                first.append(int(low))
                last.append(int(high or low))
                blocks += _range_size(first[-1], last[-1])
        except ValueError:
            raise table.at(index, f"block_ranges is {cell!r}", "write ids and ranges such as '0 14-27'") from None
        if blocks > limits.MAX_BLOCKS:
            raise table.at(index, f"block_ranges exceed the limit of {limits.MAX_BLOCKS:,} blocks", "shorten the file")
        sizes.append(len(ranges))
    offsets = np.concatenate([[0], np.cumsum(sizes)]).astype(np.int64)
    return Blocks(offsets, np.array(first, dtype=np.int64), np.array(last, dtype=np.int64))


def _range_size(first: int, last: int) -> int:
    if not first <= last < 2**62:
        raise ValueError(last)
    return last - first + 1


def _optional(table: Table, name: str) -> Floats | None:
    return numbers(table, name, maximum=_MAX_TOKENS) if name in table.columns else None


def _integers(table: Table, name: str) -> Ints | None:
    return numbers(table, name).astype(np.int64) if name in table.columns else None
