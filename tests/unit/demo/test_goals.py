"""The goals of the demo's phases, on synthetic timelines."""

from __future__ import annotations

import pytest

from demo.goals import is_reached
from demo.observed import AgentSample, Ceiling, Json, Observations, Replicas, SettingsWrite
from demo.plan import PHASES, Goal

BEGAN, NOW = 100.0, 150.0
BEFORE: Json = {
    "replicas": 2,
    "workers": 12,
    "cache": {"max_bytes": 100},
    "breaker": {"failure_rate_threshold_percent": 50},
}
MOVES: dict[Goal, tuple[str, str, Json]] = {
    Goal.CACHE_GROWS: ("cache", "CacheEvicting", {"cache": {"max_bytes": 150}}),
    Goal.WORKERS_CAPPED: ("workers", "ConcurrencyCeiling", {"workers": 7}),
    Goal.SCALED_OUT: ("replicas", "Burst", {"replicas": 4}),
    Goal.BREAKER_TIGHTENED: ("circuitBreaker", "UpstreamFailing", {"breaker": {"failure_rate_threshold_percent": 30}}),
}


def reached(goal: Goal, observed: Observations) -> bool:
    return is_reached(next(phase for phase in PHASES if phase.goal is goal), observed, BEGAN, NOW)


def after_move(goal: Goal) -> Observations:
    """Return a run in which the setting of this goal has moved as it should."""
    setting, reason, change = MOVES[goal]
    decision = {"current": BEFORE, "settings": BEFORE | change, "steps": [{"knob": setting, "reason": reason}]}
    return Observations(
        sizes=[Replicas(0, 2, 2), Replicas(120, 4, 4)],
        settings_writes=[SettingsWrite(110, 2, {"generation": 2})],
        ceilings=[Ceiling(110, 4)],
        agents=[AgentSample(140, "pod-1", 7, 2, 0)],
        records={110.0: {"decision": decision}},
        load={"in_flight": 12},
    )


@pytest.mark.parametrize("goal", MOVES)
def test_a_setting_must_move_in_the_right_direction_for_the_right_reason(goal: Goal) -> None:
    right, reversed_move, other_reason = (after_move(goal) for _ in range(3))
    decision = reversed_move.records[110.0]["decision"]
    decision["current"], decision["settings"] = decision["settings"], decision["current"]
    other_reason.records[110.0]["decision"]["steps"][0]["reason"] = "MemoryLimited"
    assert reached(goal, right)
    assert not any(reached(goal, each) for each in (reversed_move, other_reason, Observations()))


@pytest.mark.parametrize("goal", [Goal.CACHE_GROWS, Goal.WORKERS_CAPPED, Goal.BREAKER_TIGHTENED])
def test_a_setting_must_reach_a_gate(goal: Goal) -> None:
    observed = after_move(goal)
    observed.agents[:] = [AgentSample(140, "pod-1", 12, 1, 0)]
    assert not reached(goal, observed)


@pytest.mark.parametrize(("ceiling", "near"), [(None, False), (2, False), (3, True), (5, True), (6, False)])
def test_the_ceiling_must_be_near_the_pool_size(ceiling: int | None, near: bool) -> None:
    observed = after_move(Goal.WORKERS_CAPPED)
    observed.ceilings.append(Ceiling(130, ceiling))
    assert reached(Goal.WORKERS_CAPPED, observed) is near


def test_a_scale_out_needs_ready_pods_and_no_backlog() -> None:
    starting, behind = after_move(Goal.SCALED_OUT), after_move(Goal.SCALED_OUT)
    starting.sizes.append(Replicas(130, 4, 3))
    behind.load = {"in_flight": 40}
    assert not reached(Goal.SCALED_OUT, starting)
    assert not reached(Goal.SCALED_OUT, behind)


@pytest.mark.parametrize(("at", "within"), [(90, False), (120, True)])
def test_a_scale_in_counts_only_within_its_phase(at: float, within: bool) -> None:
    assert reached(Goal.SCALED_IN, Observations(sizes=[Replicas(0, 4, 4), Replicas(at, 2, 2)])) is within


@pytest.mark.parametrize(
    ("since", "ok", "finished", "recovered"),
    [(135, 30, 30, True), (135, 29, 30, False), (135, 0, 0, False), (90, 30, 30, False)],
)
def test_recovery_needs_recent_runs_that_all_succeeded(since: float, ok: int, finished: int, recovered: bool) -> None:
    observed = Observations(load={"since": since, "counts": {"ok": ok}, "finished": finished})
    assert reached(Goal.RUNS_SUCCEED, observed) is recovered
