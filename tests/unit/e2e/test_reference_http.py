"""The reference agent and the fake provider respond to invalid requests with a 400 and a reason, never a 500."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

import pytest
from aiohttp import ClientSession
from aiohttp.test_utils import TestClient, TestServer

from agentscaler_runtime import Runtime
from e2e.agents.reference.agent import Agent, TunedAgent
from e2e.agents.reference.server import Server
from e2e.agents.reference.shape import Shape
from e2e.agents.upstream import Upstream

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

DEEP = b"[" * 200_000


@pytest.fixture
async def upstream() -> AsyncIterator[TestClient[Any, Any]]:
    async with TestClient(TestServer(Upstream(time_scale=0.01).application())) as client:
        yield client


@pytest.fixture
async def agent(tmp_path: Path, upstream: TestClient[Any, Any]) -> AsyncIterator[TestClient[Any, Any]]:
    async with (
        ClientSession(base_url=upstream.make_url("/")) as session,
        Runtime(settings_directory=tmp_path) as runtime,
        TestClient(
            TestServer(
                Server(runtime, TunedAgent(runtime, session), Shape(time_scale=0.001, memory_scale=0.01)).application()
            )
        ) as client,
    ):
        yield client


@pytest.mark.parametrize(
    "body",
    [
        b"\xff\xfe\xfd",
        DEEP,
        b'{"key": "\\ud800"}',
        b'{"memory_factor": NaN}',
        b'{"memory_factor": ' + b"9" * 5000 + b"}",
        b'{"pool_size": 1.5}',
    ],
    ids=["bytes", "deep", "surrogate", "NaN", "digits", "pool"],
)
async def test_agent_rejects_an_invalid_body(agent: TestClient[Any, Any], body: bytes) -> None:
    assert (await agent.post("/run", data=body)).status == 400
    assert (await agent.post("/run")).status == 200


@pytest.mark.parametrize(("pool_size", "concurrent"), [(0, 6), (2, 2)])
async def test_a_connection_pool_limits_concurrent_calls(pool_size: int, concurrent: int) -> None:
    class CountingAgent(Agent):
        calls = peak = 0

        async def _call_provider(self, seconds: float) -> None:
            self.calls += 1
            self.peak = max(self.peak, self.calls)
            await asyncio.sleep(seconds)
            self.calls -= 1

    shape = Shape(time_scale=0.001, memory_scale=0.001)
    async with ClientSession() as session:
        counting = CountingAgent(session)
        await asyncio.gather(*(counting.work(shape.draw(pool_size=pool_size)) for _ in range(6)))
    assert counting.peak == concurrent


async def test_unknown_charset_is_tolerated(agent: TestClient[Any, Any]) -> None:
    headers = {"Content-Type": "application/json; charset=klingon"}
    assert (await agent.post("/run", data=b'{"key": "x"}', headers=headers)).status == 200


@pytest.mark.parametrize(
    "body",
    [
        b"\xff",
        DEEP,
        b'{"slow_factor": NaN, "mode": "slow"}',
        b'{"slow_factor": Infinity}',
        b'{"requests_per_second": NaN}',
        b'{"requests_per_second": 1e-320}',
        b'{"slow_factor": ' + b"9" * 400 + b"}",
    ],
    ids=["bytes", "deep", "slow-nan", "slow-inf", "rate-nan", "rate-tiny", "slow-huge"],
)
async def test_provider_rejects_an_invalid_mode(upstream: TestClient[Any, Any], body: bytes) -> None:
    assert (await upstream.put("/mode", data=body)).status == 400
    assert (await (await upstream.get("/mode")).json())["mode"] == "healthy"


@pytest.mark.parametrize("body", [b'{"seconds": NaN}', DEEP, b'{"seconds": ' + b"9" * 400 + b"}"])
async def test_provider_rejects_an_invalid_call(upstream: TestClient[Any, Any], body: bytes) -> None:
    async with asyncio.timeout(5):
        assert (await upstream.post("/complete", data=body)).status == 400


async def test_reset_restores_the_initial_provider_state(upstream: TestClient[Any, Any]) -> None:
    before = await (await upstream.get("/stats")).json()
    await upstream.put("/mode", data=b'{"mode": "outage"}')
    assert (await upstream.post("/complete", data=b'{"seconds": 0}')).status == 503
    assert await (await upstream.get("/stats")).json() != before
    await upstream.post("/reset")
    assert await (await upstream.get("/stats")).json() == before
    assert (await upstream.post("/complete", data=b'{"seconds": 0}')).status == 200
