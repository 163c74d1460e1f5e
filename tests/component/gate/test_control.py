"""Control traffic passes the gate while all workers are busy."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator

import pytest
from aiohttp import ClientSession

from agentscaler_gate.protocols.socket_activity import IDLE_SECONDS
from harness.process import WAIT_TIMEOUT_SECONDS
from tests.support.gate.peers_stage import eventually
from tests.support.gate.stage import ONE_WORKER, Gate, Server, gate, http_client, metric, metrics, server

__all__ = ["gate", "http_client", "server"]  # fixtures
pytestmark = [
    pytest.mark.parametrize("gate", [ONE_WORKER], indirect=True, ids=["one_worker"]),
    pytest.mark.clock("virtual"),
    pytest.mark.sends_requests,
]
HEADERS = {"Content-Type": "application/json", "Mcp-Session-Id": "1"}


async def test_control_traffic_passes_unchanged_and_work_waits(
    gate: Gate, server: Server, http_client: ClientSession
) -> None:
    async def echo(message: object, path: str = "/back", *, expect: bool = False) -> bool:
        body = json.dumps(message).encode()

        async def chunks() -> AsyncIterator[bytes]:
            yield body[:4]
            await asyncio.sleep(0.05)
            yield body[4:]

        async with http_client.post(f"{gate.url}{path}", data=chunks(), headers=HEADERS, expect100=expect) as response:
            return (await response.read()).endswith(body)

    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        large = "x" * 200_000
        call = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": large}
        server.back = server.waits  # one call uses the worker, so its kind is not quick
        busy = asyncio.create_task(http_client.post(f"{gate.url}/back", json=call))
        await eventually(lambda: server.running == 1)
        del server.back
        runs = []
        for each in (call, {"prompt": large}):  # in this order, the call has no run of another kind to pass
            runs.append(asyncio.create_task(echo(each)))
            await metric(http_client, gate, "agent_queue_depth", len(runs))
        assert await echo({"jsonrpc": "2.0", "id": 2, "method": "GetTask"}, expect=True)
        assert await echo({"result": large, "jsonrpc": "2.0", "id": 0})
        assert await echo({}, "/tasks/t:cancel")
        assert (await metrics(http_client, gate))["agent_queue_wait_seconds_count"] == 1
        server.go_on.set()
        (await busy).release()
        assert await asyncio.gather(*runs) == [True, True]
    await metric(http_client, gate, 'agent_requests_total{status="success"}', 3)


async def test_a_websocket_uses_a_worker_only_while_it_is_active(
    gate: Gate, server: Server, http_client: ClientSession
) -> None:
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), http_client.ws_connect(f"{gate.url}/chat") as socket:
        async with http_client.post(f"{gate.url}/plain") as response:
            assert response.status == 200
        await asyncio.sleep(IDLE_SECONDS)
        await socket.ping()
        await socket.send_str("2")  # a heartbeat of Socket.IO
        assert await socket.receive_str() == "2"
        assert (await metrics(http_client, gate))["agent_queue_wait_seconds_count"] == 2
        busy = asyncio.create_task(http_client.post(f"{gate.url}/waits"))
        await metric(http_client, gate, "agent_inflight_requests", 1)
        await socket.send_str("x" * 100)  # it counts as a run, but does not wait for the busy worker
        assert await socket.receive_str() == "x" * 100
        await metric(http_client, gate, "agent_inflight_requests", 2)
        server.go_on.set()
        (await busy).release()
    await metric(http_client, gate, 'agent_requests_total{status="success"}', 4)
    await metric(http_client, gate, "agent_inflight_requests", 0)
