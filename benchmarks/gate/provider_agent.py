"""Agents that make calls in a row through the OpenAI SDK, and fail their run if a call fails.

This script runs in its own environment, which has the SDK. Its argument is a JSON list with the port, the provider's
URL and the SDK's retries for each agent. A request has the run's name, its number of calls and their options.
"""

from __future__ import annotations

import asyncio
import json
import re
import sys
from contextlib import suppress
from functools import partial

import openai  # type: ignore[import-not-found]


async def run(client: openai.AsyncOpenAI, name: str, calls: int, options: dict[str, object], padding: int) -> int:
    try:
        for step in range(calls):
            messages = [{"role": "user", "content": f"{name} {step} {'x' * padding}"}]
            await client.chat.completions.create(model="any", messages=messages, **options)
    except openai.APIError:
        return 502
    return 200


async def serve(client: openai.AsyncOpenAI, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Serve one request, and stop its run if the client disconnects."""
    with suppress(asyncio.IncompleteReadError, ConnectionError):
        length = re.search(rb"content-length: *(\d+)", (await reader.readuntil(b"\r\n\r\n")).lower())
        running = asyncio.create_task(
            run(client, **json.loads(await reader.readexactly(int(length[1]) if length else 0)))
        )
        closed = asyncio.create_task(reader.read())
        await asyncio.wait([running, closed], return_when=asyncio.FIRST_COMPLETED)
        if running.done():
            writer.write(b"HTTP/1.1 %d -\r\nContent-Length: 0\r\nConnection: close\r\n\r\n" % running.result())
        running.cancel()
        closed.cancel()
    writer.close()


async def main() -> None:
    servers = []
    for port, url, retries in json.loads(sys.argv[1]):
        client = openai.AsyncOpenAI(base_url=url, api_key="mock", max_retries=retries)
        servers.append(await asyncio.start_server(partial(serve, client), "127.0.0.2", port))
    await asyncio.gather(*(each.serve_forever() for each in servers))


if __name__ == "__main__":
    asyncio.run(main())
