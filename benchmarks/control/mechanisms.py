"""What each mechanism beside the principle buys: the product without it, on the same draws."""

from __future__ import annotations

import argparse
from pathlib import Path

from rich.progress import Progress

from agentscaler.simulate import suite
from agentscaler.simulate.model import Variant
from benchmarks.control import table
from benchmarks.control.cells import PROCESSES, Entry, Group
from benchmarks.control.constants import POLICY
from benchmarks.control.leave_one_out import Runner
from benchmarks.control.loads import loads
from benchmarks.control.plan import FROZEN, HEAVY, OURS

OUT = Path(__file__).parent.parent / "mechanisms.md"
NEVER = 1e9
WITHOUT: dict[tuple[str, Variant], dict[str, dict[str, float]]] = {
    ("workers frozen", FROZEN): {
        "the mean of three scrapes": {"work.MEAN_SECONDS": 1.0},
        "the reserve": {"replicas.RESERVE": 0.0},
        "spare slots": {"replicas.SPARE": 0.0},
        "pods ahead of a rise": {"replicas.MOST_RISE": 0.0},
        "pods for a surge": {"work.SURGE_GROWTH": 0.0},
        "the hold": {"replicas.HOLD_SECONDS": 1.0, "replicas.HOLD_START_UPS": 0.0},
        "learning from late runs": {"objectives.PRIOR_SECONDS": NEVER},
        "the band": {"replicas.BAND": 0.0},
        "the band for turning back": {"replicas.TURN_SECONDS": 0.0},
        "sparing long runs": {"drain.CUT_SHARE": NEVER},
    },
    ("heavy memory", HEAVY): {
        "room for a rarer run than was seen": {"fit.TAIL_FACTOR": 1.0},
        "that room in a young service": {"fit.TAIL_SHOWS_SECONDS": 1.0},
        "fewer workers after kills": {"fit.KILL_KEEPS": 1.0},
    },
    ("outages", Variant(outages=True)): {
        "the reserve": {"replicas.RESERVE": 0.0},
        "pods while a part of the calls fails": {"limits.ILL_GROWTH": 1},
    },
}
"""For the variant in which it shows: each mechanism, and the constants that switch it off."""
HEAD = """\
# What each mechanism buys

Written by `python -m benchmarks.control.mechanisms --seeds {seeds}`, on {where}.
Each line is the core with one mechanism switched off, on the same draws. It reads as the first table of
[control.md](control.md). What no load here calls for has a scenario instead:
[the decision](../docs/concepts/scaling.md).

"""


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(prog="benchmarks.control.mechanisms", description=__doc__)
    parser.add_argument("--seeds", type=int, default=5, help="draws of everything that is random")
    parser.add_argument("--processes", type=int, default=PROCESSES)
    parser.add_argument("--out", type=Path, default=OUT, help="file for the report")
    arguments, found = parser.parse_args(), []
    with Progress() as progress:
        runner = Runner(range(arguments.seeds), arguments.processes, progress)
        for (title, variant), mechanisms in WITHOUT.items():
            others = [Entry(f"without {name}", POLICY, tuple(values.items())) for name, values in mechanisms.items()]
            groups = [Group(x, variant, seed, (OURS, *others)) for x in loads(full=False) for seed in runner.seeds]
            found.append(table.Results(title, tuple(runner.rows(title, groups))))
    where = "the public traces" if suite.folder() is not None else "**synthetic loads**"
    arguments.out.write_text(HEAD.format(seeds=arguments.seeds, where=where) + table.headline(found) + "\n")


if __name__ == "__main__":
    main()
