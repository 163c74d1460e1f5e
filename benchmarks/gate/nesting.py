"""Parents that fill all workers, and then call a child through a gate. It runs in real time, on real sockets."""

from __future__ import annotations

import asyncio
import random
import time
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from aiohttp import ClientTimeout, web

from benchmarks.gate.pods import Pods, client, send

WORKERS, PATIENCE_SECONDS = 8, 90.0
_PARENT, _CHILD = 0, 1
_CASES: Final = (("One pod", 1, 8), ("Three pods", 3, 30))


@dataclass(frozen=True, slots=True)
class Row:
    """`seconds` is the time until the last parent had finished, or the patience."""

    case: str
    extra_runs_allowed: bool
    parents: int
    finished: int
    seconds: float
    extra_runs: int


class _NestedPods(Pods):
    """A child goes to a random pod. It looks like a parent, and is too long to be a quick request."""

    async def _run(self, pod: int, request: web.BaseRequest) -> web.Response:
        response = await super()._run(pod, request)
        if (await request.json())["name"] == _CHILD:
            return response
        async with client(ClientTimeout()) as session:
            return response if await send(session, random.choice(self.ports), _CHILD, 2) else web.Response(status=502)


async def _measure(directory: Path, case: str, count: int, parents: int, *, allowed: bool) -> Row:
    pods = _NestedPods(directory, count, WORKERS, shared=count > 1)
    if not allowed:
        pods.forbid_extra_runs()
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(pods.running())
        session, began = await stack.enter_async_context(client(ClientTimeout())), time.monotonic()
        runs = [asyncio.create_task(send(session, pods.ports[each % count], _PARENT, 2)) for each in range(parents)]
        done, waiting = await asyncio.wait(runs, timeout=PATIENCE_SECONDS)
        seconds = time.monotonic() - began
        for each in waiting:
            each.cancel()
        extra = sum([await pods.metric(pod, "agent_extra_runs_total") for pod in range(count)])
    return Row(case, allowed, parents, sum(each.result() for each in done), seconds, int(extra))


async def measure_all(directory: Path) -> list[Row]:
    """Measure each case without and with extra runs. The latter run alone, because gates watch the agents' sockets."""
    random.seed(0)
    without = await asyncio.gather(*(_measure(directory, *case, allowed=False) for case in _CASES))
    return [*without, *[await _measure(directory, *case, allowed=True) for case in _CASES]]
