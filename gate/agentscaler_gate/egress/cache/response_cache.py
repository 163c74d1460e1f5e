"""The gate's response cache. It answers the agent's calls to model providers with the responses to identical calls.

Question: does this call have to go to the provider? A call that the cache accepts takes one of three paths:

1. It *replays* a stored response, unless it seems to be the agent's retry after it has rejected that response.
2. It *follows* a *flight*, which is an identical call in progress, and reads the same response as that arrives.
3. It starts a new flight, and *leads* it.

Invariant: a flight continues while any client reads it, and its response is stored only if it is a finished answer.

A hit makes no call to the provider, so it counts neither in the circuit breaker nor toward the limit on concurrent
calls.

Example: three runs send the same embedding call at once. One call reaches the provider, and counts as a miss. The
other two follow it, and count as hits. So does the same call from a later run.
"""

from __future__ import annotations

import asyncio
import logging
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from email.utils import formatdate
from typing import Final

from aiohttp import web
from prometheus_client import Counter

from agentscaler_gate.egress.body import Body, BufferPool
from agentscaler_gate.egress.cache.answer import judge_embeddings, judge_generation
from agentscaler_gate.egress.cache.directives import Directives, Freshness
from agentscaler_gate.egress.cache.entry import Entry, Headers
from agentscaler_gate.egress.cache.request import Scope, asks_for_json, objection
from agentscaler_gate.egress.cache.shared import SharedResponse
from agentscaler_gate.egress.cache.skipped import Skipped
from agentscaler_gate.egress.recipient import Client, Recipient
from agentscaler_gate.transport.http import PIECE_BYTES, ProxiedResponse, Written, reason, refusal
from agentscaler_runtime import Runtime
from agentscaler_runtime.target import Operation, Target

RESULT_HEADER: Final = "X-Agentscaler-Cache"
"""The response header that says `hit` or `miss`."""
IN_TRANSIT_BYTES: Final = 16 * 2**20
"""Maximum buffered size of all responses that are still arriving."""
_NOT_REPLAYED_HEADER: Final = re.compile(r"set-cookie|age|.*ratelimit.*|.*retry-after.*", re.IGNORECASE)
"""Response headers that are not replayed, because they describe the moment of the original call."""

Send = Callable[[Recipient], Awaitable[web.StreamResponse]]

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class CachedCall:
    """A call that the cache has accepted. `send` sends it to the provider."""

    provider: str
    operation: Operation
    key: bytes
    body: Body
    send: Send


@dataclass(eq=False, slots=True)
class _Flight:
    """A call in its own task, so that it continues for the other clients if the one that started it disconnects."""

    key: bytes
    operation: Operation
    is_json: bool
    """Whether the request has asked for an answer in JSON."""
    response: SharedResponse
    task: asyncio.Task[None]
    settled: bool = False
    """Whether the cache has already stored or discarded its response."""


class ResponseCache:
    """The response cache. The runtime's cache stores the entries, and applies the size and TTL that the operator sets.

    `only_new_runs_since` returns whether all of the agent's current work began after a time, and no run (agent request)
    has failed since. A repeated call then comes from a new run, and is not a retry.
    """

    def __init__(
        self, runtime: Runtime, providers: Iterable[str], scope: Scope, only_new_runs_since: Callable[[float], bool]
    ) -> None:
        self._only_new_runs_since = only_new_runs_since
        self._runtime = runtime
        self._scope = scope
        self._pool = BufferPool(IN_TRANSIT_BYTES)
        self._flights: dict[bytes, _Flight] = {}
        self._tokens_saved_total = Counter(
            "agent_cache_tokens_saved",
            "Tokens in the responses that were served without a call to the provider.",
            ["provider", "direction"],
            registry=runtime.metrics.registry,
        )
        self._skipped_total = Counter(
            "agent_cache_skipped",
            "Provider calls that the cache passed through or whose response it did not store, by reason.",
            ["reason"],
            registry=runtime.metrics.registry,
        )
        for skipped in Skipped:  # exports each series with the value 0
            self._skipped_total.labels(skipped)
        for name in providers:
            for direction in ("in", "out"):
                self._tokens_saved_total.labels(name, direction)

    @property
    def in_transit_bytes(self) -> int:
        """The size of the responses that are still arriving or being read."""
        return self._pool.used_bytes

    def accepts(self, request: web.BaseRequest, target: Target, body: Body) -> bool:
        """Return whether a call goes through the cache. If it does not, count the reason."""
        if self._runtime.cache.limit_bytes <= 0:  # the cache is turned off, so there is no reason to count
            return False
        skipped = self._objection(request, target, body)
        if skipped is not None:
            self._skipped_total.labels(skipped).inc()
        return skipped is None

    def _objection(self, request: web.BaseRequest, target: Target, body: Body) -> Skipped | None:
        """Return why a call must not go through the cache, or None."""
        if target.operation is Operation.OTHER or "Upgrade" in request.headers:
            return Skipped.OPERATION
        if Directives.of(request.headers).no_store:
            return Skipped.DIRECTIVE
        if "Idempotency-Key" in request.headers:  # each key stands for an effect of its own
            return Skipped.STATE
        return objection(target, request.path, body.content, self._scope) if body.whole else Skipped.SIZE

    async def respond(self, request: web.BaseRequest, call: CachedCall) -> web.StreamResponse:
        """Respond to a call that the cache accepts."""
        max_age_seconds = Directives.of(request.headers).max_age_seconds
        now = time.monotonic()
        # Path 1: replay a stored response, if it is young enough for both the agent and the provider.
        entry: Entry | None = self._runtime.cache.get(call.key)
        if entry is not None and now - entry.created_at < min(max_age_seconds, entry.lifetime_seconds):
            is_retry = entry.may_be_retried(now, self._only_new_runs_since)
            entry.seen_at = now  # the next identical call may be a retry of this one
            if not is_retry:
                return await self._replay(request, call, entry)
            self._skipped_total.labels(Skipped.RETRY).inc()
        # Path 2: follow a flight, unless the agent demands a response of its own, as with `Cache-Control: no-cache`.
        flight = self._flights.get(call.key)
        accepts_reuse = max_age_seconds > 0
        if flight is not None and flight.response.joinable and accepts_reuse:
            shared = await self._follow(request, call, flight)
            if shared is not None:
                return shared
        # Path 3: lead a new flight.
        self._runtime.metrics.cache_misses.inc()
        return await self._lead(request, self._start_flight(call))

    async def _replay(self, request: web.BaseRequest, call: CachedCall, entry: Entry) -> web.StreamResponse:
        """Respond with a stored response."""
        call.body.release()
        self._runtime.metrics.cache_hits.inc()
        self._count_saved(call.provider, entry.tokens)
        response = _hit_response(entry.headers, time.monotonic() - entry.created_at)
        response.content_length = sum(map(len, entry.body))
        return await _stream(request, response, entry.pieces(), is_complete=lambda: True)

    async def _follow(self, request: web.BaseRequest, call: CachedCall, flight: _Flight) -> web.StreamResponse | None:
        """Share the response to an identical call. Return None if that failed, so that this call is sent itself."""
        response = flight.response
        try:
            with response.reader() as reader:
                head = await response.wait_for_head()
                if head is None or head.status != 200:
                    return None
                freshness = Freshness.of(head.headers)
                if not freshness.is_fresh:  # the provider does not allow the response to be reused
                    return None
                call.body.release()
                self._runtime.metrics.cache_hits.inc()
                try:
                    reply = _hit_response(_headers_to_replay(head), freshness.age_seconds)
                    return await _stream(request, reply, response.pieces(reader), is_complete=lambda: response.ended)
                finally:
                    self._count_saved(call.provider, response.tokens.counted())
        finally:
            self._cancel_if_unread(flight)

    async def _lead(self, request: web.BaseRequest, flight: _Flight) -> web.StreamResponse:
        """Pass on the response of a flight, whatever its status, to the client that has started it."""
        response = flight.response
        try:
            with response.reader() as reader:
                head = await response.wait_for_head()
                # The flight has ended with a connection error instead of a status, so the client gets one too.
                if head is None and response.broken:
                    Client(request).abort()
                    return Written(status=502)
                if head is None:
                    return refusal(502, "The call to the provider failed inside the gate. See the gate's log.", 1)
                reply = ProxiedResponse(status=head.status, reason=head.reason, headers=head.headers)
                reply.headers[RESULT_HEADER] = "miss"
                return await _stream(request, reply, response.pieces(reader), is_complete=lambda: response.ended)
        finally:
            self._cancel_if_unread(flight)

    def _start_flight(self, call: CachedCall) -> _Flight:
        """Send a call in a task of its own. The flight takes over the request body, and releases it at its end."""
        response = SharedResponse(self._pool)

        async def send() -> None:
            result = await call.send(response)
            if isinstance(result, web.Response):  # an error that was not streamed, so the readers do not have it yet
                await response.refuse(result)

        def done(task: asyncio.Task[None]) -> None:
            call.body.release()
            self._settle(flight)
            if not task.cancelled() and isinstance(error := task.exception(), Exception):
                log.error("A cached call failed unexpectedly: %s", reason(error))

        call.body.detach()
        is_json = asks_for_json(call.body.content)
        flight = _Flight(call.key, call.operation, is_json, response, asyncio.create_task(send()))
        self._flights[call.key] = flight
        flight.task.add_done_callback(done)
        return flight

    def _cancel_if_unread(self, flight: _Flight) -> None:
        """End a flight if its last client has left."""
        if flight.response.gone:
            self._settle(flight)
            flight.task.cancel()
            flight.response.release()

    def _settle(self, flight: _Flight) -> None:
        """Stop accepting readers, and store the response if it is worth replaying."""
        if flight.settled:  # both the end of its task and the departure of its last client settle a flight
            return
        flight.settled = True
        flight.response.close()
        if self._flights.get(flight.key) is not flight:  # a later call has replaced it, and has the newer answer
            return
        del self._flights[flight.key]
        earlier: Entry | None = self._runtime.cache.get(flight.key)
        entry = _entry_or_objection(flight)
        if isinstance(entry, Skipped):
            self._skipped_total.labels(entry).inc()
            # The stored answer stays, but the agent may have rejected it, and may now retry again. Restart the time in
            # which an identical call counts as a retry.
            if earlier is not None:
                earlier.seen_at = time.monotonic()
            return
        # Count the equal answers in a row. After enough of them, even a retry gets the stored answer. See `Entry`.
        if earlier is not None and earlier.content_hash == entry.content_hash:
            entry.equal_answers += earlier.equal_answers
        self._runtime.cache.put(flight.key, entry, entry.size_bytes)

    def _count_saved(self, provider: str, tokens: Mapping[str, int]) -> None:
        for direction, number in tokens.items():
            self._tokens_saved_total.labels(provider, direction).inc(number)


def _entry_or_objection(flight: _Flight) -> Entry | Skipped:
    """Return the cache entry for a flight's response, or the reason not to store it."""
    response = flight.response
    head = response.head
    content = response.content
    if head is None or head.status != 200 or response.broken:
        return Skipped.UNFINISHED
    if not response.whole:
        return Skipped.SIZE
    if not (freshness := Freshness.of(head.headers)).is_fresh:
        return Skipped.DIRECTIVE
    verdict: Skipped | bytes | None  # a reason to skip the response, or a hash of a generated answer
    if flight.operation is Operation.EMBEDDING:
        verdict = judge_embeddings(content, ended=response.ended)
    else:
        content_type = head.headers.get("Content-Type", "")
        verdict = judge_generation(content_type, content, ended=response.ended, is_json=flight.is_json)
    if isinstance(verdict, Skipped):
        return verdict
    body = tuple(bytes(content[start : start + PIECE_BYTES]) for start in range(0, len(content), PIECE_BYTES))
    now = time.monotonic()
    tokens = response.tokens.counted()
    return Entry(
        headers=_headers_to_replay(head),
        body=body,
        tokens=tokens,
        created_at=now - freshness.age_seconds,
        lifetime_seconds=freshness.lifetime_seconds,
        seen_at=now,
        content_hash=verdict,
    )


def _headers_to_replay(head: web.StreamResponse) -> Headers:
    """Return the headers for a reused response. A missing `Date` is added, so the client sees when it arrived."""
    kept = tuple((str(name), value) for name, value in head.headers.items() if not _NOT_REPLAYED_HEADER.fullmatch(name))
    return kept if "Date" in head.headers else (*kept, ("Date", formatdate(usegmt=True)))


def _hit_response(headers: Headers, age_seconds: float) -> ProxiedResponse:
    response = ProxiedResponse()
    response.headers.extend(headers)
    response.headers.update({RESULT_HEADER: "hit", "Age": str(int(age_seconds))})
    return response


async def _stream(
    request: web.BaseRequest, proxied: ProxiedResponse, pieces: AsyncIterator[bytes], *, is_complete: Callable[[], bool]
) -> web.StreamResponse:
    """Send a response to one client. If it is not complete after its last piece, break the client's connection."""
    try:
        await proxied.prepare(request)
        async for piece in pieces:
            await proxied.write(piece)
        if is_complete():
            await proxied.write_eof()
            return proxied
    except ConnectionError:  # the client has disconnected
        return Written(status=499)
    Client(request).abort()
    return Written(status=502)
