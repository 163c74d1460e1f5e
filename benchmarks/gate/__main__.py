"""Measure the overhead of the gate and the effect of its shared queue and egress proxy."""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import platform
import resource
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from benchmarks.gate import cases, fairness, nesting, offers, overhead, provider, report, sharing, tokens
from benchmarks.gate.pods import ROOT

PARTS = ("tokens", "overhead", "waits", "offers", "disruption", "provider", "cases", "fairness", "nesting")
REPORT = ROOT / "benchmarks/gate.md"


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.gate", description=__doc__)
    parser.add_argument("--part", action="append", choices=PARTS, help="run only this part; can be repeated")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=10.0, help="duration of a turn in tokens, overhead and offers")
    parser.add_argument("--load-seconds", type=float, default=60.0, help="duration of the load in the part waits")
    parser.add_argument("--gates", type=int, default=100, help="number of gates in the part offers")
    parser.add_argument(
        "--baseline", action="append", default=[], help="add this commit to the parts tokens, overhead and cases"
    )
    parser.add_argument("--json", type=Path, help="write the result rows to this file")
    args = parser.parse_args()
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, 16_384), hard))  # each queued run is an open connection
    measure: dict[str, Callable[[Path], Sequence[Any]]] = {
        "tokens": lambda directory: tokens.measure_all(directory, args.rounds, args.seconds, args.baseline),
        "overhead": lambda directory: overhead.measure_all(directory, args.rounds, args.seconds, args.baseline),
        "waits": lambda directory: asyncio.run(sharing.waits(directory, args.load_seconds)),
        "offers": lambda directory: asyncio.run(offers.rates(directory, args.gates, args.seconds / 2)),
        "disruption": lambda directory: [asyncio.run(sharing.disruption(directory))],
        "provider": lambda directory: asyncio.run(provider.measure_all(directory)),
        "cases": lambda directory: cases.measure_all(directory, args.baseline),
        "fairness": lambda _: fairness.measure_all(),
        "nesting": lambda directory: asyncio.run(nesting.measure_all(directory)),
    }
    machine = f"{len(os.sched_getaffinity(0))} cores ({platform.machine()}) with Python {platform.python_version()}"
    sections = [f"# Gate benchmark\n\n`make bench-gate` wrote this page on {machine}. A missed target is bold.\n"]
    rows: list[dict[str, object]] = []
    for part in args.part or PARTS:
        with tempfile.TemporaryDirectory(prefix="agentscaler-gate-") as scratch:
            results = measure[part](Path(scratch))
        rows += [{"part": part, **asdict(each)} for each in results]
        sections.append(getattr(report, part)(results))
        print(sections[-1], flush=True)
    if vars(args) | {"json": None, "baseline": []} == vars(
        parser.parse_args([])
    ):  # only a complete run replaces the report
        REPORT.write_text("\n".join(sections))
    if args.json:
        args.json.write_text(json.dumps(rows, indent=1))


if __name__ == "__main__":
    main()
