"""Background runs behind a real gate: those of a queue worker, and those that follow a 202."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from aiohttp import ClientConnectorError, ClientSession

from tests.support.gate.egress import EgressGate, Provider, provider  # noqa: F401 - a fixture
from tests.support.gate.stage import Server, eventually, metric, metrics, server, until  # noqa: F401 - a fixture

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]


@asynccontextmanager
async def running(gate: EgressGate) -> AsyncIterator[ClientSession]:
    gate.process.start()
    try:
        async with ClientSession() as session:
            await until(session, f"{gate.admin_url}/readyz", 200)
            yield session
    finally:
        gate.process.stop()


async def post(session: ClientSession, url: str) -> int:
    async with session.post(url, json={}) as response:
        await response.read()
        return response.status


async def test_worker_is_busy_with_its_calls_and_they_outlast_sigterm(tmp_path: Path, provider: Provider) -> None:  # noqa: F811
    gate = EgressGate(tmp_path, provider.port, "--no-inbound")
    provider.answers = [provider.waits] * 3
    async with running(gate) as session:
        with pytest.raises(ClientConnectorError):
            await session.get(gate.url)
        calls = [asyncio.create_task(post(session, f"{gate.egress_url}/openai/v1/chat")) for _ in range(3)]
        await eventually(lambda: provider.running == 3, "the calls")
        found = await metrics(session, gate)
        assert [found[f"agent_{each}"] for each in ("background_runs", "background_work")] == [3, 3]
        gate.process.signal(signal.SIGTERM)
        await eventually(lambda: "Draining" in gate.process.tail(), "the drain")
        provider.go_on.set()
        assert await asyncio.gather(*calls) == [200] * 3


async def test_call_becomes_a_background_run_when_its_request_has_responded(
    tmp_path: Path,
    provider: Provider,  # noqa: F811
    server: Server,  # noqa: F811
) -> None:
    gate = EgressGate(tmp_path, provider.port)
    provider.answers = [provider.waits] * 2
    await server.start(gate.agent_port)
    async with running(gate) as session:
        run = asyncio.create_task(post(session, f"{gate.url}/waits"))
        await eventually(lambda: server.running == 1, "the run")
        calls = [asyncio.create_task(post(session, f"{gate.egress_url}/openai/v1/chat")) for _ in range(2)]
        await eventually(lambda: provider.running == 2, "the calls")
        assert (await metrics(session, gate))["agent_background_runs"] == 0
        server.go_on.set()
        await run
        await metric(session, gate, "agent_background_runs", 2)
        provider.go_on.set()
        await asyncio.gather(*calls)
