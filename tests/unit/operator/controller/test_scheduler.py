"""Which objects a reconcile pass takes, and what it costs at rest."""

from __future__ import annotations

import asyncio
from collections import Counter
from dataclasses import replace
from functools import partial
from itertools import pairwise
from typing import Any

import pytest

from agentscaler.controller import resolve, scheduler
from agentscaler.controller.due_queue import DueQueue
from agentscaler.controller.sleep import urgent_limit
from agentscaler.controller.status import document
from agentscaler.core.model.observation import Health
from agentscaler.kube.read.live_state import LiveState
from tests.support.controller import fake_cluster
from tests.support.controller.fake_cluster import FakeCluster
from tests.support.core.worlds import observe

TWO_PODS = {"replicas": {"min": 2, "max": 2}}
RARELY = {"intervalSeconds": 300, **TWO_PODS}


async def at_rest(*uids: str, tuning: dict[str, Any] = TWO_PODS, **loop: Any) -> FakeCluster:
    cluster = FakeCluster(**loop)
    for uid in uids:
        cluster.apply(uid, tuning=tuning)
    await cluster.tick(6)
    cluster.writes.clear()
    return cluster


def objects(cluster: FakeCluster) -> float | None:
    return cluster.telemetry.registry.get_sample_value("agentscaler_objects", {"state": "valid"})


def test_queue_returns_each_key_once_at_its_latest_due_time() -> None:
    queue = DueQueue()
    for key, at in [("late", 1.0), ("b", 3.0), ("a", 2.0), ("late", 9.0), ("gone", 1.0), ("a", 8.0), ("a", 2.0)]:
        queue.put(key, at)
    queue.discard("gone")
    assert [queue.pop_due(until) for until in (5.0, 8.0, 9.0, 99.0)] == [["a", "b"], [], ["late"], []]


async def test_new_object_is_ready_after_four_writes() -> None:
    cluster = FakeCluster()
    cluster.apply("a/one", tuning=TWO_PODS)
    await cluster.tick(2)
    assert cluster.conditions("a/one")["Ready"]["status"] == "True"
    assert cluster.writes == {"ConfigMap": 1, "Deployment": 1, "agentdeployments/status": 2}


async def test_each_object_at_rest_is_read_once_per_interval_and_never_written() -> None:
    cluster, reads = await at_rest("a/one", "b/one", "c/one"), Counter[str]()
    for _ in range(9):
        await cluster.tick()
        assert len(cluster.read) == 1
        reads.update(cluster.read)
    assert reads == {"a/one": 3, "b/one": 3, "c/one": 3}
    assert not cluster.writes


async def test_learned_state_that_changes_in_every_decision_causes_no_write() -> None:
    cluster, states = await at_rest("a/one"), []
    (tracked,) = cluster.loop._scheduler.objects.values()
    for step in range(8):
        cluster.signals["service_time"] = 1.0 + step / 100
        await cluster.tick(3)
        states.append(tracked.state)
    assert all(earlier != later for earlier, later in pairwise(states))
    assert not cluster.writes


async def test_status_at_rest_is_built_only_after_a_change(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, built, shown = await at_rest("a/one"), [], document.shown
    await cluster.tick(6)
    monkeypatch.setattr(document, "shown", lambda *given: built.append(1) or shown(*given))
    await cluster.tick(9)
    assert not built
    cluster.signals["memory_max_bytes"] = Health.INVALID
    await cluster.tick(3)
    assert {"name": "memoryMaxBytes", "health": "Invalid"}.items() <= next(
        each for each in cluster.bodies["a/one"]["status"]["signals"] if each["name"] == "memoryMaxBytes"
    ).items()


async def test_erased_status_is_written_again() -> None:
    cluster = await at_rest("a/one")
    cluster.store.put({**cluster.bodies["a/one"], "status": {}})
    await cluster.tick(3)
    assert cluster.writes["agentdeployments/status"] == 1


async def test_edited_spec_is_decided_in_the_next_pass() -> None:
    cluster = await at_rest("a/one", "a/two", tuning=RARELY)
    cluster.apply("a/two", tuning=RARELY, paused=True)
    await cluster.tick()
    assert cluster.read == ["a/two"]
    assert cluster.conditions("a/two")["ScalingActive"]["reason"] == "Paused"


async def test_new_objects_are_admitted_in_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduler, "MAX_NEW", 2)
    cluster = FakeCluster()
    for name in "abcdefghijkl":
        cluster.apply(f"ns/{name}", tuning=RARELY)
    for overrun, created in ((0, 2), (0, 4), (10, 10), (0, 12)):
        cluster.now += overrun
        await cluster.tick()
        assert cluster.writes["Deployment"] == created


async def test_changes_beyond_the_limit_of_a_pass_wait_for_their_interval(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduler, "MAX_EARLY", 2)
    cluster = FakeCluster()
    for name in "abcde":
        cluster.apply(f"ns/{name}", tuning={"intervalSeconds": 60, **TWO_PODS})
    await cluster.tick(2)
    assert len(cluster.read) == 2
    await cluster.tick(12)
    assert {cluster.conditions(uid)["Ready"]["status"] for uid in cluster.bodies} == {"True"}


async def test_namespaces_take_turns_for_new_objects(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduler, "MAX_NEW", 2)
    cluster = FakeCluster()
    for uid in ("many/a", "many/b", "many/c", "other/a"):
        cluster.apply(uid, tuning=RARELY)
    await cluster.tick()
    assert cluster.read == ["many/a", "other/a"]


async def test_namespaces_take_turns_for_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = await at_rest("many/a", "many/b", "many/c", "other/a", tuning=RARELY)
    monkeypatch.setattr(scheduler, "MAX_EARLY", 2)
    for uid in cluster.bodies:
        cluster.target_changed(uid)
    await cluster.tick()
    assert sorted(uid.partition("/")[0] for uid in cluster.read) == ["many", "other"]


@pytest.mark.parametrize("is_deleted", [False, True])
async def test_spec_that_changes_during_the_queries_is_not_applied(
    is_deleted: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = FakeCluster()
    cluster.apply("a/one", tuning={"replicas": {"min": 9, "max": 9}})
    collect = cluster.collect

    async def change(*given: Any) -> Any:
        if is_deleted:
            body = cluster.bodies["a/one"]
            deletion = {"deletionTimestamp": "2026-01-01T00:00:00Z", "resourceVersion": "99"}
            cluster.store.put(body | {"metadata": body["metadata"] | deletion})
        else:
            cluster.apply("a/one", tuning=TWO_PODS)
        return await collect(*given)

    with monkeypatch.context() as patch:
        patch.setattr(cluster, "collect", change)
        await cluster.tick()
    assert not cluster.writes
    await cluster.tick()
    assert [each.replicas for each in cluster.deployments.values()] == ([] if is_deleted else [2])


async def test_object_that_is_overtaken_during_the_queries_keeps_their_signals(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = await at_rest("a/one")
    tracked, collect, began = cluster.loop._scheduler.objects["a/one"], cluster.collect, cluster.now
    tracked.progress.sleep.observation, decision = observe(began - 60), tracked.decision

    async def overtake(*given: Any) -> Any:
        tracked.task = asyncio.create_task(asyncio.sleep(0))
        await tracked.task
        return await collect(*given)

    monkeypatch.setattr(cluster, "collect", overtake)
    cluster.loop._scheduler.target_changed("a/one")
    await cluster.tick()
    assert tracked.decision is decision
    assert tracked.progress.sleep.observation.evaluated_at == began


async def test_stream_of_events_delays_neither_a_wake_nor_another_namespace(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(urgent_limit, "BURST", 3)
    monkeypatch.setattr(urgent_limit, "PER_SECOND", 1e-6)
    cluster, urgent = await at_rest("busy/one", "other/one"), []
    for tracked in cluster.loop._scheduler.objects.values():
        tracked.progress.sleep.observation = observe(cluster.now)
    monkeypatch.setattr(cluster.loop._observer, "reread", lambda tracked, _: urgent.append(tracked.record.uid))
    report = cluster.loop._observer.sleep._gate_client._changed
    for notify, uid in [(cluster.target_changed, "busy/one")] * 50 + [(cluster.target_changed, "other/one")]:
        notify(uid)
        await asyncio.sleep(0)
    assert urgent == ["busy/one"] * 3 + ["other/one"]
    report("busy/one")
    await asyncio.sleep(0)
    assert urgent[4:] == ["busy/one"]
    stop = asyncio.Event()
    stop.set()
    await asyncio.wait_for(cluster.loop.run(stop), 30)  # A shutdown does not wait for the limit.


async def test_history_is_read_only_once_the_live_state_is_known(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, asked = FakeCluster(), []
    cluster.apply("a/one", tuning=TWO_PODS)
    cluster.store.put(cluster._stamped(cluster.bodies["a/one"] | {"status": {"replicas": 2}}))
    history = cluster.history
    monkeypatch.setattr(cluster, "history", lambda *given, **_: asked.append(cluster.now) or history(*given))
    with monkeypatch.context() as patch:
        patch.setattr(fake_cluster, "LiveState", partial(LiveState, known=False))
        await cluster.tick(4)
    assert not asked
    await cluster.tick(4)
    assert len(asked) == 1


async def test_changed_target_updates_status_in_the_next_pass_without_a_decision() -> None:
    cluster = await at_rest("a/one", "a/two", tuning=RARELY)
    decided_at = cluster.records.of("a", "one")[-1]["now"]
    cluster.deployments["a/one"] = replace(cluster.deployments["a/one"], ready=1)
    cluster.target_changed("a/one")
    await cluster.tick()
    assert (cluster.read, cluster.bodies["a/one"]["status"]["readyReplicas"]) == (["a/one"], 1)
    assert cluster.records.of("a", "one")[-1]["now"] == decided_at


async def test_only_a_pass_that_decides_takes_a_cohort(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster, asked = await at_rest("a/one"), []
    collect = cluster.collect
    monkeypatch.setattr(cluster, "collect", lambda *given: asked.append(sorted(given[3])) or collect(*given))
    for _ in range(3):
        cluster.target_changed("a/one")
        await cluster.tick()
    assert sorted(asked) == [[], [], ["a/one"]]


async def test_late_decision_is_measured() -> None:
    cluster = await at_rest("a/one")
    await cluster.tick(3)
    assert cluster.telemetry.registry.get_sample_value("agentscaler_decision_delay_seconds_sum") == 0
    cluster.now += 60
    await cluster.tick()
    assert 45 < cluster.telemetry.registry.get_sample_value("agentscaler_decision_delay_seconds_sum") <= 60


async def test_only_objects_that_are_tuned_alike_share_their_policy() -> None:
    cluster = await at_rest("a/one", "a/two")
    cluster.apply("a/other", tuning=RARELY)
    await cluster.tick()
    one, two, other = (tracked.resolved for tracked in cluster.loop._scheduler.objects.values())
    assert one.policy is two.policy
    assert one.spec.tuning is two.spec.tuning
    assert other == resolve.resolve(cluster.store.get("a/other").spec) != one


async def test_objects_stay_on_schedule_when_the_clock_moves_backwards() -> None:
    cluster = await at_rest("a/one")
    cluster.now -= 3600
    await cluster.tick()
    assert cluster.read == ["a/one"]


async def test_objects_of_a_failed_pass_are_due_in_the_next(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = await at_rest("a/one", tuning=RARELY)
    cluster.apply("a/one", tuning=RARELY, paused=True)
    with monkeypatch.context() as patch:
        patch.setattr(cluster, "list", None)
        with pytest.raises(TypeError):
            await cluster.tick()
    await cluster.tick()
    assert cluster.conditions("a/one")["ScalingActive"]["reason"] == "Paused"


async def test_error_while_resolving_stalls_only_that_object(monkeypatch: pytest.MonkeyPatch) -> None:
    working = resolve.resolve
    monkeypatch.setattr(resolve, "resolve", lambda spec, _: working(spec) if spec.tuning else {}["bug"])
    cluster = FakeCluster()
    cluster.apply("a/bad")
    cluster.apply("a/good", tuning=TWO_PODS)
    await cluster.tick(2)
    assert cluster.conditions("a/bad")["Stalled"]["reason"] == "InternalError"
    assert cluster.conditions("a/good")["Ready"]["status"] == "True"


@pytest.mark.parametrize("step", ["observe.observer.with_gate_problems", "apply.actuator.calls_of_a_pod"])
async def test_error_while_observing_or_applying_is_reported(monkeypatch: pytest.MonkeyPatch, step: str) -> None:
    cluster = await at_rest("a/one")
    assert cluster.conditions("a/one")["Ready"]["status"] == "True"
    cluster.apply("a/one", tuning=TWO_PODS, gate={})
    monkeypatch.setattr(f"agentscaler.controller.{step}", lambda *_: {}["bug"])
    await cluster.tick(4)
    assert cluster.conditions("a/one")["Stalled"]["reason"] == "InternalError"
    assert cluster.conditions("a/one")["Ready"]["status"] == "False"
    assert cluster.writes["agentdeployments/status"] == 1


async def test_deleted_object_leaves_no_records_and_no_count() -> None:
    cluster = await at_rest("a/one", "a/two")
    assert objects(cluster) == 2
    cluster.store.delete("a/one")
    await cluster.tick()
    assert objects(cluster) == 1
    assert cluster.records.of("a", "one") == []


async def test_released_namespace_is_dropped_and_acquired_one_is_decided_at_once() -> None:
    owned = {"a"}
    cluster = await at_rest("a/one", "b/one", tuning=RARELY, owns=owned.__contains__)
    assert "status" not in cluster.bodies["b/one"]
    owned ^= {"a", "b"}
    cluster.loop.ownership_changed()
    assert cluster.records.of("a", "one") == []
    await cluster.tick()
    assert (cluster.read, objects(cluster)) == (["b/one"], 1)


async def test_writes_of_a_released_namespace_are_abandoned(monkeypatch: pytest.MonkeyPatch) -> None:
    owned, writing = {"a"}, asyncio.Event()
    cluster = FakeCluster(owns=owned.__contains__)

    async def hang(*_: Any, **__: Any) -> None:
        writing.set()
        await asyncio.Event().wait()

    monkeypatch.setattr(cluster, "create", hang)
    cluster.apply("a/one")
    passing = asyncio.create_task(cluster.tick())
    await writing.wait()
    owned.clear()
    cluster.loop.ownership_changed()
    await cluster.loop.released()
    await passing
    assert not cluster.writes
