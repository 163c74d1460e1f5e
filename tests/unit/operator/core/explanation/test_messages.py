"""The wording of decisions: plurals, rounding, unset values and the diagnosis of an idle service."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.constraint import Constraint
from agentscaler.core.model.decision import Diagnosis
from agentscaler.core.model.observation import Health
from agentscaler.core.model.policy import WorkerPolicy
from agentscaler.core.model.settings import Breaker, Cache
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.wording import counted, pluralized
from tests.support.core.worlds import FLOOD, FOOTPRINT, MEBIBYTE, POLICY, Loop

NUMBERS = ("runs", "ceiling", "seconds", "grace", "times", "replicas", "low", "high")


@pytest.mark.parametrize(
    ("number", "text"),
    [
        (0, "0 runs"),
        (1, "1 run"),
        (1.02, "1 run"),
        (0.901, "0.9 runs"),
        (2.46, "2.5 runs"),
        (9.97, "10 runs"),
        (123.4, "123 runs"),
        (0.00002, "less than 0.01 runs"),
    ],
)
def test_counted_rounds_and_agrees(number: float, text: str) -> None:
    assert counted(number, "run") == text


def test_pluralized_uses_the_nearest_number() -> None:
    assert pluralized("1 to 11 replica(s), 5 with 1 busy worker(s), 0.1 run(s)") == (
        "1 to 11 replicas, 5 with 1 busy worker, 0.1 runs"
    )


@pytest.mark.parametrize("cause", [cause for cause in Cause if cause is not Cause.MODE])
def test_constraint_messages_are_singular_for_one(cause: Cause) -> None:
    words = dict.fromkeys(("names", "problem", "kind", "pod", "work", "harm", "run_time", "and_minimum"), "x")
    words |= {"risk": "interrupts 1 run(s)", "before": 1}
    limit = Constraint(cause, 1, 1, numbers=dict.fromkeys(NUMBERS, 1) | words)
    for text in (limit.why, limit.condition):
        assert "(s)" not in text
        assert not any(f"1 {noun}s" in text for noun in ("replica", "worker", "run", "concurrent run"))


def test_first_summary_names_unset_values_and_its_cause_once() -> None:
    assert Loop().tick().summary == "workers unset -> 4: initial values", "only a gate is known to have a cache"
    summary = Loop(policy=replace(POLICY, has_inbound_gate=True)).tick().summary
    assert "cache unset -> 181Mi, 600s" in summary
    assert "circuitBreaker unset -> 50%, 30s, 1 trial" in summary
    assert summary.endswith(": initial values")


@pytest.mark.parametrize(
    ("running", "queued", "start", "end"),
    [
        (1.0, 1.0, "1 running and 1 queued run ", " need 1 replica with 4 workers"),
        (8.0, 30.0, "8 running and 30 queued runs ", " runs each, unless the added workers turn out to serve them"),
    ],
)
def test_need_agrees_with_its_numbers(running: float, queued: float, start: str, end: str) -> None:
    steps = Loop().tick(in_flight=running, queue_depth=queued).steps
    (message,) = [step.message for step in steps if (step.rule, step.setting) == ("plan", "replicas")]
    assert message.startswith(start)
    assert message.endswith(end)


def test_a_cache_below_one_mebibyte_is_not_shown_as_empty() -> None:
    assert str(Cache(96 * 1024, 60)) == "96Ki, 60s"
    assert str(Cache(MEBIBYTE)) == "1Mi"


def test_settings_omit_values_that_are_not_set() -> None:
    assert str(Cache(256 * MEBIBYTE)) == "256Mi"
    assert str(Cache(0, 60)) == "0Mi, 60s"
    assert str(Breaker(wait_duration_in_open_state_seconds=30, permitted_calls_in_half_open_state=3)) == "30s, 3 trials"


@pytest.mark.parametrize(
    ("maximum", "clause"),
    [(16, "memory does not limit a pod below the maximum of 16 workers"), (500, "a pod has room for ")],
)
def test_worker_maximum_is_not_presented_as_a_measurement(maximum: int, clause: str) -> None:
    policy = replace(POLICY, workers=WorkerPolicy(min=2, max=maximum, initial=4))
    loop = Loop(policy, state=ControllerState(footprint=FOOTPRINT))
    assert clause in loop.tick(**FLOOD).summary


@pytest.mark.parametrize(
    ("rate", "diagnosis"),
    [(0.0, Diagnosis.IDLE), (Health.IDLE, Diagnosis.IDLE), (0.1, Diagnosis.OVERSIZED)],
)
def test_service_without_traffic_is_idle(rate: float | Health, diagnosis: Diagnosis) -> None:
    """Prometheus reports a counter that does not increase as a Fresh rate of 0."""
    loop = Loop()
    loop.tick()
    assert loop.ticks(10, in_flight=0.0, in_flight_max=0.0, request_rate_60=rate).diagnosis is diagnosis
