"""Calls a tool in one MCP session and prints each result, until SIGTERM. Usage: client.py URL. Any error ends it."""

import asyncio
import signal
import sys

import httpx2
from mcp import Client
from mcp.client.streamable_http import streamable_http_client

PAUSE_SECONDS = 0.5


async def main(url: str) -> None:
    """Open the session, use it, and delete it at the end."""
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    # Each request opens a connection, so that the Service spreads the requests of the session over all pods.
    http = httpx2.AsyncClient(timeout=None, limits=httpx2.Limits(max_keepalive_connections=0))
    async with http, Client(streamable_http_client(url, http_client=http), mode="legacy") as client:
        while not stop.is_set():
            result = await client.call_tool("count", {})
            print(result.content[0].text)
            await asyncio.sleep(PAUSE_SECONDS)


asyncio.run(main(sys.argv[1]))
