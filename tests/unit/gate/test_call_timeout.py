"""How long the egress proxy may hold a call, given the headers of the SDKs."""

from __future__ import annotations

import math
import time

import pytest

from agentscaler_gate.egress.call_timeout import FIRST_ATTEMPT_SECONDS, HOLD_SECONDS, MAX_HOLD_HEADER, CallTimeout


@pytest.mark.parametrize(
    ("headers", "hold_seconds", "release_seconds"),
    [
        ({}, HOLD_SECONDS, math.inf),
        ({"x-server-timeout": "20"}, 10, math.inf),
        ({"x-stainless-read-timeout": "600", "x-stainless-retry-count": "0"}, 300, FIRST_ATTEMPT_SECONDS),
        ({"x-stainless-read-timeout": "600", "x-stainless-retry-count": "1"}, 300, math.inf),
        ({"x-stainless-timeout": "600", "x-stainless-retry-count": "0", MAX_HOLD_HEADER: "120.5"}, 300, 120.5),
    ],
)
def test_hold_time(
    monkeypatch: pytest.MonkeyPatch, headers: dict[str, str], hold_seconds: float, release_seconds: float
) -> None:
    monkeypatch.setattr(time, "monotonic", lambda: 0.0)
    timeout = CallTimeout(headers)
    assert (timeout.left_seconds, timeout.release.at) == (hold_seconds, release_seconds)


@pytest.mark.parametrize("text", ["", "-1", "nan", "inf", "5s"])
def test_invalid_hold_limit_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="must be a number of seconds"):
        CallTimeout({MAX_HOLD_HEADER: text})
