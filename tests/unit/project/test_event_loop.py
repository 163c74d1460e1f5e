"""The event loop of the tests closes leaked connections when it ends."""

from __future__ import annotations

import asyncio
import socket
import time
from contextlib import suppress

import pytest

from harness.process import WAIT_TIMEOUT_SECONDS
from tests.event_loop import EventLoop, is_clock_virtual


async def test_asynchronous_tests_use_the_loop() -> None:
    assert isinstance(asyncio.get_running_loop(), EventLoop)
    assert not is_clock_virtual()


@pytest.mark.clock("virtual")
async def test_a_virtual_clock_skips_idle_time_and_ignores_a_stall() -> None:
    began = time.monotonic()
    await asyncio.sleep(3600)
    await asyncio.to_thread(time.sleep, 0.05)
    assert time.monotonic() - began == pytest.approx(3600, abs=0.01)


@pytest.mark.clock("virtual")
async def test_a_virtual_clock_skips_no_time_while_the_kernel_has_unsent_data() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        _, writer = await asyncio.open_connection(*listener.getsockname())
        writer.write(bytes(20_000_000))
        began = time.perf_counter()
        await asyncio.sleep(0.2)
        writer.transport.abort()
    assert time.perf_counter() - began > 0.1


@pytest.mark.parametrize("iterations", range(5))
def test_a_connection_that_arrives_while_its_server_closes_is_closed(iterations: int) -> None:
    async def serve_briefly(client: socket.socket) -> None:
        server = await asyncio.get_running_loop().create_server(asyncio.Protocol, "127.0.0.1")
        client.connect(server.sockets[0].getsockname())
        for _ in range(iterations):
            await asyncio.sleep(0)
        server.close()

    with socket.socket() as client:
        client.settimeout(WAIT_TIMEOUT_SECONDS)
        with asyncio.Runner(loop_factory=EventLoop) as runner:
            runner.run(serve_briefly(client))
        with suppress(ConnectionResetError):
            assert client.recv(1) == b""


def test_a_connection_that_is_left_open_fails_at_the_end_of_the_loop() -> None:
    loop = EventLoop()
    with socket.create_server(("127.0.0.1", 0)) as server:
        host, port = server.getsockname()
        transport, _ = loop.run_until_complete(loop.create_connection(asyncio.Protocol, host, port))
        with pytest.raises(AssertionError, match=str(port)):
            loop.close()
    assert loop.is_closed()
    assert transport.get_extra_info("socket").fileno() == -1
