"""Adapters for httpx, httpx2 and aiohttp that count provider calls and hold them during an outage.

Each host is treated as a separate provider.
"""

import math
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack
from functools import cache
from importlib import import_module
from types import ModuleType
from typing import Any, Final, Self

from agentscaler_runtime.errors import CircuitOpenError
from agentscaler_runtime.provider import HOLD_SECONDS
from agentscaler_runtime.runtime import Runtime

_OF_READ_TIMEOUT: Final = 0.5
"""The fraction of the client's timeout for which a call may be held. The rest is left for the response."""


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
        patience = math.inf if read_timeout is None else read_timeout * _OF_READ_TIMEOUT
        provider = self._runtime.provider(request.url.host)
        async with AsyncExitStack() as stack:
            try:
                call = await stack.enter_async_context(provider.call(hold_seconds=min(self._hold_seconds, patience)))
            except CircuitOpenError as error:
                headers = {"retry-after": str(math.ceil(error.retry_after_seconds)), "x-should-retry": "false"}
                return library.Response(503, headers=headers, json={"error": {"message": str(error)}})
            answer = await self._inner.handle_async_request(request)
            call.answered(answer.status_code)
            answer.stream = _body_class(library)(answer.stream, stack.pop_all())
            return answer

    async def aclose(self) -> None:
        """Close the connections."""
        if self._inner is not None:
            await self._inner.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()


@cache
def _body_class(library: ModuleType) -> type[Any]:
    base: Any = library.AsyncByteStream

    class Body(base):  # type: ignore[misc]  # of the one library or the other
        """A response body that ends its call when it is closed."""

        def __init__(self, stream: Any, call: AsyncExitStack) -> None:
            self._stream = stream
            self._call = call

        async def __aiter__(self) -> AsyncIterator[bytes]:
            try:
                async for chunk in self._stream:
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

    Args:
        runtime: The runtime, which must be entered while calls are made.
        hold_seconds: Maximum hold time during a provider outage. After it, the call raises `CircuitOpenError`.
    """

    async def handle(request: Any, send: Callable[[Any], Awaitable[Any]]) -> Any:
        async with runtime.provider(request.url.host).call(hold_seconds=hold_seconds) as call:
            answer = await send(request)
            call.answered(answer.status)
            return answer

    return handle
