"""Takes one request to a model provider through its attempts: when each is sent, and whether another follows.

The gate's egress proxy forwards the agent's calls to its providers. To *hold* a request means that the proxy keeps the
agent waiting and retries the request, instead of returning the provider's error. That saves the run (the agent request)
that would fail with it. Each time that the proxy sends the request on is an *attempt*. This module makes the decisions,
and `provider_call` makes the attempts.

The held requests to one model share a retry budget, which gives each its *turn* for an attempt. While repeated failures
keep the model's circuit breaker open, the only turns are occasional *probes*, which test whether the model works again.

Example: a chat completion that states no timeout gets 503 within 0.1 s. The proxy retries it after 0.5 to 0.75 s, and
again after 1 to 1.5 s. Further retries must wait for their turn. If one succeeds, the agent sees only that response. If
none has succeeded after 60 s, the agent gets the error.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Iterator
from contextlib import contextmanager
from enum import Enum, auto
from typing import Final

from aiohttp import web

from agentscaler_gate.egress.body import Body
from agentscaler_gate.egress.call_timeout import CallTimeout
from agentscaler_gate.egress.hold import hangs, outcomes
from agentscaler_gate.egress.hold.deadline import client_loss, hold_deadline
from agentscaler_gate.egress.hold.holds import Holds
from agentscaler_gate.egress.hold.limits import HoldLimits
from agentscaler_gate.egress.hold.retry_rules import QUICK_ERROR_SECONDS, reason_not_to_retry
from agentscaler_gate.egress.hold.state import DEFAULT_SDK_RETRIES, CallState, RequestState
from agentscaler_gate.egress.hold_end import HoldEnd
from agentscaler_gate.egress.repeatable import is_repeatable
from agentscaler_gate.egress.retry_budget import BLIP_SECONDS, MAX_PROBE_SECONDS, Turn
from agentscaler_runtime import Provider
from agentscaler_runtime.routes import CallHistory
from agentscaler_runtime.target import Target
from agentscaler_runtime.upstream import client_retries

PROBES_PER_OPEN_PERIOD: Final = 10
"""The number of probes in the time for which a breaker stays open. If that is long, `MAX_PROBE_SECONDS` adds more."""
_PAUSE_PER_FAILURE_SECONDS: Final = 0.5
"""The pause before the next attempt grows by this much with each failure of the request."""
_MAX_PAUSE_SECONDS: Final = 2.0
"""The longest such pause. A longer one would notice a recovery later, and the budget limits the retries anyway."""
_MAX_THROTTLED_PAUSE_SECONDS: Final = 1.0
"""The same after status 429."""
_MAX_JITTER: Final = 1.5
"""Each pause is multiplied by a random factor up to this, so that calls that failed together do not return together."""
_SDK_RETRY_DELAY_SECONDS: Final = 4.0
"""The delay of the SDK's first retry if the model's latest failure was a 502 or 504. Later ones wait twice as long.

The proxy often cannot repeat such a call itself. The delay spreads the SDK's few retries over a brief outage.
"""
_POLL_SECONDS: Final = 0.25
"""The longest time between two checks of whether a held request may be sent."""


class _Decision(Enum):
    """What happens to a waiting request."""

    WAIT = auto()
    SEND = auto()
    REFUSE = auto()
    """The agent gets the last 429 or the gate's own error, without another attempt."""


class Hold:
    """Decides when each attempt of one request is sent, and whether another follows a failure.

    `ProviderCall` uses it in a loop. It awaits `wait`, makes the attempt inside `attempt`, and reports the outcome with
    `succeeded`, `failed` or `timed_out`. If `failed` returns True, the loop continues. Every request takes this path,
    including those that succeed at once and those that may not be held.

    Attributes:
        request: The request's state.
        has_waited: Whether the request has been held.
    """

    def __init__(
        self,
        holds: Holds,
        http_request: web.BaseRequest,
        body: Body,
        provider: Provider,
        *,
        target: Target,
        timeout: CallTimeout,
        limits: HoldLimits,
    ) -> None:
        now = time.monotonic()
        sdk_retries = client_retries(http_request.headers)
        health = holds.health(provider.route(target))
        self._holds = holds
        self.has_waited = False
        self.request = RequestState(
            provider=provider,
            target=target,
            body=body,
            timeout=timeout,
            limits=limits,
            is_repeatable=(
                health.allows_holds
                and is_repeatable(http_request.method, http_request.path, target.model, body.content)
            ),
            sdk_retries=sdk_retries,
            health=health,
            kind=holds.rate_limits.kind(provider.name, target, http_request.headers, body.content),
            call=CallState(arrived_at=now),
            # The breaker must count a call once, so an SDK's retry is marked as counted already. The other arguments
            # tell the runtime to leave rate limits and the timing of probes to this class.
            breaker_history=CallHistory(
                counted=sdk_retries > 0, release_at=limits.request_limit.at, counts_rate_limits=False, is_paced=True
            ),
            turn=Turn(arrived_at=now, due_at=now),
            throttled_since=now,
            sent_at=now,
        )
        holds.sdk_retries.resume(self.request)
        if health.allows_holds and sdk_retries and health.route.last_status in (502, 504):
            self._delay_sdk_retry(now)

    def _delay_sdk_retry(self, now: float) -> None:
        """Postpone the first attempt, but not beyond the end of the hold. See `_SDK_RETRY_DELAY_SECONDS`."""
        delay_seconds = _SDK_RETRY_DELAY_SECONDS * min(self.request.sdk_retries, 2)
        deadline = hold_deadline(self.request, self._holds, now, is_throttled=False)
        self.request.turn.due_at = min(now + delay_seconds, deadline.at)

    @property
    def is_too_late(self) -> bool:
        """Whether the hold has left less of the SDK's timeout than a response takes.

        If the request were sent now, the SDK would time out and retry it, and the provider would bill both.
        """
        return self.has_waited and self.request.timeout.is_too_late_for(self.request.health.response_seconds)

    async def wait(self) -> bool:
        """Wait for the next attempt. Return False if there is none, so the agent gets the last 429 or a gate error."""
        with self._waiting():
            while (decision := self._decide()) is _Decision.WAIT:
                await self._sleep()
        if decision is _Decision.SEND:
            if not self.is_too_late:
                return True
            self._log_end(HoldEnd.TOO_LATE)
        self._holds.sdk_retries.remember(self.request)
        return False

    @contextmanager
    def _waiting(self) -> Iterator[None]:
        """Register the request as waiting, for the retry budget, for the queue of runs and for the breaker."""
        request = self.request
        request.health.budget.waiting.add(request.turn)
        self._holds.waiting.add(request)
        try:
            with request.health.route.in_use():
                yield
        finally:
            request.health.budget.waiting.remove(request.turn)
            self._holds.waiting.remove(request)

    async def _sleep(self) -> None:
        """Sleep until the next check, or until the request is due if that is sooner."""
        request = self.request
        due_in_seconds = request.turn.due_at - time.monotonic()
        sleep_seconds = due_in_seconds if 0 < due_in_seconds < _POLL_SECONDS else _POLL_SECONDS
        await asyncio.sleep(sleep_seconds)
        self.has_waited = True
        request.call.held_seconds += sleep_seconds
        if request.limits.seconds_to_call_limit <= 0:
            request.call.hold_used_up = request.limits.call_limit.reason

    def _decide(self) -> _Decision:
        """Decide whether the request is sent now, keeps waiting, or is answered without another attempt."""
        now = time.monotonic()
        request = self.request
        call = request.call
        is_breaker_open = self._holds.is_breaker_open(request.health.route)
        # In more than a brief outage, check whether a client still waits for the call's run. If none does, the run must
        # fail, because its client may send it again. That takes refusing the SDK's usual retries too.
        if request.may_be_held and (is_breaker_open or call.held_seconds > BLIP_SECONDS):
            call.client_lost = client_loss(request, self._holds.work) or call.client_lost
        if call.client_lost and request.sdk_retries <= DEFAULT_SDK_RETRIES:
            self._log_end(call.client_lost)
            return _Decision.REFUSE

        if self._takes_turn(now, is_breaker_open=is_breaker_open):
            return _Decision.SEND
        if request.may_be_held:
            deadline = hold_deadline(request, self._holds, now, is_throttled=request.is_throttled)
            if now < deadline.at:
                return _Decision.WAIT
            self._log_end(deadline.reason)
            if request.is_throttled and request.has_failed:  # the proxy has kept that 429, and returns it
                return _Decision.REFUSE

        # The request has no turn, and cannot wait for one. It is sent anyway, so that the agent gets the provider's own
        # response, unless it would only hang.
        if hangs.fails_without_attempt(request, self._holds.early_failures, is_breaker_open=is_breaker_open):
            return _Decision.REFUSE
        return _Decision.SEND

    def _takes_turn(self, now: float, *, is_breaker_open: bool) -> bool:
        """Return whether the request may be sent now. If it needs the retry budget for that, it is charged."""
        request = self.request
        turn = request.turn
        budget = request.health.budget
        later_call_has_succeeded = request.health.route.worked_at > turn.arrived_at
        if not turn.failures and later_call_has_succeeded:  # there is no outage to wait for
            return True
        if is_breaker_open:
            interval_seconds = min(self._holds.breaker_open_seconds / PROBES_PER_OPEN_PERIOD, MAX_PROBE_SECONDS)
            return budget.probes(turn, now, interval_seconds)
        # All pods share a rate limit, but each earns retries only by its own successes. A pod with few successes would
        # retry less, and fall further behind. While the limit keeps admitting calls, retries therefore cost nothing.
        if request.is_throttled and now >= turn.due_at and request.kind.refills(now):
            return True
        return budget.grants(turn, now)

    @contextmanager
    def attempt(self) -> Iterator[None]:
        """Record the start of an attempt, and notice if it lasts so long that the provider must have accepted it."""
        outcomes.record_start(self.request, self._holds)
        # The provider's errors may be slow, so the wait includes twice the time that the latest one took.
        accepted_after_seconds = QUICK_ERROR_SECONDS + 2 * self.request.health.failure_seconds
        loop = asyncio.get_running_loop()
        timer = loop.call_later(accepted_after_seconds, outcomes.record_long_attempt, self.request)
        try:
            yield
        finally:
            timer.cancel()

    def succeeded(self) -> None:
        """Record a successful attempt."""
        outcomes.record_success(self.request, self._holds)

    def timed_out(self, *, by_sdk: bool) -> None:
        """Record an attempt that got no response before the SDK's timeout (`by_sdk`) or the gate's own."""
        outcomes.record_timeout(self.request, by_sdk=by_sdk)

    def failed(self, status: int | None, delay_seconds: float = 0.0) -> bool:
        """Record a failed attempt, and return whether the request is held for another one.

        It is held if a retry is allowed, and the pause before that retry fits into the rest of the hold.

        Example: the third attempt gets a quick 503, so the pause is 1.5 s, or up to 2.25 s with the jitter. If the hold
        ends in 2 s, the next attempt is due in 1.75 s at the latest. If it ends in 1 s, the agent gets the 503 now.

        Args:
            status: The status that the failure amounts to, or None if the call has certainly not reached the provider.
            delay_seconds: The delay that the provider asks for. It is infinite if the call must not be repeated.
        """
        now = time.monotonic()
        request = self.request
        turn = request.turn
        outcomes.record_failure(request, self._holds, status, now)
        pause_seconds = max(delay_seconds, _backoff_seconds(turn.failures, is_throttled=status == 429))
        turn.due_at = now + pause_seconds * random.uniform(1, _MAX_JITTER)  # noqa: S311 (jitter is no secret)

        reason: Enum | None = reason_not_to_retry(request, self._holds, delay_seconds, now)
        if reason is None:
            deadline = hold_deadline(request, self._holds, now, is_throttled=request.is_throttled)
            left_seconds = deadline.at - now
            if pause_seconds <= left_seconds:
                # The jitter must not push the attempt past the last check before the hold ends.
                latest_due_at = now + max(pause_seconds, left_seconds - _POLL_SECONDS)
                turn.due_at = min(turn.due_at, latest_due_at)
                return True
            reason = deadline.reason
            # If the proxy has retried the call for as long as it may, the SDK's retries get no second hold.
            was_retried = turn.failures > 1
            if was_retried and request.limits.seconds_to_call_limit < pause_seconds:
                request.call.hold_used_up = request.limits.call_limit.reason
        # A provider that names a delay expects a later retry to succeed, so the SDK's retry may be held again.
        if delay_seconds:
            request.call.hold_used_up = None
        self._log_end(reason)
        self._holds.sdk_retries.remember(request)
        return False

    def keeps_connecting(self) -> bool:
        """Return whether another attempt follows a connect timeout, although `failed` has not held the request."""
        return hangs.keeps_connecting(self.request, self._holds.early_failures)

    def _log_end(self, reason: Enum) -> None:
        if self.request.may_be_held:
            self._holds.end_log.record(time.monotonic(), self.request.provider.name, reason)


def _backoff_seconds(failures: int, *, is_throttled: bool) -> float:
    """Return the pause before the next attempt if the provider asks for no longer one, without the jitter."""
    longest_seconds = _MAX_THROTTLED_PAUSE_SECONDS if is_throttled else _MAX_PAUSE_SECONDS
    return min(failures * _PAUSE_PER_FAILURE_SECONDS, longest_seconds)
