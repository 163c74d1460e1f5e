"""A gate with an egress proxy, and a provider whose responses the test controls."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest
from aiohttp import ClientSession, web

from harness.process import WAIT_TIMEOUT_SECONDS, free_port
from tests.support.gate.stage import Gate, metrics

Responder = Callable[[web.Request], Awaitable[web.StreamResponse]]
CHAT = {"choices": [{"message": {"content": 'I wrote "prompt_tokens": 9'}}], "usage": {"prompt_tokens": 5}}


class Provider:
    """A model provider that responds with the handlers in `answers`, and with a success when there are none left."""

    def __init__(self) -> None:
        self.port = free_port()
        self.seen: list[tuple[web.Request, bytes]] = []
        self.answers: list[Responder] = []
        self.running = self.most = 0
        self.go_on = asyncio.Event()
        self._runner: web.AppRunner | None = None

    async def start(self) -> None:
        app = web.Application(client_max_size=1 << 40)
        app.router.add_route("*", "/{path:.*}", self.handle)
        self._runner = web.AppRunner(app, handler_cancellation=True, auto_decompress=False)
        await self._runner.setup()
        await web.TCPSite(self._runner, "127.0.0.1", self.port, reuse_address=True).start()

    async def stop(self) -> None:
        if self._runner is not None:
            await self._runner.cleanup()

    async def handle(self, request: web.Request) -> web.StreamResponse:
        self.running += 1
        self.most = max(self.most, self.running)
        try:
            self.seen.append((request, await request.read()))
            return await (self.answers.pop(0) if self.answers else well)(request)
        finally:
            self.running -= 1

    async def waits(self, _: web.Request) -> web.StreamResponse:
        await self.go_on.wait()
        return web.json_response({"usage": {"input_tokens": 7, "output_tokens": 2}})


async def well(_: web.Request) -> web.StreamResponse:
    return web.json_response(CHAT)


def status(code: int, **headers: str) -> Responder:
    async def answer(_: web.Request) -> web.StreamResponse:
        return web.Response(
            status=code, text=f"says {code}", headers={k.replace("_", "-"): v for k, v in headers.items()}
        )

    return answer


class EgressGate(Gate):
    """A gate whose egress proxy serves one provider under three names."""

    def __init__(self, directory: Path, provider_port: int, *more: str) -> None:
        self.port = free_port()
        names = [f"--provider={name}=http://127.0.0.1:{provider_port}" for name in ("openai", "anthropic")]
        names.append(f"--provider=own=http://127.0.0.1:{provider_port}/api/v1/")
        super().__init__(directory, f"--egress-listen=127.0.0.1:{self.port}", *names, *more)
        self.egress_url = f"http://127.0.0.1:{self.port}"


@pytest.fixture
async def provider() -> AsyncIterator[Provider]:
    one = Provider()
    await one.start()
    yield one
    one.go_on.set()
    await one.stop()


async def until_metrics(http_client: ClientSession, gate: Gate, condition: Callable[[dict[str, float]], bool]) -> None:
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while not condition(await metrics(http_client, gate)):  # noqa: ASYNC110 (the gate is another process)
            await asyncio.sleep(0.05)
