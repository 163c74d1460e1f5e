"""Preconditions of a scale-in are named causes of the decision."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agentscaler.core.constraints.causes import Cause
from tests.support.core.worlds import FLOOD, TARGET, Loop, without_stabilization

CONSTRAINTS = [
    ({"workers_pending": True}, Cause.WAITING_FOR_REPORT),
    ({"pod_runs_unknown": True}, Cause.UNKNOWN_POD_RUNS),
]


def six_pods(**flags: Any) -> Loop:
    """Return a service that has six pods and needs one."""
    return Loop(without_stabilization(), replace(TARGET, replicas=6, ready_replicas=6, **flags))


@pytest.mark.parametrize(("flags", "cause"), CONSTRAINTS)
def test_constraint_is_the_named_cause_until_it_ends(flags: dict[str, bool], cause: Cause) -> None:
    loop = six_pods(**flags)
    decision = loop.ticks(40)
    assert (decision.needed, decision.settings.replicas, decision.state.changes) == (1, 6, ())
    assert (decision.binding_constraints[0].limit, decision.reason) == (cause.label, cause.reason)
    assert cause.clause in decision.summary
    loop.target = six_pods().target
    assert loop.tick().settings.replicas == 1


@pytest.mark.parametrize("flags", [flags for flags, _ in CONSTRAINTS])
def test_constraint_yields_to_scale_out_and_to_the_maximum(flags: dict[str, bool]) -> None:
    assert six_pods(**flags).tick(**FLOOD | {"queue_depth": 2000.0}).settings.replicas > 6
    loop = six_pods(**flags)
    loop.policy = replace(loop.policy, replicas=replace(loop.policy.replicas, max=4))
    assert loop.ticks(40).settings.replicas == 4


def test_lower_spec_replicas_is_applied_once_the_workers_are_reported() -> None:
    loop = six_pods(workers_pending=True)
    loop.tick()
    loop.policy = replace(loop.policy, replicas=replace(loop.policy.replicas, manual=4))
    decision = loop.ticks(3)
    assert (decision.settings.replicas, decision.binding_constraints[0].limit) == (6, "waiting-for-report")
    loop.target = six_pods().target
    assert loop.tick().settings.replicas == 4
