"""One call from the agent to a provider, including its retries."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping
from typing import Final

from aiohttp import (
    ClientConnectorError,
    ClientError,
    ClientSession,
    ClientSSLError,
    ConnectionTimeoutError,
    web,
)
from yarl import URL

from agentscaler.gate.body import Body
from agentscaler.gate.call_timeout import CallTimeout
from agentscaler.gate.http import Answer, Written, end_to_end, pass_on, reason, refusal
from agentscaler.gate.line_metrics import LineMetrics
from agentscaler.gate.token_usage import TokenUsage
from agentscaler.gate.tunnel import tunnel
from agentscaler_runtime import Call, CircuitOpenError, Provider

_NOT_AGAIN: Final = {"x-should-retry": "false"}
"""Stops the OpenAI and Anthropic SDKs from retrying. The call has already waited longer than their retries would."""

log = logging.getLogger(__name__)


class _HungUpError(Exception):
    """The agent disconnected. This does not count as a provider failure."""


class _TimedOutError(_HungUpError, TimeoutError):
    """The agent disconnected because its timeout expired."""


class ProviderCall:
    """One proxied call. Headers and bodies are never logged, because they contain API keys and user content."""

    def __init__(self, request: web.BaseRequest, body: Body, provider: Provider, metrics: LineMetrics) -> None:
        self._request = request
        self._body = body
        self._provider = provider
        self._metrics = metrics
        self._caller_timeout = CallTimeout(request.headers)
        self._failed = 0

    async def answer(self, session: ClientSession, url: URL, proxy: str | None) -> web.StreamResponse:
        """Retry the call until the provider responds or the hold time is over."""
        while True:
            given = await self._attempt(session, url, proxy)
            if isinstance(given, web.StreamResponse):
                return given
            self._failed += 1
            with self._metrics.pausing(self._provider.name):
                await asyncio.sleep(given)

    async def _attempt(self, session: ClientSession, url: URL, proxy: str | None) -> web.StreamResponse | float:
        """Send the call once.

        Returns:
            The response for the agent, or the delay in seconds before the next attempt.
        """
        call: Call | None = None
        answer = Answer()
        try:
            async with self._provider.call(hold_seconds=self._caller_timeout.left_seconds) as call:
                try:
                    return await self._send(call, session, url, proxy, answer)
                except (asyncio.CancelledError, ConnectionError) as error:
                    if self._request.transport is not None and not self._request.transport.is_closing():
                        raise
                    raise (_TimedOutError if self._caller_timeout.exhausted else _HungUpError) from error
        except _HungUpError:
            return Written(status=499)
        except CircuitOpenError as error:
            return refusal(
                503,
                f"Provider {self._provider.name} is unavailable, and the call cannot be held any longer.",
                error.retry_after_seconds,
                _NOT_AGAIN,
            )
        except ClientError as error:
            return self._unanswered(error, begun=answer.prepared)
        finally:
            if call is not None and call.outcome is not None:
                self._metrics.calls.labels(self._provider.name, call.outcome).inc()

    async def _send(
        self, call: Call, session: ClientSession, url: URL, proxy: str | None, answer: Answer
    ) -> web.StreamResponse | float:
        request = self._request
        headers = end_to_end(request.headers)
        for name in ("Host", "Expect"):
            headers.popall(name, None)
        headers["Accept-Encoding"] = "identity"  # tokens cannot be counted in a compressed response
        socket = request.headers.get("Upgrade", "").lower() == "websocket"
        if socket:
            headers["Connection"], headers["Upgrade"] = "Upgrade", "websocket"
        body = self._body.pieces() if request.body_exists else None
        async with session.request(
            request.method, url, headers=headers, data=body, allow_redirects=False, proxy=proxy
        ) as theirs:
            call.answered(theirs.status)
            if socket and theirs.status == 101:
                await tunnel(request, theirs)
                return Written(status=101)
            pause_seconds = self._pause_seconds(theirs.status, theirs.headers)
            if pause_seconds is not None:
                return pause_seconds
            answer.set_status(theirs.status, theirs.reason)
            answer.headers.extend(end_to_end(theirs.headers))
            if self._failed and theirs.status >= 500 and "Retry-After" not in theirs.headers:
                answer.headers.update(_NOT_AGAIN)
            tokens = TokenUsage()

            def read(piece: bytes) -> None:
                self._caller_timeout.hears()
                tokens.read(piece)

            try:
                await pass_on(request, theirs, answer, read)
            finally:
                self._metrics.count_tokens(self._provider.name, tokens)
            return answer

    def _unanswered(self, error: ClientError, *, begun: bool) -> web.StreamResponse | float:
        name = self._provider.name
        if begun:
            log.warning("Provider %s closed the connection in the middle of its response: %s", name, reason(error))
            if self._request.transport is not None:
                self._request.transport.abort()  # otherwise the agent would take the response for complete
            return Written(status=502)
        if not self._failed:
            log.warning("Provider %s did not respond: %s", name, reason(error))
        reached = isinstance(error, ClientSSLError) or not isinstance(
            error, ClientConnectorError | ConnectionTimeoutError
        )
        pause_seconds = self._pause_seconds(500 if reached else None, {})
        if pause_seconds is not None:
            return pause_seconds
        return refusal(502, f"Provider {name} did not respond.", 1, _NOT_AGAIN if self._failed else {})

    def _pause_seconds(self, status: int | None, headers: Mapping[str, str]) -> float | None:
        """Return the delay before the next attempt, or None if the agent should get this failure."""
        seconds = self._provider.pause_seconds(self._failed, status, headers)
        return (
            seconds
            if seconds is not None and self._body.whole and seconds <= self._caller_timeout.left_seconds
            else None
        )
