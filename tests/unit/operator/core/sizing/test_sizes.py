"""Only the load or a request from the user lowers the replica count."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.core.model.policy import Mode, Policy, WorkerPolicy
from agentscaler.core.model.settings import Settings
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Pod
from agentscaler.stored.stored_state import decode, encode
from tests.support.core.worlds import FLOOD, POLICY, START, TARGET, Loop, condition

MODES = pytest.mark.parametrize("mode", [Mode.OFF, Mode.RECOMMEND])


def in_mode(mode: Mode, manual: int = 1) -> Policy:
    return replace(POLICY, replicas=replace(POLICY.replicas, mode=mode, manual=manual))


def loaded(policy: Policy = POLICY) -> Loop:
    """Return a service that has scaled out under load."""
    loop = Loop(policy)
    loop.ticks(20)
    loop.ticks(5, **FLOOD)
    assert loop.target.replicas > 3
    return loop


@MODES
def test_leaving_auto_mode_under_load_keeps_the_pods(mode: Mode) -> None:
    loop = loaded()
    size = loop.target.replicas
    loop.policy = in_mode(mode)
    assert loop.tick(**FLOOD).settings.replicas == size
    loop.state = decode(encode(loop.state))  # a restart of the operator
    assert loop.ticks(5).settings.replicas == size


@MODES
def test_spec_replicas_written_outside_auto_applies_at_once_and_after_a_restart(mode: Mode) -> None:
    loop = loaded()
    loop.policy = in_mode(mode)
    loop.tick()
    loop.state = decode(encode(loop.state))
    loop.policy = in_mode(mode, manual=3)  # while the operator was down
    assert loop.tick().settings.replicas == 3
    loop.state = decode(encode(loop.state))
    loop.target = replace(loop.target, replicas=6)  # changed outside the operator
    assert loop.tick().settings.replicas == 3
    loop.policy = in_mode(mode, manual=1)
    assert loop.tick().settings.replicas == 1


def test_spec_replicas_applies_on_a_mode_change_only_if_it_changes_too() -> None:
    loop = loaded()
    loop.policy = in_mode(Mode.OFF, manual=5)
    assert loop.tick().settings.replicas == 5
    loop = loaded(in_mode(Mode.AUTO, manual=2))
    size = loop.target.replicas
    loop.policy = in_mode(Mode.OFF, manual=2)
    assert loop.tick().settings.replicas == size


def test_spec_replicas_loses_precedence_after_auto_mode() -> None:
    loop = Loop(in_mode(Mode.OFF, manual=2))
    loop.ticks(20)
    loop.policy = in_mode(Mode.AUTO, manual=2)
    size = loop.ticks(5, **FLOOD).settings.replicas
    assert size > 2
    loop.policy = in_mode(Mode.OFF, manual=2)
    assert loop.tick().settings.replicas == size


@pytest.mark.parametrize("adopted", [False, True])
def test_object_created_in_off_mode_uses_explicit_spec_replicas(adopted: bool) -> None:
    target = replace(TARGET, replicas=5, ready_replicas=5, adopted=adopted)
    assert Loop(in_mode(Mode.OFF, manual=3), target).ticks(2).settings.replicas == 3
    assert Loop(in_mode(Mode.OFF), target).ticks(2).settings.replicas == 5, "the schema default is not a request"


@pytest.mark.parametrize(("manual", "then"), [(1, 9), (12, 12)], ids=["was_in_auto", "was_switched_off"])
def test_status_of_the_first_version_keeps_pods_and_replica_requests(manual: int, then: int) -> None:
    """That version set `manual_heeded` for every owned Deployment, even in Auto mode."""
    old = {"settings": {"replicas": 12, "workers": 9}, "manual_replicas": manual, "manual_heeded": True}
    loop = Loop(in_mode(Mode.OFF, manual), replace(TARGET, replicas=12, ready_replicas=12), decode(old))
    assert loop.state.settings == Settings(12, 9)
    assert loop.ticks(3).settings.replicas == 12
    loop.target = replace(loop.target, replicas=9)  # changed outside the operator
    assert loop.tick().settings.replicas == then
    loop.policy = in_mode(Mode.OFF, manual=4)
    assert loop.tick().settings.replicas == 4


@MODES
def test_leaving_auto_mode_keeps_applied_settings_unless_initial_is_set(mode: Mode) -> None:
    free = WorkerPolicy(min=2, max=64)
    loop = loaded(replace(POLICY, workers=free))
    before = loop.decisions[-1].settings
    off = replace(
        POLICY,
        workers=replace(free, mode=mode),
        cache=replace(POLICY.cache, mode=mode),
        breaker=replace(POLICY.breaker, mode=mode),
    )
    loop.policy = off
    after = loop.ticks(3, **FLOOD).settings
    assert (after.workers, after.cache.max_bytes) == (before.workers, before.cache.max_bytes)
    assert after.breaker == before.breaker
    loop.policy = replace(off, workers=replace(free, mode=mode, initial=7))
    assert loop.tick().settings.workers == 7


def test_write_conflict_blocks_scale_in_and_allows_scale_out() -> None:
    loop = loaded(replace(POLICY, workers=WorkerPolicy(min=4, max=4)))
    loop.target = replace(TARGET, conflict=True)
    assert loop.tick(**FLOOD).settings.replicas == 2
    loop.target = replace(loop.target, may_grow=True)
    size = loop.ticks(3, **FLOOD | {"queue_depth": 1000.0}).settings.replicas
    assert size > 3
    sizes = [loop.tick().settings.replicas for _ in range(200)]
    assert size <= sizes[0] <= sizes[-1], "no scale-in while the conflict lasts"
    size = sizes[-1]
    loop.target = replace(loop.target, conflict=False, may_grow=False)
    assert loop.ticks(200).settings.replicas < size


def test_stuck_rollout_does_not_block_scale_out() -> None:
    loop = Loop()
    loop.ticks(20)
    broken = Pod("new", created_at=loop.now - 900, problem="ImagePullBackOff: agent")
    loop.target = replace(TARGET, ready_replicas=0, old_ready_replicas=2, rolling_out=True, pods=(broken,))
    decision = loop.tick(**(FLOOD | {"pods_reporting": 2.0}))
    assert decision.settings.replicas > 2
    assert condition(decision, ConditionType.STALLED).reason is Reason.PODS_NOT_COMING, "it is still reported"


def test_pod_restarting_after_an_oom_kill_does_not_block_scale_out() -> None:
    loop = Loop()
    loop.ticks(20)
    born = START - 4000
    killed = Pod("a", born, problem="CrashLoopBackOff: agent", restarted=True, killed_at=loop.now - 20, was_ready=True)
    loop.target = replace(TARGET, ready_replicas=1, pods=(killed, Pod("b", born, born + 30)))
    decision = loop.tick(**FLOOD)
    assert decision.settings.replicas > 2
    assert all(each.type is not ConditionType.STALLED for each in decision.conditions)


@pytest.mark.parametrize("adopted", [False, True])
def test_deployment_scaled_to_zero_stays_there_until_the_user_scales_it(adopted: bool) -> None:
    loop = Loop(target=replace(TARGET, adopted=adopted))
    loop.ticks(20)
    loop.target = replace(loop.target, replicas=0, ready_replicas=0)
    decision = loop.ticks(3, **FLOOD)
    assert decision.settings.replicas == 0
    reported = condition(decision, ConditionType.SCALING_ACTIVE)
    assert (reported.status, reported.reason) == (False, Reason.SCALED_TO_ZERO)
    assert "Scale it to 1 or more" in reported.message
    loop.state = decode(encode(loop.state))
    assert loop.tick().settings.replicas == 0
    stopped = replace(loop)
    loop.target = replace(loop.target, replicas=3, ready_replicas=3)
    assert loop.ticks(3, **FLOOD).settings.replicas >= 3
    stopped.policy = in_mode(Mode.AUTO, manual=4)  # by `kubectl scale agd`
    assert stopped.tick().settings.replicas == 4
    assert stopped.tick().settings.replicas == 4


def test_an_adopted_deployment_that_is_found_at_zero_stays_there() -> None:
    loop = Loop(target=replace(TARGET, replicas=0, ready_replicas=0, adopted=True))
    assert loop.ticks(3).settings.replicas == 0


def test_deployment_found_at_zero_with_earlier_settings_stays_there() -> None:
    """Its AgentDeployment was recreated."""
    found = ControllerState(settings=Settings(0, 4))
    loop = Loop(target=replace(TARGET, replicas=0, ready_replicas=0, adopted=True), state=found)
    assert loop.ticks(3).settings.replicas == 0


@pytest.mark.parametrize("adopted", [False, True])
def test_zero_written_by_the_operator_is_not_a_manual_stop(adopted: bool) -> None:
    """A schedule scaled to zero. The operator died before writing status, and restarts after the schedule ends."""
    loop = Loop(target=replace(TARGET, adopted=adopted))
    loop.ticks(20)
    loop.target = replace(loop.target, replicas=0, ready_replicas=0, sized_by_us=True)
    assert loop.tick().settings.replicas >= 1


def test_decision_records_whether_the_user_requested_the_count() -> None:
    """A user's request removes pods even if their runs are unknown. An automatic scale-in does not."""
    loop = loaded()
    loop.ticks(200)
    assert not any(each.is_count_requested for each in loop.decisions)
    loop.policy = replace(POLICY, replicas=replace(POLICY.replicas, manual=7))
    assert loop.tick().is_count_requested
    assert not loop.tick().is_count_requested
