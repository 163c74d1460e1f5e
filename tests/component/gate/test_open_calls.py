"""A real gate counts the calls that its runs keep open."""

from __future__ import annotations

import asyncio

import pytest
from aiohttp import ClientSession
from yarl import URL

from agentscaler_gate.serve import Options, serve
from agentscaler_gate.transport.address import Address
from agentscaler_runtime.open_calls import OpenCalls
from harness.process import WAIT_TIMEOUT_SECONDS, free_port
from tests.support.gate.egress import Provider
from tests.support.gate.peers_stage import eventually
from tests.support.gate.stage import Server, until

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]


@pytest.mark.parametrize("is_remote", [True, False])
async def test_calls_count_unless_the_model_server_is_in_the_pod(tmp_path, monkeypatch, is_remote) -> None:
    async def post(url: str) -> None:
        async with session.post(url, json={}) as response:
            assert response.status == 200

    if is_remote:
        monkeypatch.setattr("agentscaler_gate.serve.is_in_pod", lambda _: False)
    samples, sample = [], OpenCalls.sample
    monkeypatch.setattr("agentscaler_runtime.open_calls.WARM_UP_SECONDS", 0.0)
    monkeypatch.setattr(OpenCalls, "sample", lambda *args, **named: samples.append(sample(*args, **named)))
    agent, provider, port = Server(), Provider(), free_port()
    listen, admin, egress = (Address("127.0.0.1", free_port()) for _ in range(3))
    provider.answers = [provider.waits]
    await agent.start(port)
    await provider.start()
    providers = {"own": URL(f"http://127.0.0.1:{provider.port}")}
    options = Options(
        URL(f"http://127.0.0.1:{port}"), listen, admin, tmp_path, egress_listen=egress, providers=providers
    )
    gate = asyncio.create_task(serve(options))
    try:
        async with ClientSession() as session, asyncio.timeout(WAIT_TIMEOUT_SECONDS), asyncio.TaskGroup() as requests:
            await until(session, f"http://{admin}/readyz", 200)
            requests.create_task(post(f"http://{listen}/waits"))
            await eventually(lambda: agent.running == 1)
            requests.create_task(post(f"http://{egress}/own/v1/chat/completions"))
            await eventually(lambda: provider.running == 1)
            samples.clear()
            await eventually(lambda: len(samples) > 1)
            async with session.get(f"http://{admin}/metrics") as response:
                exported = await response.text()
            agent.go_on.set()
            provider.go_on.set()
    finally:
        agent.go_on.set()
        gate.cancel()
        await asyncio.wait([gate])
        await asyncio.gather(agent.stop(), provider.stop())
    assert ('agent_open_call_seconds_total{concurrency="1"}' in exported) == is_remote
