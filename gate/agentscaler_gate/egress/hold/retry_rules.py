"""Decides whether the gate's egress proxy may send a provider call again after a failed attempt.

Question: would another attempt be harmless, and could it succeed? Whether there is time for it is up to `deadline`.

An error is *quick* if it arrives so soon that the provider has probably not done the work. Statuses 500 and 502 are
*ambiguous*: an outage can cause them, but so can a prompt that the provider cannot process.

Invariant: a call that may have reached the provider is sent again only if it changes nothing there, and the provider
has probably not billed it.

Example: a chat completion that gets 503 after 0.1 s is retried. With a 503 after 10 s it is not, because the provider
may have billed it. With a 500 after 0.1 s, it is retried only if there is a sign of an outage.
"""

from __future__ import annotations

import math
from typing import Final

from agentscaler_gate.egress.failing_prompts import AMBIGUOUS_STATUSES
from agentscaler_gate.egress.hold.holds import Holds
from agentscaler_gate.egress.hold.state import DEFAULT_SDK_RETRIES, RequestState
from agentscaler_gate.egress.hold_end import HoldEnd
from agentscaler_gate.egress.retry_budget import FREE_RETRIES

QUICK_ERROR_SECONDS: Final = 2.0
"""An error is quick within this time after the upload. More would retry more calls, and pay twice for more of them."""
CURED_SECONDS: Final = 120.0
"""For this long after a retry has cured an ambiguous error of any prompt, such errors are worth retrying."""
MAX_OVERTAKEN: Final = 6
"""The proxy gives up a request that has been *overtaken* this often, because the request itself must be at fault.

A request is overtaken if another call to its model is sent and succeeds between two of its failures.
"""


def reason_not_to_retry(request: RequestState, holds: Holds, delay_seconds: float, now: float) -> HoldEnd | None:
    """Return why the request's latest failure must not be retried however much time is left, or None.

    `delay_seconds` is the delay that the provider asks for. It is infinite if the provider forbids a retry.
    """
    if not _is_harmless(request, now):
        return HoldEnd.NOT_REPEATABLE
    if delay_seconds == math.inf:
        return HoldEnd.RETRY_FORBIDDEN
    if _is_at_fault(request, holds):
        return HoldEnd.FAILS_ALONE
    return None


def _is_harmless(request: RequestState, now: float) -> bool:
    """Return whether sending the call again can neither repeat an effect nor pay for the same work twice."""
    body = request.body
    never_reached_provider = request.last_status is None
    if never_reached_provider:  # nothing has happened, so the proxy only needs to still have the body
        return request.may_be_held and (body.whole or body.can_be_sent)
    if not (request.is_repeatable and body.whole):
        return False
    # With a rate limit (429) or an overloaded model (529), the provider says that it has not done the work.
    if request.last_status in (429, 529):
        return True
    # The time for uploading a large prompt does not count, because the provider cannot begin before that has ended.
    uploaded_at = max(request.sent_at, body.sent_at)
    is_quick = now - uploaded_at < QUICK_ERROR_SECONDS
    return is_quick and _suggests_outage(request, now)


def _suggests_outage(request: RequestState, now: float) -> bool:
    """Return whether a server error seems to be part of an outage. Otherwise it is probably about the call itself."""
    if request.last_status == 503 or request.sent_in_outage:
        return True
    if request.last_status not in AMBIGUOUS_STATUSES:
        return False
    # In a wave of 502s, the SDK gets the error while it has retries left. The proxy delays those retries, so they
    # outlast a brief outage with fewer attempts than the proxy's own would.
    sdk_has_retries_left = request.limits.sdk_may_retry or 0 < request.sdk_retries < DEFAULT_SDK_RETRIES
    if _is_in_wave_of_502s(request) and not sdk_has_retries_left:
        return True
    return _may_be_cured(request, now)


def _is_in_wave_of_502s(request: RequestState) -> bool:
    """Return whether the request has got a 502 while the calls of other runs fail too.

    The same is not enough for a 500, because a batch of bad prompts gets that status as well.
    """
    others_still_fail = request.health.route.failed_calls > 1
    return request.last_status == 502 and request.call.has_failed_with_others and others_still_fail


def _may_be_cured(request: RequestState, now: float) -> bool:
    """Return whether the provider seems to fail at random, so that a retry may cure an ambiguous error."""
    was_cured_recently = now - request.health.cures.last_at < CURED_SECONDS
    # This prompt may still be one that always fails. `_is_at_fault` ends its retries, but can do so only while other
    # calls succeed. Without such calls, the request therefore gets only the first two retries.
    has_retries_left = request.turn.failures <= FREE_RETRIES
    other_calls_succeed = request.times_overtaken > 0
    return was_cured_recently and (has_retries_left or other_calls_succeed)


def _is_at_fault(request: RequestState, holds: Holds) -> bool:
    """Return whether the request or its prompt causes the failures, because it keeps failing while others succeed."""
    if request.times_overtaken >= MAX_OVERTAKEN:
        return True
    # The prompt's failures are also counted across requests. Valid prompts would reach that count too if the provider
    # reports its own state, is down, or fails at random, so it does not apply then.
    health = request.health
    if request.last_status not in AMBIGUOUS_STATUSES or holds.is_breaker_open(health.route) or health.cures.are_common:
        return False
    return holds.failing_prompts.fails_alone(request.identity(), health.route.worked_at)
