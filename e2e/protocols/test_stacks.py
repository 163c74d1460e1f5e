"""The stacks in docs/how-to/frameworks/stacks.md behave as that page says."""

from __future__ import annotations

import asyncio
import shutil
import signal
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
import requests

from agentscaler.catalog.metrics import gauge
from agentscaler.core.model.observation import Health, Signal, SignalName
from agentscaler.signals.query.request import Override
from e2e.protocols.drain import RUNS_ONLY_DRAIN_SECONDS
from e2e.protocols.model import FIRST, LAST, REFUSED, Model
from e2e.protocols.stacks import HERE, python_command
from harness.process import WAIT_TIMEOUT_SECONDS, Process, free_port, wait_until
from harness.prometheus import Prometheus
from tests.support.signals.stage import collector, request

APPS = HERE / "apps"
WORKERS = 2
KEY = "key"
SUCCESSES, ERRORS = 'agent_requests_total{status="success"}', 'agent_requests_total{status="error"}'


class Pod:
    """A stack's processes, its gate and a mock provider."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory = directory
        self.stack = stack
        self._threads = stack.enter_context(ThreadPoolExecutor(8))
        self.model = stack.enter_context(Model())
        self.agent_port, self.port, self._admin_port = free_port(), free_port(), free_port()

    def process(self, name: str, *argv: object) -> Process:
        process = Process(list(map(str, argv)), self.directory / f"{name}.log", cwd=self.directory)
        process.start()
        self.stack.callback(process.kill)
        return process

    def python(self, stack: str, **variables: str) -> list[str]:
        return python_command(stack, self.directory, OPENAI_BASE_URL=self.model.url, OPENAI_API_KEY=KEY, **variables)

    def serve(self, health_path: str, *argv: object) -> None:
        agent = f"http://127.0.0.1:{self.agent_port}"
        server = self.process("agent", *argv, "--host", "127.0.0.1", "--port", self.agent_port)
        server.start_serving(f"{agent}{health_path}", "the agent", WAIT_TIMEOUT_SECONDS)
        self.process(
            "gate",
            *(sys.executable, "-m", "agentscaler", "gate", f"--agent={agent}", f"--workers={WORKERS}"),
            *(f"--listen=127.0.0.1:{self.port}", f"--admin=127.0.0.1:{self._admin_port}"),
            f"--settings-dir={self.directory}",
        ).start_serving(f"http://127.0.0.1:{self._admin_port}/readyz", "the gate")

    def send(self, path: str, body: object = None, *, stream: bool = False) -> Future[requests.Response]:
        return self._threads.submit(
            requests.request,
            "GET" if body is None else "POST",
            f"http://127.0.0.1:{self.port}{path}",
            json=body,
            headers={"X-API-Key": KEY},
            stream=stream,
            timeout=WAIT_TIMEOUT_SECONDS,
        )

    def wait(self, condition: Callable[[], object], what: str) -> None:
        wait_until(condition, WAIT_TIMEOUT_SECONDS, f"{what} (logs: {self.directory})")

    def wait_for_metric(self, name: str, value: int) -> None:
        self.wait(lambda: f"{name} {value:.1f}" in self._admin("/metrics").splitlines(), f"{name} is {value}")

    def wait_for_files(self, pattern: str, count: int) -> None:
        self.wait(lambda: len(list(self.directory.glob(pattern))) == count, f"{count} files named {pattern}")

    def drain(self) -> None:
        """Check that a drain ends only after the work has been released."""
        self._admin("/drain", "POST")
        drained = self._threads.submit(self._admin, "/drained")
        time.sleep(RUNS_ONLY_DRAIN_SECONDS)
        assert not drained.done(), "the drain ended before the runs"
        self.model.release.set()
        (self.directory / "release").touch()
        assert drained.result() == "drained\n"

    def _admin(self, path: str, method: str = "GET") -> str:
        return requests.request(method, f"http://127.0.0.1:{self._admin_port}{path}", timeout=WAIT_TIMEOUT_SECONDS).text


@pytest.fixture
def pod(tmp_path: Path) -> Iterator[Pod]:
    with ExitStack() as stack:
        yield Pod(tmp_path, stack)


def script(python: list[str], name: str) -> list[str]:
    """Return the command that starts a console script of a stack."""
    return [*python, str(Path(python[-1]).with_name(name))]


def test_hayhooks_runs_are_counted_limited_streamed_and_drained(pod: Pod) -> None:
    def chat(prompt: str) -> Future[requests.Response]:
        body = {"model": "chat", "stream": True, "messages": [{"role": "user", "content": prompt}]}
        return pod.send("/v1/chat/completions", body, stream=True)

    shutil.copytree(APPS / "hayhooks", pod.directory / "pipelines")
    pod.serve("/status", *script(pod.python("hayhooks"), "hayhooks"), "run")
    assert pod.send("/chat/run", {"prompt": REFUSED}).result().status_code == 500
    with pytest.raises(requests.exceptions.ChunkedEncodingError):
        list(chat(REFUSED).result().iter_lines())
    pod.wait_for_metric(ERRORS, 2)

    streams = [chat("hello").result().iter_lines(None) for _ in range(WORKERS)]
    assert all(any(FIRST.encode() in line for line in stream) for stream in streams)
    queued = chat("hello")  # the first request of another kind could pass, because it may be quick
    pod.wait_for_metric("agent_queue_depth", 1)
    assert len(pod.model.calls) == WORKERS
    pod.drain()
    assert all(LAST.encode() in b"".join(stream) for stream in streams)
    assert LAST in queued.result().text
    pod.wait_for_metric(SUCCESSES, WORKERS + 1)


def test_lfx_executes_one_run_at_a_time_and_a_failed_stream_counts_as_an_error(pod: Pod) -> None:
    python = pod.python(
        "langflow",
        LANGFLOW_API_KEY=KEY,
        LANGFLOW_PROVIDER_CREDENTIAL_ALLOWED_HOSTS="http://127.0.0.1",
        LANGFLOW_SSRF_ALLOWED_HOSTS="127.0.0.1",
    )
    pod.serve("/health", *script(python, "lfx"), "serve", APPS / "langflow_flow.py")
    flow = f"/flows/{pod.send('/flows').result().json()[0]['id']}"
    assert pod.send(f"{flow}/run", {"input_value": REFUSED}).result().status_code == 500
    pod.wait_for_metric(ERRORS, 1)
    assert '"event": "error"' in pod.send(f"{flow}/stream", {"input_value": REFUSED}).result().text
    pod.wait_for_metric(ERRORS, 2)

    runs = [pod.send(f"{flow}/{route}", {"input_value": "hello"}) for route in ("run", "stream")]
    pod.wait_for_metric("agent_inflight_requests", WORKERS)  # a stream that came last could pass as a quick request
    runs.append(pod.send(f"{flow}/run", {"input_value": "hello"}))
    pod.wait_for_metric("agent_queue_depth", len(runs) - WORKERS)
    pod.wait(lambda: pod.model.calls, "a model call")
    pod.drain()
    assert all(LAST in run.result().text for run in runs)
    assert pod.model.held == 1


def test_pipecat_calls_are_limited_and_drained(pod: Pod) -> None:
    python = pod.python("pipecat")
    pod.serve("/status", *python, APPS / "pipecat_bot.py")
    advertised = pod.send("/start", {"transport": "websocket"}).result().json()["wsUrl"]
    assert advertised.endswith(f":{pod.agent_port}/ws-client"), "the runner names its own port, not the gate's"

    def call(name: int) -> None:
        pod.process(f"caller-{name}", *python, APPS / "pipecat_caller.py", f"ws://127.0.0.1:{pod.port}/ws-client", name)

    for name in range(WORKERS):
        call(name)
    pod.wait_for_files("started-*", WORKERS)
    call(WORKERS)
    pod.wait_for_metric("agent_queue_depth", 1)
    pod.wait_for_metric("agent_inflight_requests", WORKERS)
    pod.drain()
    pod.wait_for_files("finished-*", WORKERS + 1)


class LiveKit:
    """An agent server, a mock of LiveKit's server, and a Prometheus that the operator's collector reads."""

    def __init__(self, pod: Pod, *, export_idle: bool) -> None:
        self._pod = pod
        python = pod.python(
            "livekit",
            LIVEKIT_URL=f"ws://127.0.0.1:{pod.port}",
            LIVEKIT_API_KEY=KEY,
            LIVEKIT_API_SECRET="s" * 32,
            METRICS_PORT=str(pod.agent_port),
            EXPORT_IDLE=str(export_idle).lower(),
            PYTHONPATH=str(HERE),
        )
        pod.process("dispatcher", *python, APPS / "livekit_dispatcher.py", pod.port)
        self.worker = pod.process("worker", *python, APPS / "livekit_worker.py", "start")
        pod.stack.callback(self.worker.stop)  # lets the worker end its job processes
        pod.stack.callback((pod.directory / "release").touch)
        target = (f"127.0.0.1:{pod.agent_port}", {"namespace": "agents", "pod": "voice-5d4f8b7c9d-x2x4z"})
        self._prometheus = pod.stack.enter_context(Prometheus(scrape_interval_seconds=1, static_targets=[target]))
        pod.wait(lambda: self._prometheus.query("lk_agents_worker_load"), "a scrape of the worker")

    def in_flight(self) -> Signal:
        asked = request("voice", overrides=(Override("in_flight", gauge("lk_agents_active_job_count")),))
        signals = collector(self._prometheus.url, scrape_interval_seconds=1)
        return asyncio.run(signals.collect([asked], time.time()))[asked.uid].signal(SignalName.IN_FLIGHT)

    def wait_for_jobs(self, count: int) -> None:
        self._pod.wait(lambda: (got := self.in_flight()).health is Health.FRESH and got.value == count, f"{count} jobs")

    def start_job(self, number: int) -> None:
        (self._pod.directory / f"submit-{number}").touch()
        self._pod.wait_for_files(f"started-{number}", 1)


def test_the_gauge_of_livekit_appears_with_the_first_job_and_follows_the_jobs(pod: Pod) -> None:
    livekit = LiveKit(pod, export_idle=False)
    assert livekit.in_flight().health is Health.EMPTY
    for jobs in (1, 2):
        livekit.start_job(jobs)
        livekit.wait_for_jobs(jobs)
    (pod.directory / "release").touch()
    livekit.wait_for_jobs(0)


def test_livekit_can_export_zero_jobs_and_finishes_its_job_on_sigterm(pod: Pod) -> None:
    livekit = LiveKit(pod, export_idle=True)
    livekit.wait_for_jobs(0)
    livekit.start_job(1)
    livekit.worker.signal(signal.SIGTERM)
    pod.wait(lambda: "draining worker" in livekit.worker.log.read_text(), "the worker drains")
    livekit.wait_for_jobs(1)
    (pod.directory / "release").touch()
    pod.wait(lambda: livekit.worker.returncode == 0, "the worker has exited")
    assert (pod.directory / "finished-1").exists()
