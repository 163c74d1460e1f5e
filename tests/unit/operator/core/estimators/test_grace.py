"""A scale-in that grants its pods a longer grace period than the template's."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agentscaler.core.estimators.removal.grace import granted_seconds
from agentscaler.core.learn import build_context
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.policy import JobPolicy
from agentscaler.core.model.state import ControllerState
from tests.support.core.worlds import POLICY, START, TARGET, Loop, observe, without_stabilization

GATED = replace(TARGET, replicas=4, ready_replicas=4, grace_seconds=600.0, can_extend_grace=True)
DAY = 86_400.0


def granted(
    oldest: float, *, mean: float = 1.0, known_for: float = DAY, job_seconds: int | None = None, can_extend: bool = True
) -> int | None:
    target = replace(GATED, oldest_run_seconds=oldest, can_extend_grace=can_extend)
    policy = replace(POLICY, jobs=JobPolicy(max_seconds=job_seconds))
    state = ControllerState(known_since=START - known_for, decided_at=START - 5)
    return granted_seconds(build_context(policy, target, observe(service_time=mean), state, START))


@pytest.mark.parametrize(("oldest", "seconds"), [(0, None), (20, None), (120, 3600), (3000, 14_400)])
def test_period_follows_the_oldest_run_and_short_runs_keep_the_template(oldest: float, seconds: int | None) -> None:
    assert granted(oldest) == seconds


def test_young_runs_of_a_service_with_long_runs_get_the_time_too() -> None:
    assert granted(2, mean=100) == 3000


def test_young_service_gets_the_maximum_unless_its_runs_are_short() -> None:
    assert (granted(132, known_for=194), granted(15, known_for=20)) == (14_400, None)


def test_period_covers_the_stated_duration_of_a_job() -> None:
    assert [granted(0, job_seconds=each) for each in (570, 1800, 20_000)] == [None, 1830, 20_030]


def test_nothing_is_granted_if_the_operator_cannot_grant_it() -> None:
    assert granted(3000, job_seconds=1800, can_extend=False) is None


def scaled_in(*, run_seconds: float = 1800.0, terminating: int = 0, can_extend: bool = True) -> Decision:
    """Return the last decision for 4 pods with 24 runs, which one pod could serve."""
    loop = Loop(without_stabilization(), replace(GATED, can_extend_grace=can_extend, oldest_run_seconds=run_seconds))
    loop.policy = replace(loop.policy, workers=replace(POLICY.workers, min=32, initial=32))
    rates: dict[str, Any] = {f"request_rate_{window}": 24 / run_seconds for window in (60, 300, 600)}
    for _ in range(60):
        pods = float(loop.target.replicas + terminating)
        decision = loop.tick(in_flight=24.0, service_time=run_seconds, worker_limit=32.0, pods_reporting=pods, **rates)
    return decision


def test_busy_pods_are_removed_only_if_they_can_get_the_time() -> None:
    kept = scaled_in(can_extend=False)
    assert (kept.settings.replicas, kept.binding_constraints[0].limit) == (4, "running-runs")
    assert scaled_in().settings.replicas < 4


def test_scale_in_waits_while_many_pods_terminate() -> None:
    kept = scaled_in(terminating=3)
    assert (kept.settings.replicas, kept.binding_constraints[0].limit) == (4, "draining-pods")
    assert scaled_in(terminating=2).settings.replicas < 4


def test_terminating_pods_do_not_delay_a_service_with_short_runs() -> None:
    assert scaled_in(run_seconds=5.0, terminating=3).settings.replicas < 4
