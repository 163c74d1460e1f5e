"""A gate that has a queue closes client connections, so that keep-alive clients spread over the pods."""

# ruff: noqa: F811 - test parameters have the names of the imported fixtures
from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from pathlib import Path

import pytest
from aiohttp import ClientSession, web

from harness.process import WAIT_TIMEOUT_SECONDS
from tests.support.gate.stage import ONE_WORKER, Gate, Server, gate, http_client, metric, server, until  # noqa: F401 - fixtures

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

one_worker = pytest.mark.parametrize(
    "gate", [(*ONE_WORKER, "--run-path=/chat", "--queue-size=1")], indirect=True, ids=["one_worker"]
)


async def connection_header(session: ClientSession, url: str, method: str = "POST") -> tuple[int, str | None]:
    async with session.request(method, url) as response:
        await response.read()
        return response.status, response.headers.get("Connection")


@one_worker
async def test_connections_are_closed_only_while_there_is_a_queue(
    gate: Gate, server: Server, http_client: ClientSession
) -> None:
    runs = [asyncio.create_task(connection_header(http_client, f"{gate.url}/waits")) for _ in range(2)]
    await metric(http_client, gate, "agent_queue_depth", 1)
    assert await connection_header(http_client, f"{gate.url}/plain") == (503, "close")
    assert await connection_header(http_client, f"{gate.url}/plain", "GET") == (200, None)  # not a run
    server.go_on.set()
    # The first run responds while the second is queued. The second responds to an empty queue, but it has waited.
    assert await asyncio.gather(*runs) == [(200, "close")] * 2
    assert await connection_header(http_client, f"{gate.url}/plain") == (200, None)


@one_worker
async def test_a_queue_that_forms_during_a_stream_does_not_close_it_unannounced(
    gate: Gate, server: Server, http_client: ClientSession
) -> None:
    reader, writer = await asyncio.open_connection("127.0.0.1", gate.listen_port)
    with closing(writer):
        async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
            writer.write(b"POST /events HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n")
            assert b"close" not in await reader.readuntil(b"\r\n\r\n")
            queued = asyncio.create_task(connection_header(http_client, f"{gate.url}/pieces"))
            await metric(http_client, gate, "agent_queue_depth", 1)
            for number in range(3):
                await reader.readuntil(f"data: {number}\n\n".encode())
                server.go_on.set()
            await reader.readuntil(b"0\r\n\r\n")
            assert await queued == (200, "close")
            writer.write(b"POST /plain HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1")
            await reader.readuntil(b"POST 1")


@one_worker
async def test_a_websocket_that_waited_is_upgraded_and_stays_open(
    gate: Gate, server: Server, http_client: ClientSession
) -> None:
    async def chat() -> str:
        async with http_client.ws_connect(f"{gate.url}/chat") as socket:
            await socket.send_str("hello")
            return await socket.receive_str(timeout=WAIT_TIMEOUT_SECONDS)

    run = asyncio.create_task(connection_header(http_client, f"{gate.url}/waits"))
    await metric(http_client, gate, "agent_inflight_requests", 1)
    reply = asyncio.create_task(chat())
    await metric(http_client, gate, "agent_queue_depth", 1)
    server.go_on.set()
    assert (await run, await reply) == ((200, "close"), "olleh")


class TimedAgent(Server):
    """An agent whose runs take about 50 ms."""

    async def whole(self, _: web.Request) -> web.StreamResponse:
        await asyncio.sleep(random.uniform(0.03, 0.07))
        return web.Response(text="done")

    async def stream(self, request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        await asyncio.sleep(random.uniform(0.03, 0.07))
        await response.write(b"done")
        return response


@asynccontextmanager
async def service(backends: list[int]) -> AsyncIterator[str]:
    """Forward each TCP connection to a random one of the ports in `backends`, as kube-proxy does. Yield the URL."""
    choose = random.Random(0).choice

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(ConnectionError):
            while data := await reader.read(65_536):
                writer.write(data)

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        backend_reader, backend_writer = await asyncio.open_connection("127.0.0.1", choose(backends))
        await asyncio.gather(copy(reader, backend_writer), copy(backend_reader, writer))

    def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connections.create_task(forward(reader, writer))

    async with asyncio.TaskGroup() as connections, await asyncio.start_server(accept, "127.0.0.1") as listener:
        yield f"http://127.0.0.1:{listener.sockets[0].getsockname()[1]}"


@pytest.mark.parametrize("path", ["whole", "stream"])
@pytest.mark.full
async def test_a_default_aiohttp_pool_reaches_new_pods_after_a_scale_out(tmp_path: Path, path: str) -> None:
    """Ten clients in a closed loop start on one pod with four workers. Then two more pods become ready."""
    async with AsyncExitStack() as stack:
        agents, gates = [TimedAgent() for _ in range(3)], []
        for number, agent in enumerate(agents):
            directory = tmp_path / str(number)
            directory.mkdir()
            gates.append(each := Gate(directory, "--workers=4"))
            await agent.start(each.agent_port)
            stack.push_async_callback(agent.stop)
            each.process.start()
            stack.callback(each.process.stop)
        async with ClientSession() as probe:
            for each in gates:
                await until(probe, f"{each.admin_url}/readyz", 200)
        backends = [gates[0].listen_port]
        url = await stack.enter_async_context(service(backends))
        session = await stack.enter_async_context(ClientSession())

        async def run() -> float:
            async with session.post(f"{url}/{path}") as response:
                assert (response.status, await response.text()) == (200, "done")
                return float(response.headers["X-Queue-Wait-Seconds"])

        async def client(runs: int) -> list[float]:
            return [await run() for _ in range(runs)]

        async def queued_share(runs_per_client: int) -> float:
            results = await asyncio.gather(*(client(runs_per_client) for _ in range(10)))
            waits = [wait for result in results for wait in result]
            return sum(wait > 0 for wait in waits) / len(waits)

        assert await queued_share(5) > 0.5
        backends += [each.listen_port for each in gates[1:]]
        await queued_share(30)
        for agent in agents:
            agent.seen.clear()
        assert await queued_share(20) < 0.1
        assert all(len(agent.seen) >= 20 for agent in agents)
