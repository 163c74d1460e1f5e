"""A release proves itself by its own pods. The API server, its controllers and Prometheus are real."""

from __future__ import annotations

import time
from dataclasses import replace

import pytest

from agentscaler.kube.client.paths import DEPLOYMENTS, PODS
from tests.support.controller.scraped import OBJECTIVES, SCRAPE_SECONDS, ScrapedStage, Service
from tests.support.kube.workloads import STATEFUL_SETS, built_in
from tests.support.signals import exporters

PODS_AT_PEAK = 4
PEAK_RATE = 3.2
LOW_RATE = 0.8
TUNING = {"replicas": {"min": 1, "max": PODS_AT_PEAK}, "workers": {"initial": 4}}


def hiding(requests, _):
    """The exporter stops its timer at the headers of a stream."""
    return exporters.opentelemetry([replace(each, seconds=min(each.seconds, 0.08)) for each in requests], 0.0)


@pytest.fixture
def stage(scraped_stage: ScrapedStage) -> ScrapedStage:
    scraped_stage.images |= dict.fromkeys(("agent:1", "agent:2"), exporters.opentelemetry) | {"hiding": hiding}
    return scraped_stage


def state(stage):
    return stage.status().get("memory", {}).get("core", {})


def has_proof(stage):
    return state(stage).get("has_seen_run", False)


def is_floor_applied(stage):
    return stage.condition("ScalingLimited").get("reason") == "NoRunsYet"


def replicas(stage):
    return stage.deployment()["spec"]["replicas"]


def queries(stage):
    return stage.collectors[-1].release_queries


def pause(stage, *, is_paused=True):
    stage.merge(DEPLOYMENTS.path(stage.namespace, "one"), {"spec": {"paused": is_paused}})


async def adopt(stage, image="agent:1"):
    stage.deploy("one", image, rate=PEAK_RATE, replicas=PODS_AT_PEAK)
    await stage.until_rolled_out()
    stage.scrape(24)
    stage.adopt("one", tuning=TUNING, framework="opentelemetry")


async def adopt_and_prove(stage):
    await adopt(stage)
    await stage.until(lambda: has_proof(stage), "the first proof")


async def test_a_release_with_runs_scales_in_before_the_next_one_and_then_costs_no_query(stage):
    await adopt_and_prove(stage)
    stage.release("one", "agent:2")
    stage.services["one"].rate = LOW_RATE
    released_at = stage.now
    await stage.until(lambda: state(stage)["release"].get("follows_proof") and has_proof(stage), "the new proof")
    until_the_proof = queries(stage)
    await stage.until(lambda: replicas(stage) < PODS_AT_PEAK, "a scale-in")
    assert stage.now - released_at < 600
    assert queries(stage) == until_the_proof > 1


async def test_a_service_that_shows_no_run_costs_no_query(stage):
    await adopt(stage, "hiding")
    await stage.until(lambda: is_floor_applied(stage), "the floor")
    assert queries(stage) == 0


async def test_the_old_pods_of_a_paused_rollout_keep_their_proof_and_give_none_to_the_release(stage):
    await adopt_and_prove(stage)
    pause(stage)
    stage.release("one", "hiding")
    before = queries(stage)
    await stage.tick(7)
    assert (has_proof(stage), queries(stage)) == (True, before)

    pause(stage, is_paused=False)
    await stage.until(lambda: not has_proof(stage), "the end of the proof")
    await stage.until(lambda: is_floor_applied(stage), "the floor")
    assert (replicas(stage), has_proof(stage)) == (PODS_AT_PEAK, False)
    assert queries(stage) > before, "the signals still had the old runs"


async def test_a_release_that_resets_the_count_and_exports_nothing_gets_its_pods_back(stage):
    stage.images["silent"] = lambda *_: ()
    await adopt_and_prove(stage)
    stage.deploy("one", "silent", rate=PEAK_RATE, replicas=1)
    assert replicas(stage) == 1
    await stage.until(lambda: replicas(stage) == PODS_AT_PEAK, "the return of the pods")
    assert state(stage)["kept_replicas"] == PODS_AT_PEAK


async def test_a_workload_that_is_adopted_during_a_pause_is_proven_by_the_pods_that_serve(stage):
    await adopt(stage)
    pause(stage)
    stage.release("one", "hiding")
    await stage.until(lambda: has_proof(stage), "the proof")
    pause(stage, is_paused=False)
    await stage.until(lambda: not has_proof(stage), "the end of the proof")


@pytest.mark.parametrize(
    ("strategy", "image"),
    [
        ({"type": "OnDelete"}, "hiding"),
        ({"rollingUpdate": {"partition": 1}}, "agent:2"),
        pytest.param({"type": "OnDelete"}, "agent:2", marks=pytest.mark.full),
        pytest.param({"rollingUpdate": {"partition": 1}}, "hiding", marks=pytest.mark.full),
    ],
)
async def test_the_new_pod_of_a_stateful_set_gets_no_proof_from_its_namesake_or_its_neighbor(stage, strategy, image):
    stage.services["one"] = Service(LOW_RATE, has_probes=True)
    stage.cluster.apply(built_in("StatefulSet", stage.namespace, "one", 2, updateStrategy=strategy))
    await stage.wait_for_cluster()
    # The API server stamps the new pod with the real time, so the runs of its namesake must lie in the real past.
    stage.now = float(int(time.time()) - 60 * SCRAPE_SECONDS)
    stage.scrape(60)

    path = STATEFUL_SETS.path(stage.namespace, "one")
    stage.merge(path, {"spec": {"template": {"spec": {"containers": [{"name": "agent", "image": image}]}}}})
    await stage.wait_for_cluster()
    if strategy.get("type") == "OnDelete":
        stage.cluster.request("DELETE", PODS.path(stage.namespace, "one-1")).raise_for_status()
    await stage.wait_for_cluster()
    assert [pod["spec"]["containers"][0]["image"] for pod in stage.pods("app=one")] == ["agent:1", image]
    del stage.services["one"].runs["one-1"]
    target = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "one"}
    stage.apply(scaleTargetRef=target, objectives=OBJECTIVES, tuning=TUNING, framework="opentelemetry")

    await stage.until(lambda: has_proof(stage) or is_floor_applied(stage), "a proof or the floor")
    assert has_proof(stage) is (image != "hiding")
