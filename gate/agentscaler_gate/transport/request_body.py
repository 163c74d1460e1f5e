"""A request body whose beginning can be examined before it is forwarded."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from dataclasses import replace
from typing import Final, Protocol

from aiohttp import BytesPayload, web
from aiohttp.abc import AbstractStreamWriter

from agentscaler_gate.transport.http import ask_for_body
from agentscaler_runtime import json_rpc

_PREFIX_SECONDS: Final = 5.0
"""How long the gate waits for the beginning of a body. A client may wait for the response before it sends more."""
_REFERENCES: Final = ("requestId", "requestState", "taskId")
SLOW_SECONDS: Final = 0.5
"""An upload is slow once the gate has waited this long for its client, in total."""


class UploadListener(Protocol):
    """Follows a slow upload."""

    def slowed(self) -> None:
        """Note that the upload has become slow."""

    async def completed(self) -> None:
        """Wait until the end of the body may be forwarded."""


class RequestBody:
    """The body of a client's request."""

    def __init__(self, request: web.BaseRequest) -> None:
        self._request = request
        self._prefix = b""
        self._asked = False
        self.forwarded = not request.body_exists
        """Whether the whole body has been passed on."""
        self.listener: UploadListener | None = None
        self._waited_seconds = 0.0

    @property
    def prefix(self) -> bytes:
        """The part that `messages` has read, until it is sent."""
        return self._prefix

    async def messages(self, *, mcp: bool) -> tuple[json_rpc.Message, ...]:
        """Return the JSON-RPC messages in the body, which may be known to be MCP. Read no more than is needed."""
        request = self._request
        if not request.body_exists or not json_rpc.is_examined(request.headers.get):
            return ()
        self._ask()
        self._prefix = request.content.read_nowait()  # a small body usually arrives with the headers
        if not request.content.at_eof():
            with suppress(TimeoutError):
                async with asyncio.timeout(_PREFIX_SECONDS):
                    while json_rpc.needs_more(self._prefix) and (chunk := await request.content.readany()):
                        self._prefix += chunk
        messages = json_rpc.read_messages(self._prefix, mcp=mcp or json_rpc.is_mcp(request.headers.get))
        return tuple(map(_without_payload, messages))

    def payload(self) -> BytesPayload | AsyncIterator[bytes] | None:
        """Return the whole body, including the part that was examined. It can be requested again until it is sent."""
        request = self._request
        if not request.body_exists:
            return None
        if self.is_whole:
            return _Whole(self._prefix, self.take_whole)
        return self._chunks()

    @property
    def is_whole(self) -> bool:
        """Whether the part that was examined is the whole body, and has not been sent."""
        return bool(self._prefix) and len(self._prefix) == self._request.content_length

    def take_whole(self) -> bytes:
        """Return a body that `is_whole`, for sending it now."""
        whole, self._prefix, self.forwarded = self._prefix, b"", True
        return whole

    async def _chunks(self) -> AsyncIterator[bytes]:
        self._ask()
        content = self._request.content
        chunk, self._prefix = self._prefix, b""
        while not self.forwarded:
            chunk = chunk or await self._read()
            if (is_last := content.at_eof()) and self.listener is not None:
                await self.listener.completed()
            self.forwarded = is_last
            if chunk:
                yield chunk
            chunk = b""

    async def _read(self) -> bytes:
        if self.listener is None or self._waited_seconds >= SLOW_SECONDS:
            return await self._request.content.readany()
        began = time.monotonic()
        timer = asyncio.get_running_loop().call_later(SLOW_SECONDS - self._waited_seconds, self.listener.slowed)
        try:
            return await self._request.content.readany()
        finally:
            self._waited_seconds += time.monotonic() - began
            if self._waited_seconds < SLOW_SECONDS:
                timer.cancel()

    def _ask(self) -> None:
        if not self._asked:
            self._asked = True
            ask_for_body(self._request)


class _Whole(BytesPayload):
    """A body that has arrived completely. aiohttp sends it with less work than a stream."""

    def __init__(self, value: bytes, on_send: Callable[[], object]) -> None:
        super().__init__(value)
        self._on_send = on_send

    async def write_with_length(self, writer: AbstractStreamWriter, content_length: int | None) -> None:
        self._on_send()
        await super().write_with_length(writer, content_length)
        self._value = b""  # aiohttp keeps the payload until the response ends, and the memory budget does not count it


def _without_payload(message: json_rpc.Message) -> json_rpc.Message:
    """Keep only the parameters that refer to earlier requests. Parsed JSON can be far larger than its text."""
    if not isinstance(params := message.params, dict):
        return replace(message, params=None if params is None else {})
    kept = {name: value for name in _REFERENCES if isinstance(value := params.get(name), str | int)}
    if isinstance(inner := params.get("message"), dict) and (inner.get("taskId") or inner.get("contextId")):  # A2A
        kept["message"] = True
    return replace(message, params=kept)
