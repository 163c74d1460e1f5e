"""Forwards a WebSocket through the gate, after the server has accepted the handshake.

The tunnel copies bytes unchanged in both directions, and does not assemble messages. Compression and subprotocols
therefore work as the client and the agent have agreed, and a large message needs no large buffer. Two callbacks see the
bytes, so that the gate can tell whether the connection is active or idle.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

from aiohttp import ClientResponse, StreamReader, web
from aiohttp.base_protocol import BaseProtocol
from aiohttp.http import StreamWriter

from agentscaler_gate.transport.http import BUFFER_BYTES, head


class _PassThroughParser:
    """Replaces aiohttp's WebSocket frame parser and passes the bytes through unchanged."""

    def __init__(self, protocol: BaseProtocol) -> None:
        # StreamReader pauses the connection when the receiver is slower than the sender.
        self.stream = StreamReader(protocol, BUFFER_BYTES, loop=asyncio.get_running_loop())

    def feed_data(self, data: bytes) -> tuple[bool, bytes]:
        self.stream.feed_data(data)
        return False, b""  # tells aiohttp that the stream continues, and no bytes are left over

    def feed_eof(self) -> None:
        self.stream.feed_eof()

    def set_exception(self, exception: BaseException, cause: BaseException | None = None) -> None:  # noqa: ARG002
        self.stream.feed_eof()


async def tunnel(
    request: web.BaseRequest,
    upstream_response: ClientResponse,
    on_client_data: Callable[[bytes], None] = lambda _: None,
    on_agent_data: Callable[[bytes], None] = lambda _: None,
) -> None:
    """Copy bytes between the client and the agent until one of them disconnects.

    Args:
        request: The client's upgrade request, to which nothing has been sent yet.
        upstream_response: The agent's 101 response.
        on_client_data: Called with the bytes that the client sends.
        on_agent_data: Called with the bytes that the agent sends.
    """
    client: Any = request.protocol
    assert upstream_response.connection is not None
    agent: Any = upstream_response.connection.protocol
    if client.transport is None or agent is None or agent.transport is None:
        return  # one side has already disconnected
    client.transport.write(head(f"HTTP/1.1 101 {upstream_response.reason}", upstream_response.headers))
    from_client = _PassThroughParser(client)
    from_agent = _PassThroughParser(agent)
    client.set_parser(from_client)
    agent.set_parser(from_agent, from_agent.stream)
    pumps = [
        asyncio.create_task(_pump(from_client.stream, agent, on_client_data)),
        asyncio.create_task(_pump(from_agent.stream, client, on_agent_data)),
    ]
    try:
        await asyncio.wait(pumps, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for pump in pumps:
            pump.cancel()
        await asyncio.gather(*pumps, return_exceptions=True)
        for protocol in (agent, client):
            if protocol.transport is not None:
                protocol.transport.close()  # buffered data is still sent


async def _pump(stream: StreamReader, receiver: Any, observe: Callable[[bytes], None]) -> None:
    """Copy one direction to an aiohttp protocol. Wait after each write, so that a slow receiver slows the sender."""
    writer = StreamWriter(receiver, asyncio.get_running_loop())
    while (data := await stream.readany()) and receiver.transport is not None:
        receiver.transport.write(data)
        observe(data)
        del data  # otherwise every open connection keeps its last message while it waits
        await writer.drain()
