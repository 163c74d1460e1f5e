"""`python -m benchmarks.scale --objects 1000`: print a table, and write one JSON row per phase."""

from __future__ import annotations

import argparse
import json
from pathlib import Path

from rich.console import Console

from benchmarks.scale import report
from benchmarks.scale.phases import measure
from benchmarks.scale.window import Row

SMALL_OBJECTS = 100
SMALL_REST_SECONDS = 60.0


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(prog="benchmarks.scale", description="Measure the operator with many objects.")
    parser.add_argument("--objects", type=int, default=1000, help="number of AgentDeployments, with one pod each")
    parser.add_argument("--json", type=Path, help="write the result rows to this file")
    parser.add_argument("--rest-seconds", type=float, default=300.0, help="duration of the rest phase")
    parser.add_argument("--only", action="store_true", help=f"skip the first run with {SMALL_OBJECTS} objects")
    parser.add_argument("--log", type=Path, help="write the operator's log to this file")
    arguments = parser.parse_args()
    console = Console()
    rows: list[Row] = []
    small = not arguments.only and arguments.objects > SMALL_OBJECTS
    runs = [(SMALL_OBJECTS, min(SMALL_REST_SECONDS, arguments.rest_seconds))] if small else []
    runs.append((arguments.objects, arguments.rest_seconds))
    for objects, rest_seconds in runs:
        for row in measure(objects, rest_seconds, lambda text: console.print(text, style="dim"), arguments.log):
            rows.append(row)
            console.print(f"{row.objects} objects, {row.phase}: done")
            if arguments.json:
                arguments.json.write_text(json.dumps(report.plain(rows), indent=1) + "\n")
    report.show(rows, console)


if __name__ == "__main__":
    main()
