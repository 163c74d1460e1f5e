"""An unused object skips most of the work of a pass, and still reacts to every change as soon as any other object."""

from __future__ import annotations

from dataclasses import replace

import pytest
from rich.console import Console

from agentscaler.core.decide import decide
from agentscaler.core.model.memory import PodLimit
from agentscaler.core.model.observation import Health
from agentscaler.stored.decision_records import from_json
from agentscaler_cli.subcommands.inspection.explain import explained, from_record
from tests.support.controller.fake_cluster import FakeCluster

UID = "team/one"
IDLE = dict.fromkeys(("in_flight", "in_flight_max", "request_rate_60", "request_rate_300", "upstream_call_rate"), 0.0)
TWO_PODS = {"replicas": {"min": 2, "max": 2}}
INTERVAL_PASSES = 3


def metric(cluster: FakeCluster, name: str) -> float:
    samples = (sample for family in cluster.telemetry.registry.collect() for sample in family.samples)
    return sum(sample.value for sample in samples if sample.name == f"agentscaler_{name}")


def computed(cluster: FakeCluster) -> float:
    return metric(cluster, "decisions_total") - metric(cluster, "decisions_repeated_total")


async def resting() -> FakeCluster:
    cluster = FakeCluster()
    cluster.signals = dict(IDLE)
    cluster.apply(UID, tuning=TWO_PODS)
    await cluster.tick(60)
    assert metric(cluster, "decisions_repeated_total")
    cluster.writes.clear()
    return cluster


async def test_a_resting_object_counts_one_timely_decision_in_each_interval() -> None:
    cluster = await resting()
    decisions, full, delay = (
        metric(cluster, "decisions_total"),
        computed(cluster),
        metric(cluster, "decision_delay_seconds_sum"),
    )
    await cluster.tick(80 * INTERVAL_PASSES)
    assert metric(cluster, "decisions_total") - decisions == 80
    assert computed(cluster) - full == 2
    assert metric(cluster, "decision_delay_seconds_sum") == delay
    assert metric(cluster, "service_problem") == 0
    assert not cluster.writes


async def test_the_latest_record_of_a_resting_object_says_when_it_was_repeated() -> None:
    cluster = await resting()
    latest = cluster.records.of("team", "one")[-1]
    assert latest["now"] < cluster.now - 15 <= latest["repeated_at"]
    record = from_json(latest)
    assert decide(*record.inputs()) == record.decision
    screen = Console(record=True, width=120)
    screen.print(explained(from_record(cluster.bodies[UID], latest), full=False, now=latest["repeated_at"] + 3))
    assert ", repeated 3s ago" in screen.export_text()

    first_run(cluster)
    await cluster.tick(INTERVAL_PASSES)
    assert "repeated_at" not in cluster.records.of("team", "one")[-1]


async def test_the_alert_for_an_oom_kill_ends_on_time() -> None:
    cluster = await resting()
    (tracked,) = cluster.loop._scheduler.objects.values()
    tracked.resting = None
    tracked.state = replace(tracked.state, pod_limit=PodLimit(killed_at=cluster.now))
    await cluster.tick(39 * INTERVAL_PASSES)
    assert metric(cluster, "service_problem") == 1
    await cluster.tick(2 * INTERVAL_PASSES)
    assert metric(cluster, "service_problem") == 0


async def test_an_idle_service_rests_while_it_misses_its_memory_objective() -> None:
    cluster = FakeCluster()
    cluster.signals = IDLE | dict.fromkeys(("memory_max_bytes", "memory_mean_bytes"), 900.0 * 2**20)
    cluster.apply(UID, tuning=TWO_PODS)
    await cluster.tick(120)
    assert metric(cluster, "service_problem") == 1
    repeated = metric(cluster, "decisions_repeated_total")
    await cluster.tick(10 * INTERVAL_PASSES)
    assert metric(cluster, "decisions_repeated_total") > repeated


def first_run(cluster: FakeCluster) -> None:
    cluster.signals |= {"in_flight": 1.0}


def outage(cluster: FakeCluster) -> None:
    cluster.signals = dict.fromkeys(IDLE, Health.ERROR)


def growing_memory(cluster: FakeCluster) -> None:
    cluster.signals |= {"memory_max_bytes": 300.0 * 2**20}


def edit(cluster: FakeCluster) -> None:
    cluster.apply(UID, tuning=TWO_PODS | {"workers": {"max": 3}})


def erased_status(cluster: FakeCluster) -> None:
    cluster.bodies[UID] = cluster._stamped(cluster.bodies[UID] | {"status": {}})
    cluster.store.put(cluster.bodies[UID])


def dying_pod(cluster: FakeCluster) -> None:
    cluster.deployments[UID] = replace(cluster.deployments[UID], ready=1)
    cluster.target_changed(UID)


def change_without_an_event(cluster: FakeCluster) -> None:
    del cluster.config_maps[UID]


@pytest.mark.parametrize(
    "change", [first_run, outage, growing_memory, edit, erased_status, dying_pod, change_without_an_event]
)
async def test_a_change_is_decided_within_one_interval_and_its_record_replays(change) -> None:
    cluster = await resting()
    changed_at = cluster.now
    change(cluster)
    await cluster.tick(INTERVAL_PASSES)
    (record,) = cluster.records.latest_in("team")
    assert record.now >= changed_at
    assert record.now - record.state.decided_at <= 15
    assert decide(*record.inputs()) == record.decision
    assert metric(cluster, "object_failures_total") == 0


async def test_an_object_does_not_rest_while_its_status_write_is_postponed() -> None:
    cluster = await resting()
    cluster.is_congested = lambda _namespace: True
    body = cluster.bodies[UID]
    cluster.store.put(cluster._stamped(body | {"status": body["status"] | {"readyReplicas": 0}}))
    repeats = metric(cluster, "decisions_repeated_total")
    await cluster.tick(20 * INTERVAL_PASSES)
    assert (metric(cluster, "decisions_repeated_total"), cluster.writes["agentdeployments/status"]) == (repeats, 0)
    cluster.is_congested = lambda _namespace: False
    await cluster.tick(INTERVAL_PASSES)
    assert cluster.writes["agentdeployments/status"] == 1
