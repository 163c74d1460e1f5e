"""Runs of an agent on the OpenAI SDK with its defaults: `python sdk_runs.py URL COUNT CALLS SEED`.

It runs in a separate environment that has the SDK. It prints each run's duration as JSON, with null for a failed run.
"""

import asyncio
import json
import random
import sys
import time

from openai import AsyncOpenAI, OpenAIError  # type: ignore[import-not-found]  # it is in openai.lock alone

STARTS_WITHIN_SECONDS = 3.0
THINKS_SECONDS = 0.5


async def run(client: AsyncOpenAI, calls: int, chance: random.Random) -> float | None:
    """Make the calls of one run, with pauses between them. A failed call ends the run."""
    pauses = [chance.uniform(0, THINKS_SECONDS) for _ in range(calls)]
    await asyncio.sleep(chance.uniform(0, STARTS_WITHIN_SECONDS))
    began = time.monotonic()
    try:
        for pause in pauses:
            await client.chat.completions.create(model="any", messages=[{"role": "user", "content": "?"}])
            await asyncio.sleep(pause)
    except OpenAIError:
        return None
    return time.monotonic() - began


async def main() -> None:
    url, count, calls, seed = sys.argv[1], *map(int, sys.argv[2:])
    chance = random.Random(seed)
    async with AsyncOpenAI(base_url=url, api_key="none") as client:
        runs = [run(client, calls, random.Random(chance.random())) for _ in range(count)]
        print(json.dumps(await asyncio.gather(*runs)))


if __name__ == "__main__":
    asyncio.run(main())
