"""The work of one run of the reference agent, with and without the runtime's cache and circuit breaker."""

from __future__ import annotations

import asyncio
from contextlib import contextmanager, nullcontext
from typing import TYPE_CHECKING

from e2e.agents.reference.block import Block

if TYPE_CHECKING:
    from collections.abc import Iterator
    from contextlib import AbstractAsyncContextManager

    from aiohttp import ClientSession

    from agentscaler_runtime import Runtime
    from e2e.agents.reference.shape import Job

EXCURSION_SHARE = 0.4  # share of the response time during which memory is at its peak


class Agent:
    """Looks up the context of a prompt, then requests the answer from the upstream.

    Args:
        session: HTTP client with the upstream as its base URL and the timeout of one call.
    """

    def __init__(self, session: ClientSession) -> None:
        self._session = session
        self._pools: dict[int, asyncio.Semaphore] = {}

    async def work(self, job: Job) -> int:
        """Perform a job.

        Returns:
            The size in bytes of the context that the answer used.

        Raises:
            CircuitOpenError: The breaker rejected a call.
            aiohttp.ClientError: The upstream failed or is unreachable.
            TimeoutError: The upstream did not respond in time.
        """
        async with self._connection(job.pool_size):
            return await self._respond(job)

    def _connection(self, pool_size: int) -> AbstractAsyncContextManager[None]:
        """Hold a pooled connection. Runs that wait for one count as in flight, so no queue metric shows them."""
        return self._pools.setdefault(pool_size, asyncio.Semaphore(pool_size)) if pool_size else nullcontext()

    async def _respond(self, job: Job) -> int:
        with _allocated(job.steady_bytes):
            context = await self._context(job)
            with _allocated(job.excursion_bytes) as excursion:
                early = EXCURSION_SHARE * sum(job.answer_seconds)
                asyncio.get_running_loop().call_later(early, excursion.free)
                for seconds in job.answer_seconds:
                    await self._call_provider(seconds)
            return context.size_bytes

    async def _context(self, job: Job) -> Block:
        await self._call_provider(job.context_seconds)
        return Block(job.result_bytes)

    async def _call_provider(self, seconds: float) -> None:
        call = {"inputs": "", "seconds": seconds}  # the gate repeats only a call that has a prompt
        async with self._session.post("complete", json=call, raise_for_status=True) as response:
            await response.read()


class TunedAgent(Agent):
    """Keeps contexts in the runtime's cache, and calls through its breaker."""

    def __init__(self, runtime: Runtime, session: ClientSession) -> None:
        super().__init__(session)
        self._runtime = runtime

    async def _context(self, job: Job) -> Block:
        load = super()._context
        return await self._runtime.cache.get_or_load(
            job.key, lambda: load(job), size_bytes=lambda block: block.size_bytes
        )

    async def _call_provider(self, seconds: float) -> None:
        call_provider = super()._call_provider
        await self._runtime.breaker.call(lambda: call_provider(seconds))


@contextmanager
def _allocated(size_bytes: int) -> Iterator[Block]:
    block = Block(size_bytes)
    try:
        yield block
    finally:
        block.free()
