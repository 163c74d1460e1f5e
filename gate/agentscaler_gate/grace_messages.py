"""What the operator and a gate tell each other before a scale-in grants a longer grace period.

A terminating pod gets no new settings, and a file would reach all pods. The operator therefore *offers* the period to
each pod that it is about to delete, on the admin port.

An offer is `GET /grace` with the header `Agentscaler-Grace-Seconds`. Any client may send it, because it never shortens
a period. The JSON response has `graceSeconds` and `oldestRunSeconds`. A gate that was not told the template's period
ignores the header, and responds with a `graceSeconds` of `null`.
"""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Final, NamedTuple

GRACE_PATH: Final = "/grace"
GRACE_HEADER: Final = "Agentscaler-Grace-Seconds"
"""The offered period. It is a header, so that a tool of the agent that fetches a URL offers nothing."""
OFFER_SECONDS: Final = 60.0
"""An offer applies to a drain that begins within this time. A later drain belongs to a rollout or an eviction."""


class GraceReport(NamedTuple):
    """A gate's response to an offer."""

    grace_seconds: int
    """The period that a drain would now rely on."""
    oldest_run_seconds: int
    """The age of the oldest open run or voice call; 0 without one."""

    @classmethod
    def decode(cls, body: bytes) -> GraceReport | None:
        """Parse a response. Return None if it is invalid, or if the gate does not know its pod's grace period."""
        with suppress(ValueError, TypeError, KeyError, OverflowError, RecursionError):
            fields = json.loads(body)
            return cls(int(fields["graceSeconds"]), min(int(fields["oldestRunSeconds"]), 2**31))
        return None
