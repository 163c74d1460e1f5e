"""Sends one call of the agent to a model provider, including its retries.

This is a part of the gate's egress proxy. If an attempt fails, the proxy may *hold* the call: it keeps the agent
waiting and makes another attempt, instead of returning the error.

Question: what does the agent receive for this call? `Hold` decides when each attempt is sent, and whether another
follows. This module makes the attempts, reports their outcomes, and builds the response.

Invariant: the agent sees the response of at most one attempt. Once that response has begun, nothing is retried.

Example: a provider answers a model call with 503, and the call is held. The second attempt gets 200, but its first
event reports an overload, so the call is held again. The agent sees only the third attempt, which succeeds.
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from typing import Final

from aiohttp import (
    ClientConnectorError,
    ClientError,
    ClientHttpProxyError,
    ClientResponse,
    ClientSession,
    ClientSSLError,
    ClientTimeout,
    ConnectionTimeoutError,
    web,
)
from multidict import CIMultiDict
from yarl import URL

from agentscaler_gate.egress.follow_up import FollowUps
from agentscaler_gate.egress.hold.limits import MAX_HOLD_HEADER
from agentscaler_gate.egress.hold.loop import Hold
from agentscaler_gate.egress.metrics import EgressMetrics, outcome_of_4xx
from agentscaler_gate.egress.provider_error import ResponseStart
from agentscaler_gate.egress.recipient import Recipient
from agentscaler_gate.egress.socket_responses import SocketResponses
from agentscaler_gate.egress.token_usage import RealtimeUsage, TokenUsage
from agentscaler_gate.egress.upstream import Upstream
from agentscaler_gate.protocols.upgrade import is_websocket
from agentscaler_gate.transport.http import ProxiedResponse, Written, end_to_end, reason, refusal
from agentscaler_gate.transport.tunnel import tunnel
from agentscaler_gate.work.tracker import Work
from agentscaler_runtime import Call
from agentscaler_runtime.target import Operation

_START_SECONDS: Final = 5.0
"""The longest time for which the gate withholds the response headers, to check the start of the body for an error."""
_PREAMBLE_SECONDS: Final = 0.5
"""The same after a *preamble*, which is an event that only announces a response.

An error follows a preamble at once, whereas a model can reason for minutes before its next event.
"""
_RETRY_AFTER_SECONDS: Final = 1
"""The `Retry-After` of the gate's own errors that the SDK should retry. It is the shortest that the gate sends."""

log = logging.getLogger(__name__)


class _AgentDisconnectedError(Exception):
    """The agent disconnected. This does not count as a provider failure."""


class _AgentTimedOutError(_AgentDisconnectedError, TimeoutError):
    """The agent disconnected because its timeout expired. As a `TimeoutError`, this does count as a failure."""


@dataclass(frozen=True, slots=True)
class Destination:
    """Where a call is sent. `timeout_seconds` limits each attempt, including its response."""

    session: ClientSession
    upstream: Upstream
    url: URL
    follow_ups: FollowUps
    timeout_seconds: float | None


class ProviderCall:
    """One proxied call. Headers and bodies are never logged, because they contain API keys and user content."""

    def __init__(
        self,
        request: web.BaseRequest,
        hold: Hold,
        metrics: EgressMetrics,
        destination: Destination,
        recipient: Recipient,
        *,
        work: Work,
    ) -> None:
        self._work = work
        self._hold = hold
        self._metrics = metrics
        self._destination = destination
        self._recipient = recipient
        self._request = request
        self._state = hold.request
        self._provider = hold.request.provider
        self._timeout_seconds = None if "Upgrade" in request.headers else destination.timeout_seconds
        """The gate's own timeout for each attempt. A WebSocket has none, because it can last a whole session."""
        self._last_429: web.Response | None = None
        """The provider's response to the last attempt, if that was throttled. The agent gets it if the hold ends."""
        self._has_warned = False

    async def forward(self) -> web.StreamResponse:
        """Retry the call until the provider responds or the hold time is over."""
        while True:
            with self._metrics.pausing(self._provider.name):
                may_send = await self._hold.wait()
            if not may_send:
                return self._response_after_hold()
            self._last_429 = None
            if (response := await self._attempt()) is not None:
                return response

    def _response_after_hold(self) -> web.StreamResponse:
        """Return what the agent gets if the hold has ended without another attempt."""
        if self._last_429 is not None:
            return self._last_429
        if self._state.call.client_lost:
            return _ask_for_retry("The call was held, and the client of its run does not wait for longer.")
        if self._hold.is_too_late:
            return _ask_for_retry("The call was held, and too little of its timeout is left. Send it again.")
        problem = f"Provider {self._provider.name} is not responding, so its circuit breaker is open."
        return self._error(503, problem, is_silent=self._state.health.is_silent)

    async def _attempt(self) -> web.StreamResponse | None:
        """Send the call once. Return the response for the agent, or None if the call is held."""
        call: Call | None = None
        gate_timeout = asyncio.timeout(None)  # a placeholder, in case an error comes before the real one is set
        # The block of `provider.call` counts the outcome for the circuit breaker, by the exception that leaves it. The
        # inner handlers therefore classify an error before that, and the outer ones build the response.
        try:
            async with self._provider.call(target=self._state.target, history=self._state.breaker_history) as call:
                try:
                    with self._hold.attempt():
                        async with asyncio.timeout(self._timeout_seconds) as gate_timeout:
                            return await self._send(call)
                except (asyncio.CancelledError, ConnectionError) as error:
                    if not self._recipient.gone:
                        raise
                    error_type = _AgentTimedOutError if self._state.timeout.has_expired else _AgentDisconnectedError
                    raise error_type from error
                except ClientError as error:
                    call.refused = _never_connected(error)  # the provider has then certainly not processed the call
                    raise
        except _AgentDisconnectedError as error:
            if isinstance(error, TimeoutError):
                self._hold.timed_out(by_sdk=True)
            return Written(status=499)  # no client is left to receive a response
        except ClientError as error:
            return self._on_provider_disconnect(error)
        except TimeoutError:
            if not gate_timeout.expired():  # the error is not from the gate's own timeout
                raise
            self._hold.timed_out(by_sdk=False)
            problem = f"Provider {self._provider.name} did not respond within {self._timeout_seconds:g} s."
            return self._error(504, f"{problem} To wait longer, raise spec.gate.callTimeoutSeconds.")
        finally:
            if call is not None and (outcome := call.outcome or outcome_of_4xx(call.status)):
                self._metrics.calls.labels(self._provider.name, outcome).inc()

    async def _send(self, call: Call) -> web.StreamResponse | None:
        """Make the request, and either stream its response to the agent or return None to hold the call."""
        request = self._request
        destination = self._destination
        is_socket = is_websocket(request.headers)
        if self._state.may_be_held:
            timeout = destination.session.timeout
        else:
            # The agent handles the errors of this call itself, for example with another provider. It must not wait
            # longer for a connection than it would without a gate, however many addresses the provider has.
            timeout = ClientTimeout(connect=self._state.timeout.connect_seconds)
        async with destination.session.request(
            request.method,
            destination.url,
            headers=_headers_for_provider(request, is_socket=is_socket),
            data=self._state.body.pieces() if request.body_exists else None,
            allow_redirects=False,
            proxy=destination.upstream.proxy,
            ssl=destination.upstream.tls,
            timeout=timeout,
        ) as provider_response:
            # `start` finds the status that the response amounts to, because a 200 can begin with an error event.
            start = ResponseStart(provider_response.status, provider_response.headers)
            # Only a generation can report its failure in a body with status 200. The gate must not wait for the body of
            # other calls, because the stream of a session may send nothing until its client has seen the headers.
            may_fail_in_body = self._state.target.operation is Operation.GENERATION
            if start.status != 200 or (may_fail_in_body and self._state.is_repeatable):
                await self._read_start(provider_response, start)
            # If a generation has not shown its outcome yet, `_stream_to_agent` reports that when it does.
            is_outcome_known = start.complete or start.status != 200 or not may_fail_in_body
            if is_outcome_known:
                self._report_response(call, start)
            # The credential may have expired during the hold. An SDK does not retry a 401. It does retry a 503, and
            # renews its token for that.
            if start.status == 401 and self._hold.has_waited:
                return _ask_for_retry("The credential was refused after the call was held. It may have expired.")
            if is_socket and provider_response.status == 101:
                await self._tunnel(provider_response)
                return Written(status=101)
            # `call.outcome` is None for errors that no retry can cure, such as an exhausted quota or an invalid
            # request. The agent gets those at once.
            has_failed = call.outcome not in (None, "success")
            if has_failed and self._is_held_after(provider_response, start):
                return None
            if not is_outcome_known:  # a later success must still be matched with the prompt's earlier failures
                self._state.kept_identity = self._state.identity()
            self._state.body.release()  # a stream can last minutes, and other calls need the space
            return await self._stream_to_agent(call, provider_response, start)

    def _is_held_after(self, provider_response: ClientResponse, start: ResponseStart) -> bool:
        """Report an error response, and return whether the call is held for another attempt."""
        status = None if start.is_unsent else start.status
        if not self._hold.failed(status, start.delay_seconds):
            return False
        # If the hold ends before the next attempt, the agent gets this copy, so the provider is spared one more call.
        if start.status == 429:
            headers = end_to_end(provider_response.headers)
            headers.popall("Content-Length", None)  # the copy may have only the beginning of the body
            self._last_429 = web.Response(status=provider_response.status, headers=headers, body=start.data)
        return True

    async def _tunnel(self, provider_response: ClientResponse) -> None:
        """Pass on the frames of a WebSocket, and count the tokens that they report."""
        request = self._request
        provider = self._provider
        usage = RealtimeUsage(partial(self._metrics.count_tokens, provider.name, "POST", request.path))
        if not request.path.endswith("/responses"):  # a session, such as a voice call, is one call
            await tunnel(request, provider_response, on_agent_data=usage.read)
            return
        # On the Responses API, the socket stays open between responses. Each response therefore counts as a call toward
        # the limit on concurrent provider calls, and the socket itself does not. A response never waits for that limit:
        # the client's pings would wait behind it, and the socket would time out.
        responses = SocketResponses(provider.with_slot, self._work.provider_call)

        def read(piece: bytes) -> None:
            usage.read(piece)
            responses.read(piece)

        with provider.without_slot(), closing(responses):
            await tunnel(request, provider_response, on_agent_data=read)

    def _report_response(self, call: Call, start: ResponseStart) -> None:
        """Report the status to the circuit breaker, which sets `call.outcome`, and report a success to the hold."""
        call.answered(start.status, start.data)
        if call.outcome == "success":
            self._hold.succeeded()

    async def _read_start(self, provider_response: ClientResponse, start: ResponseStart) -> None:
        """Read the beginning of the body into `start`, until it shows the outcome or time is up."""
        # The SDK receives nothing while the gate reads, not even the stream's pings. For a 200, the gate therefore
        # waits no longer than it may hold the call, so that the SDK does not time out.
        seconds = _START_SECONDS
        if start.status == 200:
            seconds = min(seconds, self._state.limits.seconds_to_call_limit)
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds) as timeout:
                while not start.complete:
                    start.read(await provider_response.content.readany())
                    if start.has_preamble:  # shorten the wait, but never extend it
                        soon = asyncio.get_running_loop().time() + _PREAMBLE_SECONDS
                        timeout.reschedule(min(timeout.when() or soon, soon))

    async def _stream_to_agent(
        self, call: Call, provider_response: ClientResponse, start: ResponseStart
    ) -> ProxiedResponse:
        """Pass the response on, beginning with what `start` has read, and count its tokens."""
        response = ProxiedResponse()
        tokens = TokenUsage()
        destination = self._destination
        response.set_status(provider_response.status, provider_response.reason)
        response.headers.extend(end_to_end(provider_response.headers))
        destination.follow_ups.rewrite(response.headers, destination.upstream, destination.url, self._request.host)

        def read(piece: bytes) -> None:
            self._state.timeout.reset_timer()
            tokens.read(piece)
            start.read(piece)
            # If the outcome shows only now, it is too late for a retry, but the breaker must still learn it.
            if start.complete and start.status != call.status:
                self._report_response(call, start)

        try:
            if start.data:
                self._state.timeout.reset_timer()
                tokens.read(start.data)
            await self._recipient.deliver(response, start.data, provider_response, read)
            return response
        finally:
            self._metrics.count_tokens(self._provider.name, self._request.method, self._request.path, tokens)

    def _on_provider_disconnect(self, error: ClientError) -> web.StreamResponse | None:
        """Return the response after a connection has failed, or None if the call is tried again."""
        name = self._provider.name
        recipient = self._recipient
        if recipient.begun:
            log.warning("Provider %s closed the connection in the middle of its response: %s", name, reason(error))
        elif not self._has_warned:  # once for each call, because a held call can fail many times
            self._has_warned = True
            log.warning("Provider %s did not respond: %s", name, reason(error))
        # A connection that broke after it was opened counts as a 502, because the provider may have processed the call.
        status = None if _never_connected(error) else 502
        if not recipient.begun and self._hold.failed(status):
            return None
        if isinstance(error, ConnectionTimeoutError) and self._hold.keeps_connecting():
            return None
        return self._error(502, f"Provider {name} did not respond.", _RETRY_AFTER_SECONDS, is_silent=True)

    def _error(
        self, status: int, problem: str, retry_after_seconds: int | None = None, is_silent: bool = False
    ) -> web.StreamResponse:
        """Return an error response, or break the connection if a status cannot or should not report the problem."""
        # After the response has begun, it is too late for a status. And if a provider does not respond (`is_silent`),
        # an agent that handles such errors itself expects a connection error. It may not fall back on a status.
        if self._recipient.begun or (is_silent and not self._state.may_be_held):
            self._recipient.abort()
            return Written(status=status)
        return refusal(status, problem, retry_after_seconds)


def _ask_for_retry(problem: str) -> web.Response:
    return refusal(503, problem, _RETRY_AFTER_SECONDS)


def _headers_for_provider(request: web.BaseRequest, *, is_socket: bool) -> CIMultiDict[str]:
    headers = end_to_end(request.headers)
    for name in ("Host", "Expect", MAX_HOLD_HEADER):
        headers.popall(name, None)
    headers["Accept-Encoding"] = "identity"  # tokens cannot be counted in a compressed response
    if is_socket:
        headers["Connection"] = "Upgrade"
        headers["Upgrade"] = "websocket"
        headers.popall("Sec-WebSocket-Extensions", None)  # nor in compressed frames
    return headers


def _never_connected(error: ClientError) -> bool:
    """Return whether a connection could not be opened. TLS errors are excluded, because waiting does not fix them."""
    if isinstance(error, ClientHttpProxyError):
        return error.status >= 500  # the forward proxy could not open the tunnel
    return isinstance(error, ClientConnectorError | ConnectionTimeoutError) and not isinstance(error, ClientSSLError)
