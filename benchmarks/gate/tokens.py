"""The CPU time that a streamed token costs on its way through both proxies, with TLS to the provider."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

import psutil

from benchmarks.gate import streaming
from benchmarks.gate.pods import gate_process
from benchmarks.gate.proxies import build_reverse_proxy, compile_gate, gate_of
from harness.process import START_SECONDS, Process, free_port

STREAMS = (8, 64)
"""The concurrent runs of each measurement. They are a new gate's limit and the default maximum."""
GATE = "gate"
GO = "Go's ReverseProxy"
_HOST = "127.0.0.1"


@dataclass(frozen=True)
class Row:
    """The cost of one proxy under one load, as medians over all rounds. It includes the start and end of each run."""

    proxy: str
    streams: int
    cpu_ms_per_token: float
    relative_to_go: float
    load_average: float

    @property
    def millicores(self) -> float:
        """The CPU that these streams need."""
        return self.cpu_ms_per_token * self.streams * streaming.TOKENS_PER_SECOND


@dataclass(frozen=True)
class _Pod:
    """An agent between two proxies."""

    name: str
    port: int
    agent: Process
    proxies: Sequence[Process]

    @property
    def cpu_seconds(self) -> float:
        """The CPU time of the proxies."""
        return sum(sum(psutil.Process(each.pid).cpu_times()[:2]) for each in self.proxies)


def measure_all(directory: Path, rounds: int, seconds: float, baselines: Sequence[str] = ()) -> list[Row]:
    """Measure the gate, Go's reverse proxy and the gates of the commits in `baselines`."""
    compile_gate()
    certificate = _write_certificate(directory)
    port = free_port()
    url = f"https://{_HOST}:{port}"
    provider = _program(directory, "provider", port, f"--certificate={certificate}")
    pods = [
        _go_pod(directory, url, certificate),
        *(_gate_pod(directory, url, certificate, commit) for commit in (None, *baselines)),
    ]
    with ExitStack() as stack:
        for process in (provider, *(each for pod in pods for each in (pod.agent, *pod.proxies))):
            process.start()
            stack.callback(process.stop)
        for pod in pods:
            pod.proxies[0].wait_for(partial(_completes_a_run, pod), START_SECONDS, pod.name)
        return [row for streams in STREAMS for row in _compare(pods, streams, rounds, seconds)]


def _write_certificate(directory: Path) -> Path:
    """Write a self-signed certificate and its key to one file."""
    path = directory / "provider.pem"
    key = ("-newkey", "rsa:2048", "-nodes", "-keyout", "-")
    subject = ("-subj", "/CN=provider", "-addext", f"subjectAltName=IP:{_HOST}")
    path.write_bytes(
        subprocess.run(["openssl", "req", "-x509", *key, *subject], check=True, capture_output=True).stdout
    )
    return path


def _completes_a_run(pod: _Pod) -> bool:
    """Return whether all processes of a pod serve. The first run also makes the gate import its remaining modules."""
    return asyncio.run(streaming.load(_HOST, pod.port, streams=1, seconds=1.0)).tokens == streaming.TOKENS_PER_RUN


def _compare(pods: Sequence[_Pod], streams: int, rounds: int, seconds: float) -> list[Row]:
    """Measure the pods in turns, because the machine's speed drifts. The first pod has Go's proxies."""
    turns = [[_cpu_ms_per_token(pod, streams, seconds) for pod in pods] for _ in range(rounds)]
    return [
        Row(
            proxy=pod.name,
            streams=streams,
            cpu_ms_per_token=median(turn[index] for turn in turns),
            relative_to_go=median(turn[index] / turn[0] for turn in turns),
            load_average=os.getloadavg()[0],
        )
        for index, pod in enumerate(pods)
    ]


def _cpu_ms_per_token(pod: _Pod, streams: int, seconds: float) -> float:
    before = pod.cpu_seconds
    seen = asyncio.run(streaming.load(_HOST, pod.port, streams, seconds))
    if seen.failed_runs:
        raise RuntimeError(f"{seen.failed_runs} runs failed behind {pod.name}:\n{pod.proxies[0].tail()}")
    return 1000 * (pod.cpu_seconds - before) / seen.tokens


def _gate_pod(directory: Path, provider: str, certificate: Path, commit: str | None) -> _Pod:
    inbound, egress, agent, admin = (free_port() for _ in range(4))
    options = (f"--workers={max(STREAMS)}", f"--egress-listen={_HOST}:{egress}", f"--provider=openai={provider}")
    gate = gate_process(directory, f"http://{_HOST}:{agent}", inbound, admin, *options)
    gate.env["SSL_CERT_FILE"] = str(certificate)
    program = _agent(directory, agent, f"http://{_HOST}:{egress}/openai/v1")
    if commit is None:
        return _Pod(GATE, inbound, program, [gate])
    return _Pod(f"gate of {commit}", inbound, program, [gate_of(commit, gate)])


def _go_pod(directory: Path, provider: str, certificate: Path) -> _Pod:
    inbound, egress, agent = (free_port() for _ in range(3))
    program = build_reverse_proxy(directory)
    proxies = [
        Process([program, f"{_HOST}:{port}", url], directory / "go.log", env={"SSL_CERT_FILE": str(certificate)})
        for port, url in ((inbound, f"http://{_HOST}:{agent}"), (egress, provider))
    ]
    return _Pod(GO, inbound, _agent(directory, agent, f"http://{_HOST}:{egress}/v1"), proxies)


def _agent(directory: Path, port: int, base_url: str) -> Process:
    agent = _program(directory, "agent", port)
    agent.env["OPENAI_BASE_URL"] = base_url
    return agent


def _program(directory: Path, role: str, port: int, *options: str) -> Process:
    # -P keeps this package's modules from hiding those of the standard library.
    argv = [sys.executable, "-P", streaming.__file__, role, _HOST, str(port), *options]
    return Process(argv, directory / f"{role}-{port}.log")
