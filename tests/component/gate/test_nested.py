"""A real gate, with the kernel's socket table, tells a deadlock of nested runs from a pod that is merely full."""

from __future__ import annotations

import asyncio
import os
import sys
import time
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
from aiohttp import ClientSession, TCPConnector, web
from yarl import URL

from agentscaler_gate.inbound.nested import NestedRuns
from agentscaler_gate.inbound.runner import Runner
from agentscaler_gate.serve import Options, serve
from agentscaler_gate.transport.address import Address
from harness.process import WAIT_TIMEOUT_SECONDS, Process, free_port
from tests.support.gate.peers_stage import eventually
from tests.support.gate.stage import Gate, Server, metric, metrics, until

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

AGENT = """
import sys, threading, time, urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(2)
        role = roles.pop(0)  # all requests look alike
        if role == "long":
            threading.Event().wait()
        elif role == "parent":
            both.wait()
            time.sleep(3)
            urllib.request.urlopen(sys.argv[2] + "/run", b"{}").read()
        else:
            time.sleep(3)
        self.send_response(200)
        self.end_headers()

both, roles = threading.Barrier(2), sys.argv[3:]
ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
"""


async def start(stack: AsyncExitStack, session: ClientSession, directory: Path, *roles: str) -> Gate:
    gate = Gate(directory, "--workers=2")
    argv = [sys.executable, "-c", AGENT, str(gate.agent_port), gate.url, *roles]
    for process in (Process(argv, directory / "agent.log", env={**os.environ, "no_proxy": "*"}), gate.process):
        process.start()
        stack.callback(process.kill)
    await until(session, f"{gate.admin_url}/readyz", 200)
    return gate


@pytest.mark.clock("real")
async def test_parents_that_use_all_workers_finish_and_long_runs_keep_the_limit(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    async def post(url: str) -> int:
        async with session.post(
            url, data=b"{}", headers={"Content-Type": "application/x-www-form-urlencoded"}
        ) as response:
            return response.status

    async with AsyncExitStack() as stack:
        session = await stack.enter_async_context(ClientSession(connector=TCPConnector(limit=0)))
        full = await start(stack, session, tmp_path_factory.mktemp("full"), *["long"] * 4)
        nested = await start(stack, session, tmp_path_factory.mktemp("nested"), "parent", "parent", "child", "child")
        for _ in range(4):
            stack.callback(asyncio.create_task(post(f"{full.url}/run")).cancel)
        await metric(session, full, "agent_queue_depth", 2)
        await asyncio.sleep(2)  # so that this pod has been full for longer when the other one acts
        async with asyncio.timeout(40 + WAIT_TIMEOUT_SECONDS):
            assert await asyncio.gather(*(post(f"{nested.url}/run") for _ in range(2))) == [200, 200]
        assert (await metrics(session, nested))["agent_extra_runs_total"] >= 1
        found = await metrics(session, full)
        assert (found["agent_extra_runs_total"], found["agent_inflight_requests"]) == (0, 2)


class Limited(Server):
    """An agent that may have done some work before it passes on a provider's rate limit."""

    async def waits(self, request: web.Request) -> web.StreamResponse:
        if len(self.seen) == 1:
            return await super().waits(request)
        await request.read()
        return web.Response(status=429)


async def test_an_extra_run_that_the_agent_refuses_is_not_sent_again(tmp_path, monkeypatch) -> None:
    limiters, skipped_seconds = [], 0.0

    def nested_runs(runtime, _) -> NestedRuns:
        limiters.append(runtime.limiter)
        return NestedRuns(runtime, lambda: asyncio.sleep(0), lambda: time.monotonic() + skipped_seconds)

    async def post() -> int:
        async with session.post(f"http://{listen}/waits") as response:
            return response.status

    monkeypatch.setattr("agentscaler_gate.serve.NestedRuns", nested_runs)
    monkeypatch.setattr("agentscaler_gate.inbound.nested.TICK_SECONDS", 0.02)
    agent, port = Limited(), free_port()
    listen, admin = Address("127.0.0.1", free_port()), Address("127.0.0.1", free_port())
    await agent.start(port)
    gate = asyncio.create_task(serve(Options(URL(f"http://127.0.0.1:{port}"), listen, admin, tmp_path, workers=1)))
    try:
        async with ClientSession() as session, asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            await until(session, f"http://{admin}/readyz", 200)
            first = asyncio.create_task(post())
            await eventually(lambda: agent.running == 1)
            second = asyncio.create_task(post())
            await eventually(lambda: limiters[0].waiting == 1)
            skipped_seconds = 600.0
            await eventually(lambda: len(agent.seen) == 2 and limiters[0].running == 1)
            agent.go_on.set()
            assert (await first, await second, len(agent.seen)) == (200, 429, 2)
    finally:
        agent.go_on.set()
        gate.cancel()
        await asyncio.wait([gate])
        await agent.stop()


async def test_the_timeout_of_an_extra_run_includes_its_wait_for_the_run_ahead(tmp_path, monkeypatch) -> None:
    limiters, skipped_seconds, timeouts, transfer = [], 0.0, [], Runner._transfer_with_timeout

    def nested_runs(runtime, _) -> NestedRuns:
        limiters.append(runtime.limiter)
        return NestedRuns(runtime, lambda: asyncio.sleep(0), lambda: time.monotonic() + skipped_seconds)

    async def post() -> int:
        async with session.post(f"http://{listen}/waits") as response:
            return response.status

    monkeypatch.setattr("agentscaler_gate.serve.NestedRuns", nested_runs)
    monkeypatch.setattr("agentscaler_gate.inbound.nested.TICK_SECONDS", 0.02)
    monkeypatch.setattr(Runner, "_transfer_with_timeout", lambda *args: timeouts.append(args[-1]) or transfer(*args))
    agent, port = Server(), free_port()
    listen, admin = Address("127.0.0.1", free_port()), Address("127.0.0.1", free_port())
    await agent.start(port)
    options = Options(URL(f"http://127.0.0.1:{port}"), listen, admin, tmp_path, workers=1, run_timeout_seconds=900)
    gate = asyncio.create_task(serve(options))
    try:
        async with ClientSession() as session, asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            await until(session, f"http://{admin}/readyz", 200)
            first = asyncio.create_task(post())
            await eventually(lambda: agent.running == 1)
            second = asyncio.create_task(post())
            await eventually(lambda: limiters[0].waiting == 1)
            skipped_seconds = 600.0
            await eventually(lambda: agent.running == 2)
            agent.go_on.set()
            assert (await first, await second, timeouts) == (200, 200, [900, 1800])
    finally:
        agent.go_on.set()
        gate.cancel()
        await asyncio.wait([gate])
        await agent.stop()
