"""Records the series of a real gate that has served runs at every concurrency up to its workers."""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, suppress
from pathlib import Path

from aiohttp import ClientError, ClientSession, web

from harness.process import Process, free_port

RUNS = 8
"""The runs of a recording. They start one after the other, and all are in progress at the end."""
STEP_SECONDS = 0.6
"""The time between two starts. A gate samples its open calls four times per second."""
HORIZON_SECONDS = 6
"""Longer than the longest of these runs, so that every run has a speed."""
TIMEOUT_SECONDS = 120.0
"""The limit for a whole recording, which takes about 12 s on an idle machine."""
PROVIDERS = ("openai", "anthropic", "google")
"""The providers that a gate serves by default."""
COMPLETION = {"choices": [], "usage": {"prompt_tokens": 500, "completion_tokens": 120}}
LAUNCHER = """
from agentscaler_runtime import open_calls
open_calls.WARM_UP_SECONDS = 0.0
open_calls.is_in_pod = lambda host: False
from agentscaler.__main__ import main
main()
"""
"""Starts a gate that counts open calls at once, and although its provider is on this machine."""


async def record(python_path: str, directory: Path) -> str:
    """Return the text of a scrape.

    Args:
        python_path: Where the gate's packages are.
        directory: An existing directory for its settings and its log.
    """
    agent, provider, inbound, egress, admin = (f"127.0.0.1:{free_port()}" for _ in range(5))
    settings = {"generation": 1, "measurement": {"horizonSeconds": HORIZON_SECONDS}}
    (directory / "tuning.json").write_text(json.dumps(settings))
    options = [
        *(f"--agent=http://{agent}", f"--listen={inbound}", f"--admin={admin}", f"--egress-listen={egress}"),
        *(f"--peers={inbound}", f"--workers={RUNS}", f"--settings-dir={directory}"),
        *(f"--provider={name}=http://{provider}" for name in PROVIDERS),
    ]
    argv = [sys.executable, "-c", LAUNCHER, "gate", *options]
    gate = Process(argv, directory / "gate.log", env={"PYTHONPATH": python_path})
    all_started = asyncio.Event()

    async with (
        asyncio.timeout(TIMEOUT_SECONDS),
        ClientSession(raise_for_status=True) as http,
        AsyncExitStack() as stack,
    ):

        async def post(url: str) -> None:
            async with http.post(url, json={"model": "model"}) as response:
                await response.read()

        async def run(request: web.BaseRequest) -> web.Response:
            if request.method == "POST":
                await post(f"http://{egress}/openai/v1/chat/completions")
            return web.Response(text="done")

        async def complete(_: web.BaseRequest) -> web.Response:
            await all_started.wait()
            return web.json_response(COMPLETION)

        await _listen(stack, run, agent)
        await _listen(stack, complete, provider)
        gate.start()
        stack.callback(gate.kill)
        await _scrape_until(http, gate, admin, lambda _: True)
        await asyncio.sleep(STEP_SECONDS)
        async with asyncio.TaskGroup() as runs:
            for _ in range(RUNS):
                runs.create_task(post(f"http://{inbound}/run"))
                await asyncio.sleep(STEP_SECONDS)
            all_started.set()
        return await _scrape_until(http, gate, admin, lambda text: _counted_runs(text) == RUNS)


async def _listen(
    stack: AsyncExitStack, handler: Callable[[web.BaseRequest], Awaitable[web.Response]], address: str
) -> None:
    runner = web.ServerRunner(web.Server(handler, access_log=None), shutdown_timeout=0.01)
    await runner.setup()
    stack.push_async_callback(runner.cleanup)
    host, _, port = address.partition(":")
    await web.TCPSite(runner, host, int(port)).start()


async def _scrape_until(http: ClientSession, gate: Process, admin: str, holds: Callable[[str], bool]) -> str:
    """Return the first scrape of a ready gate that meets a condition."""
    while True:
        gate.check()
        with suppress(ClientError):
            async with http.get(f"http://{admin}/readyz"), http.get(f"http://{admin}/metrics") as response:
                text = await response.text()
            if holds(text):
                return text
        await asyncio.sleep(STEP_SECONDS)


def _counted_runs(text: str) -> float:
    lines = (line for line in text.splitlines() if line.startswith("agent_cohort_runs_total"))
    return sum(float(line.rpartition(" ")[2]) for line in lines)
