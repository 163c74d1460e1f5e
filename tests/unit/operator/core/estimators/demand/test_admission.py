"""A burst waits in the shared queue while new pods start."""

from dataclasses import replace

import pytest

from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.observation import Health
from agentscaler.core.model.open_calls import CallLevel, Knee
from agentscaler.core.model.policy import DEFAULT_QUEUE_SIZE, Mode, ReplicaPolicy, WorkerPolicy
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Pod
from agentscaler_cli.terminal.manifest import policy_of
from agentscaler_gate.defaults import QUEUE_SIZE
from tests.support.api.corpus import owned
from tests.support.core.worlds import FOOTPRINT, MEBIBYTE, POLICY, TARGET, Loop

QUIET = {
    "peer_links": 0,
    "in_flight_max": 2,
    "service_time": 40,
    "request_rate_60": 0.05,
    "request_rate_300": 0.05,
    "worker_limit": 32,
}
BURST = QUIET | {"in_flight": 30, "in_flight_max": 30}


def quiet_service(**policy):
    """Return a service with one pod of 32 workers, whose open calls show a ceiling."""
    knee = Knee(runs=5, ceiling=5, levels=(CallLevel(5, 500, 450), CallLevel(12, 1150, 450)))
    capacity = Capacity(has_cohort_counters=True, proven_concurrency=1.0, knee=knee)
    loop = Loop(
        replace(POLICY, workers=WorkerPolicy(min=1, max=32, initial=5)),
        replace(TARGET, replicas=1, ready_replicas=1, memory_limit_bytes=8192 * MEBIBYTE),
        ControllerState(footprint=FOOTPRINT, capacity=capacity),
    )
    settings = loop.ticks(30, **QUIET).settings
    assert (settings.replicas, settings.workers) == (1, 32)
    loop.policy = replace(loop.policy, **policy)
    return loop


def test_a_pod_admits_twice_its_capacity_until_new_pods_are_ready():
    loop = quiet_service()
    decision = loop.tick(**BURST)
    assert decision.settings.workers == 10
    assert decision.settings.replicas >= 6
    assert "until new pods are ready, a pod admits 10 runs" in decision.summary
    assert loop.ticks(2, **BURST).settings.workers == 32


@pytest.mark.parametrize(
    "signals",
    [
        {"peer_links": Health.EMPTY},
        {"sessions": 1},
        {"extra_run_rate": 0.01},
        {"rejected_rate": 0.01},
        {"queue_depth": 50},
        {"queue_depth": Health.STALE},
        {"service_time": 2},
    ],
    ids=str,
)
def test_workers_stay_if_runs_cannot_gain_from_the_queue(signals):
    assert quiet_service().tick(**BURST | signals).settings.workers == 32


@pytest.mark.parametrize(
    "policy",
    [
        {"replicas": ReplicaPolicy(min=1, max=1)},
        {"replicas": ReplicaPolicy(mode=Mode.RECOMMEND)},
        {"paused_scale_out": True},
        {"state_in_memory": True},
        {"has_short_queue": True},
    ],
)
def test_workers_stay_if_no_new_pod_would_take_the_runs(policy):
    assert quiet_service(**policy).tick(**BURST).settings.workers == 32


def test_the_allowed_pods_can_admit_the_whole_load():
    assert quiet_service(replicas=ReplicaPolicy(min=1, max=2)).tick(**BURST).settings.workers == 15


@pytest.mark.parametrize(("starting", "workers"), [(0, 32), (1, 15)])
def test_no_runs_wait_for_pods_that_a_quota_refuses(starting, workers):
    loop = quiet_service()
    pods = (Pod("new", loop.now),) * starting
    loop.target = replace(loop.target, replicas=6, cannot_create_pods=True, pods=pods)
    assert loop.tick(**BURST).settings.workers == workers


@pytest.mark.parametrize(("seconds", "workers"), [(60, 10), (310, 32)])
def test_runs_wait_for_pending_pods_only_while_a_node_may_come(seconds, workers):
    loop = quiet_service()
    pods = tuple(Pod(f"new-{number}", loop.now - seconds, problem="Unschedulable: no room") for number in range(5))
    loop.target = replace(loop.target, replicas=6, pods=pods)
    assert loop.tick(**BURST).settings.workers == workers


@pytest.mark.parametrize(("gate", "is_short"), [({}, False), ({"queueSize": 0}, True), ({"queueSize": 100}, False)])
def test_a_queue_below_the_default_is_short(gate, is_short):
    assert DEFAULT_QUEUE_SIZE == QUEUE_SIZE
    assert policy_of({"spec": owned(gate=gate)}).has_short_queue is is_short


def test_workers_stay_if_an_affinity_keeps_queued_runs_from_new_pods():
    loop = quiet_service()
    loop.target = replace(loop.target, has_affinity=True)
    assert loop.tick(**BURST).settings.workers == 32


def test_a_summary_tells_admitted_runs_from_planned_ones():
    loop = quiet_service(workers=WorkerPolicy(min=1, max=64, initial=5))
    summary = loop.tick(**BURST | {"peer_links": Health.EMPTY}).summary
    assert "workers 32 -> 64" in summary
    assert "with 5 concurrent runs each" in summary
    assert "a pod may admit more than the 5 concurrent runs that it is sized for" in summary
