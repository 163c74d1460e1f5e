"""Conversion of a recorded trace into demo phases: the part to replay, the speed-up and the rate factor."""

from __future__ import annotations

from dataclasses import dataclass
from math import ceil
from pathlib import Path

import numpy as np

from agentscaler_cli.simulate.traces.recording import Rates, Recording
from agentscaler_cli.simulate.traces.table import Floats, TraceError
from agentscaler_cli.simulate.traces.trace import read
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.terminal.formatting import age
from demo.plan import QUIET_RATE, SEED, TIME_SCALE, Phase, Script

PARTS = 6
MIN_SECONDS, MAX_SECONDS = 120.0, 360.0
"""Minimum and maximum duration of a replay. A part shorter than 20 s has too few runs for a quantile."""
STEP_SECONDS = 5.0
"""Interval between load changes. It matches the decision interval, and is long enough to average out noise."""
MIN_VALUES = 36
"""Minimum number of steps to replay. One hour of a coarse recording would be a flat line."""
PEAK_RATE = 25.0
"""Runs per second. The pods can serve this on two cores, because a replay has no connection pool."""
LEAD_IN = Phase("quiet", 70, 1)
"""A quiet first phase, so that the trace is not judged while the operator waits for its first samples."""


@dataclass(frozen=True, eq=False)
class Curve:
    """The number of requests in each step of a recording."""

    name: str
    step_seconds: float
    requests: Floats

    @property
    def seconds(self) -> float:
        """The duration of the recording."""
        return self.step_seconds * len(self.requests)


def load(file: str, column: str | None) -> Script:
    """Return the script for a trace file.

    Args:
        file: A file in any format that `agentscaler simulate` reads.
        column: The rate column to use, if the file has several.

    Raises:
        CliError: The file cannot be replayed. The message names the row and the fix.
    """
    try:
        return script(curve(read(Path(file)), column))
    except TraceError as error:
        raise CliError(str(error), exit_code=2) from error


def curve(recording: Recording, column: str | None = None) -> Curve:
    """Return the load of a whole recording. Raise TraceError if the rate column is ambiguous."""
    if recording.requests is None:
        rates = _column(recording, column)
        counts = rates.values if rates.counted else rates.values * rates.step_seconds
        return Curve(recording.names[recording.rates.index(rates)], rates.step_seconds, counts)
    if column is not None:
        raise TraceError(recording.file, 1, f"{column} is not a rate column", "unset COLUMN for a file of requests")
    trace = recording.trace(seed=SEED)
    seconds = ceil(trace.duration_seconds)
    at = np.minimum(trace.arrivals_seconds.astype(np.int64), seconds - 1)
    return Curve(trace.name, 1.0, np.bincount(at, minlength=seconds).astype(np.float64))


def script(found: Curve) -> Script:
    """Return the busiest part of a load as six equal phases, after a short quiet phase."""
    # Where possible, speed up the trace by the same factor as the agents, which is ten.
    window = min(found.seconds, max(MAX_SECONDS / TIME_SCALE, MIN_VALUES * found.step_seconds))
    per_part = round(min(max(window * TIME_SCALE, MIN_SECONDS), MAX_SECONDS) / PARTS / STEP_SECONDS)
    seconds = per_part * PARTS * STEP_SECONDS
    start = _busiest(found, window)
    edges = start + np.linspace(0.0, window, per_part * PARTS + 1)
    recorded = np.diff(_requests_until(found, edges)) / (window / (per_part * PARTS))
    scale = PEAK_RATE / float(recorded.max())
    parts = (recorded * scale).reshape(PARTS, per_part)
    phases = [
        Phase(
            f"part {number} from {_clock(start + (number - 1) * window / PARTS)}",
            seconds / PARTS,
            float(part.mean()) / QUIET_RATE,
            curve=tuple(round(float(rate), 3) for rate in part),
        )
        for number, part in enumerate(parts, start=1)
    ]
    stretch = (
        f"Trace {found.name}: replaying the busiest {age(window)} of {age(found.seconds)}, starting at "
        f"{_clock(start)}. The replay takes {seconds:g} s, {window / seconds:.3g} times as fast as recorded."
    )
    rates = (
        f"The recorded rate averages {recorded.mean():.3g} requests/s and peaks at {recorded.max():.3g} (over "
        f"{window / len(recorded):.3g} s). All rates are multiplied by {scale:.3g}, which gives an average of "
        f"{parts.mean():.3g} runs/s and a peak of {parts.max():.3g}."
    )
    return Script((LEAD_IN, *phases), found.name, (stretch, rates))


def _busiest(found: Curve, window: float) -> float:
    """Return the start of the window of this length that has the most requests."""
    starts: Floats = np.arange(len(found.requests), dtype=np.float64) * found.step_seconds
    # Rounding must not exclude a window that covers the whole recording.
    starts = starts[starts + window <= found.seconds * (1 + 1e-9)]
    until = _requests_until(found, starts + window)
    inside = until - _requests_until(found, starts)
    return float(starts[int(np.argmax(inside))])


def _requests_until(found: Curve, times: Floats) -> Floats:
    """Return the cumulative requests at these times, assuming an even rate within each step."""
    edges = np.arange(len(found.requests) + 1) * found.step_seconds
    until: Floats = np.interp(times, edges, np.concatenate([[0.0], np.cumsum(found.requests)]))
    return until


def _column(recording: Recording, column: str | None) -> Rates:
    if column is None and len(recording.rates) == 1:
        return recording.rates[0]
    for rates in recording.rates:
        if rates.name == column:
            return rates
    problem = "the file has several rate columns" if column is None else f"there is no rate column named {column}"
    have = ", ".join(rates.name for rates in recording.rates)
    raise TraceError(recording.file, 1, problem, f"set COLUMN to one of: {have}")


def _clock(seconds: float) -> str:
    minutes, rest = divmod(round(seconds), 60)
    return f"{minutes // 60}:{minutes % 60:02d}:{rest:02d}"
