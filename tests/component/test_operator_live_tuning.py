"""Each setting is tuned from the metrics of real agents and reaches the pods, unless a pause or a mode prevents it."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest

from agentscaler.kube.client.paths import CONFIG_MAPS
from harness.cluster import ControlPlane
from harness.process import WAIT_TIMEOUT_SECONDS
from tests.component.operator_service import NAMESPACE, Service, template
from tests.component.operator_stage import Stage, growing, staged

MEBIBYTE = 2**20
MEMORY_LIMIT_BYTES = 640 * MEBIBYTE
MEMORY_PERCENT = 60
SMALL_RUNS, LARGE_RUNS = 0.01, 0.29
REAL_RUNS = ("--memory-scale", "1", "--memory-tail-quantile", "0.3")
"""A run uses 210 MB times the request's memory factor, without rare peaks. A cached result uses about 1 MB."""
ALL_RECOMMEND = {setting: {"mode": "Recommend"} for setting in ("replicas", "workers", "cache", "circuitBreaker")}
ALL_AUTO = {setting: {"mode": "Auto"} for setting in ("replicas", "workers", "cache", "circuitBreaker")}


@pytest.fixture(scope="module")
def stage(cluster: ControlPlane) -> Iterator[Stage]:
    yield from staged(cluster)


@pytest.fixture(scope="module", autouse=True)
def services(stage: Stage) -> dict[str, Service]:
    """Create all services of this module at once, so that their waiting times overlap."""
    degraded = stage.service(
        "ill",
        template=template(args=("--upstream", stage.failing_upstream.url)),
        signals={"windowSeconds": 60},
        tuning={
            "intervalSeconds": 5,
            "replicas": {"min": 1, "max": 4},
            "workers": {"min": 2, "max": 8, "initial": 4},
            "circuitBreaker": {
                "failureRateThresholdPercent": {"min": 20, "max": 80, "initial": 50},
                "waitDurationInOpenStateSeconds": {"min": 5, "max": 60, "initial": 5},
            },
        },
    )
    heavy = stage.service(
        "heavy",
        template=template(memory=f"{MEMORY_LIMIT_BYTES // MEBIBYTE}Mi", time_scale=0.1, args=REAL_RUNS),
        objectives={"memory": {"targetPercent": MEMORY_PERCENT}},
        signals={"windowSeconds": 60},
        tuning={
            "intervalSeconds": 5,
            "replicas": {"min": 1, "max": 1},
            "workers": {"min": 2, "max": 8, "initial": 8},
            "cache": {"min": "8Mi", "max": "48Mi", "initial": "48Mi"},
        },
    )
    unguarded = stage.service(
        "careless",
        # Its own memory check has no limit, and the operator gets no memory metric.
        template=template(memory="400Mi", time_scale=0.1, args=(*REAL_RUNS, "--memory-limit-bytes", str(2**40))),
        signals={"windowSeconds": 60, "overrides": {"memory": {"metric": "untold", "kind": "Gauge"}}},
        tuning={
            "intervalSeconds": 5,
            "replicas": {"min": 1, "max": 1},
            "workers": {"min": 2, "max": 8, "initial": 8},
        },
    )
    held = stage.service(
        "held",
        replicas=1,
        tuning={
            **ALL_RECOMMEND,
            "intervalSeconds": 5,
            "replicas": {"mode": "Recommend", "min": 1, "max": 3},
            "workers": {"mode": "Recommend", "min": 2, "max": 8, "initial": 2},
        },
    )
    edited = growing(stage, "edited")
    found = {service.name: service for service in (degraded, heavy, unguarded, held, edited)}
    for service in found.values():
        service.until_serving()
    degraded.load(1)
    heavy.load(6, SMALL_RUNS)
    unguarded.load(6, SMALL_RUNS)
    held.load(6)
    return found


def test_recommend_mode_reports_without_applying(services: dict[str, Service]) -> None:
    held = services["held"]
    held.until(lambda: held.status.get("recommended", {}).get("replicas", 0) > 1, "a recommendation for replicas")
    held.until(lambda: held.status.get("recommended", {}).get("workers", 0) > 2, "a recommendation for workers")
    assert held.condition("ScalingActive")["reason"] == "RecommendOnly"
    assert {(each.replicas, each.workers) for each in held.seen()} == {(1, 2)}
    held.until(lambda: held.metric("agent_worker_limit") == [2], "the same workers applied")


def test_pause_stops_only_its_direction(services: dict[str, Service]) -> None:
    held = services["held"]
    held.until(lambda: held.status.get("recommended", {}).get("replicas", 0) > 1, "a recommendation for replicas")
    held.until_edited(paused=True, tuning=ALL_AUTO)
    held.until_condition("ScalingActive", "False", "Paused")
    held.until_decided()
    held.until_edited(paused=False, pausedScaleOut=True)
    held.until_condition("ScalingActive", "True")
    held.until_decided()
    assert {(each.replicas, each.workers) for each in held.seen()} == {(1, 2)}
    held.until_edited(pausedScaleOut=False, pausedScaleIn=True)
    held.until_size(3)
    held.until(lambda: any(limit > 2 for limit in held.metric("agent_worker_limit")), "more workers applied")
    held.delete()


def test_provider_outage_tightens_the_breaker_and_keeps_replicas(stage: Stage, services: dict[str, Service]) -> None:
    degraded = services["ill"]
    breaker = degraded.tuning["circuitBreaker"]
    assert breaker["failureRateThresholdPercent"] == 50
    before, since = degraded.seen()[-1], time.time()
    stage.failing_upstream.mode(mode="outage")
    degraded.until(lambda: degraded.tuning["circuitBreaker"]["failureRateThresholdPercent"] < 50, "a tighter breaker")
    generation = degraded.tuning["generation"]
    degraded.until(lambda: degraded.lowest("agent_tuning_applied_generation") >= generation, "the breaker applied")
    degraded.until(lambda: degraded.lowest("agent_breaker_state") >= 1, "open breakers")
    degraded.until(lambda: degraded.status.get("diagnosis") == "DependencyBound", "the diagnosis")
    seen = degraded.seen(since)
    assert max(each.replicas for each in seen) <= before.replicas
    # Until the metrics show the outage, workers and scale-in may still follow the earlier load.
    outage = [each for each in seen if each.tuning["circuitBreaker"]["failureRateThresholdPercent"] < 50]
    assert {each.replicas for each in outage} == {outage[0].replicas}
    assert max(each.workers for each in outage) == outage[0].workers
    degraded.delete()


def test_memory_pressure_reduces_cache_and_workers_before_an_oom_kill(services: dict[str, Service]) -> None:
    heavy = services["heavy"]
    heavy.until(lambda: heavy.lowest("agent_cache_bytes") > 40 * MEBIBYTE, "a full cache", 2 * WAIT_TIMEOUT_SECONDS)
    heavy.until(lambda: heavy.metric("agent_worker_limit") == [8], "all workers")
    kills = heavy.stage.fleet.stats()["totals"].get("oom_kills", 0)
    heavy.load(12, 0.8 * LARGE_RUNS)  # eight need 500 MB: above the objective, below the limit
    heavy.until(lambda: heavy.highest("agent_worker_limit") < 8, "fewer workers applied")
    heavy.until(lambda: heavy.highest("agent_cache_limit_bytes") < 24 * MEBIBYTE, "a smaller cache applied")
    goal = MEMORY_PERCENT / 100 * MEMORY_LIMIT_BYTES
    heavy.until(lambda: heavy.highest("process_resident_memory_bytes") < goal, "memory inside its objective")
    assert heavy.stage.fleet.stats()["totals"].get("oom_kills", 0) == kills
    heavy.delete()


def test_oom_kills_reduce_workers_until_the_pod_survives(stage: Stage, services: dict[str, Service]) -> None:
    unguarded = services["careless"]
    unguarded.until(lambda: unguarded.metric("agent_worker_limit") == [8], "all workers")
    unguarded.load(12, LARGE_RUNS)  # eight of them need 550 MB, four need 300
    unguarded.until(lambda: unguarded.tuning["workers"]["maxConcurrent"] < 8, "fewer workers", 2 * WAIT_TIMEOUT_SECONDS)

    def kill_messages() -> list[str]:
        steps = [step for record in stage.records("careless") for step in record["decision"]["steps"]]
        return [step["message"] for step in steps if step["rule"] == "kills"]

    unguarded.until(lambda: bool(kill_messages()), "a record, which follows the write")
    assert kill_messages()[0].startswith("pods were OOMKilled")
    unguarded.until(lambda: ("OOMKilled", "agent") in unguarded.problems, "the series for the alert")

    def survives() -> bool:
        """Eight concurrent runs always cause a kill. Six are at the limit, so the pod may die during this check."""
        return unguarded.lowest("agent_queue_wait_seconds_count") >= 40 and unguarded.highest("agent_worker_limit") < 8

    unguarded.until(survives, "forty runs in a pod with fewer workers", 2 * WAIT_TIMEOUT_SECONDS)
    unguarded.delete()


def test_manually_edited_settings_are_restored_in_the_agents(stage: Stage, services: dict[str, Service]) -> None:
    service = services["edited"]
    before = service.tuning
    path = CONFIG_MAPS.path(NAMESPACE, "edited-settings")
    stage.merge(path, {"data": {"tuning.json": '{"generation":99,"workers":{"maxConcurrent":64}}'}})
    service.until(lambda: service.tuning["workers"] == before["workers"], "the settings as they were")
    assert service.tuning["generation"] > before["generation"]
    service.until(
        lambda: service.metric("agent_tuning_applied_generation") == [service.tuning["generation"]],
        "the settings applied",
    )
    service.until(lambda: service.metric("agent_worker_limit") == [2], "the workers applied")
