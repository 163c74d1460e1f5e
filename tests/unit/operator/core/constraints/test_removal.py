"""Scale-in of workloads whose controller chooses the pods to remove."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agentscaler.core.model.decision import Decision
from agentscaler.core.model.target import PodLoad, Removal
from tests.support.core.worlds import FLOOD, TARGET, Loop, without_stabilization


def load(service_seconds: float) -> dict[str, Any]:
    """Return the signals of two runs in flight."""
    rates = dict.fromkeys((f"request_rate_{window}" for window in (60, 120, 300, 600)), 2 / service_seconds)
    return {"in_flight": 2.0, "in_flight_max": 2.0, "service_time": service_seconds, **rates}


def removal(*runs: float, ordered: bool = True, **options: bool) -> Removal:
    """Return six pods, with the given runs in the highest ordinals."""
    padded = (*runs, *[0.0] * (6 - len(runs)))
    return Removal(tuple(PodLoad(f"web-{5 - index}", each) for index, each in enumerate(padded)), ordered, **options)


def kept(service_seconds: float) -> Loop:
    """Return a service with six pods that would scale in now, and has a budget for interrupted runs."""
    loop = Loop(without_stabilization(), replace(TARGET, replicas=6, ready_replicas=6, pod_runs_unknown=True))
    loop.ticks(40, **load(service_seconds))
    loop.target = replace(loop.target, pod_runs_unknown=False)
    return loop


def decided(given: Removal | None, service_seconds: float = 600.0) -> Decision:
    loop = kept(service_seconds)
    loop.target = replace(loop.target, removal=given)
    return loop.tick(**load(service_seconds))


def test_busy_highest_ordinal_blocks_scale_in_and_is_named() -> None:
    assert decided(None).settings.replicas == 2
    decision = decided(removal(2.0))
    assert (decision.settings.replicas, decision.binding_constraints[0].limit) == (6, "busy-ordinal")
    assert "would remove pod web-5 next, and its runs may outlast the grace period of 30 s" in decision.summary


def test_idle_ordinals_are_removed_down_to_the_first_busy_one() -> None:
    decision = decided(removal(0.0, 0.0, 2.0))
    assert (decision.settings.replicas, decision.binding_constraints[0].limit) == (4, "busy-ordinal")
    assert "web-3" in decision.summary


def test_busy_ordinal_is_removed_if_its_runs_can_drain() -> None:
    assert decided(removal(2.0), service_seconds=1.0).settings.replicas == decided(None, 1.0).settings.replicas < 5


def test_background_work_is_not_assumed_to_be_as_short_as_runs() -> None:
    assert decided(removal(0.0, 1.0, 2.0), service_seconds=1.0).settings.replicas == 5


def test_sessions_cannot_drain() -> None:
    given = removal()
    decision = decided(replace(given, pods=(PodLoad("web-5", has_sessions=True), *given.pods[1:])), 1.0)
    assert decision.settings.replicas == 6
    assert "its sessions may outlast" in decision.summary


@pytest.mark.parametrize(
    ("given", "replicas"),
    [(removal(0.0, 2.0, one_at_a_time=True), 4), (removal(one_at_a_time=True, in_progress=True), 6)],
)
def test_pod_behind_a_draining_one_is_not_removed_in_advance(given: Removal, replicas: int) -> None:
    decision = decided(given, service_seconds=1.0)
    assert (decision.settings.replicas, decision.binding_constraints[0].limit) == (replicas, "previous-ordinal")


def test_unknown_order_needs_every_pod_to_be_removable() -> None:
    decision = decided(removal(0.0, 0.0, 0.0, 0.0, 0.0, 2.0, ordered=False))
    assert (decision.settings.replicas, decision.binding_constraints[0].limit) == (6, "busy-pod")
    assert "web-0" in decision.summary
    assert decided(removal(0.0, 2.0, ordered=False), service_seconds=1.0).settings.replicas < 5


def test_removed_runs_spend_the_budget() -> None:
    idle, busy = (decided(removal(runs), service_seconds=4.0) for runs in (0.0, 2.0))
    assert idle.settings.replicas == busy.settings.replicas < 6
    assert busy.state.cut_budget_runs < idle.state.cut_budget_runs


def test_constraint_yields_to_scale_out_and_to_the_maximum() -> None:
    loop = kept(600.0)
    loop.target = replace(loop.target, removal=removal(2.0))
    loop.policy = replace(loop.policy, replicas=replace(loop.policy.replicas, max=4))
    assert loop.tick(**load(600.0)).settings.replicas == 4
    loop = kept(600.0)
    loop.target = replace(loop.target, removal=removal(2.0))
    assert loop.tick(**FLOOD | {"queue_depth": 2000.0}).settings.replicas > 6
