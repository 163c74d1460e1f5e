"""One call from the agent to a provider, including its retries."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from aiohttp import (
    ClientConnectorError,
    ClientError,
    ClientHttpProxyError,
    ClientResponse,
    ClientSession,
    ClientSSLError,
    ConnectionTimeoutError,
    web,
)
from yarl import URL

from agentscaler.gate.egress.body import Body
from agentscaler.gate.egress.call_timeout import MAX_HOLD_HEADER, CallTimeout
from agentscaler.gate.egress.follow_up import FollowUps
from agentscaler.gate.egress.metrics import EgressMetrics
from agentscaler.gate.egress.provider_error import ResponseStart
from agentscaler.gate.egress.recipient import Recipient
from agentscaler.gate.egress.throttle import Kind, Throttle
from agentscaler.gate.egress.throttled_call import ThrottledCall
from agentscaler.gate.egress.token_usage import TokenUsage
from agentscaler.gate.egress.upstream import Upstream
from agentscaler.gate.transport.http import ProxiedResponse, Written, end_to_end, reason, refusal
from agentscaler.gate.transport.tunnel import tunnel
from agentscaler_runtime import Call, CircuitOpenError, Provider
from agentscaler_runtime.routes import CallHistory
from agentscaler_runtime.target import Operation, Target
from agentscaler_runtime.upstream import NOT_PROCESSED, UpstreamErrorKind, client_retries

_NOT_AGAIN: Final = {"x-should-retry": "false"}
"""Stops the OpenAI and Anthropic SDKs from retrying. The call has already waited longer than their retries would."""
_START_SECONDS: Final = 5.0
"""Maximum time for which the response headers are withheld while the beginning of the body is awaited."""
_RETRY_SPACING_SECONDS: Final = 4.0
"""Delay of a client's first retry after a 502 or 504. Its second retry is delayed twice as long."""

log = logging.getLogger(__name__)


class _HungUpError(Exception):
    """The agent disconnected. This does not count as a provider failure."""


class _TimedOutError(_HungUpError, TimeoutError):
    """The agent disconnected because its timeout expired."""


class _TooSlowError(TimeoutError):
    """The attempt has exceeded the gate's own timeout."""


@dataclass(frozen=True, slots=True)
class Destination:
    """Where a call is sent."""

    session: ClientSession
    upstream: Upstream
    url: URL
    follow_ups: FollowUps


@dataclass(frozen=True, slots=True)
class Shared:
    """What all calls have in common. `timeout_seconds` limits each attempt, including its response."""

    metrics: EgressMetrics
    throttle: Throttle
    timeout_seconds: float | None


class ProviderCall:
    """One proxied call. Headers and bodies are never logged, because they contain API keys and user content."""

    def __init__(
        self,
        request: web.BaseRequest,
        body: Body,
        provider: Provider,
        target: Target,
        *,
        timeout: CallTimeout,
        shared: Shared,
    ) -> None:
        self._request = request
        self._body = body
        self._provider = provider
        self._target = target
        self._metrics = shared.metrics
        self._timeout_seconds = None if "Upgrade" in request.headers else shared.timeout_seconds
        kind = Kind.of(provider.name, target, request.headers, body.content)
        self._rate_limit = ThrottledCall(shared.throttle, kind, body.content, timeout)
        self._client_timeout = timeout
        self._history = CallHistory(
            counted=client_retries(request.headers) > 0, release_at=timeout.release_at, counts_rate_limits=False
        )
        self._failed = 0
        self._may_repeat_work = request.method in ("GET", "HEAD") or target.operation is not Operation.OTHER
        self._held_in_full = False

    async def forward(self, destination: Destination, recipient: Recipient) -> web.StreamResponse:
        """Retry the call until the provider responds or the hold time is over."""
        await self._space_client_retry()
        while True:
            attempted = await self._attempt(destination, recipient)
            if isinstance(attempted, web.StreamResponse):
                return attempted
            self._failed += 1
            with self._metrics.pausing(self._provider.name), self._rate_limit.holding():
                await self._provider.pause(attempted, target=self._target)

    async def _space_client_retry(self) -> None:
        """Delay the client's own retry during gateway errors, so that its few attempts outlast a short outage.

        The provider may have processed such calls, so the client decides how often they are sent.
        """
        seconds = _RETRY_SPACING_SECONDS * min(client_retries(self._request.headers), 2)
        if seconds and self._provider.last_status(self._target) in (502, 504):
            seconds = min(seconds, self._client_timeout.left_seconds, self._hold_limit_seconds())
            with self._metrics.pausing(self._provider.name):
                await self._provider.pause(seconds, target=self._target)

    async def _attempt(self, destination: Destination, recipient: Recipient) -> web.StreamResponse | float:
        """Send the call once.

        Returns:
            The response for the agent, or the delay in seconds before the next attempt.
        """
        call: Call | None = None
        try:
            async with self._provider.call(
                hold_seconds=self._client_timeout.left_seconds, target=self._target, history=self._history
            ) as call:
                try:
                    return await self._send_in_time(call, destination, recipient)
                except (asyncio.CancelledError, ConnectionError) as error:
                    if not recipient.gone:
                        raise
                    raise (_TimedOutError if self._client_timeout.exhausted else _HungUpError) from error
                except ClientError as error:
                    call.refused = _never_connected(error)
                    raise
        except _HungUpError:
            return Written(status=499)
        except _TooSlowError:
            return self._too_slow(recipient)
        except CircuitOpenError as error:
            return refusal(
                503,
                f"Provider {self._provider.name} is unavailable, and the call cannot be held any longer.",
                error.retry_after_seconds,
                _NOT_AGAIN,
            )
        except ClientError as error:
            return self._cut_off(error, recipient) if recipient.begun else self._unanswered(error)
        finally:
            # An exhausted quota has no outcome for the breaker, but users should see it here.
            if call is not None and (outcome := call.outcome or ("429" if call.status == 429 else None)):
                self._metrics.calls.labels(self._provider.name, outcome).inc()

    async def _send_in_time(
        self, call: Call, destination: Destination, recipient: Recipient
    ) -> web.StreamResponse | float:
        try:
            async with asyncio.timeout(self._timeout_seconds) as limit:
                return await self._send(call, destination, recipient)
        except TimeoutError:
            if limit.expired():
                raise _TooSlowError from None
            raise

    async def _send(self, call: Call, destination: Destination, recipient: Recipient) -> web.StreamResponse | float:
        request, upstream, url = self._request, destination.upstream, destination.url
        headers = end_to_end(request.headers)
        for name in ("Host", "Expect", MAX_HOLD_HEADER):
            headers.popall(name, None)
        headers["Accept-Encoding"] = "identity"  # tokens cannot be counted in a compressed response
        socket = request.headers.get("Upgrade", "").lower() == "websocket"
        if socket:
            headers["Connection"], headers["Upgrade"] = "Upgrade", "websocket"
        body, sent_at = self._body.pieces() if request.body_exists else None, time.monotonic()
        async with destination.session.request(
            request.method,
            url,
            headers=headers,
            data=body,
            allow_redirects=False,
            proxy=upstream.proxy,
            ssl=upstream.tls,
        ) as provider_response:
            start = ResponseStart(provider_response.status, provider_response.headers)
            await self._read_start(provider_response, start)
            call.answered(start.status, start.data)
            if socket and provider_response.status == 101:
                await tunnel(request, provider_response)
                return Written(status=101)
            if call.outcome == "success":
                self._rate_limit.succeeded(sent_at)
            elif call.outcome == UpstreamErrorKind.RATE_LIMITED:  # unlike an exhausted quota, it passes with time
                if (pause_seconds := self._throttled_pause_seconds(provider_response.headers)) is not None:
                    return pause_seconds
            elif (pause_seconds := self._pause_seconds(start.status, provider_response.headers)) is not None:
                return pause_seconds
            self._rate_limit.forget_body()
            self._body.release()  # a stream can last minutes, and other calls need the space
            response = ProxiedResponse()
            response.set_status(provider_response.status, provider_response.reason)
            response.headers.extend(end_to_end(provider_response.headers))
            destination.follow_ups.rewrite(response.headers, upstream, url, request.host)
            if self._held_in_full and "Retry-After" not in provider_response.headers:
                response.headers.update(_NOT_AGAIN)
            await self._forward(call, provider_response, start, response, recipient)
            return response

    async def _read_start(self, provider_response: ClientResponse, start: ResponseStart) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(_START_SECONDS):
                while not start.complete:
                    start.read(await provider_response.content.readany())

    async def _forward(
        self,
        call: Call,
        provider_response: ClientResponse,
        start: ResponseStart,
        proxied: ProxiedResponse,
        recipient: Recipient,
    ) -> None:
        tokens = TokenUsage()

        def read(piece: bytes) -> None:
            self._client_timeout.restart()
            tokens.read(piece)
            start.read(piece)
            if start.status != call.status:  # the first event came too late for a retry, but it is still a failure
                call.answered(start.status, start.data)

        try:
            if start.data:
                self._client_timeout.restart()
                tokens.read(start.data)
            await recipient.deliver(proxied, start.data, provider_response, read)
        finally:
            self._metrics.count_tokens(self._provider.name, self._request.method, self._request.path, tokens)

    def _cut_off(self, error: ClientError, recipient: Recipient) -> web.StreamResponse:
        name = self._provider.name
        log.warning("Provider %s closed the connection in the middle of its response: %s", name, reason(error))
        recipient.abort()
        return Written(status=502)

    def _too_slow(self, recipient: Recipient) -> web.StreamResponse:
        if recipient.begun:
            recipient.abort()
            return Written(status=504)
        what = f"Provider {self._provider.name} did not respond within {self._timeout_seconds:g} s."
        return refusal(504, f"{what} To wait longer, raise spec.gate.callTimeoutSeconds.", None)

    def _throttled_pause_seconds(self, headers: Mapping[str, str]) -> float | None:
        seconds = self._rate_limit.pause_seconds(headers)
        if seconds is None or not self._body.whole:
            return None
        return seconds if seconds <= self._client_timeout.left_seconds else None

    def _unanswered(self, error: ClientError) -> web.StreamResponse | float:
        name = self._provider.name
        if not self._failed:
            log.warning("Provider %s did not respond: %s", name, reason(error))
        pause_seconds = self._pause_seconds(None if _never_connected(error) else 500, {})
        if pause_seconds is not None:
            return pause_seconds
        return refusal(502, f"Provider {name} did not respond.", 1, _NOT_AGAIN if self._held_in_full else {})

    def _pause_seconds(self, status: int | None, headers: Mapping[str, str]) -> float | None:
        """Return the delay before the next attempt, or None if the agent should get this failure."""
        seconds = self._provider.pause_seconds(self._failed, status, headers, target=self._target)
        can_resend = self._body.whole or (status is None and self._body.can_be_sent)
        if seconds is None or not can_resend or seconds > self._hold_limit_seconds():
            return None
        if seconds > self._client_timeout.left_seconds:
            self._held_in_full = self._failed > 0
            return None
        if status is not None and status not in NOT_PROCESSED:
            # The provider may have done the work. Repeat it at most once, and never if it creates something.
            if not self._may_repeat_work:
                return None
            self._may_repeat_work = False
        return seconds

    def _hold_limit_seconds(self) -> float:
        return self._provider.hold_limit_seconds(self._target, self._history)


def _never_connected(error: ClientError) -> bool:
    """Return whether a connection could not be opened. TLS errors are excluded, because waiting does not fix them."""
    if isinstance(error, ClientHttpProxyError):
        return error.status >= 500  # the forward proxy could not open the tunnel
    return isinstance(error, ClientConnectorError | ConnectionTimeoutError) and not isinstance(error, ClientSSLError)
