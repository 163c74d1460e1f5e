"""The gate's listener while it closes and reopens."""

from __future__ import annotations

import asyncio
import socket
from contextlib import suppress

import pytest
from aiohttp import ClientConnectorError, ClientSession, web
from prometheus_client import CollectorRegistry

from agentscaler_gate.transport.address import Address
from agentscaler_gate.transport.budget import Budget
from agentscaler_gate.transport.limits import Limits
from agentscaler_gate.transport.port import Port
from agentscaler_gate.transport.violations import Violations
from harness.process import WAIT_TIMEOUT_SECONDS, free_port

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]


@pytest.fixture
def address() -> Address:
    return Address("127.0.0.1", free_port())


@pytest.fixture
async def port(address: Address) -> Port:
    async def handle(_: web.BaseRequest) -> web.Response:
        return web.Response()

    return Port(handle, address, Budget(1 << 24, Violations(CollectorRegistry())), Limits())


async def run_iterations(count: int) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


async def status(session: ClientSession, address: Address) -> int:
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS), session.get(f"http://{address.host}:{address.port}") as response:
        return response.status


@pytest.mark.parametrize("iterations", range(6))
@pytest.mark.parametrize("how", ["drain", "exit"])
async def test_a_client_that_connects_during_the_close_is_answered_or_reset(
    port: Port, address: Address, how: str, iterations: int
) -> None:
    with socket.socket() as client:
        client.settimeout(WAIT_TIMEOUT_SECONDS)
        async with port:
            client.connect((address.host, address.port))
            client.sendall(b"GET / HTTP/1.1\r\nHost: agent\r\n\r\n")
            await run_iterations(iterations)
            if how == "drain":
                await port.shut()
        try:
            reply = await asyncio.to_thread(client.recv, 12)
        except ConnectionResetError:
            assert iterations < 2, "the listener had already accepted the connection"
        else:
            assert reply == b"HTTP/1.1 200"


@pytest.mark.parametrize("iterations", [1, 2])
@pytest.mark.parametrize("canceled", [False, True])
async def test_the_listener_can_be_reopened_during_the_close(
    port: Port, address: Address, session: ClientSession, iterations: int, *, canceled: bool
) -> None:
    async with port:
        closing = asyncio.create_task(port.shut())
        await run_iterations(iterations)
        if canceled:
            closing.cancel()
        await port.open()
        with suppress(asyncio.CancelledError):
            await closing
        assert await status(session, address) == 200


@pytest.mark.parametrize("iterations", range(1, 6))
async def test_the_listener_works_after_a_canceled_open(
    port: Port, address: Address, session: ClientSession, iterations: int
) -> None:
    async with port:
        await port.shut()
        opening = asyncio.create_task(port.open())
        await run_iterations(iterations)
        opening.cancel()
        await port.open()
        assert await status(session, address) == 200
        await port.shut()
        with pytest.raises(ClientConnectorError):
            await status(session, address)


async def test_the_listener_opens_once_its_port_is_free(port: Port, address: Address, session: ClientSession) -> None:
    async with port:
        await port.shut()
        with socket.create_server((address.host, address.port)), pytest.raises(OSError, match="in use"):
            await port.open()
        assert not port.is_open
        await port.open()
        assert await status(session, address) == 200
