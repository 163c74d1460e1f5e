"""A new version or size tests what was learned, and a stalled rollout keeps only the pods that it needs."""

from dataclasses import replace

import pytest

from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.load import Backlog
from agentscaler.core.model.memory import PodLimit
from agentscaler.core.model.sample import Sample
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Pod
from agentscaler.kube.read.live_state_parser import template_of
from tests.support.core.closed_loop import HOUR, Agent, Service
from tests.support.core.worlds import MEBIBYTE, POLICY, START, TARGET, Loop, without_stabilization

FIRST = replace(TARGET, image="agent:1", template="a")


def version(workers="4", pool="8", gate="gate:1", **annotations):
    env = [{"name": "WORKERS", "value": workers}, {"name": "POOL", "value": pool}]
    spec = {"containers": [{"name": "agent", "env": env}], "initContainers": [{"name": "gate", "image": gate}]}
    return template_of({"metadata": {"annotations": annotations}, "spec": spec}, workers=workers).version


def test_only_the_changes_of_the_user_are_a_new_version():
    assert version() == version(workers="8", gate="gate:2", **{"agentscaler.dev/settings-generation": "7"})
    assert len({version(), version(pool="64"), version(**{"kubectl.kubernetes.io/restartedAt": "now"})}) == 3


@pytest.mark.parametrize(
    ("change", "cap", "is_paused"),
    [
        ({}, 4, True),
        ({"template": "b"}, 16, False),
        ({"memory_limit_bytes": 4096 * MEBIBYTE}, 16, False),
        ({"template": "b", "rolling_out": True}, 4, False),
    ],
)
def test_state_without_a_version_is_tested_again_only_after_a_change(change, cap, is_paused):
    capacity = Capacity(image="agent:1", has_cohort_counters=True, pause=Sample(START, 6 * HOUR))
    world = Loop(target=FIRST, state=ControllerState(pod_limit=PodLimit(4, cut_at=START), capacity=capacity))
    world.tick(request_rate_60=0)
    world.target = replace(world.target, **change)
    state = world.ticks(10, seconds=60, request_rate_60=0).state
    assert (state.pod_limit.max_workers, bool(state.capacity.pause)) == (pytest.approx(cap), is_paused)


def test_a_kill_of_the_new_version_ends_the_rise_of_the_cap():
    limit = PodLimit(4, cut_at=START - 100, version="another")
    world = Loop(target=replace(FIRST, pods=(Pod("a", 0, 1, killed_at=START),)), state=ControllerState(pod_limit=limit))
    assert world.ticks(10, seconds=60, request_rate_60=0).state.pod_limit.max_workers < 4


@pytest.mark.full
@pytest.mark.parametrize(
    ("before", "after"),
    [({"limit": 512, "per_run": 40}, {"limit": 4096}), ({"pool": 8}, {"pool": 64, "template": "b"})],
)
def test_the_second_hour_costs_about_as_much_as_for_a_new_object(before, after):
    def service(**agent):
        spec = {"tuning": {"replicas": {"max": 60}}}
        return Service(Agent(seconds=120, timeout=1200, **agent), spec, rate=lambda _: 0.5, seed=1, step=2.0)

    old, new = service(**before).run(HOUR), service(**before | after).run(2 * HOUR)
    assert old.figures().pods > 4 * new.figures(HOUR).pods
    old.agent = replace(old.agent, **after)
    assert old.run(2 * HOUR).figures(2 * HOUR).pods <= 1.5 * new.figures(HOUR).pods


def stalled(replicas, unavailable, problem="ImagePullBackOff", least=1, **target):
    """Return the settled decision for a load that needs two ready pods."""
    bounds = replace(POLICY.replicas, min=least)
    policy = without_stabilization(replace(POLICY, replicas=bounds, workers=replace(POLICY.workers, max=4)))
    world = Loop(policy, replace(FIRST, replicas=replicas, rolling_out=True, grace_seconds=600, **target))
    for _ in range(20):
        ready, pods = world.target.replicas - unavailable, (Pod("new", world.now, problem=problem),)
        world.target = replace(world.target, ready_replicas=0, old_ready_replicas=ready, pods=pods)
        decision = world.tick(in_flight=5, pods_reporting=ready, targets=ready, targets_up=ready)
    return decision


@pytest.mark.parametrize(
    ("before", "unavailable", "least", "after"), [(10, 0, 1, 2), (10, 3, 1, 5), (10, 1, 3, 4), (3, 2, 1, 4)]
)
def test_a_stalled_rollout_gets_the_ready_pods_that_it_needs(before, unavailable, least, after):
    assert stalled(before, unavailable, least=least).settings.replicas == after


def test_the_step_of_added_pods_does_not_count_the_broken_ones():
    policy = replace(POLICY, replicas=replace(POLICY.replicas, max=30), workers=replace(POLICY.workers, max=4))
    pods = (Pod("new", START, problem="ImagePullBackOff"),)
    target = replace(FIRST, replicas=9, ready_replicas=0, old_ready_replicas=4, rolling_out=True, pods=pods)
    world = Loop(policy, target, ControllerState(backlog=Backlog(START, 20, 0, pods=4, goodput=4, running=16)))
    decision = world.tick(in_flight=16, in_flight_max=4, queue_depth=24, pods_reporting=4)
    assert decision.state.backlog
    assert decision.settings.replicas == decision.needed + 5 > 9


def test_a_progressing_rollout_and_a_stalled_stateful_set_keep_their_pods():
    for decision in (stalled(10, 0, problem=""), stalled(10, 1, ignores_readiness=True)):
        assert (decision.settings.replicas, decision.hpa_replicas) == (10, 2)
