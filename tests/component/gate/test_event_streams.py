"""A real gate counts an event stream over GET as load, and neither queues nor limits it."""

# ruff: noqa: F811 - test parameters have the names of the imported fixtures
from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest
from aiohttp import ClientSession, web

from tests.support.gate.peers_stage import MCP, PeerGates, stage  # noqa: F401 - fixtures
from tests.support.gate.stage import (  # noqa: F401 - fixtures
    ONE_WORKER,
    Gate,
    Server,
    gate,
    http_client,
    metric,
    metrics,
    until,
)

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

LOAD = "agent_inflight_requests"
SUCCEEDED = 'agent_requests_total{status="success"}'
FAILED = 'agent_requests_total{status="error"}'


async def stream_tokens(request: web.Request, end: asyncio.Event) -> web.StreamResponse:
    response = web.StreamResponse(headers={"Content-Type": "text/event-stream", "Content-Encoding": "none"})
    await response.prepare(request)
    while not end.is_set():
        await response.write(b"data: hi\n\n")
        await asyncio.sleep(0.05)
    if "breaks" in request.query:
        assert request.transport is not None
        request.transport.abort()
    return response


class StreamingAgent(Server):
    async def tokens(self, request: web.Request) -> web.StreamResponse:
        return await stream_tokens(request, self.go_on)


@pytest.fixture
async def server() -> AsyncIterator[Server]:
    one = StreamingAgent()
    yield one
    one.go_on.set()
    await one.stop()


@pytest.mark.parametrize("gate", [ONE_WORKER], indirect=True)
async def test_active_streams_are_runs_that_leave_the_workers_free(
    gate: Gate, server: Server, http_client: ClientSession
) -> None:
    streams = asyncio.gather(*(until(http_client, f"{gate.url}/tokens", 200) for _ in range(3)))
    await metric(http_client, gate, LOAD, 3)
    async with http_client.post(f"{gate.url}/plain") as response:
        assert response.headers["X-Queue-Wait-Seconds"] == "0.000"
    server.go_on.set()
    await streams
    await metric(http_client, gate, SUCCEEDED, 3 + 1)
    values = await metrics(http_client, gate)
    assert values[LOAD] == 0
    assert values['agent_request_duration_seconds_bucket{le="1.0",status="success"}'] <= 1


@pytest.mark.parametrize("gate", [("--workers=1", "--run-method=GET", "--run-path=/tokens")], indirect=True)
async def test_selected_streams_are_queued_and_counted_once(
    gate: Gate, server: Server, http_client: ClientSession
) -> None:
    streams = asyncio.gather(*(until(http_client, f"{gate.url}/tokens", 200) for _ in range(3)))
    await metric(http_client, gate, "agent_queue_depth", 2)
    assert (await metrics(http_client, gate))[LOAD] == 1
    server.go_on.set()
    await streams
    await metric(http_client, gate, SUCCEEDED, 3)


async def test_a_broken_stream_and_a_server_error_are_failed_runs(
    gate: Gate, server: Server, http_client: ClientSession
) -> None:
    async with http_client.get(f"{gate.url}/tokens?breaks"):
        await metric(http_client, gate, LOAD, 1)
        server.go_on.set()
        await metric(http_client, gate, FAILED, 1)
    (await http_client.get(f"{gate.url}/fails", headers={"Accept": "text/event-stream"})).release()
    await metric(http_client, gate, FAILED, 2)


async def test_a_client_that_leaves_ends_the_run(gate: Gate, http_client: ClientSession) -> None:
    async with http_client.get(f"{gate.url}/tokens"):
        await metric(http_client, gate, LOAD, 1)
    await metric(http_client, gate, SUCCEEDED, 1)
    assert (await metrics(http_client, gate))[LOAD] == 0


async def test_a_stream_that_a_peer_relays_counts_only_in_the_pod_of_its_agent(stage: PeerGates) -> None:
    relaying, owner = await stage.group("ab")
    owner.agent.tokens = lambda request: stream_tokens(request, owner.agent.release)
    session = (await owner.request("/mcp")).headers[MCP]
    async with stage.client.get(f"{relaying.url}/tokens", headers={MCP: session}) as response:
        await owner.reaches(SUCCEEDED, 1)  # the request that has opened the session
        await owner.reaches(LOAD, 1)
        assert await relaying.value(LOAD) == 0
        owner.agent.release.set()
        await response.read()
    await owner.reaches(SUCCEEDED, 2)
    assert await relaying.value(SUCCEEDED) == 0
