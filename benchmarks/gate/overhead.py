"""Compare the gate with Go's reverse proxy and with direct requests to the agent."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

import psutil

from benchmarks.gate import client
from benchmarks.gate.pods import ROOT, gate_process
from benchmarks.gate.proxies import build_reverse_proxy, compile_gate, gate_of
from harness.process import Process, free_port, serves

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


def measure(ways: Sequence[Way], rounds: int, seconds: float) -> None:
    """Measure latency and CPU. The paths take turns, because the machine's speed drifts by more than they differ."""

    def once(way: Way) -> tuple[float, float, float]:
        before = way.cpu_seconds
        took = sorted(asyncio.run(client.at_rate(way.port, RATE, seconds)))
        return took[len(took) // 2], took[int(0.99 * len(took))], (way.cpu_seconds - before) / len(took)

    results = [[once(way) for way in ways] for _ in range(rounds)]
    for way, own in zip(ways, zip(*results, strict=True), strict=True):
        way.row.p50_ms, way.row.p99_ms, way.row.cpu_ms_a_run = (1000 * median(each) for each in zip(*own, strict=True))


def saturate(ways: Sequence[Way], rounds: int, seconds: float) -> None:
    """Measure the throughput, in turns."""
    results = [[asyncio.run(client.at_most(way.port, seconds)) for way in ways] for _ in range(rounds)]
    for way, rates in zip(ways, zip(*results, strict=True), strict=True):
        way.row.most_runs_a_second = median(rates)


def follow(ways: Sequence[Way], rounds: int, seconds: float) -> None:
    """Measure the delay of a run's tokens, in turns."""
    results = [[median(asyncio.run(client.streams(way.port, STREAMS, seconds))) for way in ways] for _ in range(rounds)]
    for way, delays in zip(ways, zip(*results, strict=True), strict=True):
        way.row.token_late_ms = 1000 * median(delays)
        way.row.streams_mebibytes = way.mebibytes


def measure_all(directory: Path, rounds: int, seconds: float, baselines: Sequence[str] = ()) -> list[Row]:
    """Measure all paths to one agent, including the gates of the commits in `baselines`."""
    reverse_proxy = build_reverse_proxy(directory)
    compile_gate()
    agent, alone, sharing, peer, proxy = (free_port() for _ in range(5))
    url = f"http://127.0.0.1:{agent}"
    admins = {port: free_port() for port in (alone, sharing, peer)}
    group = f"--peers=127.0.0.1:{sharing},127.0.0.1:{peer}"
    gates = {
        port: gate_process(directory, url, port, admin, "--workers=10000", *([] if port == alone else [group]))
        for port, admin in admins.items()
    }
    go_proxy = Process([reverse_proxy, f"127.0.0.1:{proxy}", url], directory / "go.log")
    server = Process([sys.executable, "-m", "benchmarks.gate.agent", str(agent)], directory / "agent.log", cwd=ROOT)
    ways = [
        Way("direct", agent, None),
        Way("gate", alone, gates[alone]),
        Way("gate with --peers", sharing, gates[sharing]),
        Way("Go's ReverseProxy", proxy, go_proxy),
    ]
    for commit in baselines:
        port, admin = free_port(), free_port()
        admins[port], gates[port] = (
            admin,
            gate_of(commit, gate_process(directory, url, port, admin, "--workers=10000")),
        )
        ways.append(Way(f"gate of {commit}", port, gates[port]))
    with ExitStack() as stack:
        for process in (server, go_proxy, *gates.values()):
            process.start()
            stack.callback(process.stop)
        for port, admin in admins.items():
            gates[port].wait_for(partial(serves, f"http://127.0.0.1:{admin}/readyz"), 30, "the gate")
        for way in ways:
            way.row.start_cpu_seconds, way.row.rest_mebibytes = way.cpu_seconds, way.mebibytes
        measure(ways, rounds, seconds)
        saturate(ways, rounds, seconds)
        follow(ways, rounds, seconds)
    return [way.row for way in ways]
