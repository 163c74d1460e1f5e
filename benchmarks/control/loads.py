"""The loads of the benchmark: the public traces, or synthetic loads on request."""

from __future__ import annotations

import csv
import gzip
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path

import numpy as np

from agentscaler_cli.simulate.engine.state import Floats
from agentscaler_cli.simulate.engine.workload import measured_calls
from agentscaler_cli.simulate.traces import suite, synthetic
from agentscaler_cli.simulate.traces.recording import Trace
from agentscaler_cli.simulate.traces.suite import Load
from benchmarks.control.profiles import Profile
from benchmarks.traces.sessions import MAX_TOOL_SECONDS


@dataclass(frozen=True, slots=True)
class Synthetic:
    """A load from `simulate.synthetic`."""

    name: str


AnyLoad = Load | Synthetic | Profile


def loads(*, full: bool, synthetic_only: bool) -> tuple[AnyLoad, ...]:
    if synthetic_only:
        return tuple(Synthetic(name) for name in synthetic.SHAPES)
    return (*suite.SUITE, suite.FOURTEEN_DAYS) if full else suite.SUITE


def draw(load: AnyLoad, seed: int) -> Trace:
    if isinstance(load, Profile):
        return load.trace(seed)
    if isinstance(load, Synthetic):
        return replace(synthetic.trace(load.name, seed=seed), name=load.name)
    folder = suite.folder()
    assert folder is not None
    return replace(load.trace(folder, seed), name=load.name)


def calls() -> Floats | None:
    folder = suite.folder()
    return None if folder is None else measured_calls(folder)


def steps() -> Floats | None:
    """Return the tool waits and call times of the recorded coding agents, in their order."""
    folder = suite.folder()
    return None if folder is None or calls() is None else _steps(folder)


@cache
def _steps(folder: Path) -> Floats:
    with gzip.open(folder / "agent_calls.csv.gz", "rt") as file:
        rows = [row for row in csv.DictReader(file) if row["kind"] == "tool" and row["sub"] == "0"]
    return np.array([(min(float(row["think_s"]), MAX_TOOL_SECONDS), float(row["api_s"])) for row in rows])
