"""Compare the gate with Go's reverse proxy and with direct requests to the agent."""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import subprocess
import sys
import tempfile
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import median

import psutil
from rich.console import Console
from rich.table import Table

from benchmarks.gate import client
from e2e.harness.builder import go, go_environment
from e2e.harness.process import Process, free_port, serves

ROOT = Path(__file__).parents[2]
RATE = 200.0
STREAMS = 200


@dataclass
class Row:
    """The cost of one path to the agent, as medians over all rounds. Every row includes the machine's own noise."""

    way: str
    p50_ms: float = 0.0
    p99_ms: float = 0.0
    cpu_ms_a_run: float = 0.0
    most_runs_a_second: float = 0.0
    token_late_ms: float = 0.0
    rest_mebibytes: float = 0.0
    streams_mebibytes: float = 0.0
    start_cpu_seconds: float = 0.0


class Way:
    """One path to the agent: through a proxy, or direct."""

    def __init__(self, name: str, port: int, process: Process | None) -> None:
        self.row = Row(name)
        self.port = port
        self.process = process

    @property
    def cpu_seconds(self) -> float:
        return 0.0 if self.process is None else sum(psutil.Process(self.process.pid).cpu_times()[:2])

    @property
    def mebibytes(self) -> float:
        return 0.0 if self.process is None else psutil.Process(self.process.pid).memory_info().rss / 2**20


def measure(way: Way, rounds: int, seconds: float) -> None:
    """Measure latency and CPU over several rounds, and then the throughput once."""
    row, latencies, cpu = way.row, [], []
    for _ in range(rounds):
        before = way.cpu_seconds
        latencies.append(sorted(asyncio.run(client.at_rate(way.port, RATE, seconds))))
        cpu.append((way.cpu_seconds - before) / len(latencies[-1]))
    row.p50_ms = 1000 * median(each[len(each) // 2] for each in latencies)
    row.p99_ms = 1000 * median(each[int(0.99 * len(each))] for each in latencies)
    row.cpu_ms_a_run = 1000 * median(cpu)
    row.most_runs_a_second = asyncio.run(client.at_most(way.port, seconds))


def follow(way: Way, seconds: float) -> None:
    late = asyncio.run(client.streams(way.port, STREAMS, seconds))
    way.row.token_late_ms = 1000 * median(late)
    way.row.streams_mebibytes = way.mebibytes


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.gate", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=10.0, help="duration of each measurement")
    parser.add_argument("--json", type=Path, help="write the result rows to this file")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="agentscaler-gate-") as scratch:
        directory = Path(scratch)
        subprocess.run(
            [go(), "build", "-o", directory / "reverse_proxy", ROOT / "benchmarks/gate/reverse_proxy.go"],
            check=True,
            env={**os.environ, **go_environment()},
        )
        agent, gate, admin, proxy = (free_port() for _ in range(4))
        url = f"http://127.0.0.1:{agent}"
        python = [sys.executable, "-m"]
        processes = [
            Process([*python, "benchmarks.gate.agent", str(agent)], directory / "agent.log", cwd=ROOT),
            Process(
                [
                    *(*python, "agentscaler", "gate", f"--agent={url}", f"--listen=127.0.0.1:{gate}"),
                    *(f"--admin=127.0.0.1:{admin}", "--workers=10000", f"--settings-dir={directory}"),
                ],
                directory / "gate.log",
                cwd=ROOT,
            ),
            Process([directory / "reverse_proxy", f"127.0.0.1:{proxy}", url], directory / "go.log"),
        ]
        ways = [
            Way("direct", agent, None),
            Way("gate", gate, processes[1]),
            Way("Go's ReverseProxy", proxy, processes[2]),
        ]
        try:
            for process in processes:
                process.start()
            processes[1].wait_for(lambda: serves(f"http://127.0.0.1:{admin}/readyz"), 30, "the gate")
            for way in ways:
                way.row.start_cpu_seconds, way.row.rest_mebibytes = way.cpu_seconds, way.mebibytes
            for way in ways:
                measure(way, args.rounds, args.seconds)
            for way in ways:
                follow(way, args.seconds)
        finally:
            for process in reversed(processes):
                process.stop()
    rows = [asdict(way.row) for way in ways]
    table = Table(*rows[0])
    for row in rows:
        table.add_row(*(f"{value:.2f}" if isinstance(value, float) else str(value) for value in row.values()))
    Console(width=170).print(table)
    if args.json:
        args.json.write_text(json.dumps(rows, indent=1))


if __name__ == "__main__":
    main()
