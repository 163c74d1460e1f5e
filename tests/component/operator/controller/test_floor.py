"""Work that the metrics miss keeps its pods, until the user follows the message. API server and Prometheus are real."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, CONFIG_MAPS, DEPLOYMENTS
from tests.support.controller.scraped import ScrapedStage
from tests.support.signals import exporters

FOUND = 4
TUNING = {"replicas": {"min": 1}, "workers": {"initial": 4}}


def stream(requests, in_flight):
    """The exporter stops its timer at the headers. The agent also times whole runs, under a name of its own."""
    yield from exporters.flask([replace(each, seconds=min(each.seconds, 0.08)) for each in requests], in_flight)
    for each in requests:
        if each.method == "POST":
            yield from exporters.timed("chat_seconds", {}, each, exporters.LONG_BOUNDS)


def with_unknown_gauge(requests, in_flight):
    yield from exporters.flask(requests, in_flight)
    yield "open_chats", {}, in_flight
    yield "process_resident_memory_bytes", {}, 1e8


def with_jobs(model):
    """Return an exporter of an agent that answers 202 at once. One request in ten is a slow upload."""

    def samples(requests, _):
        runs = [each for each in requests if each.method == "POST"]
        jobs = [replace(each, status=202, seconds=0.05, count=0.9 * each.count) for each in runs]
        uploads = [replace(each, path="/upload", count=0.1 * each.count) for each in runs]
        return model([*jobs, *uploads], 0)

    return samples


IMAGES: dict[str, exporters.Model] = {
    "stream": stream,
    "flask": with_unknown_gauge,
    "flask-jobs": with_jobs(exporters.flask),
    "fastapi-jobs": with_jobs(exporters.fastapi),
    "fastapi": exporters.fastapi,
    "opentelemetry-jobs": with_jobs(exporters.opentelemetry),
}


@pytest.fixture
def stage(scraped_stage: ScrapedStage) -> ScrapedStage:
    scraped_stage.images |= IMAGES
    return scraped_stage


async def adopt(stage, image, rate):
    stage.deploy("one", image, rate=rate, replicas=FOUND)
    await stage.until_rolled_out()
    stage.scrape(24)
    stage.adopt("one", tuning=TUNING)


def replicas(stage):
    return stage.deployment()["spec"]["replicas"]


async def until_floor_applies(stage):
    await stage.until(lambda: stage.condition("ScalingLimited").get("reason") == "NoRunsYet", "the floor")
    assert replicas(stage) == FOUND


async def test_a_timer_that_stops_early_keeps_the_pods_until_whole_runs_are_named(stage):
    await adopt(stage, "stream", rate=0.8)
    await until_floor_applies(stage)
    assert "Requests take about 0.08 s" in stage.condition("ScalingLimited")["message"]
    status = stage.status()
    assert (status["diagnosis"], status["lastDecision"]["reason"]) == ("WorkNotVisible", "NoRunsYet")
    assert (stage.conditions()["Ready"], stage.conditions()["ObjectivesMet"]) == ("True", "Unknown")
    assert status["memory"]["core"]["found_replicas"] == FOUND
    assert "spec.signals.overrides.requests" in stage.condition("ObjectivesMet")["message"]

    whole_runs = {"metric": "chat_seconds", "kind": "Histogram"}
    overrides = dict.fromkeys(("requests", "duration", "latency"), whole_runs)
    stage.adopt("one", tuning=TUNING, signals={"overrides": overrides})
    await stage.until(lambda: replicas(stage) < FOUND, "a scale-in")
    assert stage.condition("ObjectivesMet")["reason"] != "NoRunsYet"
    assert stage.status()["memory"]["core"]["has_seen_run"]


async def test_an_object_that_an_earlier_operator_has_stored_needs_the_proof_too(stage):
    await adopt(stage, "stream", rate=0.8)
    await stage.until(lambda: stage.conditions().get("Ready") == "True", "a decision")
    core = {"has_seen_run": True, **dict.fromkeys(("found_replicas", "kept_replicas", "release"))}
    stage.merge(f"{AGENT_DEPLOYMENTS.path(stage.namespace, 'one')}/status", {"status": {"memory": {"core": core}}})
    stage.start()
    await until_floor_applies(stage)


@pytest.mark.parametrize(
    ("image", "spec"),
    [("flask-jobs", {}), ("opentelemetry-jobs", {"framework": "opentelemetry"})],
    ids=["recognized", "preset"],
)
async def test_slow_uploads_beside_status_202_remove_no_pod(stage, image, spec):
    await adopt(stage, image, rate=0.8)
    stage.adopt("one", tuning=TUNING, **spec)
    await stage.until(lambda: stage.condition("ScalingLimited").get("reason") == "WorkNotVisible", "the kept pods")
    assert replicas(stage) == FOUND
    assert "status 202" in stage.condition("ObjectivesMet")["message"]


async def test_slow_uploads_remove_no_pod_if_the_exporter_records_status_202_as_2xx(stage):
    await adopt(stage, "fastapi-jobs", rate=0.8)
    await until_floor_applies(stage)
    await stage.until(lambda: "exact status codes" in stage.condition("ObjectivesMet")["message"], "the remedy")
    assert replicas(stage) == FOUND


async def test_an_ordinary_agent_whose_exporter_records_2xx_scales_in(stage):
    await adopt(stage, "fastapi", rate=0.8)
    await stage.until(lambda: replicas(stage) < FOUND, "a scale-in")


async def test_the_found_count_survives_a_new_deployment_and_yields_to_kubectl_scale(stage):
    await adopt(stage, "stream", rate=0.8)
    await until_floor_applies(stage)
    path = DEPLOYMENTS.path(stage.namespace, "one")
    stage.cluster.request("DELETE", path).raise_for_status()
    await stage.tick(2)
    stage.deploy("one", "stream", rate=0.8, replicas=1)
    await stage.until(lambda: replicas(stage) == FOUND, "the return of the pods")

    stage.merge(f"{path}/scale", {"spec": {"replicas": 2}}, manager="kubectl")
    await stage.until(lambda: stage.status()["memory"]["core"]["found_replicas"] == 2, "the new floor")
    assert replicas(stage) == 2


async def test_the_found_count_survives_a_restore_at_the_peak(stage):
    await adopt(stage, "flask", rate=8.0)
    without_minimum = {"workers": {"initial": 4}}
    overrides = {"inFlight": {"metric": "open_chats", "kind": "Gauge"}}
    stage.adopt("one", tuning=without_minimum, signals={"overrides": overrides})
    await stage.until(lambda: replicas(stage) > FOUND, "a scale-out")
    await stage.until_rolled_out()
    stage.merge(CONFIG_MAPS.path(stage.namespace, "one-floor"), {"metadata": {"ownerReferences": None}})
    stage.cluster.request("DELETE", AGENT_DEPLOYMENTS.path(stage.namespace, "one")).raise_for_status()
    stage.adopt("one", tuning=without_minimum, signals={"overrides": overrides})
    stage.start()
    stage.services["one"].rate = 0.8
    await stage.until(lambda: replicas(stage) == FOUND, "the return to the found count")
    (owner,) = stage.get(CONFIG_MAPS.path(stage.namespace, "one-floor"))["metadata"]["ownerReferences"]
    assert owner["uid"] == stage.deployment()["metadata"]["uid"]


async def test_completions_that_stop_keep_the_pods_until_a_gauge_shows_that_none_hangs(stage):
    await adopt(stage, "flask", rate=3.2)
    await stage.until(lambda: stage.conditions().get("ObjectivesMet") == "True", "met objectives")
    stage.scrape(24)
    await stage.tick(3)
    before = replicas(stage)
    stage.services["one"].rate = 0.0
    await stage.until(lambda: stage.condition("ScalingLimited").get("reason") == "WorkNotVisible", "the constraint")
    kept_at = stage.now
    assert replicas(stage) >= before >= FOUND
    assert stage.conditions()["ObjectivesMet"] == "Unknown"
    assert "spec.signals.overrides.inFlight" in stage.condition("ObjectivesMet")["message"]

    stage.adopt("one", tuning=TUNING, signals={"overrides": {"inFlight": {"metric": "open_chats", "kind": "Gauge"}}})
    await stage.until(lambda: replicas(stage) == 1, "a scale-in")
    assert stage.now - kept_at < 400
    assert stage.conditions()["ObjectivesMet"] == "True"
