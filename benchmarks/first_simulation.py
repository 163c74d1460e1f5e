"""Measure the first `agentscaler simulate` after an installation, beside that of another commit."""

from __future__ import annotations

import argparse
import json
import os
import resource
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from benchmarks.baseline import PACKAGES, ROOT, source_of

BASELINE: Final = "001fee95"
"""Version 0.5.0, which compiles the kernel for every first simulation."""
MINUTES: Final = 60
"""The length of the load. One hour is a typical first export from a dashboard."""
REQUESTS_PER_MINUTE: Final = 165
"""A small service, with 9,900 requests in that hour."""
TARGET_RATIO: Final = 0.15
"""The CPU time of the work tree, as a share of that of version 0.5.0."""


@dataclass(frozen=True, slots=True)
class Measurement:
    """The cost and the results of one command."""

    cpu_seconds: float
    rows: dict[str, dict[str, Any]]
    """By policy."""


def measure(source: Path, load: Path, cache: Path) -> Measurement:
    """Simulate the default policies with the sources in `source`, and with `cache` as the empty cache directory."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("NUMBA_")}
    environment["XDG_CACHE_HOME"] = str(cache)
    environment["PYTHONPATH"] = os.pathsep.join(str(source / part) for part in PACKAGES)
    command = [sys.executable, "-m", "agentscaler", "simulate", "--trace", str(load), "--json", "-"]
    before = _cpu_seconds_of_children()
    done = subprocess.run(command, env=environment, check=True, stdout=subprocess.PIPE)
    rows = {row["policy"]: row for row in json.loads(done.stdout)}
    return Measurement(_cpu_seconds_of_children() - before, rows)


def _cpu_seconds_of_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def main() -> None:
    """Run both versions, and print their CPU times and whether their results are the same."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", default=BASELINE, metavar="COMMIT", help="the commit to compare with")
    commit = parser.parse_args().baseline
    with TemporaryDirectory() as name:
        directory = Path(name)
        load = directory / "load.csv"
        lines = [f"{60 * minute},{REQUESTS_PER_MINUTE}" for minute in range(MINUTES)]
        load.write_text("\n".join(["t_seconds,requests_per_minute", *lines, ""]))
        old = measure(source_of(commit, directory / "baseline"), load, directory / "baseline-cache")
        new = measure(ROOT, load, directory / "cache")
    print(f"{commit}: {old.cpu_seconds:.1f} CPU-seconds")
    print(f"work tree: {new.cpu_seconds:.1f} CPU-seconds")
    print(f"ratio: {new.cpu_seconds / old.cpu_seconds:.3f} (target: at most {TARGET_RATIO})")
    for policy, row in old.rows.items():
        current = new.rows[policy]
        changed = [f"{field} ({value} -> {current[field]})" for field, value in row.items() if current[field] != value]
        print(f"{policy}: differs in {', '.join(changed)}" if changed else f"{policy}: same results")


if __name__ == "__main__":
    main()
