"""Compare the tuning of each setting with fixed values. Only a run without options replaces tuning.md."""

from __future__ import annotations

import argparse
import logging
import os
from pathlib import Path

from harness.virtual_time import virtual_runner

PARTS = ("replicas", "workers", "agent-cache", "gate-cache", "held", "fallback", "rejecting")
SEEDS = 5


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.tuning", description=__doc__)
    parser.add_argument("--part", action="append", choices=PARTS, help="run only this part; can be repeated")
    parser.add_argument("--seeds", type=int, default=SEEDS, help="number of seeds (default: %(default)s)")
    args = parser.parse_args()
    if args.seeds < 1:
        parser.error("--seeds must be at least 1.")
    os.environ |= {"SSL_CERT_FILE": os.devnull, "no_proxy": "*"}  # the gates call only local mocks, without TLS
    logging.disable(logging.WARNING)
    with virtual_runner() as runner:
        from benchmarks.tuning import grid, report  # noqa: PLC0415 (modules bind the clock on import)

        parts = []
        for name in args.part or PARTS:
            parts.append(grid.play(name, runner, range(args.seeds)))
            print(report.section(parts[-1]), flush=True)
    print(report.summary(parts))
    if args == parser.parse_args([]):
        (Path(__file__).parents[1] / "tuning.md").write_text(report.page(parts, args.seeds))


if __name__ == "__main__":
    main()
