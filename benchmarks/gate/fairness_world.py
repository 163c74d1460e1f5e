"""One arm of `fairness` in one process: real gates between mocks of the clients, the agent and a provider."""

from __future__ import annotations

import asyncio
import logging
import random
import tempfile
import time
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from aiohttp import ClientSession, ClientTimeout, web
from yarl import URL

from agentscaler_gate.serve import Options, serve
from agentscaler_gate.transport.address import Address
from benchmarks.gate import fairness
from benchmarks.gate.fairness import RUN_SECONDS, SECONDS, Arm, Result
from benchmarks.gate.mock_provider import Answer, Call, MockProvider, TokenBucket
from benchmarks.gate.pods import Handler, client, listen
from harness.process import free_port

_HOST, _HEADER = "127.0.0.2", "X-User-Id"
_CALLS, _CALLS_PER_SECOND = 3, 6.0
"""Under the rate limit, a run makes this many calls, and the users need half of the limit."""
_BATCH_AT, _PHASE_SECONDS = 10.0, 15.0
_USERS: Final = 1000


async def _start_agent(stack: AsyncExitStack, handler: Handler) -> URL:
    stack.push_async_callback((await listen(handler, _HOST, port := free_port())).cleanup)
    return URL(f"http://{_HOST}:{port}")


def _limited(bucket: TokenBucket, call: Call) -> Answer:
    return Answer(200, call.body["seconds"]) if bucket.take(time.monotonic()) else Answer(429, 0.05)


async def _sleeps(request: web.BaseRequest) -> web.Response:
    await asyncio.sleep((await request.json())["seconds"])
    return web.Response()


async def _calls(session: ClientSession, url: str, request: web.BaseRequest) -> web.Response:
    """Make the calls of a run, with the headers and the retries of the OpenAI SDK."""
    call = {"model": "main", "seconds": (await request.json())["seconds"] / _CALLS}
    for _ in range(_CALLS):
        for attempt in range(3):
            headers = {"x-stainless-retry-count": str(attempt), "x-stainless-read-timeout": "600"}
            async with session.post(url, json=call, headers=headers) as response:
                await response.read()
            if response.status == 200:
                break
            await asyncio.sleep(0.5 * 2**attempt)
        else:
            return web.Response(status=502)
    return web.Response()


async def _start_gates(stack: AsyncExitStack, session: ClientSession, arm: Arm) -> list[Address]:
    limited = arm.load == fairness.RATE_LIMIT
    listens = [Address(_HOST, free_port()) for _ in range(1 if limited else fairness.PODS)]
    for inbound in listens:
        egress, directory = Address(_HOST, free_port()), Path(stack.enter_context(tempfile.TemporaryDirectory()))
        work = partial(_calls, session, f"http://{egress}/main/v1/chat/completions")
        options = Options(await _start_agent(stack, work if limited else _sleeps), inbound, Address(_HOST, free_port()))
        options = replace(options, settings_dir=directory, memory_limit_bytes=2**32)
        if limited:
            script = partial(_limited, TokenBucket(_CALLS_PER_SECOND, 2 * _CALLS_PER_SECOND))
            providers = {"main": URL((await stack.enter_async_context(MockProvider(script, _HOST))).url)}
            options = replace(
                options, workers=fairness.PODS * fairness.WORKERS, egress_listen=egress, providers=providers
            )
        else:
            options = replace(options, workers=fairness.WORKERS, peers=tuple(listens))
        gate = asyncio.create_task(serve(replace(options, caller_header=_HEADER if arm.fair else None)))
        stack.push_async_callback(asyncio.wait, [gate])
        stack.callback(gate.cancel)
    await asyncio.sleep(5)
    return listens


async def play(arm: Arm) -> Result:
    """Send the users' runs and the batch. Only the users' runs that arrive during the batch count."""
    logging.disable(logging.WARNING)
    random.seed(0)  # the gate's jitter
    served: list[tuple[float, float]] = []
    user_runs = batch_runs = 0

    async def send(name: str, chance: random.Random) -> tuple[float, float] | None:
        at, run = time.monotonic(), {"seconds": RUN_SECONDS * chance.lognormvariate(-0.125, 0.5)}
        async with session.post(f"http://{chance.choice(gates)}/run", json=run, headers={_HEADER: name}) as response:
            await response.read()
        if response.status != 200:
            return None
        return float(response.headers["X-Queue-Wait-Seconds"]), time.monotonic() - at

    async def user(chance: random.Random, *, counts: bool) -> None:
        if (result := await send(f"user {chance.randrange(_USERS)}", chance)) is not None and counts:
            served.append(result)

    async def batch(chance: random.Random) -> None:
        nonlocal batch_runs
        await asyncio.sleep(_BATCH_AT + chance.random())
        while time.monotonic() < ends_at:
            succeeded = await send("batch", chance) is not None
            batch_runs += succeeded and time.monotonic() < ends_at
            await asyncio.sleep(0 if succeeded else 1)

    async with AsyncExitStack() as stack:
        session = await stack.enter_async_context(client(ClientTimeout()))
        gates = await _start_gates(stack, session, arm)
        began, at, arrivals = time.monotonic(), 0.0, random.Random(0)
        ends_at, senders = began + _BATCH_AT + SECONDS, fairness.BATCH_CONCURRENCY * len(gates) // fairness.PODS
        async with asyncio.TaskGroup() as tasks:
            for number in range(arm.cap or senders):
                tasks.create_task(batch(random.Random(f"batch {number}")))
            while began + at < ends_at:
                await asyncio.sleep(began + at - time.monotonic())
                user_runs += at >= _BATCH_AT
                tasks.create_task(user(random.Random(at), counts=at >= _BATCH_AT))
                busy = fairness.BUSY_WORKERS[arm.load][int(max(at - _BATCH_AT, 0) / _PHASE_SECONDS) % 2]
                at += arrivals.expovariate(busy / RUN_SECONDS)
    wait, latency = (sorted(each)[int(0.95 * len(each))] for each in zip(*served, strict=True))
    return Result(user_runs, user_runs - len(served), wait / RUN_SECONDS, latency, batch_runs)
