"""The state that has to survive an operator restart."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from agentscaler.core.model.observation import Observation
from agentscaler.core.model.policy import Behavior, ScalingRules
from agentscaler.core.model.settings import Settings
from agentscaler.core.model.state import ControllerState
from agentscaler.core.restore import restore
from tests.support.core.worlds import BUSY, POLICY, START, TARGET, Loop, blind, observe

STABILIZATION_SECONDS = 300
PATIENT = replace(
    POLICY,
    replicas=replace(
        POLICY.replicas,
        behavior=Behavior(
            scale_up=ScalingRules(), scale_down=ScalingRules(stabilization_window_seconds=STABILIZATION_SECONDS)
        ),
    ),
)


def history(until: float, *, busy_seconds: float, quiet_seconds: float) -> tuple[Observation, ...]:
    """Return the observations of a peak and the quiet time after it, 15 s apart."""
    first = until - busy_seconds - quiet_seconds
    times = [first + 15 * step for step in range(int((until - first) // 15))]
    return tuple(observe(at, **(BUSY if at < until - quiet_seconds else {})) for at in times)


def restarted(loop: Loop, past: tuple[Observation, ...], applied: Settings | None) -> None:
    kept = replace(loop.state, replica_history=(), known_since=None)
    loop.state = restore(loop.policy, loop.target, past, kept, applied=applied)


def test_a_peak_before_the_restart_keeps_replicas_for_the_whole_stabilization_window() -> None:
    loop = Loop(PATIENT)
    peak = loop.ticks(40, **BUSY).settings.replicas
    quiet_since = loop.now
    loop.now += 90
    restarted(loop, history(loop.now, busy_seconds=120, quiet_seconds=90), loop.state.settings)
    while loop.tick().settings.replicas >= peak:
        pass
    assert loop.now - quiet_since >= STABILIZATION_SECONDS - 15


def test_replicas_found_at_startup_are_kept_for_the_whole_window() -> None:
    loop = Loop(PATIENT, target=replace(TARGET, replicas=8, ready_replicas=8))
    restarted(loop, history(loop.now, busy_seconds=0, quiet_seconds=120), None)
    since = loop.now
    while loop.tick().settings.replicas >= 8:
        pass
    assert loop.now - since >= STABILIZATION_SECONDS - 15


def recalled_seconds(
    seen_before: Callable[[float, float], Observation | None], *, blind_at_first: bool = False
) -> float:
    """Return for how long the load counts as known after a restart. `seen_before` gets a time and its age."""
    loop = Loop(target=replace(TARGET, replicas=8, ready_replicas=8), state=ControllerState(decided_at=START - 3600))
    past = (seen_before(START - ago, ago) for ago in range(600, -1, -15))
    restarted(loop, tuple(each for each in past if each is not None), None)
    if blind_at_first:
        loop.tick(blind())
    return START - (loop.tick().state.recalled_since or START)


def test_the_load_before_a_restart_is_recalled_although_pods_were_added() -> None:
    assert recalled_seconds(lambda at, ago: observe(at, pods_reporting=8.0 if ago < 60 else 2.0)) >= 300


def test_the_load_is_recalled_only_since_its_last_gap() -> None:
    assert recalled_seconds(lambda at, ago: observe(at) if ago <= 120 else None) <= 120
    assert recalled_seconds(lambda at, ago: Observation(at, {}) if 180 < ago < 220 else observe(at)) <= 180
    assert recalled_seconds(lambda at, _: observe(at), blind_at_first=True) == 0


def test_applied_settings_take_precedence_over_status() -> None:
    loop = Loop()
    settings = loop.ticks(5).settings
    applied = replace(settings, workers=(settings.workers or 0) + 3)
    assert restore(POLICY, loop.target, (), loop.state, applied=applied).settings == applied
    assert restore(POLICY, loop.target, (), loop.state).settings == loop.state.settings
