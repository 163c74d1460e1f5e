"""LiteLLM's real proxy, between a client and a mock provider that this process plays.

`POST /run` and `POST /stream` send a chat completion through the proxy. Its message tells the provider what to do.
`POST /limited` does so with a key that has a rate limit. Probes and scrapes are redirected to the proxy.

The arguments are the proxy's program and, optionally, another configuration file.
"""

import asyncio
import json
import os
import sys
from pathlib import Path

import aiohttp
from aiohttp import web

from e2e.agents import chat
from e2e.support import litellm
from harness.load_clients import API_KEY
from harness.process import Process, free_port

PORT = int(os.environ["PORT"])
PROXY_PORT = free_port()
PROXY = f"http://127.0.0.1:{PROXY_PORT}"
CONFIGURATION = sys.argv[2] if sys.argv[2:] else litellm.CONFIGURATION


async def ask(request: web.Request) -> web.Response:
    message = {"role": "user", "content": json.dumps(dict(request.query))}
    body = {"model": "mock", "messages": [message], "stream": request.path == "/stream"}
    headers = {"Authorization": f"Bearer {litellm.LIMITED_KEY if request.path == '/limited' else API_KEY}"}
    async with aiohttp.request("POST", f"{PROXY}/v1/chat/completions", json=body, headers=headers) as response:
        return web.Response(status=response.status, body=await response.read())


async def answer(request: web.Request) -> web.StreamResponse:
    """Respond as the message says. A stream spends its time after the first event."""
    body = await request.json()
    wanted = json.loads(body["messages"][0]["content"])
    seconds = float(wanted["seconds"])
    if wanted["status"] != "200" or not body.get("stream"):
        await asyncio.sleep(seconds)
        return web.json_response(chat.completion(body), status=int(wanted["status"]))
    first, *others = chat.chunks(body)
    response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
    await response.prepare(request)
    await response.write(first.encode())
    await asyncio.sleep(seconds)
    await response.write("".join(others).encode())
    return response


async def health(_: web.Request) -> web.Response:
    raise web.HTTPTemporaryRedirect(f"{PROXY}/health/liveliness")


async def metrics(_: web.Request) -> web.Response:
    raise web.HTTPTemporaryRedirect(f"{PROXY}/metrics")


app = web.Application()
app.add_routes([web.post(path, ask) for path in ("/run", "/stream", "/limited")])
app.add_routes([web.post("/v1/chat/completions", answer)])
app.add_routes([web.get("/health", health), web.get("/metrics", metrics)])
command = [sys.argv[1], f"--config={CONFIGURATION}", "--host=127.0.0.1", f"--port={PROXY_PORT}"]
variables = litellm.variables(f"http://127.0.0.1:{PORT}") | {"PORT": str(PROXY_PORT)}
Process(command, Path("/dev/stdout"), env=variables).start()  # The kernel ends it with this process.
web.run_app(app, host="127.0.0.1", port=PORT, access_log=None, shutdown_timeout=0.1)
