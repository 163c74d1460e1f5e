"""Services that sleep: the phases, and everything that must keep a pod."""

from __future__ import annotations

from dataclasses import replace
from math import ceil

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.core.estimators.demand.sleep import OVERLAP_SECONDS
from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.observation import Health
from agentscaler.core.model.policy import (
    Behavior,
    Fallback,
    Mode,
    ReplicaPolicy,
    ScalingRules,
    Schedule,
    SelectPolicy,
    SleepPolicy,
)
from agentscaler.core.model.target import Pod, Standby, Target
from agentscaler.stored import stored_state
from tests.support.core.worlds import BUSY, POLICY, START, Loop, blind, condition
from tests.support.effort import examples

pytestmark = pytest.mark.varies

IDLE_SECONDS = 300
SLEEPS = replace(POLICY, replicas=ReplicaPolicy(min=0, max=10, sleep=SleepPolicy(IDLE_SECONDS)), has_inbound_gate=True)
UNUSED = {"in_flight": 0.0, "in_flight_max": 0.0, "request_rate_60": 0.0, "request_rate_300": 0.0, "idle_time": 400.0}
READY = Standby(is_running=True, ready_at=START - 100, idle_seconds=400.0)
ALWAYS = {"name": "always", "days": tuple(range(7)), "start_minute": 0, "end_minute": 1440, "time_zone": "UTC"}


def with_replicas(**fields):
    return replace(SLEEPS, replicas=replace(SLEEPS.replicas, **fields))


def awake(policy=SLEEPS, standby=READY, **target):
    return Loop(policy, Target(1, 1, pods=(Pod("a", START - 500, START - 490),), standby=standby, **target))


def asleep(policy=SLEEPS):
    loop = awake(policy)
    assert loop.ticks(20, **UNUSED).settings.replicas == 0
    loop.target = replace(loop.target, pods=(), standby=replace(READY, idle_seconds=None))
    loop.tick(blind())
    return loop


def tell(loop, **standby):
    loop.target = replace(loop.target, standby=replace(loop.target.standby, **standby))


def sleeping(decision):
    found = condition(decision, ConditionType.SLEEPING)
    return found.status, found.reason


def test_a_service_goes_through_all_phases():
    loop = awake(standby=Standby())
    used = loop.ticks(20, **UNUSED | {"idle_time": IDLE_SECONDS - 1.0})
    assert (used.settings.replicas, used.standby, sleeping(used)) == (1, None, (False, Reason.AWAKE))
    idle = loop.tick(**UNUSED)
    assert (idle.settings.replicas, idle.standby) == (1, True)

    tell(loop, is_running=True, ready_at=loop.now, idle_seconds=400.0)
    assert loop.tick(seconds=OVERLAP_SECONDS - 1, **UNUSED).settings.replicas == 1
    gone = loop.tick(seconds=1, **UNUSED)
    assert (gone.summary, gone.standby) == ("replicas 1 -> 0: the service was unused for 300 s", True)

    loop.target = replace(loop.target, pods=())
    rest = [loop.tick(blind()) for _ in range(100)][-1]
    assert (rest.settings.replicas, rest.reason, sleeping(rest)) == (0, Reason.IDLE, (True, Reason.IDLE))
    assert condition(rest, ConditionType.METRICS_AVAILABLE).status

    tell(loop, request="POST /run from curl", held_runs=1)
    woken = loop.tick(blind())
    assert (woken.reason, woken.summary) == (Reason.WAKING, "replicas 0 -> 1: POST /run from curl woke the service")
    assert sleeping(woken) == (False, Reason.WAKING)

    tell(loop, request="", held_runs=0)
    loop.target = replace(loop.target, pods=(Pod("b", loop.now - 3, loop.now),))
    assert loop.tick(seconds=OVERLAP_SECONDS - 1, idle_time=0.0).standby
    assert not loop.tick(seconds=1, idle_time=0.0).standby


@pytest.mark.parametrize(
    "signals",
    [
        {"idle_time": 0.0},
        {"idle_time": Health.STALE},
        {"idle_time": Health.ERROR},
        {"in_flight": 1.0},
        {"in_flight": Health.ERROR},
        {"queue_depth": Health.PARTIAL},
        {"background_runs": 1.0},
        {"pods_reporting": 0.0},
    ],
    ids=str,
)
def test_it_sleeps_only_on_complete_metrics_of_an_unused_service(signals):
    assert awake().ticks(100, **UNUSED | signals).settings.replicas == 1


@pytest.mark.parametrize(
    "standby",
    [Standby(), replace(READY, ready_at=None), replace(READY, idle_seconds=None), replace(READY, idle_seconds=2.0)],
    ids=["none", "unready", "gate not reached", "used since the scrape"],
)
def test_it_sleeps_only_behind_a_standby_and_after_asking_the_gates(standby):
    assert awake(standby=standby).ticks(100, **UNUSED).settings.replicas == 1


@pytest.mark.parametrize(
    ("loop", "signals", "remedy"),
    [
        (lambda: awake(replace(SLEEPS, state_in_memory=True)), {}, "spec.statefulness"),
        (lambda: awake(worker_gate=True), {}, "spec.gate.port"),
        (awake, {"bypassing": 1.0}, "Bypassed"),
        (awake, {"idle_time": Health.EMPTY}, "Update their image"),
        (lambda: awake(standby=replace(READY, problem="Allow traffic.")), {}, "Allow traffic."),
    ],
)
def test_an_obstacle_keeps_a_pod_and_is_named(loop, signals, remedy):
    decision = loop().ticks(100, **UNUSED | signals)
    assert (decision.settings.replicas, sleeping(decision)) == (1, (False, Reason.CANNOT_SLEEP))
    assert remedy in condition(decision, ConditionType.SLEEPING).message


ENDING = (*UNUSED, "queue_depth", "service_time", "pods_reporting", "targets", "targets_up", "bypassing")


@examples(200)
@given(st.dictionaries(st.sampled_from(ENDING), st.sampled_from([Health.EMPTY, Health.STALE, Health.ERROR])))
@example({"idle_time": Health.EMPTY})
@pytest.mark.full
def test_the_end_of_the_last_pods_series_does_not_wake_it(ended):
    # The queries of one pass can see the end of the series at different moments.
    assert asleep().tick(**UNUSED | ended).settings.replicas == 0


CHANGES = {
    "a pause": replace(SLEEPS, paused_scale_in=True, paused_scale_out=True),
    "a scale-out pause": replace(SLEEPS, paused_scale_out=True),
    "mode Off": with_replicas(mode=Mode.OFF),
    "mode Recommend": with_replicas(mode=Mode.RECOMMEND),
    "a schedule": with_replicas(schedules=(Schedule(**ALWAYS, min=1),)),
    "a minimum": with_replicas(min=1, sleep=None),
    "a minimum and mode Off": with_replicas(min=1, sleep=None, mode=Mode.OFF),
    "state in memory": replace(SLEEPS, state_in_memory=True),
}


@pytest.mark.parametrize("change", CHANGES)
def test_a_spec_that_ends_sleep_starts_a_pod_and_keeps_the_standby_until_it_is_ready(change):
    loop = asleep()
    loop.policy = CHANGES[change]
    started = loop.tick(blind())
    assert (started.settings.replicas, started.standby) == (1, True)
    loop.target = replace(loop.target, pods=(Pod("b", loop.now, loop.now),))
    later = loop.ticks(100, **UNUSED)
    assert (later.settings.replicas, later.standby) == (1, None)


@pytest.mark.parametrize("stop", [{"manual": 0}, {"schedules": (Schedule(**ALWAYS, max=0),)}], ids=["spec", "schedule"])
def test_a_stopped_service_has_no_standby(stop):
    loop = asleep()
    loop.policy = with_replicas(**stop)
    tell(loop, request="GET /")
    decision = loop.tick(blind())
    assert (decision.settings.replicas, decision.standby) == (0, None)
    assert sleeping(decision) == (False, Reason.SCALED_TO_ZERO)


@pytest.mark.parametrize("loss", [{"ready_at": None}, {"problem": "The operator cannot reach the standby."}], ids=str)
def test_a_lost_standby_starts_a_pod(loss):
    loop = asleep()
    tell(loop, **loss)
    assert loop.tick(blind()).settings.replicas == 1


@pytest.mark.parametrize("mode", [Mode.AUTO, Mode.OFF])
def test_another_autoscaler_takes_over_a_sleeping_service_with_one_pod(mode):
    loop = asleep()
    loop.policy, loop.target = with_replicas(mode=mode), replace(loop.target, conflict=True)
    started = loop.tick(blind())  # An HPA is inactive at zero.
    assert (started.settings.replicas, started.standby) == (1, True)

    loop.target = replace(loop.target, replicas=0, ready_replicas=0)  # KEDA's zero is not contested.
    left = loop.tick(blind())
    assert (left.settings.replicas, left.standby, sleeping(left)) == (0, None, (False, Reason.SCALED_TO_ZERO))


def test_no_standby_parks_the_requests_of_a_service_that_another_autoscaler_keeps_at_zero():
    decision = Loop(SLEEPS, Target(0, 0, conflict=True, adopted=True, standby=Standby())).tick(blind())
    assert (decision.settings.replicas, decision.standby) == (0, None)
    assert sleeping(decision) == (False, Reason.SCALED_TO_ZERO)


def test_a_standby_that_cannot_hand_over_stops_once_all_pods_are_ready():
    loop = asleep()
    tell(loop, request="POST /run", held_runs=5)  # It keeps getting a share of the Service's requests.
    assert loop.tick(blind()).settings.replicas == 2
    first = Pod("b", loop.now, loop.now)
    loop.target = replace(loop.target, pods=(first, Pod("c", loop.now)))
    assert loop.tick(blind(), seconds=2 * OVERLAP_SECONDS).standby
    loop.target = replace(loop.target, pods=(first, Pod("c", first.created_at, loop.now)))
    assert loop.tick(blind(), seconds=OVERLAP_SECONDS - 1).standby
    assert not loop.tick(blind(), seconds=1).standby


def test_a_wake_is_named_while_prometheus_still_has_the_last_pod():
    loop = asleep()
    tell(loop, request="GET /")
    assert loop.tick(**UNUSED).summary == "replicas 0 -> 1: GET / woke the service"


def test_no_policy_blocks_the_first_pod():
    loop = asleep(with_replicas(behavior=Behavior(ScalingRules(select_policy=SelectPolicy.DISABLED), ScalingRules())))
    tell(loop, request="GET /")
    assert loop.tick(blind()).settings.replicas == 1


def test_what_was_learned_survives_a_week_of_sleep_and_sizes_the_wake():
    loop = awake()
    loop.state = replace(loop.state, capacity=Capacity(ceiling=6, proven_concurrency=6.0, has_cohort_counters=True))
    loop.ticks(100, **BUSY, worker_limit=8.0, idle_time=0.0)
    assert loop.ticks(100, **UNUSED).settings.replicas == 0
    before = loop.state
    for _ in range(7 * 24):
        loop.tick(blind(), seconds=3600)
    loop.state = stored_state.decode(stored_state.encode(loop.state))  # a new leader
    tell(loop, request="POST /run", held_runs=17)
    woken = loop.tick(blind())
    assert (woken.settings.workers, woken.state.capacity.ceiling) == (before.settings.workers, 6)
    assert woken.state.footprint.moments.n == pytest.approx(before.footprint.moments.n, rel=1e-4)
    assert woken.settings.replicas == ceil(17 / before.settings.workers) > 1


def test_a_cold_start_is_no_outage_and_teaches_nothing():
    loop = asleep(with_replicas(fallback=Fallback(failure_threshold=2, replicas=5)))
    before = loop.state
    tell(loop, request="POST /run", held_runs=1)
    waking = [loop.tick(blind()) for _ in range(20)][-1]
    assert waking.settings.replicas == 1
    assert (waking.state.lateness.episodes, waking.state.capacity) == (before.lateness.episodes, before.capacity)
    assert [loop.tick(blind()) for _ in range(20)][-1].settings.replicas == 5  # The pod has never reported.


STANDBYS = st.builds(
    Standby,
    is_running=st.just(value=True),
    ready_at=st.sampled_from([None, START - 100, START - 100, START + 1e6]),
    problem=st.sampled_from(["", "", "", "broken"]),
    request=st.sampled_from(["", "", "", "GET /"]),
    held_runs=st.integers(0, 30),
    idle_seconds=st.sampled_from([None, 0.0, 400.0, 400.0]),
)


@examples(100)
@given(st.lists(st.tuples(STANDBYS, st.sampled_from([UNUSED, UNUSED, UNUSED, {"idle_time": 0.0}, None])), max_size=30))
@pytest.mark.full
def test_a_service_has_a_pod_or_a_ready_standby_without_parked_requests(steps):
    loop = asleep()
    for standby, signals in steps:
        loop.target, had_pods = replace(loop.target, standby=standby), loop.target.replicas
        decision = loop.tick(blind(), seconds=40) if signals is None else loop.tick(seconds=40, **signals)
        if not decision.settings.replicas:
            assert decision.standby
            assert (standby.ready_at is not None, standby.problem, standby.request) == (True, "", "")
            assert not had_pods or (signals is UNUSED and standby.idle_seconds == 400)


def test_a_new_template_starts_a_pod():
    loop = asleep()
    tell(loop, has_new_template=True)
    started = loop.tick(blind())
    assert (started.settings.replicas, started.standby) == (1, True)


def test_a_service_without_a_ready_pod_does_not_sleep():
    loop = awake()
    for _ in range(50):
        loop.target = replace(loop.target, ready_replicas=0)
        assert loop.tick(**UNUSED).settings.replicas == 1


@pytest.mark.parametrize("mode", list(Mode))
@pytest.mark.parametrize("put_to_sleep", [False, True])
def test_a_new_object_restores_only_a_zero_of_the_operator(mode, put_to_sleep):
    loop = Loop(with_replicas(min=1, sleep=None, mode=mode), Target(0, 0, adopted=True, put_to_sleep=put_to_sleep))
    assert loop.tick(blind()).settings.replicas == put_to_sleep
