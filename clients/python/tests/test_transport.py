import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from types import ModuleType
from typing import Any

import aiohttp
import httpx
import httpx2
import pytest

from agentscaler_runtime import BreakerState, CircuitBreakerSettings, Runtime, Settings
from agentscaler_runtime.transport import Transport, aiohttp_middleware
from clients.python.tests.support import sample, until
from clients.python.tests.web import serving

pytestmark = pytest.mark.clock("virtual")

QUICK = CircuitBreakerSettings(minimum_number_of_calls=2, wait_duration_in_open_state_seconds=1)


class ModelProvider:
    """Responds in two chunks, the second after it is released, or with an error status."""

    def __init__(self) -> None:
        self.status = 200
        self.calls = 0
        self.ending = b"two"
        self.go = asyncio.Event()
        self.go.set()

    async def __call__(self, scope: Any, _: Any, send: Any) -> None:
        assert scope["type"] == "http"
        self.calls += 1
        await send({"type": "http.response.start", "status": self.status, "headers": []})
        await send({"type": "http.response.body", "body": b"one ", "more_body": True})
        await self.go.wait()
        await send({"type": "http.response.body", "body": self.ending})


@asynccontextmanager
async def ready() -> AsyncIterator[tuple[ModelProvider, str, Runtime]]:
    provider = ModelProvider()
    async with serving(provider, lifespan="off") as url, Runtime(defaults=Settings(circuit_breaker=QUICK)) as runtime:
        yield provider, url, runtime


@pytest.mark.parametrize("library", [httpx, httpx2])
async def test_calls_wait_while_their_provider_is_failing(library: ModuleType) -> None:
    async with ready() as (provider, url, runtime), library.AsyncClient(transport=Transport(runtime)) as client:
        assert (await client.post(url)).text == "one two"
        provider.status = 503
        while runtime.provider("127.0.0.1").state is BreakerState.CLOSED:
            assert (await client.post(url)).status_code == 503
        called = provider.calls
        waiting = asyncio.create_task(client.post(url, timeout=30))
        refused = await client.post(url, timeout=0.2)
        assert (refused.status_code, refused.headers["x-should-retry"]) == (503, "false")
        assert provider.calls == called
        provider.status = 200
        assert (await waiting).text == "one two"
        assert sample(runtime.metrics, "agent_upstream_errors_total", kind="5xx") == called - 1


@pytest.mark.parametrize("library", [httpx, httpx2])
async def test_a_call_lasts_as_long_as_its_stream(library: ModuleType) -> None:
    async with ready() as (provider, url, runtime), library.AsyncClient(transport=Transport(runtime)) as client:
        provider.go.clear()
        async with client.stream("POST", url) as response:
            pieces = response.aiter_text()
            assert await anext(pieces) == "one "
            assert sample(runtime.metrics, "agent_upstream_calls_total", outcome="success") == 0
            provider.go.set()
            assert [piece async for piece in pieces] == ["two"]
        assert sample(runtime.metrics, "agent_upstream_calls_total", outcome="success") == 1


async def test_aiohttp_distinguishes_an_exhausted_quota_from_a_rate_limit() -> None:
    async with (
        ready() as (provider, url, runtime),
        aiohttp.ClientSession(middlewares=[aiohttp_middleware(runtime)]) as client,
    ):
        provider.status = 429
        for ending, state in (("insufficient_quota", BreakerState.CLOSED), ("rate_limit", BreakerState.OPEN)):
            provider.ending = ending.encode()
            for _ in range(2):
                async with client.post(url) as response:
                    assert await response.text() == f"one {ending}"
            assert runtime.provider("127.0.0.1").state is state


async def test_aiohttp_handles_an_unreachable_provider() -> None:
    async with ready() as (provider, url, runtime):
        async with aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(family=socket.AF_INET),
            middlewares=[aiohttp_middleware(runtime, hold_seconds=30)],
        ) as client:
            async with client.post(url) as response:
                assert await response.text() == "one two"
            assert provider.calls == 1
            with socket.socket() as refusing:
                refusing.bind(("127.0.0.1", 0))
                for _ in range(3):
                    with pytest.raises(aiohttp.ClientConnectorError):
                        await client.post(f"http://localhost:{refusing.getsockname()[1]}", json={"model": "a"})
        await until(lambda: runtime.provider("localhost").state is not BreakerState.CLOSED, "the breaker has opened")
        assert runtime.provider("127.0.0.1").state is BreakerState.CLOSED
