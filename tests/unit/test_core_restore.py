"""What a restart must not lose, and must not learn anew."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agentscaler.core.learn import restore
from agentscaler.core.observation import Observation
from agentscaler.core.policy import Behavior, ScalingRules
from agentscaler.core.settings import Settings
from tests.worlds import BUSY, POLICY, TARGET, Loop, blind, observe

HOLD_SECONDS = 300
PATIENT = replace(
    POLICY,
    replicas=replace(
        POLICY.replicas,
        behavior=Behavior(scale_up=ScalingRules(), scale_down=ScalingRules(stabilization_window_seconds=HOLD_SECONDS)),
    ),
)


def history(until: float, *, busy_seconds: float, quiet_seconds: float) -> tuple[Observation, ...]:
    """What Prometheus knows of a peak and of the quiet after it, every 15 s."""
    first = until - busy_seconds - quiet_seconds
    times = [first + 15 * step for step in range(int((until - first) // 15))]
    return tuple(observe(at, **(BUSY if at < until - quiet_seconds else {})) for at in times)


def restarted(loop: Loop, past: tuple[Observation, ...], in_force: Settings | None) -> None:
    kept = replace(loop.memory, needs=(), known_since=None)
    loop.memory = restore(loop.policy, loop.target, past, kept, in_force=in_force)


def test_a_peak_before_the_restart_holds_replicas_for_the_whole_stabilization_window() -> None:
    loop = Loop(PATIENT)
    peak = loop.ticks(40, **BUSY).settings.replicas
    quiet_since = loop.now
    loop.now += 90
    restarted(loop, history(loop.now, busy_seconds=120, quiet_seconds=90), loop.memory.settings)
    while loop.tick().settings.replicas >= peak:
        pass
    assert loop.now - quiet_since >= HOLD_SECONDS - 15


def test_a_size_whose_reason_nobody_remembers_is_held_for_the_whole_window() -> None:
    loop = Loop(PATIENT, target=replace(TARGET, replicas=8, ready_replicas=8))
    restarted(loop, history(loop.now, busy_seconds=0, quiet_seconds=120), None)
    since = loop.now
    while loop.tick().settings.replicas >= 8:
        pass
    assert loop.now - since >= HOLD_SECONDS - 15


@pytest.mark.parametrize(("known_seconds", "sees_the_rise"), [(600, True), (120, False)])
def test_a_rise_is_seen_at_once_where_prometheus_has_known_the_runs_for_long_enough(
    known_seconds: int, sees_the_rise: bool
) -> None:
    def needed(usual_rate: float, *, after_a_break: bool = False) -> int:
        loop = Loop(replace(POLICY, replicas=replace(POLICY.replicas, max=100)))
        restarted(loop, history(loop.now, busy_seconds=0, quiet_seconds=known_seconds), None)
        if after_a_break:
            loop.tick(blind())
        return loop.tick(in_flight=80.0, request_rate_60=160.0, request_rate_300=usual_rate).needed or 0

    assert (needed(100.0) > needed(160.0)) is sees_the_rise
    assert needed(100.0, after_a_break=True) == needed(160.0, after_a_break=True)


def test_what_pods_work_under_weighs_more_than_what_status_remembers() -> None:
    loop = Loop()
    settings = loop.ticks(5).settings
    in_force = replace(settings, workers=(settings.workers or 0) + 3)
    assert restore(POLICY, loop.target, (), loop.memory, in_force=in_force).settings == in_force
    assert restore(POLICY, loop.target, (), loop.memory).settings == loop.memory.settings
