"""Measure the CPU time and the peak memory of the commands, beside those of another commit, and write a report."""

from __future__ import annotations

import argparse
import gzip
import os
import platform
import sys
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from benchmarks import adopt
from benchmarks.baseline import PACKAGES, ROOT, source_of
from benchmarks.commands import inputs
from benchmarks.compare import single
from harness import tools
from harness.cluster import ControlPlane
from harness.prometheus import Prometheus
from harness.usage import Usage, run_capped

BASELINE: Final = "ff7ac71d"
"""The last release, which is version 0.8.0."""
REPORT: Final = ROOT / "benchmarks/commands.md"
QUICK_SECONDS: Final = 1.5
QUICK_RUNS: Final = 3
"""A command that is quicker than `QUICK_SECONDS` runs this often, and its quickest run counts."""

_Pair = list[Usage]
"""The baseline, and then the work tree."""


@dataclass(slots=True)
class Bench:
    """Runs the commands of both versions, and collects the rows of one part of the report."""

    directory: Path
    sources: Sequence[Path]
    full: bool
    rows: list[str] = field(default_factory=list)
    targets: list[str] = field(default_factory=list)

    def file(self, name: str, content: str) -> Path:
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(gzip.compress(content.encode(), 1) if name.endswith(".gz") else content.encode())
        return path

    def run(self, version: int, *words: str | Path, stdin: Path | None = None, cache: str = "cache") -> Usage:
        """Run the command line once. Exit code 1 is a verdict of `replay` or `compare`."""
        variables = {
            "PYTHONPATH": os.pathsep.join(str(self.sources[version] / part) for part in PACKAGES),
            "PYTHONDONTWRITEBYTECODE": "",
            "XDG_CACHE_HOME": str(self.directory / f"{cache}-{version}"),
        }
        argv = [sys.executable, "-m", "agentscaler", *words]
        used = run_capped(argv, mebibytes=4096, cpu_seconds=900, stdin=stdin, variables=variables)
        has_verdict = used.exit_code == 1 and words[0] in {"replay", "compare"} and "agentscaler:" not in used.stderr
        if "Traceback" in used.stderr or not (used.exit_code == 0 or has_verdict):
            raise RuntimeError(f"{words} ended with {used.exit_code}: {used.stderr}")
        return used

    def measure(self, label: str, *words: str | Path, stdin: Path | None = None) -> _Pair:
        """Run both versions in turns."""
        runs = {version: [self.run(version, *words, stdin=stdin)] for version in (0, 1)}
        for _ in range(QUICK_RUNS - 1):
            for version, used in runs.items():
                if used[0].cpu_seconds < QUICK_SECONDS:
                    used.append(self.run(version, *words, stdin=stdin))
        return self.note(label, [min(used, key=lambda each: each.cpu_seconds) for used in runs.values()])

    def note(self, label: str, pair: _Pair) -> _Pair:
        cells = [f"{each.cpu_seconds:.2f} s, {each.peak_mebibytes:,.0f} MiB" for each in pair]
        self.rows.append(f"| {label} | {' | '.join(cells)} |")
        print(self.rows[-1], flush=True)
        return pair

    def judge(self, label: str, values: Iterable[float], target: float) -> None:
        old, new = values
        verdict = "met" if new <= target else "**missed**"
        self.targets.append(f"| {label} | {old:.2f} | {new:.2f} | {target:g} | {verdict} |")
        print(self.targets[-1], flush=True)


def startup(bench: Bench) -> None:
    for flag in ("--version", "--help"):
        pair = bench.measure(f"`{flag}`", flag)
        bench.judge(f"`{flag}`, over the baseline", (each.cpu_seconds / pair[0].cpu_seconds for each in pair), 1.25)


def manifests(bench: Bench) -> None:
    adopting = bench.file("agent.yaml", inputs.agent_deployment("agent-0"))
    services = "".join(inputs.service(f"agent-{index}") for index in range(10))
    for count in (1, 10):
        parts = [services, *map(inputs.crd, range(count))]
        stream, size = bench.file("stream.yaml", "".join(parts)), f"50 documents and {count / 2:g} MB of CRDs"
        pairs = {
            "inject": bench.measure(f"`inject`, {size}", "inject", "--agent-deployment", adopting, stdin=stream),
            "adopt -f": bench.measure(f"`adopt -f`, {size}", "adopt", "-f", stream),
        }
    for index, text in enumerate(parts):
        bench.file(f"chart/templates/{index}.yaml", text)
    chart = bench.file("chart/Chart.yaml", "{apiVersion: v2, name: shop, version: 1.0.0}\n").parent
    argv: list[str | Path] = [tools.ensure("helm3")["helm3"], "template", "shop", chart]
    helm = min(run_capped(argv, mebibytes=4096, cpu_seconds=60).cpu_seconds for _ in range(QUICK_RUNS))
    for name, pair in pairs.items():
        label = f"`{name}` with 5 MB of CRDs, over `helm template` ({helm:.2f} s)"
        bench.judge(label, (each.cpu_seconds / helm for each in pair), 2)
    seconds = []
    for count in (1, 50, 500):
        names = [f"agent-{index}" for index in range(count)]
        stream = bench.file("all.yaml", "".join(inputs.service(name) + inputs.agent_deployment(name) for name in names))
        pair = bench.measure(f"`inject`, AgentDeployments: {count}", "inject", stdin=stream)
        seconds.append([each.cpu_seconds for each in pair])
    growth = ((large - one) / (usual - one) for one, usual, large in zip(*seconds, strict=True))
    bench.judge("`inject` with 500 AgentDeployments over 50, without the start-up (linear: 10)", growth, 13)


def logs(bench: Bench) -> None:
    static = ("simulate", "--policy=static:replicas=4")
    for version in (0, 1):  # The first simulation compiles two small loops, which takes memory too.
        bench.run(version, *static, "--trace", bench.file("load.csv.gz", inputs.k6(100)))
    for kind, unit, usual, write, words in (
        # The small scale leaves the simulation's own memory out of the figure.
        ("k6 output", "requests", 6000, inputs.k6, (*static, "--scale=0.02", "--trace")),
        ("Locust history", "endpoints", 50, inputs.locust, (*static, "--trace")),
        ("decision log", "records", 200, inputs.decision_log, ("replay",)),
    ):
        pairs, sizes = [], []
        for count in (usual, 10 * usual):
            text = write(count)
            path = bench.file("log.jsonl" if words == ("replay",) else "load.csv.gz", text)
            sizes.append(len(text) / 2**20)
            label = f"`{words[0]}`, {kind} of {count:,} {unit} ({sizes[-1]:.0f} MiB)"
            pairs.append(bench.measure(label, *words, path))
        added = (large.peak_mebibytes - small.peak_mebibytes for small, large in zip(*pairs, strict=True))
        bench.judge(f"Added memory for each byte of a {kind}", (each / (sizes[1] - sizes[0]) for each in added), 3)


def cluster(bench: Bench) -> None:
    with ControlPlane() as plane:
        plane.install_crds()
        plane.apply(single.OBJECT)
        for days, pods in ((1, 20), (10, 200)):
            with Prometheus(program=tools.OLDER["prometheus"]) as prometheus:
                single.backfill(plane, prometheus, single.true_counts(days))
                bench.measure(f"`compare --since={days}d`", *single.arguments(days, plane, prometheus))
                namespace = f"pods-{pods}"
                adopt.write_samples(prometheus, namespace, adopt.create_pods(plane, namespace, pods))
                words = adopt.arguments(plane, prometheus, namespace)
                bench.measure(f"`adopt --prometheus`, {pods} pods", *words)


def simulate(bench: Bench) -> None:
    day = bench.file("day.csv", inputs.rates(1))
    loads = {"a day, first run": day, "a day, second run": day}
    if bench.full:
        loads["ten days"] = bench.file("ten-days.csv", inputs.rates(10))

    def in_turn(version: int) -> list[Usage]:
        return [bench.run(version, "simulate", "--trace", trace, cache="first") for trace in loads.values()]

    with ThreadPoolExecutor() as pool:
        runs = list(pool.map(in_turn, (0, 1)))
    for load, old, new in zip(loads, *runs, strict=True):
        bench.note(f"`simulate`, {load}", [old, new])
    ratios = (first.cpu_seconds / second.cpu_seconds for first, second, *_ in runs)
    bench.judge("A first `simulate` of a day, over the second", ratios, 3)


PARTS: Final = {part.__name__: part for part in (startup, manifests, logs, cluster, simulate)}


def report(benches: Sequence[Bench], commit: str) -> str:
    """Return the page with the results."""
    machine = f"{os.cpu_count()} cores ({platform.machine()}) with Python {platform.python_version()}"
    return "\n".join(
        [
            "# Commands",
            "",
            f"Written by `python -m benchmarks.commands`, on {machine}.",
            "Times are CPU times, and sizes are peak memory. See the [method](README.md#commands).",
            "",
            f"| Figure | {commit} | Work tree | At most | Target |\n|---|---|---|---|---|",
            *(row for bench in benches for row in bench.targets),
            "",
            f"| Command and input | {commit} | Work tree |\n|---|---|---|",
            *(row for bench in benches for row in bench.rows),
            "",
        ]
    )


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.commands", description=__doc__)
    parser.add_argument("--baseline", default=BASELINE, metavar="COMMIT", help="the commit to compare with")
    parser.add_argument("--only", nargs="+", choices=PARTS, help="run these parts, and write no report")
    parser.add_argument("--full", action="store_true", help="also simulate ten days, which takes minutes")
    options = parser.parse_args()
    with TemporaryDirectory() as name, ThreadPoolExecutor(len(PARTS)) as pool:
        sources = (source_of(options.baseline, Path(name) / "baseline"), ROOT)
        benches = {PARTS[part]: Bench(Path(name), sources, options.full) for part in options.only or PARTS}
        for version in (0, 1):
            Bench(Path(name), sources, full=False).run(version, "inject", "--help")  # writes the bytecode
        for done in as_completed(pool.submit(part, bench) for part, bench in benches.items()):
            done.result()
            if not options.only:
                REPORT.write_text(report(list(benches.values()), options.baseline))


if __name__ == "__main__":
    main()
