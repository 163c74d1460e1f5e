"""The turns for updates of the gate image."""

from dataclasses import replace

import pytest

from agentscaler.controller.apply.gate_updates import MAX_TRIALS, GateUpdates
from agentscaler.controller.write_progress import WriteProgress
from agentscaler.kube.read.workload import NO_TEMPLATE, Workload
from agentscaler.kube.workloads.reference import WorkloadRef


def deployment(namespace, image="old", **state):
    healthy = Workload(WorkloadRef.deployment("agent"), "uid", namespace, "1", 1, 2, (), "", ready=2)
    return replace(healthy, template=replace(NO_TEMPLATE, gate_image=image), **state)


def updated(namespaces, **state_after_update):
    """Return how many Deployments are updated in an hour, if each then has this state."""
    updates, fleet = GateUpdates("new"), [deployment(each) for each in namespaces]
    for now in range(0, 3600, 15):
        for index, facts in enumerate(fleet):
            updates.note(facts, now)
            if updates.takes_turn(facts, WriteProgress().template, 1, now):
                fleet[index] = deployment(facts.namespace, "new", **state_after_update)
    return sum(each.template.gate_image == "new" for each in fleet)


def test_a_working_image_reaches_every_deployment():
    assert updated("aabbccddee") == 10


@pytest.mark.parametrize("state", [{"rolling_out": True}, {"ready": 0}])
def test_a_broken_image_stalls_only_its_trials(state):
    assert updated("aaaa", **state) == 1
    assert updated("aabbccddee", **state) == MAX_TRIALS


def test_a_namespace_with_broken_pods_does_not_delay_the_others():
    updates = GateUpdates("new")
    updates.note(deployment("a", "new", rolling_out=True), 0)
    assert not updates.takes_turn(deployment("a"), WriteProgress().template, 1, 0)
    assert updates.takes_turn(deployment("b"), WriteProgress().template, 1, 0)


def test_a_deleted_trial_is_forgotten():
    updates = GateUpdates("new")
    updates.note(deployment("a", "new", rolling_out=True), 0)
    assert updates.takes_turn(deployment("a"), WriteProgress().template, 1, 1000)


@pytest.mark.parametrize(("failure", "is_updated"), [("", False), ("ProgressDeadlineExceeded", True)])
def test_only_a_stalled_rollout_is_interrupted(failure, is_updated):
    facts = deployment("a", "broken", rolling_out=True, failure=failure)
    assert GateUpdates("new").takes_turn(facts, WriteProgress().template, 1, 0) is is_updated
