"""Adapters for httpx, httpx2 and aiohttp that count provider calls and hold them during an outage.

Each host is treated as a separate provider, with one circuit breaker for each model and credential.
"""

import math
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, suppress
from functools import cache
from importlib import import_module
from types import ModuleType
from typing import Any, Final, Self

from agentscaler_runtime.errors import CircuitOpenError
from agentscaler_runtime.provider import HOLD_SECONDS, Call
from agentscaler_runtime.routes import CallHistory
from agentscaler_runtime.runtime import Runtime
from agentscaler_runtime.target import Target
from agentscaler_runtime.upstream import client_retries

_OF_READ_TIMEOUT: Final = 0.5
"""The fraction of the client's timeout for which a call may be held. The rest is left for the response."""
_MAX_ERROR_BYTES: Final = 32_768


class Transport:
    """A transport for the `AsyncClient` of httpx and httpx2, which the OpenAI and Anthropic SDKs use.

    Calls are held during a provider outage. A call that is held for too long gets status 503, with a header that stops
    these SDKs from retrying.

    Args:
        runtime: The runtime, which must be entered while calls are made.
        inner: The transport that sends the requests. Default: an `AsyncHTTPTransport` of the client's library.
        hold_seconds: Maximum hold time. It is also limited to half of the client's read timeout.
    """

    def __init__(self, runtime: Runtime, inner: Any = None, *, hold_seconds: float = HOLD_SECONDS) -> None:
        self._runtime = runtime
        self._inner = inner
        self._hold_seconds = hold_seconds

    async def handle_async_request(self, request: Any) -> Any:
        """Send a request when its provider admits it. The call lasts until the response is closed."""
        library = import_module(type(request).__module__.partition(".")[0])
        if self._inner is None:
            self._inner = library.AsyncHTTPTransport()
        read_timeout = request.extensions.get("timeout", {}).get("read")
        timeout_share = math.inf if read_timeout is None else read_timeout * _OF_READ_TIMEOUT
        provider = self._runtime.provider(request.url.host)
        body = b"".join(request.stream) if isinstance(request.stream, library.ByteStream) else b""
        admission = provider.call(
            hold_seconds=min(self._hold_seconds, timeout_share),
            target=Target.of(request.method, request.url.raw_path.decode(), request.headers, body),
            history=CallHistory(counted=client_retries(request.headers) > 0),
        )
        async with AsyncExitStack() as stack:
            try:
                with self._runtime.metrics.open_calls.call(request.url.host):  # a held call is open
                    call = await stack.enter_async_context(admission)
            except CircuitOpenError as error:
                headers = {"retry-after": str(math.ceil(error.retry_after_seconds)), "x-should-retry": "false"}
                return library.Response(503, headers=headers, json={"error": {"message": str(error)}})
            response = await self._send(request, stack)
            received = bytearray()
            if response.status_code == 429:  # only the body distinguishes a rate limit from an exhausted quota
                call.status = 429
                stack.callback(_report_429, call, library, response.headers, received)
            else:
                call.answered(response.status_code)
            response.stream = _body_class(library)(
                response.stream, stack.pop_all(), received if response.status_code == 429 else None
            )
            return response

    async def _send(self, request: Any, call: AsyncExitStack) -> Any:
        """Send a request. The library's first trace event shows that it has stopped waiting for a connection."""
        extensions, is_sent = request.extensions, False

        async def trace(event: str, info: object) -> None:
            nonlocal is_sent
            if not is_sent:
                is_sent = True
                call.enter_context(self._runtime.metrics.open_calls.call(request.url.host))
            if (theirs := extensions.get("trace")) is not None:
                await theirs(event, info)

        request.extensions = {**extensions, "trace": trace}
        return await self._inner.handle_async_request(request)

    async def aclose(self) -> None:
        """Close the connections."""
        if self._inner is not None:
            await self._inner.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()


def _report_429(call: Call, library: ModuleType, headers: Any, received: bytearray) -> None:
    body = b""
    with suppress(library.DecodingError):
        body = library.Response(429, headers=headers, content=bytes(received)).content
    call.answered(429, body)


@cache
def _body_class(library: ModuleType) -> type[Any]:
    base: Any = library.AsyncByteStream

    class Body(base):  # type: ignore[misc]  # of the one library or the other
        """A response body that ends its call when it is closed."""

        def __init__(self, stream: Any, call: AsyncExitStack, received: bytearray | None) -> None:
            self._received = received
            self._stream = stream
            self._call = call

        async def __aiter__(self) -> AsyncIterator[bytes]:
            try:
                async for chunk in self._stream:
                    if self._received is not None and len(self._received) < _MAX_ERROR_BYTES:
                        self._received += chunk
                    yield chunk
            except Exception as error:
                await self._call.__aexit__(type(error), error, error.__traceback__)
                raise

        async def aclose(self) -> None:
            async with self._call:
                await self._stream.aclose()

    return Body


def aiohttp_middleware(
    runtime: Runtime, *, hold_seconds: float = HOLD_SECONDS
) -> Callable[[Any, Callable[[Any], Awaitable[Any]]], Awaitable[Any]]:
    """Return a middleware for `aiohttp.ClientSession(middlewares=...)`. A call lasts until its headers arrive.

    The middleware reads the body of a 429 response. Get it with `read`, `text` or `json`, not from `content`.

    Args:
        runtime: The runtime, which must be entered while calls are made.
        hold_seconds: Maximum hold time during a provider outage. After it, the call raises `CircuitOpenError`.
    """

    async def handle(request: Any, send: Callable[[Any], Awaitable[Any]]) -> Any:
        body = b""
        if getattr(request.body, "content_type", "") == "application/json" and request.body.size is not None:
            body = await request.body.as_bytes()
        async with runtime.provider(request.url.host).call(
            hold_seconds=hold_seconds,
            target=Target.of(request.method, request.url.raw_path_qs, request.headers, body),
            history=CallHistory(counted=client_retries(request.headers) > 0),
        ) as call:
            response = await send(request)
            # Only the body distinguishes a rate limit from an exhausted quota.
            call.answered(response.status, await response.read() if response.status == 429 else b"")
            return response

    return handle
