"""Real gate processes in front of agents that run inside the benchmark and record every start of a run."""

from __future__ import annotations

import asyncio
import json
import sys
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from aiohttp import ClientError, ClientSession, ClientTimeout, TCPConnector, web

from harness.process import Process, free_port

ROOT = Path(__file__).parents[2]
_START_SECONDS = 300.0
_STARTS_AT_ONCE = 5
_AGENT_HOST = "127.0.0.2"
"""For an agent on 127.0.0.1, a gate reads the kernel's connection table every second. In a pod, that table is small.
Here it holds the connections of all gates, and reading it would dominate the measurement."""


Handler = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]


async def listen(handler: Handler, host: str, port: int) -> web.ServerRunner:
    """Start a server that stops a handler if its client disconnects."""
    runner = web.ServerRunner(web.Server(handler, handler_cancellation=True, access_log=None), shutdown_timeout=0.01)
    await runner.setup()
    await web.TCPSite(runner, host, port, reuse_address=True).start()
    return runner


def gate_process(directory: Path, agent: str, port: int, admin: int, *options: str) -> Process:
    """Return a gate that has not been started."""
    argv = [sys.executable, "-m", "agentscaler", "gate", f"--agent={agent}"]
    argv += [f"--listen=127.0.0.1:{port}", f"--admin=127.0.0.1:{admin}", f"--settings-dir={directory}/{port}", *options]
    (directory / str(port)).mkdir(exist_ok=True)
    return Process(argv, directory / f"gate-{port}.log", cwd=ROOT)


@dataclass(frozen=True, slots=True)
class Start:
    """The arrival of a run at an agent."""

    pod: int
    at: float


class Pods:
    """The pods of one service. An agent takes the name and the duration of a run from its JSON body."""

    def __init__(self, directory: Path, count: int, workers: int, *, shared: bool) -> None:
        self.shared = shared
        self._directory = directory
        self.ports = [free_port() for _ in range(count)]
        self.starts: defaultdict[int, list[Start]] = defaultdict(list)
        self._admins = [free_port() for _ in range(count)]
        self._agents = [free_port() for _ in range(count)]
        options = [f"--workers={workers}"]
        if shared:
            options.append("--peers=" + ",".join(f"127.0.0.1:{each}" for each in self.ports))
        self.gates = [
            gate_process(directory, f"http://{_AGENT_HOST}:{agent}", port, admin, *options)
            for agent, port, admin in zip(self._agents, self.ports, self._admins, strict=True)
        ]

    def forbid_extra_runs(self) -> None:
        """Keep the gates within their workers, even if no run ends."""
        tuning = json.dumps({"generation": 1, "workers": {"maxExtraRuns": 0}})
        for port in self.ports:
            (self._directory / str(port) / "tuning.json").write_text(tuning)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Start all pods, and wait until they are ready."""
        async with AsyncExitStack() as stack:
            for pod, port in enumerate(self._agents):
                runner = web.ServerRunner(web.Server(partial(self._run, pod), handler_cancellation=True))
                await runner.setup()
                stack.push_async_callback(runner.cleanup)
                await web.TCPSite(runner, _AGENT_HOST, port).start()
            for pod, gate in enumerate(self.gates):
                if pod >= _STARTS_AT_ONCE:
                    await self.wait_ready(pod - _STARTS_AT_ONCE)
                gate.start()
                stack.callback(gate.kill)
            for pod in range(len(self.gates)):
                await self.wait_ready(pod, peers=len(self.gates) - 1)
            yield

    async def wait_ready(self, pod: int, peers: int = 0) -> None:
        """Wait until a pod is ready and, if it shares its queue, has this many peers."""
        async with asyncio.timeout(_START_SECONDS):
            while True:
                with suppress(ClientError):
                    if await self._get(pod, "/readyz") == "ok\n" and (
                        not self.shared or await self.metric(pod, 'agent_peers{state="ready"}') >= peers
                    ):
                        return
                await asyncio.sleep(0.2)

    async def metric(self, pod: int, prefix: str) -> float:
        """Return the sum of a pod's series that begin with a prefix."""
        lines = (await self._get(pod, "/metrics")).splitlines()
        return sum(float(each.rpartition(" ")[2]) for each in lines if each.startswith(prefix))

    async def _get(self, pod: int, path: str) -> str:
        async with client() as session, session.get(f"http://127.0.0.1:{self._admins[pod]}{path}") as response:
            return await response.text()

    async def _run(self, pod: int, request: web.BaseRequest) -> web.Response:
        run = await request.json()
        self.starts[run["name"]].append(Start(pod, time.monotonic()))
        await asyncio.sleep(run["seconds"])
        return web.Response(text="done")


def client(timeout: ClientTimeout | None = None) -> ClientSession:
    """Return a client that opens one connection for each request, so that the benchmark alone chooses the pod."""
    return ClientSession(connector=TCPConnector(limit=0, force_close=True), timeout=timeout)


async def send(session: ClientSession, port: int, name: int, seconds: float) -> bool:
    """Send one run, without retries. Return whether it succeeded."""
    try:
        async with session.post(f"http://127.0.0.1:{port}/run", json={"name": name, "seconds": seconds}) as response:
            return response.status == 200 and await response.text() == "done"
    except (ClientError, OSError):
        return False
