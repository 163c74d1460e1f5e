"""How long the egress proxy may hold a call, given the headers of the SDKs."""

from __future__ import annotations

import math
import time

import pytest

from agentscaler_gate.egress.call_timeout import CallTimeout
from agentscaler_gate.egress.hold.limits import FIRST_REQUEST_SECONDS, HOLD_SECONDS, MAX_HOLD_HEADER, HoldLimits


@pytest.mark.parametrize(
    ("headers", "hold_seconds", "request_seconds"),
    [
        ({}, HOLD_SECONDS, math.inf),
        ({"x-server-timeout": "20"}, 10, math.inf),
        ({"x-stainless-read-timeout": "600", "x-stainless-retry-count": "0"}, 300, FIRST_REQUEST_SECONDS),
        ({"x-stainless-read-timeout": "600", "x-stainless-retry-count": "1"}, 300, math.inf),
        ({"x-stainless-timeout": "600", "x-stainless-retry-count": "0", MAX_HOLD_HEADER: "120.5"}, 300, 120.5),
    ],
)
def test_hold_time(
    monkeypatch: pytest.MonkeyPatch, headers: dict[str, str], hold_seconds: float, request_seconds: float
) -> None:
    monkeypatch.setattr(time, "monotonic", lambda: 0.0)
    limits = HoldLimits(headers, CallTimeout(headers))
    assert (limits.seconds_to_call_limit, limits.request_limit.at) == (hold_seconds, request_seconds)


@pytest.mark.parametrize("text", ["", "-1", "nan", "inf", "5s"])
def test_invalid_hold_limit_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="must be a number of seconds"):
        HoldLimits({MAX_HOLD_HEADER: text}, CallTimeout({}))
