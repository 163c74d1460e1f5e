"""The process in which `cases` and `fairness` run their gates on a virtual clock.

The argument is the part. The standard input is a JSON list of what to play, and the output is a list of the results.
"""

from __future__ import annotations

import json
import sys
from dataclasses import asdict

from harness.virtual_time import virtual_runner


def main() -> None:
    runner = virtual_runner()
    from benchmarks.gate import cases, fairness, fairness_world, world  # noqa: PLC0415 (modules bind the clock on import)

    with runner:
        if sys.argv[1] == "cases":
            plays = (world.play(cases.Case(**case), gated=gated) for case, gated in json.load(sys.stdin))
            results = [asdict(runner.run(each)) for each in plays]
        else:
            results = [asdict(runner.run(fairness_world.play(fairness.Arm(**arm)))) for arm in json.load(sys.stdin)]
    json.dump(results, sys.stdout)


if __name__ == "__main__":
    main()
