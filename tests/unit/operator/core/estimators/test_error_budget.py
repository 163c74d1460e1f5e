"""The error budget: scale-in is delayed while it is exceeded in both the short and the long window."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.core.model.observation import Health
from tests.support.core.worlds import BUSY, POLICY, TARGET, Loop, without_stabilization


def large(errors: float = 0.0, minutes: int = 10) -> Loop:
    """Return a service that has kept many pods busy for a while."""
    loop = Loop(without_stabilization(POLICY), target=replace(TARGET, replicas=8, ready_replicas=8))
    loop.ticks(12 * minutes, **BUSY, error_ratio=errors)
    return loop


def test_scale_in_is_delayed_when_both_windows_begin_to_burn() -> None:
    loop = large()
    before = loop.target.replicas
    loop.ticks(6, **BUSY, error_ratio=0.4)
    decision = loop.ticks(10, error_ratio=0.4)
    assert decision.settings.replicas == before
    assert decision.reason is Reason.HOLDING_ERRORS
    assert "than the error objective allows" in decision.summary
    assert loop.ticks(120, error_ratio=0.4).settings.replicas < before


@pytest.mark.full
def test_a_few_failures_after_a_good_hour_are_within_the_budget() -> None:
    loop = large(minutes=60)
    before = loop.target.replicas
    assert loop.ticks(6, error_ratio=0.02).settings.replicas < before


def test_burst_of_failures_exhausts_the_budget() -> None:
    loop = large(minutes=60)
    before = loop.target.replicas
    loop.ticks(24, **BUSY, error_ratio=0.6)
    assert loop.ticks(10, error_ratio=0.6).settings.replicas == before


def test_long_window_alone_does_not_block_scale_in() -> None:
    loop = large(errors=0.3)
    before = loop.target.replicas
    assert loop.ticks(30, error_ratio=0.0).settings.replicas < before


@pytest.mark.parametrize("errors", [Health.EMPTY, Health.STALE, Health.IDLE])
def test_unknown_error_ratio_does_not_block_scale_in(errors: Health) -> None:
    loop = large(errors=0.3)
    before = loop.target.replicas
    assert loop.ticks(30, error_ratio=errors).settings.replicas < before


def test_no_error_budget_without_an_objective() -> None:
    loop = large(errors=0.02)
    before = loop.target.replicas
    loop.policy = replace(loop.policy, objectives=replace(loop.policy.objectives, error_ratio=None))
    assert loop.ticks(30, error_ratio=0.02).settings.replicas < before


@pytest.mark.full
def test_long_gap_counts_for_at_most_two_intervals() -> None:
    loop = large(minutes=60)
    runs = loop.state.ended.runs
    loop.tick(seconds=3600.0, **BUSY, error_ratio=1.0)
    assert loop.state.ended.failed <= 2 * POLICY.interval_seconds * BUSY["request_rate_60"]
    assert loop.state.ended.runs >= 0.9 * runs
