"""The process in which `cases` runs its gates on a virtual clock.

The standard input is a JSON list of what to play, and the output is a list of the results.
"""

from __future__ import annotations

import json
import sys
from dataclasses import asdict

from harness.virtual_time import virtual_runner


def main() -> None:
    runner = virtual_runner()
    from benchmarks.gate import cases, world  # noqa: PLC0415 (modules bind the clock on import)

    with runner:
        plays = (world.play(cases.Case(**case), gated=gated) for case, gated in json.load(sys.stdin))
        results = [asdict(runner.run(each)) for each in plays]
    json.dump(results, sys.stdout)


if __name__ == "__main__":
    main()
