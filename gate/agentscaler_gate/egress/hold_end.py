"""The reasons for which the gate stops holding a call before it has succeeded, and their log.

To *hold* a call means that the egress proxy keeps the agent waiting and retries the call, instead of returning the
model provider's error. Many rules can end a hold, so the gate logs which one did. The value of each reason is the
sentence that the user reads in the log.
"""

from __future__ import annotations

import logging
import math
from enum import Enum, unique
from typing import Final

LOG_EVERY_SECONDS: Final = 60.0
"""The shortest time between two log lines with the same provider and reason."""

log = logging.getLogger(__name__)


@unique
class HoldEnd(Enum):
    """Why a hold ends. The runtime's `Fallback` has the reasons that depend on other models and providers."""

    HALF_OF_TIMEOUT = "The other half of the call's timeout is left for the response."
    MAX_HOLD = "The longest hold is over. To hold calls for longer, raise spec.gate.maxHoldSeconds."
    MAX_HOLD_HEADER = "The agent has limited the hold with the header X-Agentscaler-Max-Hold."
    HANDSHAKE = "The client of a WebSocket handshake waits only briefly."
    FIRST_ATTEMPT = "The agent gets the error of its first attempt, so that it can retry or fall back."
    TOO_LATE = "The rest of the call's timeout is shorter than the model's recent response times."

    CLIENT_LEFT = "The client of the run has left, and may send the run again."
    CLIENT_TIMEOUT = "The run could no longer finish before its client gives up."

    NOT_REPEATABLE = "The call may have been processed or have caused the error, or its body was not buffered."
    RETRY_FORBIDDEN = "The provider has asked not to retry the call."
    FAILS_ALONE = "The call keeps failing while other calls succeed."

    FLEX_TIER = "The provider expects clients of the flex tier to fall back."
    PARTIAL_LIMIT = "The rate limit does not concern other calls, whose runs need the workers."
    LIMIT_NOT_PASSING = "No call has recently got through the rate limit. To fall back sooner, set spec.gate.neverHold."
    LIMIT_BLOCKS_QUEUE = "No call gets through the rate limit, and queued runs need the worker."


class HoldEndLog:
    """Logs each reason at most once a minute for each provider, because an outage ends many holds.

    A log line names only the configured provider. A path or a model name would be text from the request, and the proxy
    never logs that.
    """

    def __init__(self) -> None:
        self._logged_at: dict[tuple[str, Enum], float] = {}

    def record(self, now: float, provider: str, reason: Enum) -> None:
        """Record the end of one hold."""
        if now >= self._logged_at.get((provider, reason), -math.inf) + LOG_EVERY_SECONDS:
            self._logged_at[provider, reason] = now
            log.info("The hold of a call to %s has ended (%s). %s", provider, reason.name.lower(), reason.value)
