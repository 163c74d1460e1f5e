"""The gate's listener while it closes and reopens."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import suppress

import pytest
from aiohttp import ClientSession, web
from prometheus_client import CollectorRegistry

from agentscaler.gate.address import Address
from agentscaler.gate.budget import Budget, Violations
from agentscaler.gate.connection import Limits
from agentscaler.gate.port import Port
from harness.process import WAIT_TIMEOUT_SECONDS, free_port


@pytest.fixture
def address() -> Address:
    return Address("127.0.0.1", free_port())


@pytest.fixture
async def port(address: Address) -> AsyncIterator[Port]:
    async def handle(_: web.BaseRequest) -> web.Response:
        return web.Response()

    async with Port(handle, address, Budget(1 << 24, Violations(CollectorRegistry())), Limits()) as opened:
        yield opened


async def run_iterations(count: int) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


@pytest.mark.parametrize("iterations", range(5))
async def test_a_client_that_connects_during_the_close_is_answered_or_reset(
    port: Port, address: Address, iterations: int
) -> None:
    with socket.create_connection((address.host, address.port), WAIT_TIMEOUT_SECONDS) as client:
        client.sendall(b"GET / HTTP/1.1\r\nHost: agent\r\n\r\n")
        await run_iterations(iterations)
        await port.shut()
        try:
            reply = await asyncio.to_thread(client.recv, 12)
        except ConnectionResetError:
            assert iterations < 2, "the listener had already accepted the connection"
        else:
            assert reply == b"HTTP/1.1 200"


@pytest.mark.parametrize("iterations", [1, 2])
@pytest.mark.parametrize("cancelled", [False, True])
async def test_the_listener_can_be_reopened_during_the_close(
    port: Port, address: Address, session: ClientSession, iterations: int, *, cancelled: bool
) -> None:
    closing = asyncio.create_task(port.shut())
    await run_iterations(iterations)
    if cancelled:
        closing.cancel()
    await port.open()
    with suppress(asyncio.CancelledError):
        await closing
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), session.get(f"http://{address.host}:{address.port}") as response:
        assert response.status == 200
