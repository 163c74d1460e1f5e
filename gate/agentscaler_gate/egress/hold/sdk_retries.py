"""Lets an SDK's retry of a provider call continue where its previous request ended, in the gate's egress proxy.

The proxy can *hold* a failing call: it keeps the agent waiting and retries the call. If it returns the error in the
end, the agent's SDK usually sends the call again, as a new request. Without a memory of the earlier request, each retry
would begin a whole new hold, and the agent would wait several times as long as the limits intend.

No header names the call. The proxy therefore recognizes a retry by its `identity`, which is a hash of the request.

Example: an SDK gets a 429, and sends an identical request 3 s later. That request begins with one failure, and the
time since the first request counts toward its hold.
"""

from __future__ import annotations

from collections.abc import Hashable
from typing import Final, NamedTuple

from cachetools import TTLCache

from agentscaler_gate.egress.hold.state import CallState, RequestState

_MAX_CALLS: Final = 2_000
"""The most entries in each table, which bounds the memory."""
_CALL_KEPT_SECONDS: Final = 120
"""How long the state of a failed call waits for the SDK's retry. It must outlast the SDK's pause before that retry."""
_THROTTLING_KEPT_SECONDS: Final = 60
"""The same for the record of a 429. The longer it is, the more often a new call is mistaken for the retry."""


class _Throttling(NamedTuple):
    """The values of `RequestState.throttled_attempts` and `throttled_since` when the SDK got a 429."""

    attempts: int
    since: float


class SdkRetries:
    """The calls whose errors the proxy has recently returned to an SDK."""

    def __init__(self) -> None:
        self._calls: TTLCache[Hashable, CallState] = TTLCache(_MAX_CALLS, _CALL_KEPT_SECONDS)
        """By identity and the number of the expected retry. Only SDKs that number their retries find an entry."""
        self._throttled: TTLCache[Hashable, list[_Throttling]] = TTLCache(_MAX_CALLS, _THROTTLING_KEPT_SECONDS)
        """By identity alone, so it works for every SDK. Several runs can send the same prompt, hence the list."""

    def remember(self, request: RequestState) -> None:
        """Store the state of a request whose error the SDK is about to get."""
        if request.may_be_held:
            next_retry = request.sdk_retries + 1
            self._calls[request.identity(), next_retry] = request.call
        if request.last_status == 429 and request.is_repeatable:
            identity = request.identity()
            throttling = _Throttling(request.throttled_attempts, request.throttled_since)
            self._throttled[identity] = [*self._throttled.get(identity, []), throttling]

    def resume(self, request: RequestState) -> None:
        """Give a new request the state of the call that it retries, if there is one."""
        if request.sdk_retries:
            self._resume_call(request)
        if self._throttled:  # usually empty, which saves `identity` its pass over the body
            self._resume_throttling(request)

    def _resume_call(self, request: RequestState) -> None:
        key = (request.identity(), request.sdk_retries)
        call = self._calls.get(key)
        if call is None:
            return
        request.call = call
        # The proxy refuses a call whose run has lost its client. If that client sends the run again, the new call has
        # the same prompt. It must not find this entry and be refused too.
        if call.client_lost:
            self._calls.pop(key, None)

    def _resume_throttling(self, request: RequestState) -> None:
        identical_calls = self._throttled.get(request.identity())
        if not identical_calls:
            return
        throttling = identical_calls.pop(0)
        request.follows_429 = True
        request.throttled_attempts = throttling.attempts
        request.throttled_since = throttling.since
        # A first attempt is sent at once. With a failure on record, this one needs the retry budget as the proxy's own
        # retries do, because a provider may count refused calls against its limit.
        request.last_status = 429
        request.turn.failures = 1
