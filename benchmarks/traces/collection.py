"""The directory of derived traces: where it is, how it is filled, and whether it holds the pinned content."""

from __future__ import annotations

import csv
import gzip
import io
import os
import re
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path

import numpy as np

from agentscaler_cli.simulate.traces import suite
from benchmarks.traces import recorded, servegen, sessions, sources
from benchmarks.traces.recorded import Rows

ARRIVALS_SEED, TOKENS_SEED, SESSIONS_SEED = 0, 1, 2


def cache_folder() -> Path:
    """Return the default directory, which is outside the work tree."""
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "agentscaler" / "traces"


def folder() -> Path:
    """Return the directory that `AGENTSCALER_TRACES` names, or the default."""
    return Path(os.environ.get(suite.VARIABLE) or cache_folder())


def derive(raw: Path, pins: dict[str, str], out: Path) -> None:
    """Write all traces and their credits. Only the pinned files are read, whatever else `raw` holds."""
    out.mkdir(parents=True, exist_ok=True)
    (out / "CREDITS.txt").write_text(sources.credits_text())
    for name, rows in _traces(raw, pins):
        text = io.StringIO()
        csv.writer(text, lineterminator="\n").writerows(rows)
        part = out / f"{name}.part"
        part.write_bytes(gzip.compress(text.getvalue().encode(), mtime=0))
        part.replace(out / f"{name}.csv.gz")


def missing(traces: Path) -> list[str]:
    """Return the names of the derived files that the directory lacks."""
    return [f"{name}.gz" for name in sources.read_pins(sources.DERIVED_PINS) if not (traces / f"{name}.gz").is_file()]


def differing(traces: Path) -> list[str]:
    """Return the names of the files whose content is not the pinned one."""
    # Compressed bytes depend on the version of zlib, so the content is hashed.
    return [
        f"{name}.gz"
        for name, digest in sources.read_pins(sources.DERIVED_PINS).items()
        if sha256(gzip.decompress((traces / f"{name}.gz").read_bytes())).hexdigest() != digest
    ]


def _traces(raw: Path, pins: dict[str, str]) -> Iterator[tuple[str, Rows]]:
    def numbers(pattern: str) -> list[int]:
        return sorted(int(found[1]) for name in pins if (found := re.search(pattern, name)))

    yield "azure_llm_conv_2023", recorded.azure(sources.AZURE.folder(raw, pins))
    yield "mooncake_conversation", recorded.mooncake(sources.MOONCAKE.folder(raw, pins))
    yield "autothrottle_1h_1s", recorded.autothrottle(sources.AUTOTHROTTLE.folder(raw, pins))
    yield "twit_24h_1s", recorded.twitter(sources.CILANTRO.folder(raw, pins))
    windows = sources.SERVEGEN.folder(raw, pins)
    yield "servegen_mlarge_14d_10min", servegen.m_large(windows, numbers(r"m-large/chunk-(\d+)-trace"))
    # Unlike Generator, RandomState gives the same numbers in every version of NumPy.
    clients = numbers(r"deepseek-r1/chunk-(\d+)-trace")
    arrivals = servegen.draw_arrivals(windows, clients, np.random.RandomState(ARRIVALS_SEED))
    yield "servegen_deepseek_r1_1d_1s", servegen.day(arrivals)
    yield "servegen_deepseek_r1_ramp2h", servegen.ramp(windows, arrivals, np.random.RandomState(TOKENS_SEED))
    calls = sessions.read_calls(sources.SESSIONS.folder(raw, pins), numbers(r"/trace_(\d+)\.json"))
    yield "agent_calls", iter([sessions.Call._fields, *calls])
    times = np.concatenate(list(arrivals.values()))
    yield "agent_day_tasks", sessions.day(calls, times, np.random.RandomState(SESSIONS_SEED))
