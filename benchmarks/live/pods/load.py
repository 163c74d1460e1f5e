"""The load generator. It sends each run to all arms at its planned time, however many runs are still open.

The arguments are the plan and each arm's stride and delay, as JSON. The first line of output is the start time, and
each further line is a `recording.Run`. Each arm has a pool of keep-alive connections. The client does not retry.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from collections.abc import Mapping
from contextlib import AsyncExitStack

import aiohttp

from benchmarks.live.plan import TIMEOUT_SECONDS, Plan, unqueued_seconds

LEAD_SECONDS = 5.0
"""Time for the recorder to read the start time."""


async def _send(session: aiohttp.ClientSession, arm: str, seed: int, number: int, *, due: float, start: float) -> None:
    began, pod, error = time.time(), "", ""
    try:
        async with session.post(f"http://{arm}/run", json={"prompt": f"{seed} {number}"}) as response:
            if response.ok:
                pod = (await response.json())["pod"]
            else:
                error = f"{response.status} {(await response.text())[:200]}"
    except (aiohttp.ClientError, TimeoutError) as failure:
        error = type(failure).__name__
    seconds = {
        "second": due,
        "lag_seconds": began - start - due,
        "seconds": time.time() - began,
        "unqueued_seconds": unqueued_seconds(seed, number),
    }
    rounded = {key: round(value, 3) for key, value in seconds.items()}
    print(json.dumps({"arm": arm, "number": number, **rounded, "pod": pod, "error": error}), flush=True)


async def _direct_provider(plan: Plan, start: float) -> None:
    for phase, span in plan.spans():
        await asyncio.sleep(start + span.start - time.time())
        async with aiohttp.request("PUT", "http://provider/status", json=phase.provider_status, raise_for_status=True):
            pass


async def generate(plan: Plan, shares: Mapping[str, tuple[int, float]]) -> None:
    start = time.time() + LEAD_SECONDS
    print(start, flush=True)
    timeout = aiohttp.ClientTimeout(total=TIMEOUT_SECONDS)
    async with AsyncExitStack() as stack:
        sessions = {
            arm: aiohttp.ClientSession(connector=aiohttp.TCPConnector(limit=0), timeout=timeout) for arm in shares
        }
        for session in sessions.values():
            await stack.enter_async_context(session)
        tasks = await stack.enter_async_context(asyncio.TaskGroup())
        tasks.create_task(_direct_provider(plan, start))
        sends = sorted(
            (due + delay, (position + number // stride) % len(shares), arm, number, due)  # no arm is always first
            for position, (arm, (stride, delay)) in enumerate(shares.items())
            for number, due in enumerate(plan.arrivals())
            if number % stride == 0
        )
        for second, _, arm, number, due in sends:
            await asyncio.sleep(start + second - time.time())
            tasks.create_task(_send(sessions[arm], arm, plan.seed, number, due=due, start=start + second - due))


if __name__ == "__main__":
    asyncio.run(generate(Plan.from_json(json.loads(sys.argv[1])), json.loads(sys.argv[2])))
