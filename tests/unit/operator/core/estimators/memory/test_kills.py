"""OOMKilled pods get fewer workers, even without metrics."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.core.model.decision import Decision
from agentscaler.core.model.policy import Mode, WorkerPolicy
from agentscaler.core.model.target import Pod
from tests.support.core.worlds import BUSY, POLICY, Loop, blind, condition, workers

pytestmark = pytest.mark.slow

NO_SIGNALS = blind()


def loop_of(pods: int = 4, workers: int = 20) -> Loop:
    """Return busy pods that have run for a while with this many workers."""
    loop = Loop(replace(POLICY, replicas=replace(POLICY.replicas, min=pods, max=40)))
    loop.ticks(30, **BUSY)
    set_workers(loop, workers)
    return loop


def set_workers(loop: Loop, workers: int) -> None:
    assert loop.state.settings is not None
    loop.state = replace(loop.state, settings=replace(loop.state.settings, workers=workers))


def killed(
    loop: Loop, count: int, *, seconds_ago: float = 5.0, pending: int = 0, observation: Any = NO_SIGNALS
) -> Decision:
    """Make a decision after `count` pods have been OOMKilled and `pending` others have never started."""
    at = loop.now + 5 - seconds_ago
    born = loop.now - 900
    pods = [
        Pod(f"p{i}", born, None if i < count else born + 30, killed_at=at if i < count else None)
        for i in range(loop.target.replicas)
    ]
    waiting = [Pod(f"new{i}", loop.now - 60, problem="Unschedulable: no room") for i in range(pending)]
    loop.target = replace(loop.target, pods=(*pods, *waiting), ready_replicas=loop.target.replicas - count)
    return loop.tick(observation)


def die(loop: Loop, after_seconds: float = 30.0) -> int:
    """OOMKill all pods again, and return the new worker count."""
    loop.now += after_seconds
    return workers(killed(loop, loop.target.replicas))


def live(loop: Loop, seconds: float, **values: Any) -> None:
    """Run with all pods ready and busy."""
    loop.target = replace(loop.target, pods=(), ready_replicas=loop.target.replicas)
    loop.ticks(int(seconds // 5), **BUSY, **values)


def test_oom_kills_lower_workers_without_metrics() -> None:
    loop = loop_of()
    before = loop.target.replicas
    decision = killed(loop, before)
    assert workers(decision) == 12
    assert decision.settings.replicas == before
    assert decision.reason is Reason.MEMORY_PRESSURE
    assert "pods were OOMKilled" in decision.summary


@pytest.mark.parametrize("pods", [2, 4, 40, 200])
def test_repeated_kills_lower_workers_to_the_minimum(pods: int) -> None:
    loop = loop_of()
    loop.policy = replace(loop.policy, replicas=replace(loop.policy.replicas, max=200))
    loop.target = replace(loop.target, replicas=pods, ready_replicas=pods)
    counts = [die(loop) for _ in range(12)]
    assert counts == sorted(counts, reverse=True)
    assert (counts[1] < 20, counts[-1]) == (True, 2), "the budget covers the first kill; 2 is workers.min"
    reported = condition(loop.decisions[-1], ConditionType.SCALING_LIMITED)
    assert reported.status
    assert "Raise the container's memory limit" in reported.message


def test_kill_is_counted_once() -> None:
    loop = loop_of()
    first = workers(killed(loop, 4))
    for seconds in (10.0, 15.0, 20.0):
        assert workers(killed(loop, 4, seconds_ago=seconds)) == first, "these runs started before the reduction"


def test_kills_within_the_budget_do_not_lower_workers_later() -> None:
    loop = loop_of(pods=8)
    loop.target = replace(loop.target, replicas=8, ready_replicas=8)
    assert workers(killed(loop, 3)) == 20
    loop.target = replace(loop.target, replicas=4, ready_replicas=4, pods=())
    for _ in range(200):
        assert workers(loop.tick(NO_SIGNALS)) == 20


def test_old_kills_are_ignored() -> None:
    loop = loop_of()
    assert workers(killed(loop, loop.target.replicas, seconds_ago=300)) == 20


def test_kill_with_a_future_timestamp_counts() -> None:
    assert workers(killed(loop_of(), 4, seconds_ago=-60)) < 20


def test_restart_delivery_delays_the_next_reduction() -> None:
    loop = loop_of()
    loop.target = replace(loop.target, restart_delivery=True)
    assert [die(loop) for _ in range(3)] == [12, 12, 12]
    live(loop, 300)
    recovered = workers(loop.decisions[-1])
    assert die(loop) < 0.7 * recovered


def test_kills_do_not_change_workers_in_off_mode() -> None:
    loop = loop_of()
    assert loop.state.settings is not None
    before = loop.state.settings.workers
    loop.policy = replace(loop.policy, workers=WorkerPolicy(mode=Mode.OFF))
    assert killed(loop, loop.target.replicas).settings.workers == before


def test_recommendation_keeps_the_kill_cap() -> None:
    loop = loop_of()
    loop.policy = replace(loop.policy, workers=replace(loop.policy.workers, mode=Mode.RECOMMEND, initial=20))
    killed(loop, loop.target.replicas)
    for _ in range(3):
        loop.target = replace(loop.target, pods=())
        decision = loop.tick(NO_SIGNALS)
        assert (decision.settings.workers, decision.recommended.workers) == (20, 12)


def test_full_pause_overrides_the_kill_cap() -> None:
    loop = loop_of()
    loop.policy = replace(loop.policy, paused_scale_in=True, paused_scale_out=True)
    assert die(loop) == 20


@pytest.mark.full
def test_workers_recover_without_further_kills() -> None:
    loop = loop_of(workers=4)
    assert die(loop) < 4
    live(loop, 3 * 3600)
    assert workers(loop.decisions[-1]) >= 4
