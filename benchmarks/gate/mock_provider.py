"""The model provider of the gate's benchmarks and differential tests. A script decides the answer to each call."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Self

from aiohttp import web

from benchmarks.gate.pods import listen
from harness.process import free_port


@dataclass(frozen=True, slots=True)
class Call:
    """A request, with its parsed JSON body."""

    path: str
    headers: Mapping[str, str]
    body: Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Answer:
    """A JSON response, and the time that the provider takes for it."""

    status: int = 200
    seconds: float = 0.0
    body: Mapping[str, Any] = field(default_factory=dict)
    headers: Mapping[str, str] = field(default_factory=dict)


class TokenBucket:
    """A rate limit that starts full. The caller supplies the time."""

    def __init__(self, calls_per_second: float, burst_calls: float) -> None:
        self._rate, self._burst = calls_per_second, burst_calls
        self._tokens, self._filled_at = burst_calls, 0.0

    def take(self, now: float) -> bool:
        """Return whether a call passes."""
        self._tokens = min(self._tokens + (now - self._filled_at) * self._rate, self._burst)
        self._filled_at, passes = now, self._tokens >= 1
        self._tokens -= passes
        return passes


class MockProvider:
    """Listens while its async context is open. It can be opened again, on the same port."""

    def __init__(self, script: Callable[[Call], Answer], host: str, *, keeps_connections: bool = True) -> None:
        self._script, self._host, self._port = script, host, free_port()
        self._keeps_connections = keeps_connections
        self.url = f"http://{host}:{self._port}"

    async def __aenter__(self) -> Self:
        self._runner = await listen(self._handle, self._host, self._port)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._runner.cleanup()

    async def _handle(self, request: web.BaseRequest) -> web.Response:
        answer = self._script(Call(request.path, request.headers, await request.json()))
        await asyncio.sleep(answer.seconds)
        response = web.json_response(answer.body, status=answer.status, headers=answer.headers)
        if not self._keeps_connections:
            response.force_close()
        return response
