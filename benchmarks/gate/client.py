"""Minimal HTTP clients, so that the benchmark measures the proxy and not its clients."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import TypeVar

T = TypeVar("T")

_REQUEST = b"POST /run HTTP/1.1\r\nHost: agent\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}"
_STREAM = b"POST /stream HTTP/1.1\r\nHost: agent\r\nContent-Length: 0\r\n\r\n"


class RunClient:
    """One keep-alive connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def run(self) -> float:
        """Send one run, and return its duration in seconds."""
        began = time.perf_counter()
        self._writer.write(_REQUEST)
        head = await self._reader.readuntil(b"\r\n\r\n")
        if not head.startswith(b"HTTP/1.1 200"):
            raise RuntimeError(f"no run: {head!r}")
        await self._reader.readexactly(2000)
        return time.perf_counter() - began

    async def follow(self, seconds: float) -> list[float]:
        """Read a stream, and return the delay of each event in seconds."""
        until, late = time.time() + seconds, []
        self._writer.write(_STREAM)
        await self._reader.readuntil(b"\r\n\r\n")
        while time.time() < until:
            event = await self._reader.readuntil(b"\n\n")
            late.append(time.time() - float(event.rpartition(b"data: ")[2]))
        return late

    def close(self) -> None:
        self._writer.close()


async def with_callers(port: int, count: int, work: Callable[[list[RunClient]], Awaitable[T]]) -> T:
    clients = [RunClient(*await asyncio.open_connection("127.0.0.1", port)) for _ in range(count)]
    try:
        return await work(clients)
    finally:
        for client in clients:
            client.close()


async def at_rate(port: int, per_second: float, seconds: float) -> list[float]:
    """Send runs at a constant rate without waiting for responses, and return their durations."""

    async def work(callers: list[RunClient]) -> list[float]:
        free: asyncio.Queue[RunClient] = asyncio.Queue()
        for client in callers:
            free.put_nowait(client)

        async def one() -> float:
            client = await free.get()
            try:
                return await client.run()
            finally:
                free.put_nowait(client)

        began, runs = time.perf_counter(), []
        for number in range(int(per_second * seconds)):
            await asyncio.sleep(began + number / per_second - time.perf_counter())
            runs.append(asyncio.create_task(one()))
        return list(await asyncio.gather(*runs))

    return await with_callers(port, 50, work)


async def at_most(port: int, seconds: float) -> float:
    """Return the runs per second that 32 closed-loop clients achieve."""

    async def work(callers: list[RunClient]) -> float:
        until = time.perf_counter() + seconds

        async def busy(client: RunClient) -> int:
            count = 0
            while time.perf_counter() < until:
                await client.run()
                count += 1
            return count

        return sum(await asyncio.gather(*map(busy, callers))) / seconds

    return await with_callers(port, 32, work)


async def streams(port: int, count: int, seconds: float) -> list[float]:
    """Return the delay of each event in many concurrent streams."""

    async def work(callers: list[RunClient]) -> list[float]:
        followed = await asyncio.gather(*(client.follow(seconds) for client in callers))
        return [late for each in followed for late in each[5:]]  # all streams open at once

    return await with_callers(port, count, work)
