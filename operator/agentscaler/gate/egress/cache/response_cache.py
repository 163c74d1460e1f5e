"""Serves provider calls from stored responses, or from an identical call that is in flight."""

from __future__ import annotations

import asyncio
import logging
import re
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from aiohttp import web
from prometheus_client import Counter

from agentscaler.gate.egress.body import Body, BufferPool
from agentscaler.gate.egress.cache.completeness import is_complete
from agentscaler.gate.egress.cache.request import Directives, Scope, is_cacheable
from agentscaler.gate.egress.cache.shared import SharedResponse
from agentscaler.gate.egress.recipient import Client, Recipient
from agentscaler.gate.transport.http import PIECE_BYTES, ProxiedResponse, Written, reason, refusal
from agentscaler_runtime import Runtime
from agentscaler_runtime.target import Operation

RESULT_HEADER: Final = "X-Agentscaler-Cache"
IN_TRANSIT_BYTES: Final = 16 * 2**20
"""Maximum buffered size of all responses that are still arriving."""
_OF_ONE_CALL: Final = re.compile(r"set-cookie|date|age|.*ratelimit.*|.*retry-after.*", re.IGNORECASE)
"""Response headers that are not replayed, because they describe the moment of the original call."""

Headers = tuple[tuple[str, str], ...]
Send = Callable[[Recipient], Awaitable[web.StreamResponse]]

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class _Entry:
    headers: Headers
    body: tuple[bytes, ...]
    """In small pieces. With whole bodies of mixed sizes, the heap fragments to almost twice the size of the cache."""
    tokens: Mapping[str, int]
    stored_at: float

    @property
    def size_bytes(self) -> int:
        headers = (each for header in self.headers for each in (header, *header))
        return sum(map(sys.getsizeof, (self, self.body, *self.body, self.tokens, self.headers, *headers)))

    async def pieces(self) -> AsyncIterator[bytes]:
        for piece in self.body:
            yield piece


@dataclass(eq=False, slots=True)
class _Flight:
    """A call in its own task, so that it continues for the other clients if the one that started it disconnects."""

    key: bytes
    response: SharedResponse
    task: asyncio.Task[None]
    settled: bool = False


class ResponseCache:
    """The response cache. The runtime's cache holds the entries, and applies the size and TTL of `tuning.json`."""

    def __init__(self, runtime: Runtime, providers: Iterable[str], scope: Scope) -> None:
        self._runtime = runtime
        self._scope = scope
        self._pool = BufferPool(IN_TRANSIT_BYTES)
        self._flights: dict[bytes, _Flight] = {}
        self._saved = Counter(
            "agent_cache_tokens_saved",
            "Tokens in the responses that were served without a call to the provider.",
            ["provider", "direction"],
            registry=runtime.metrics.registry,
        )
        for name in providers:
            for direction in ("in", "out"):
                self._saved.labels(name, direction)

    @property
    def in_transit_bytes(self) -> int:
        """The size of the responses that are still arriving or being read."""
        return self._pool.used_bytes

    def accepts(self, request: web.BaseRequest, operation: Operation, body: Body) -> bool:
        """Return whether a call goes through the cache."""
        enabled = self._runtime.cache.limit_bytes > 0 and not Directives.of(request.headers).no_store
        plain = body.whole and "Upgrade" not in request.headers
        return enabled and plain and is_cacheable(operation, body.content, self._scope)

    async def respond(
        self, request: web.BaseRequest, provider: str, key: bytes, body: Body, send: Send
    ) -> web.StreamResponse:
        """Respond to a call that the cache accepts.

        Args:
            request: The call.
            provider: Name of its provider.
            key: Its cache key.
            body: Its body.
            send: Sends the call to the provider.
        """
        max_age_seconds = Directives.of(request.headers).max_age_seconds
        entry: _Entry | None = self._runtime.cache.get(key)
        if entry is not None and (age_seconds := time.monotonic() - entry.stored_at) < max_age_seconds:
            body.release()
            self._runtime.metrics.cache_hits.inc()
            self._count_saved(provider, entry.tokens)
            response = _hit(entry.headers, age_seconds)
            response.content_length = sum(map(len, entry.body))
            return await _stream(request, response, entry.pieces(), lambda: True)
        flight = self._flights.get(key)
        if flight is not None and flight.response.joinable and max_age_seconds > 0:
            shared = await self._follow(request, provider, body, flight)
            if shared is not None:
                return shared
        self._runtime.metrics.cache_misses.inc()
        return await self._lead(request, self._start(key, body, send))

    async def _follow(
        self, request: web.BaseRequest, provider: str, body: Body, flight: _Flight
    ) -> web.StreamResponse | None:
        """Share the response to an identical call. Return None if that failed, so that this call is sent itself."""
        response = flight.response
        try:
            with response.reader() as reader:
                head = await response.wait_for_head()
                if head is None or head.status != 200:
                    return None
                body.release()
                self._runtime.metrics.cache_hits.inc()
                try:
                    reply = _hit(_replayed(head), 0.0)
                    return await _stream(request, reply, response.pieces(reader), lambda: response.ended)
                finally:
                    self._count_saved(provider, response.tokens.counted())
        finally:
            self._left(flight)

    async def _lead(self, request: web.BaseRequest, flight: _Flight) -> web.StreamResponse:
        response = flight.response
        try:
            with response.reader() as reader:
                head = await response.wait_for_head()
                if head is None:
                    return refusal(502, "The call to the provider failed inside the gate. See the gate's log.", 1)
                reply = ProxiedResponse(status=head.status, reason=head.reason, headers=head.headers)
                reply.headers[RESULT_HEADER] = "miss"
                return await _stream(request, reply, response.pieces(reader), lambda: response.ended)
        finally:
            self._left(flight)

    def _start(self, key: bytes, body: Body, send: Send) -> _Flight:
        response = SharedResponse(self._pool)

        async def call() -> None:
            result = await send(response)
            if isinstance(result, web.Response):
                await response.refuse(result)

        def done(task: asyncio.Task[None]) -> None:
            body.release()
            self._settle(flight)
            if not task.cancelled() and isinstance(error := task.exception(), Exception):
                log.error("A cached call failed unexpectedly: %s", reason(error))

        body.detach()
        flight = self._flights[key] = _Flight(key, response, asyncio.create_task(call()))
        flight.task.add_done_callback(done)
        return flight

    def _left(self, flight: _Flight) -> None:
        """End a call when its last client has left."""
        if flight.response.gone:
            self._settle(flight)
            flight.task.cancel()
            flight.response.release()

    def _settle(self, flight: _Flight) -> None:
        """Stop accepting readers, and store the response if it is complete."""
        if flight.settled:
            return
        flight.settled, response = True, flight.response
        response.close()
        if self._flights.get(flight.key) is flight:
            del self._flights[flight.key]
        head = response.head
        if head is None or head.status != 200 or response.broken or not response.whole:
            return
        # Providers mark every stream `no-cache` for the sake of browsers, so only `no-store` is an objection.
        if Directives.of(head.headers).no_store:
            return
        if is_complete(head.headers.get("Content-Type", ""), response.content, ended=response.ended):
            starts = range(0, len(response.content), PIECE_BYTES)
            body = tuple(bytes(response.content[start : start + PIECE_BYTES]) for start in starts)
            entry = _Entry(_replayed(head), body, response.tokens.counted(), time.monotonic())
            self._runtime.cache.put(flight.key, entry, entry.size_bytes)

    def _count_saved(self, provider: str, tokens: Mapping[str, int]) -> None:
        for direction, number in tokens.items():
            self._saved.labels(provider, direction).inc(number)


def _replayed(head: web.StreamResponse) -> Headers:
    return tuple((str(name), value) for name, value in head.headers.items() if not _OF_ONE_CALL.fullmatch(name))


def _hit(headers: Headers, age_seconds: float) -> ProxiedResponse:
    response = ProxiedResponse()
    response.headers.extend(headers)
    response.headers.update({RESULT_HEADER: "hit", "Age": str(int(age_seconds))})
    return response


async def _stream(
    request: web.BaseRequest, proxied: ProxiedResponse, pieces: AsyncIterator[bytes], ended: Callable[[], bool]
) -> web.StreamResponse:
    """Send a response to one client. If the provider broke it off, break it off too."""
    try:
        await proxied.prepare(request)
        async for piece in pieces:
            await proxied.write(piece)
        if ended():
            await proxied.write_eof()
            return proxied
    except ConnectionError:
        return Written(status=499)
    Client(request).abort()
    return Written(status=502)
