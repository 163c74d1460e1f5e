"""The clients of streams, WebSockets and jobs count a run as successful only if they get its end."""

import asyncio
import json
from collections import Counter

import aiohttp
import pytest
from aiohttp import web

from harness.load_clients import LAST_EVENT, Jobs, Shape, by_shape
from harness.load_generator import Generator
from harness.process import free_port


async def outcomes(shape: Shape, *, finishes: bool) -> Counter[str]:
    """Send runs to an agent that accepts each, and that finishes either all or none. Count their statuses."""
    events = [{"token": "It"}, *([LAST_EVENT] if finishes else [])]

    async def stream(_: web.Request) -> web.Response:
        return web.Response(text="".join(f"data: {json.dumps(event)}\n\n" for event in events))

    async def chat(request: web.Request) -> web.WebSocketResponse:
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        await socket.receive_json()
        for event in events:
            await socket.send_json(event)
        return socket

    async def accept(request: web.Request) -> web.Response:
        if finishes:
            async with aiohttp.request("POST", (await request.json())["callback_url"]) as response:
                await response.read()
        return web.Response(status=202)

    port = free_port()
    url = f"http://127.0.0.1:{port}"
    jobs, app = Jobs(url), web.Application()
    app.add_routes([web.post("/stream", stream), web.get("/events", stream), web.get("/socket", chat)])
    app.add_routes([web.post("/jobs", accept), jobs.route])
    runner = web.AppRunner(app, access_log=None)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", port).start()
        generator = Generator(
            None,
            service_url=url,
            rate_per_second=100,
            max_duration_seconds=0.1,
            timeout_seconds=0.3 if shape == "job" and not finishes else 30,
            client=by_shape(jobs)[shape],
        )
        await asyncio.wait_for(generator.run(), 60)
    finally:
        await runner.cleanup()
    return Counter(record.status for record in generator.records)


@pytest.mark.parametrize("shape", ["post-stream", "get-stream", "websocket", "job"])
async def test_a_run_that_ends_succeeds(shape: Shape) -> None:
    assert set(await outcomes(shape, finishes=True)) == {"ok"}


@pytest.mark.parametrize(
    ("shape", "status"), [("post-stream", "lost"), ("get-stream", "lost"), ("websocket", "lost"), ("job", "timeout")]
)
async def test_a_run_that_is_accepted_and_never_ends_fails(shape: Shape, status: str) -> None:
    assert set(await outcomes(shape, finishes=False)) == {status}
