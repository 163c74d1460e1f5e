"""A real gate in front of a fake agent. On the real clock it is a process, and on a virtual clock a task."""

from __future__ import annotations

import asyncio
import gzip
import sys
import time
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
from aiohttp import (
    ClientError,
    ClientSession,
    TCPConnector,
    WSMsgType,
    web,
)

from harness.process import WAIT_TIMEOUT_SECONDS, free_port
from tests.event_loop import is_clock_virtual
from tests.support import ROOT
from tests.support.forked import ForkedProcess
from tests.support.gate.in_process import GateTask


def always_runs(*names: str) -> tuple[str, ...]:
    """Return the flags with which handlers that respond at once stand in for runs, instead of passing them."""
    return tuple(f"--run-path=/{each}" for each in ("*", *names))


ONE_WORKER = ("--workers=1", *always_runs("plain", "upload", "back", "events", "pieces"))


class Server:
    """A fake agent that records its requests. The path selects the handler."""

    def __init__(self) -> None:
        self.seen: list[web.Request] = []
        self.running = self.most = self.gone = 0
        self.go_on = asyncio.Event()
        self.received = 0
        self.hosts = ["127.0.0.1"]
        app = web.Application(client_max_size=1 << 40)
        app.router.add_route("*", "/{path:.*}", self.handle)
        self._runner = web.AppRunner(app, handler_cancellation=True, auto_decompress=False)

    async def start(self, port: int) -> None:
        await self._runner.setup()
        for host in self.hosts:
            await web.TCPSite(self._runner, host, port, reuse_address=True).start()

    async def stop(self) -> None:
        await self._runner.cleanup()

    async def handle(self, request: web.Request) -> web.StreamResponse:
        self.seen.append(request)
        self.running += 1
        self.most = max(self.most, self.running)
        try:
            return await getattr(self, request.path.strip("/").replace("/", "_") or "plain", self.plain)(request)
        except asyncio.CancelledError:
            self.gone += 1
            raise
        finally:
            self.running -= 1

    async def plain(self, request: web.Request) -> web.StreamResponse:
        return web.Response(text=f"{request.method} {await request.text()}")

    async def waits(self, request: web.Request) -> web.StreamResponse:
        await self.go_on.wait()
        await request.read()
        return web.Response(text="done")

    async def headers(self, _: web.Request) -> web.StreamResponse:
        response = web.Response(status=201, reason="Made So", body=gzip.compress(b"packed", mtime=0))
        response.headers.update({"Content-Encoding": "gzip", "Content-Type": "text/x-odd"})
        response.headers.add("Set-Cookie", "a=1")
        response.headers.add("Set-Cookie", "b=2")
        return response

    async def events(self, request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await response.prepare(request)
        for number in range(3):
            await response.write(f"data: {number}\n\n".encode())
            await self.go_on.wait()
            self.go_on.clear()
        await response.write_eof()
        return response

    async def pieces(self, request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        for piece in (b"one", b" two"):
            await response.write(piece)
        return response

    async def upload(self, request: web.Request) -> web.StreamResponse:
        async for piece in request.content.iter_any():
            self.received += len(piece)
        return web.Response(text=str(self.received))

    async def cut(self, request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b"half of")
        await asyncio.sleep(0.1)
        assert request.transport is not None
        request.transport.abort()
        return response

    async def drops(self, request: web.Request) -> web.StreamResponse:
        assert request.transport is not None
        request.transport.abort()
        return web.Response()

    async def back(self, request: web.Request) -> web.StreamResponse:
        return web.Response(body=await request.read())

    async def flood(self, request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        while True:
            await response.write(bytes(20_000))
            await asyncio.sleep(0)

    async def fails(self, _: web.Request) -> web.StreamResponse:
        return web.Response(status=500, text="broken")

    async def chat(self, request: web.Request) -> web.StreamResponse:
        socket = web.WebSocketResponse(compress=True)
        await socket.prepare(request)
        async for message in socket:
            if message.type is WSMsgType.TEXT:
                await socket.send_str(message.data[::-1])
        return socket

    async def no_chat(self, _: web.Request) -> web.StreamResponse:
        return web.Response(status=403, text="not for you")


class Gate:
    """A gate in front of the fake agent."""

    launcher = ForkedProcess

    def __init__(self, directory: Path, *more: str) -> None:
        self.directory = directory
        self.agent_port, self.listen_port, self.admin = free_port(), free_port(), free_port()
        argv = [sys.executable, "-m", "agentscaler", "gate", f"--agent=http://127.0.0.1:{self.agent_port}"]
        argv += [
            f"--listen=127.0.0.1:{self.listen_port}",
            f"--admin=127.0.0.1:{self.admin}",
            f"--settings-dir={directory}",
        ]
        launcher = GateTask if is_clock_virtual() else self.launcher
        self.process = launcher([*argv, "--drain-seconds=0.5", *more], log=directory / "gate.log", cwd=ROOT)
        self.url = f"http://127.0.0.1:{self.listen_port}"
        self.admin_url = f"http://127.0.0.1:{self.admin}"


@pytest.fixture
async def server() -> AsyncIterator[Server]:
    one = Server()
    yield one
    one.go_on.set()
    await one.stop()


@pytest.fixture
async def gate(tmp_path: Path, request: pytest.FixtureRequest) -> AsyncIterator[Gate]:
    """The gate. An indirect parameter adds flags."""
    one = Gate(tmp_path, *getattr(request, "param", ()))
    one.process.start()
    try:
        yield one
    finally:
        one.process.stop()


@pytest.fixture
async def http_client(gate: Gate, server: Server) -> AsyncIterator[ClientSession]:
    await server.start(gate.agent_port)
    async with ClientSession(connector=TCPConnector(limit=0), auto_decompress=False) as session:
        await until(session, f"{gate.admin_url}/readyz", 200)
        yield session
        server.go_on.set()  # After a failure, an unread upload would keep the session from closing.


async def eventually(condition: Callable[[], object], what: str = "the condition") -> None:
    """Poll until the condition is true."""
    deadline = time.monotonic() + WAIT_TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"Timed out waiting for {what}"
        await asyncio.sleep(0.02)


async def until(session: ClientSession, url: str, status: int) -> str:
    """Poll the URL until it responds with this status, and return the body."""
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while True:
            try:
                async with session.get(url) as response:
                    if response.status == status:
                        return await response.text()
            except ClientError:
                pass
            await asyncio.sleep(0.05)


async def metrics(session: ClientSession, gate: Gate) -> dict[str, float]:
    async with session.get(f"{gate.admin_url}/metrics") as response:
        lines = [line for line in (await response.text()).splitlines() if not line.startswith("#")]
    return {name: float(value) for name, value in (line.rsplit(" ", 1) for line in lines)}


async def metric(session: ClientSession, gate: Gate, name: str, value: float) -> None:
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while True:
            if (await metrics(session, gate))[name] == value:
                return
            await asyncio.sleep(0.05)


async def raw(port: int, request: bytes) -> bytes:
    """Send raw bytes, and read until the connection is closed."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(request)
    response = await asyncio.wait_for(reader.read(), WAIT_TIMEOUT_SECONDS)
    writer.close()
    await writer.wait_closed()
    return response
