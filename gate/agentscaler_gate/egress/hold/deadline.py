"""Finds the time at which the gate's egress proxy stops holding a provider call.

To *hold* a call means that the proxy keeps the agent waiting and retries the call, instead of returning the provider's
error. That saves the call's run (the agent request), but delays an agent that could fall back to another model.

Question: until when is holding this request still useful?

Invariant: every hold has an end. Each rule that limits it yields a deadline with a reason for the log, and the earliest
deadline applies.

Example: a call that states no timeout gets 503, so its hold ends after 60 s. If another model then succeeds with the
same credential, the hold ends 2 s after the failures began instead, because the agent may fall back to that model.
"""

from __future__ import annotations

from agentscaler_gate.egress.hold.holds import Holds
from agentscaler_gate.egress.hold.state import RequestState
from agentscaler_gate.egress.hold_end import HoldEnd
from agentscaler_gate.work.tracker import Work
from agentscaler_runtime.deadline import Deadline, earliest


def hold_deadline(request: RequestState, holds: Holds, now: float, *, is_throttled: bool) -> Deadline:
    """Return when the hold ends, and why. `is_throttled` selects the rules for a rate limit, and not for an outage."""
    reason_to_end_now = request.call.hold_used_up or client_loss(request, holds.work)
    if reason_to_end_now:
        return Deadline(now, reason_to_end_now)
    # The SDK's timeout and the configured maximum limit every hold. The other deadlines depend on the failure.
    deadlines = [request.limits.call_limit, request.limits.request_limit]
    if is_throttled:
        deadlines += _rate_limit_deadlines(request, holds, now)
    else:
        # If other calls, models or providers work, the hold ends sooner, because the agent may fall back to them.
        deadlines += request.provider.fallback_deadlines(request.target, request.breaker_history)
    return earliest(deadlines)


def client_loss(request: RequestState, work: Work) -> HoldEnd | None:
    """Return why no client will get the result of the call's run, if that is known.

    Such a client may send the run again. If the hold saved the first copy, both would act.
    """
    call_arrived_at = request.call.arrived_at
    if work.is_orphaned(call_arrived_at):
        return HoldEnd.CLIENT_LEFT
    # The gate only estimates when clients give up. It acts on that estimate in an outage, but not under a rate limit.
    if request.last_status != 429 and work.is_overdue(call_arrived_at):
        return HoldEnd.CLIENT_TIMEOUT
    return None


def _rate_limit_deadlines(request: RequestState, holds: Holds, now: float) -> list[Deadline]:
    """Return the deadlines of a request that has got status 429."""
    limits = request.limits
    arrived_at = request.turn.arrived_at
    # A first 429 is returned soon, so that the agent can fall back. If the SDK has already retried after a 429, or
    # never retries, that error would probably fail the run, so the request gets the longer hold.
    gets_long_hold = request.follows_429 or limits.sdk_never_retries
    deadlines = list(
        holds.rate_limits.deadlines(
            request.kind,
            now,
            arrived_at,
            earlier_seconds=arrived_at - request.throttled_since if gets_long_hold else None,
            has_max_hold_header=limits.has_max_hold_header,
            runs_queue=holds.runtime.limiter.waiting > 0,
        )
    )
    # If nothing suggests that the limit will pass, a retry of the proxy would only use up quota. The SDK gets its first
    # 429 at once, and can retry or let the agent fall back.
    if limits.sdk_may_retry and not request.kind.is_worth_a_retry(now):
        deadlines.append(Deadline(now, HoldEnd.FIRST_ATTEMPT))
    return deadlines
