"""Convert the data sets that only need another format. Each function yields the header and then the rows."""

from __future__ import annotations

import csv
import json
from collections.abc import Iterator, Sequence
from datetime import datetime
from itertools import groupby, takewhile
from pathlib import Path

import numpy as np

Rows = Iterator[Sequence[object]]
AUTOTHROTTLE_SHAPES = ("diurnal", "noisy", "bursty")


def azure(folder: Path) -> Rows:
    """Yield the requests of the conversation service."""
    yield "t_seconds", "input_tokens", "output_tokens"
    rows = _read(folder / "data" / "AzureLLMInferenceTrace_conv.csv")
    times = [datetime.fromisoformat(row["TIMESTAMP"]) for row in rows]
    offsets = np.round([(time - times[0]).total_seconds() for time in times], 3)
    for offset, row in zip(offsets.tolist(), rows, strict=True):
        yield offset, row["ContextTokens"], row["GeneratedTokens"]


def mooncake(folder: Path) -> Rows:
    """Yield the requests of the conversation service, with the ids of their prompt blocks."""
    yield "t_seconds", "input_tokens", "output_tokens", "n_blocks", "hit_blocks_inf_cache", "block_ranges"
    seen: set[int] = set()
    for line in (folder / "FAST25-release" / "traces" / "conversation_trace.jsonl").read_text().splitlines():
        request = json.loads(line)
        blocks = request["hash_ids"]
        hits = len(list(takewhile(seen.__contains__, blocks)))
        seen.update(blocks)
        tokens = request["input_length"], request["output_length"]
        yield request["timestamp"] / 1000, *tokens, len(blocks), hits, _ranges(blocks)


def autothrottle(folder: Path) -> Rows:
    """Yield three request rates for each second."""
    yield "t_seconds", *(f"{shape}_rps" for shape in AUTOTHROTTLE_SHAPES)
    columns = [(folder / "traces" / f"{shape}.txt").read_text().split() for shape in AUTOTHROTTLE_SHAPES]
    for second, rates in enumerate(zip(*columns, strict=True)):
        yield second, *rates


def twitter(folder: Path) -> Rows:
    """Yield the number of requests in each second."""
    yield "t_seconds", "requests"
    for row in _read(folder / "cray_workloads" / "traces" / "twit-b1000-n88600.csv"):
        yield int(row["timestamp"]) // 1000, round(float(row["data"]))


def _read(file: Path) -> list[dict[str, str]]:
    return list(csv.DictReader(file.read_text().splitlines()))


def _ranges(ids: list[int]) -> str:
    """Write consecutive ids as ranges, such as `0 14-27`."""
    runs = ([value for _, value in run] for _, run in groupby(enumerate(ids), lambda pair: pair[1] - pair[0]))
    return " ".join(f"{run[0]}-{run[-1]}" if len(run) > 1 else str(run[0]) for run in runs)
