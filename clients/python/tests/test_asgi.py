import asyncio
import random
from typing import Any

import aiohttp
import httpx
import pytest
from starlette.applications import Starlette
from starlette.middleware.base import BaseHTTPMiddleware
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route, WebSocketRoute
from starlette.testclient import TestClient

from agentscaler_runtime import Runs, Runtime, Settings, WorkerSettings
from agentscaler_runtime.asgi import Middleware
from agentscaler_runtime.queued_request import READ_AHEAD_BYTES
from clients.python.tests.support import until
from clients.python.tests.web import serving

pytestmark = pytest.mark.clock("virtual")


class Agent:
    """An application whose runs block until `go` is set."""

    def __init__(self) -> None:
        self.go = asyncio.Event()
        self.running = self.peak = 0

    async def work(self, request: Any) -> PlainTextResponse:
        self.running += 1
        self.peak = max(self.peak, self.running)
        try:
            await self.go.wait()
            if request.query_params.get("fail"):
                raise ValueError("a fault of the agent")
            return PlainTextResponse("done")
        finally:
            self.running -= 1

    async def greet(self, _: Any) -> PlainTextResponse:
        return PlainTextResponse("hello")

    async def talk(self, socket: Any) -> None:
        await socket.accept()
        await socket.send_text(await socket.receive_text())
        await socket.close()

    def app(self, *, workers: int = 2, queue_size: int = 1, **options: Any) -> Starlette:
        runtime = Runtime(
            defaults=Settings(workers=WorkerSettings(max_concurrent=workers)),
            queue_size=queue_size,
            memory_limit_bytes=2**40,
        )
        routes = [Route("/runs", self.work, methods=["POST"]), Route("/", self.greet)]
        app = Starlette(routes=[*routes, WebSocketRoute("/talk", self.talk)])
        app.add_middleware(Middleware, runtime=runtime, **options)
        return app


async def test_runs_are_limited_queued_rejected_and_counted() -> None:
    agent = Agent()
    async with serving(agent.app()) as url, httpx.AsyncClient(base_url=url, timeout=30) as client:
        runs = [asyncio.create_task(client.post("/runs")) for _ in range(4)]
        await until(lambda: any(run.done() for run in runs) and agent.running == 2, "one of four runs is refused")
        assert (await client.get("/")).text == "hello"
        assert (await client.get("/readyz")).status_code == 200
        agent.go.set()
        responses = sorted(await asyncio.gather(*runs), key=lambda response: response.status_code)
        assert [response.status_code for response in responses] == [200, 200, 200, 503]
        assert responses[3].headers["retry-after"]
        assert "queue_full" in responses[3].text
        assert all("x-queue-wait-seconds" in response.headers for response in responses[:3])
        assert agent.peak == 2
        assert (await client.post("/runs?fail=1")).status_code == 500
        metrics = (await client.get("/metrics")).text
    assert 'agent_requests_total{status="success"} 3.0' in metrics
    assert 'agent_requests_total{status="error"} 1.0' in metrics
    assert 'agent_rejected_total{reason="queue_full"} 1.0' in metrics


@pytest.mark.parametrize("wrapped", [False, True], ids=["outermost", "inside_other_middleware"])
async def test_queued_clients_that_disconnect_leave_the_queue(caplog: pytest.LogCaptureFixture, wrapped: bool) -> None:
    started: list[int] = []

    async def echo(request: Any) -> Response:
        started.append(int(request.headers["content-length"]))
        return Response(await request.body())

    runtime = Runtime(defaults=Settings(workers=WorkerSettings(max_concurrent=1)), memory_limit_bytes=2**40)
    app = Starlette(routes=[Route("/", echo, methods=["POST"])])
    app.add_middleware(Middleware, runtime=runtime, runs=Runs(paths=["/"]))
    if wrapped:
        app.add_middleware(BaseHTTPMiddleware, dispatch=lambda request, call_next: call_next(request))
    bodies = [random.Random(0).randbytes(size) for size in (0, 70_000, 8 * READ_AHEAD_BYTES)]
    async with serving(app) as url, httpx.AsyncClient(base_url=url, timeout=30) as client:
        async with runtime.run():
            staying = [asyncio.create_task(client.post("/", content=each)) for each in bodies]
            leaving = [asyncio.create_task(client.post("/", json="x" * size)) for size in (1, 200_000)]
            await until(lambda: runtime.limiter.waiting == 5, "all runs are queued")
            for each in leaving:
                each.cancel()
            await until(lambda: runtime.limiter.waiting == 3, "the runs without a client have left the queue")
        assert [each.content for each in await asyncio.gather(*staying)] == bodies
    assert (sorted(started), runtime.running) == ([len(each) for each in bodies], 0)
    assert not [each for each in caplog.records if each.levelname == "ERROR"]


async def test_a_queued_upload_is_read_only_up_to_a_limit() -> None:
    chunks: list[bytes] = []

    async def receive() -> Any:
        chunks.append(bytes(READ_AHEAD_BYTES // 4))
        return {"type": "http.request", "body": chunks[-1], "more_body": True}

    async def app(*_: Any) -> None:
        assert len(chunks) == 4

    async with Runtime(defaults=Settings(workers=WorkerSettings(max_concurrent=1))) as runtime:
        async with runtime.run():
            scope = {"type": "http", "method": "POST", "path": "/"}
            upload = asyncio.create_task(
                Middleware(app, runtime, Runs(paths=["/"]))(scope, receive, asyncio.Queue[Any]().put)
            )
            await until(lambda: bool(chunks), "the queued body is being read")
        await upload


async def test_the_first_stop_and_an_idle_websocket_pass_a_full_queue() -> None:
    async def stop(_: Any) -> Response:
        return PlainTextResponse("stopped")

    agent = Agent()
    app = agent.app()
    app.router.add_route("/stop", stop, methods=["POST"])
    async with serving(app) as url, httpx.AsyncClient(base_url=url, timeout=30) as client:
        runs = [asyncio.create_task(client.post("/runs")) for _ in range(4)]
        await until(lambda: any(run.done() for run in runs) and agent.running == 2, "the queue is full")
        assert (await client.post("/stop")).text == "stopped"
        async with aiohttp.ClientSession() as session, session.ws_connect(f"{url}/talk") as socket:
            await socket.send_str("hello")
            assert await socket.receive_str() == "hello"
        agent.go.set()
        await asyncio.gather(*runs)
    assert agent.peak == 2


async def test_connections_are_closed_only_while_there_is_a_queue() -> None:
    agent = Agent()
    async with serving(agent.app(workers=1)) as url, httpx.AsyncClient(base_url=url, timeout=30) as client:
        runs = [asyncio.create_task(client.post("/runs")) for _ in range(3)]
        await until(lambda: any(run.done() for run in runs), "one run is active, one is queued and one is rejected")
        assert "connection" not in (await client.get("/")).headers
        agent.go.set()
        assert [each.headers["connection"] for each in await asyncio.gather(*runs)] == ["close"] * 3
        assert "connection" not in (await client.post("/runs")).headers


@pytest.mark.parametrize(("version", "expected"), [("1.1", [b"close"]), ("2", [])])
async def test_the_connection_header_is_sent_once_and_only_over_http1(version: str, expected: list[bytes]) -> None:
    own_headers = [(b"connection", b"keep-alive")] if version == "1.1" else []
    seen: list[list[bytes]] = []

    async def app(_scope: Any, _receive: Any, send: Any) -> None:
        await asyncio.sleep(0.01)
        await send({"type": "http.response.start", "status": 200, "headers": own_headers})

    async def send(message: Any) -> None:
        if message["type"] == "http.response.start":
            seen.append([value for name, value in message["headers"] if name == b"connection"])

    defaults = Settings(workers=WorkerSettings(max_concurrent=1))
    scope = {"type": "http", "http_version": version, "method": "POST", "path": "/"}
    async with Runtime(defaults=defaults, queue_size=1, memory_limit_bytes=2**40) as runtime:
        middleware = Middleware(app, runtime)
        await asyncio.gather(*(middleware(scope, asyncio.Queue[Any]().get, send) for _ in range(3)))
    assert seen == [expected] * 3


@pytest.mark.parametrize(("path", "runs"), [("/talk", 1), ("/never", 0)])
async def test_websocket_is_a_run_only_on_a_listed_path(path: str, runs: int) -> None:
    agent = Agent()
    agent.go.set()
    app = agent.app(runs=Runs(paths=(path,)))
    async with serving(app, ws="wsproto") as url, aiohttp.ClientSession(url) as client:
        async with client.ws_connect("/talk") as socket:
            await socket.send_str("hello")
            assert await socket.receive_str() == "hello"
        async with client.post("/runs") as response:
            assert "X-Queue-Wait-Seconds" not in response.headers
        async with client.get("/metrics") as response:
            assert f'agent_requests_total{{status="success"}} {runs}.0' in await response.text()


async def test_a_websocket_uses_a_worker_only_while_it_is_active() -> None:
    finish = asyncio.Event()

    async def chat(socket: Any) -> None:
        await socket.accept()
        async for text in socket.iter_text():
            await finish.wait()
            if text == "fail":
                raise ValueError("a fault of the agent")
            await socket.send_text(text)

    runtime = Runtime(defaults=Settings(workers=WorkerSettings(max_concurrent=1)), memory_limit_bytes=2**40)
    app = Middleware(Starlette(routes=[WebSocketRoute("/", chat)]), runtime)
    async with (
        serving(app, ws="wsproto") as url,
        aiohttp.ClientSession(url) as client,
        client.ws_connect("/") as first,
        client.ws_connect("/") as second,  # this one waits until the first is idle
    ):
        await until(lambda: runtime.running == 0, "both connections are idle")
        await first.send_str("hi")  # as short as a heartbeat, but the handler works on it
        await second.send_str("fail")
        await until(lambda: runtime.running == 2, "both connections are active")
        finish.set()
        assert await first.receive_str() == "hi"
        await until(lambda: runtime.running == 0, "the work is done")
        assert b'agent_requests_total{status="success"} 3.0' in runtime.render_metrics()
        assert b'agent_requests_total{status="error"} 1.0' in runtime.render_metrics()


@pytest.mark.parametrize("lifespan", ["auto", "off"])
async def test_application_without_lifespan_support_is_served(lifespan: str) -> None:
    async def bare(scope: Any, _: Any, send: Any) -> None:
        assert scope["type"] == "http", "no lifespan here"
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": b"done"})

    async with serving(Middleware(bare), lifespan=lifespan) as url, httpx.AsyncClient(base_url=url) as client:
        assert (await client.post("/")).text == "done"
        assert 'agent_requests_total{status="success"} 1.0' in (await client.get("/metrics")).text


def test_application_can_be_started_repeatedly() -> None:
    agent = Agent()
    agent.go.set()
    app = agent.app()
    for _ in range(2):
        with TestClient(app) as client:
            assert (client.post("/runs").status_code, client.get("/readyz").status_code) == (200, 200)
        client = TestClient(app)  # without lifespan, and with an event loop per request
        assert [client.post("/runs").status_code for _ in range(2)] == [200, 200]
