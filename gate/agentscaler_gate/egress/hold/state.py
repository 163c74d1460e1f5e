"""What the gate's egress proxy remembers about one call to a model provider, and about each request for that call.

A *call* is what the agent's code asks of a provider. The agent's SDK sends it as one *request*, and usually as up to
two more if it gets an error. Each time that the proxy sends a request on is an *attempt*. To *hold* a request means
that the proxy keeps the agent waiting and makes further attempts, instead of returning the provider's error.

Example: in an outage, a request makes 6 attempts before the SDK gets the error. The SDK's retry makes 2 more, and
succeeds. That is one `CallState`, two `RequestState`s and 8 attempts.

All times are on the monotonic clock.
"""

from __future__ import annotations

import math
import zlib
from collections.abc import Hashable
from dataclasses import dataclass
from enum import Enum
from typing import Final

from agentscaler_gate.egress.body import Body
from agentscaler_gate.egress.call_timeout import CallTimeout
from agentscaler_gate.egress.hold.limits import HoldLimits
from agentscaler_gate.egress.hold.target_health import TargetHealth
from agentscaler_gate.egress.hold_end import HoldEnd
from agentscaler_gate.egress.rate_limit import KindHistory
from agentscaler_gate.egress.retry_budget import Turn
from agentscaler_runtime import Provider
from agentscaler_runtime.routes import CallHistory
from agentscaler_runtime.target import Target

DEFAULT_SDK_RETRIES: Final = 2
"""How often the SDKs of OpenAI and Anthropic send a failed call again, unless the agent configures another number."""


@dataclass(slots=True)
class CallState:
    """The state that all requests for one call share.

    Attributes:
        arrived_at: When the first request arrived.
        hold_used_up: Once the call has been held for as long as it may be, the limit that it has reached. The SDK's
            retries are then not held.
        client_lost: Set once the client of the call's run (the agent request) has left, or will leave before the
            result. That client may send the run again. If the call succeeded, both copies of the run would act.
        held_seconds: How long its requests have been held in total.
        has_failed_with_others: Whether it has failed while a call of another run was failing too, as in an outage.
    """

    arrived_at: float
    hold_used_up: Enum | None = None
    client_lost: HoldEnd | None = None
    held_seconds: float = 0.0
    has_failed_with_others: bool = False


@dataclass(eq=False, slots=True, kw_only=True)
class RequestState:
    """One request of an SDK, and the results of its attempts so far."""

    provider: Provider
    target: Target
    """The model, the credential and the operation."""
    body: Body
    timeout: CallTimeout
    limits: HoldLimits
    is_repeatable: bool
    """Whether the call may be held and changes nothing at the provider, so that it can be sent twice."""
    sdk_retries: int
    """The number of earlier requests for the call. It is 0 if the SDK does not state it."""

    health: TargetHealth
    """The state that it shares with all calls to its target."""
    kind: KindHistory
    """The history of 429s that it shares with the calls that differ only in their prompts."""
    call: CallState
    """The state that it shares with the SDK's other requests for the same call."""
    breaker_history: CallHistory
    """What the target's circuit breaker knows about the request."""
    turn: Turn
    """Its number of failures and the time of its next attempt, by which the retry budget orders the held requests."""

    throttled_since: float
    """When the first request that got a 429 for this call arrived. Without an earlier one, when this one arrived."""
    throttled_attempts: int = 0
    """The number of 429s that the call has got, including those of its earlier requests."""
    follows_429: bool = False
    """Whether the request is taken to be the SDK's retry after a 429."""

    sent_at: float
    """When the latest attempt began. Before the first one, when the request arrived."""
    sent_in_outage: bool = False
    """Whether the circuit breaker was open or half-open at that time."""
    last_status: int | None = None
    """The status of the latest failure. It is None if there is none, or if that attempt did not reach the provider."""
    failed_at: float = math.inf
    """When an attempt of this request last failed."""
    times_overtaken: int = 0
    """How often another call to the target was sent and succeeded between two failures of this request."""
    kept_identity: Hashable | None = None
    """The result of `identity`, if it is still needed after the body has been released."""

    @property
    def may_be_held(self) -> bool:
        """Whether the proxy may hold the request. If `spec.gate.neverHold` forbids it, the agent handles the errors."""
        return self.health.allows_holds

    @property
    def has_failed(self) -> bool:
        """Whether an attempt of this request has failed."""
        return self.failed_at < math.inf

    @property
    def is_throttled(self) -> bool:
        """Whether the latest failures of both this call and its target were 429s, so that a rate limit delays it."""
        return self.last_status == 429 and self.health.budget.is_throttled

    def identity(self) -> Hashable:
        """Return a key that is equal for all requests of the same kind with the same body. It reads the whole body."""
        if self.kept_identity is not None:
            return self.kept_identity
        return id(self.kind), len(self.body.content), zlib.crc32(self.body.content)
