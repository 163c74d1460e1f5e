"""The default maximum is an assumption, so it removes no pod of an adopted workload."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler_cli.terminal.manifest import policy_of
from tests.support.core.worlds import BUSY, TARGET, Loop, condition

ADOPTED = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "support"}}


def after_15_minutes(replicas, **fields):
    loop = Loop(policy_of({"spec": ADOPTED | fields}), replace(TARGET, replicas=replicas, ready_replicas=replicas))
    return loop.ticks(60, seconds=15.0, **BUSY)


@pytest.mark.parametrize("fields", [{}, {"paused": True}], ids=["running", "paused"])
def test_a_larger_workload_keeps_its_replicas_and_asks_for_a_maximum(fields):
    decision = after_15_minutes(30, **fields)
    limited = condition(decision, ConditionType.SCALING_LIMITED)
    assert decision.settings.replicas == 30
    assert (limited.status, limited.reason) == (True, Reason.BOUNDED_MAX)
    assert "Set spec.tuning.replicas.max" in limited.message


def test_a_stated_maximum_applies():
    assert after_15_minutes(30, tuning={"replicas": {"max": 10}}).settings.replicas <= 10


def test_a_workload_within_the_default_scales_in():
    assert after_15_minutes(10, tuning={"replicas": {"min": 1}}).settings.replicas < 10
