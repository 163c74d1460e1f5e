"""Agent servers and their clients work behind a gate with default options, and lose nothing in a drain."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
import requests

from agentscaler.gate.work.tracker import QUIET_SECONDS, UNSEEN_SECONDS
from e2e.protocols.drain import RUNS_ONLY_DRAIN_SECONDS
from e2e.protocols.stacks import HERE, python_command
from harness.process import WAIT_TIMEOUT_SECONDS, Process, free_port, wait_until

WORKERS = 8


class Pod:
    """An agent, its gate and a client, each in its own process."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory = directory
        self._stack = stack
        self._agent_port, self._port, self._admin_port = free_port(), free_port(), free_port()

    def start(self, server: str, client: str, jobs: int) -> None:
        python = python_command(server, self.directory)
        self.agent = self._process("agent", *python, HERE / "servers.py", server, self._agent_port)
        self._process(
            "gate",
            sys.executable,
            *("-m", "agentscaler", "gate", f"--agent=http://127.0.0.1:{self._agent_port}"),
            *(f"--listen=127.0.0.1:{self._port}", f"--admin=127.0.0.1:{self._admin_port}"),
            f"--settings-dir={self.directory}",
        )
        self.wait(self._is_ready, "the gate is ready")
        url = f"http://127.0.0.1:{self._port}"
        self.client = self._process("client", *python, HERE / "clients.py", client, url, self.directory, jobs)

    def admin(self, path: str, method: str = "GET") -> str:
        return requests.request(method, f"http://127.0.0.1:{self._admin_port}{path}", timeout=WAIT_TIMEOUT_SECONDS).text

    def metric(self, name: str) -> float:
        return next(
            float(line.split()[1]) for line in self.admin("/metrics").splitlines() if line.startswith(f"{name} ")
        )

    def count(self, pattern: str) -> int:
        return len(list(self.directory.glob(pattern)))

    def wait(self, condition: Callable[[], bool], what: str) -> None:
        wait_until(condition, WAIT_TIMEOUT_SECONDS, f"{what} (logs: {self.directory})")

    def wait_for_files(self, pattern: str, count: int = 1) -> None:
        self.wait(lambda: self.count(pattern) == count or not self.client.alive, f"{count} files named {pattern}")
        assert self.count(pattern) == count, self.client.log.read_text()

    def drain(self, jobs: int, *, within_seconds: float = QUIET_SECONDS) -> float:
        """Check that a drain waits for the jobs but not for idle streams. Return the background work that it saw."""
        self.admin("/drain", "POST")
        with ThreadPoolExecutor() as threads:
            drained = threads.submit(self.admin, "/drained")
            time.sleep(RUNS_ONLY_DRAIN_SECONDS)
            waited, work = not drained.done(), self.metric("agent_background_work")
            (self.directory / "release").touch()
            assert waited, "the drain ended before the jobs"
            assert drained.result(within_seconds) == "drained\n"
        self.agent.kill()
        assert self.count("finished-*") == jobs
        self.wait_for_files("received")
        return work

    def _is_ready(self) -> bool:
        try:
            return self.admin("/readyz") == "ok\n"
        except requests.ConnectionError:
            return False

    def _process(self, name: str, *argv: object) -> Process:
        process = Process(list(map(str, argv)), self.directory / f"{name}.log", cwd=self.directory)
        process.start()
        self._stack.callback(process.kill)
        return process


@pytest.fixture
def pod(tmp_path: Path) -> Iterator[Pod]:
    with ExitStack() as stack:
        yield Pod(tmp_path, stack)


@pytest.mark.parametrize(
    ("server", "client", "runs"),
    [
        ("mcp", "mcp-elicitation", WORKERS),
        ("a2a", "a2a-cancel", WORKERS),
        ("adk", "adk-control", WORKERS),
        ("langgraph", "langgraph-control", 2 * WORKERS),  # creating a thread is a run too
    ],
)
def test_control_messages_pass_while_all_workers_are_busy(pod: Pod, server: str, client: str, runs: int) -> None:
    pod.start(server, client, WORKERS)
    pod.wait(lambda: not pod.client.alive, "the client has all results")
    assert pod.client.returncode == 0, pod.client.log.read_text()
    assert pod.metric("agent_queue_wait_seconds_count") == runs


@pytest.mark.parametrize(
    ("server", "client", "jobs"),
    [
        ("mcp", "mcp", WORKERS),
        ("mcp-sse", "mcp-sse", 30),
        ("a2a", "a2a", 30),
        ("gradio", "gradio", 20),
        ("langgraph", "langgraph-join", 12),
        ("langgraph", "langgraph-poll", 12),
    ],
)
def test_a_drain_loses_no_job(pod: Pod, server: str, client: str, jobs: int) -> None:
    pod.start(server, client, jobs)
    pod.wait_for_files("started-*", jobs)
    in_background = server != "mcp"
    assert (pod.drain(jobs) > 0) == in_background
    assert pod.metric("agent_early_responses_total") == (jobs if in_background else 0)


def test_adk_runs_are_limited_counted_and_drained(pod: Pod) -> None:
    jobs = WORKERS + 4
    pod.start("adk", "adk", jobs)
    pod.wait_for_files("started-*", WORKERS)
    pod.wait(lambda: pod.metric("agent_queue_depth") == jobs - WORKERS, "the other runs are queued")
    assert pod.metric("agent_inflight_requests") == WORKERS
    pod.drain(jobs, within_seconds=WAIT_TIMEOUT_SECONDS)
    assert pod.metric('agent_requests_total{status="success"}') == jobs


def test_a_drain_waits_for_a_silent_run_that_a_langgraph_command_started(pod: Pod) -> None:
    jobs = 4
    pod.start("langgraph", "langgraph-commands", jobs)
    pod.wait_for_files("started-*", jobs)
    time.sleep(QUIET_SECONDS)  # the event streams are now idle
    pod.drain(jobs, within_seconds=UNSEEN_SECONDS)


@pytest.mark.parametrize("transport", ["polling", "websocket"])
def test_idle_socketio_clients_hold_no_worker_and_a_drain_loses_no_job(pod: Pod, transport: str) -> None:
    clients = WORKERS + 4
    pod.start("socketio", f"socketio-{transport}", clients)
    pod.wait_for_files("connected")
    pod.wait(lambda: pod.metric("agent_inflight_requests") == 0, "all workers are free")
    (pod.directory / "start").touch()
    pod.wait_for_files("started-*", clients)
    pod.drain(clients, within_seconds=2 * QUIET_SECONDS)
