"""A target and objectives are the whole manifest. The API server, Prometheus and the reconcile loop are real."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
import yaml
from typer.testing import CliRunner

from agentscaler.catalog.exporters import SHAPE
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, CONFIG_MAPS, PODS
from agentscaler_cli.commands import app
from tests.support.controller.scraped import ScrapedStage
from tests.support.signals import exporters

FLASK, EXPRESS = "prometheus-flask-exporter", SHAPE
NIGHT_SECONDS = 8 * 3600
IMAGES: dict[str, exporters.Model] = {
    "flask": exporters.flask,
    "express": exporters.express("method"),
    "go": exporters.promhttp,
    "istio": exporters.istio,
    "linkerd": exporters.linkerd,
    "express-with-linkerd": exporters.together(exporters.express("method"), exporters.linkerd),
    "express-over-get": exporters.over_get(exporters.express("method", "path")),
    "flask-with-counter": exporters.together(
        exporters.flask, lambda requests, _: [("agent_requests_total", {}, each.count) for each in requests]
    ),
    "own": lambda requests, _: [x for each in requests for x in exporters.timed("chat_seconds", {}, each, (5, 30))],
    "flask-with-contract": exporters.together(
        exporters.flask, lambda _, in_flight: [("agent_inflight_requests", {}, in_flight)]
    ),
}


@pytest.fixture
def stage(scraped_stage: ScrapedStage) -> ScrapedStage:
    scraped_stage.images |= IMAGES
    return scraped_stage


async def serve(stage: ScrapedStage, image: str, **options: Any) -> None:
    """Start a Deployment that has been scraped for two minutes."""
    stage.deploy("one", image, **options)
    await stage.until_rolled_out()
    stage.scrape(24)


async def until_confirmed(stage: ScrapedStage, exporter: str | None) -> None:
    def is_confirmed() -> bool:
        metrics = stage.metrics()
        return metrics.get("exporter") == exporter and "confirmedFor" in metrics and is_fresh(stage)

    await stage.until(is_confirmed, f"the confirmed exporter {exporter}")


def is_fresh(stage: ScrapedStage) -> bool:
    signals = {each["name"]: each["health"] for each in stage.status().get("signals", ())}
    return stage.conditions().get("Ready") == "True" and signals.get("requestRate60") == "Fresh"


def replicas(stage: ScrapedStage) -> int:
    return int(stage.deployment()["spec"]["replicas"])


def run(stage: ScrapedStage, *arguments: str, exit_code: int = 0) -> str:
    where = ["--namespace", stage.namespace, "--kubeconfig", str(stage.cluster.kubeconfig)]
    result = CliRunner().invoke(app, [*arguments, *where], env={"COLUMNS": "200"})
    assert result.exit_code == exit_code, result.output
    return result.stderr if exit_code else result.stdout


async def test_the_bare_manifest_scales_and_keeps_its_choice_through_a_restart_and_a_night(stage: ScrapedStage) -> None:
    await serve(stage, "flask", rate=1)
    stage.adopt("one")
    await until_confirmed(stage, FLASK)
    chosen = stage.metrics()
    assert "workers, the cache and the circuit breaker" in chosen["message"]
    assert stage.find(CONFIG_MAPS.path(stage.namespace, "one-settings")) is None

    stage.services["one"].rate = 6
    await stage.until(lambda: replicas(stage) >= 3, "a scale-out")
    await stage.until_rolled_out()
    assert stage.looks == 1

    stage.services["one"].rate = 0
    stage.now += NIGHT_SECONDS
    stage.scrape(130)
    stage.start()
    busy_replicas = replicas(stage)
    await stage.until(lambda: replicas(stage) < busy_replicas, "a scale-in")
    assert (stage.metrics(), stage.conditions()["Ready"], stage.looks) == (chosen, "True", 0)


async def test_the_choice_follows_releases(stage: ScrapedStage) -> None:
    await serve(stage, "flask", rate=6, replicas=4)
    stage.adopt("one")
    await until_confirmed(stage, FLASK)
    stage.release("one", "express")
    await until_confirmed(stage, EXPRESS)
    moves = [(each["from"]["replicas"], each["to"]["replicas"]) for each in stage.status().get("records", ())]
    assert [(before, after) for before, after in moves if after < before] == [], "the load is not taken for gone"
    assert stage.metrics()["inputs"]["requests"]["metric"] == "http_request_duration_seconds"

    stage.release("one", "flask-with-contract")
    await stage.until(lambda: not stage.metrics(), "the agent contract")
    assert stage.status()["effective"]["tuning"]["workers"]["mode"] == "Auto"


@pytest.mark.full
async def test_a_quiet_release_keeps_the_choice_until_its_first_request(stage: ScrapedStage) -> None:
    await serve(stage, "flask", rate=1, has_probes=False)
    stage.adopt("one")
    await until_confirmed(stage, FLASK)
    stage.services["one"].rate = 0
    stage.release("one", "express")
    await stage.until_rolled_out()
    stage.scrape(130)
    await stage.tick(8)
    looks = stage.looks
    await stage.tick(30)
    assert (stage.metrics()["exporter"], stage.conditions()["Ready"], stage.looks) == (FLASK, "True", looks)

    stage.services["one"].rate = 1
    await until_confirmed(stage, EXPRESS)


async def test_an_object_that_was_wrong_framework_starts_to_scale(stage: ScrapedStage) -> None:
    await serve(stage, "express", rate=0, has_probes=False)
    stage.adopt("one", tuning={"workers": {"initial": 8}})
    await stage.until(lambda: stage.condition("MetricsAvailable").get("reason") == "WrongFramework", "the condition")
    assert "with the first request, so send one" in stage.condition("MetricsAvailable")["message"]
    assert "workers" in stage.status()["settings"]

    stage.start()
    stage.services["one"].rate = 6
    await until_confirmed(stage, EXPRESS)
    await stage.until(lambda: replicas(stage) >= 3, "a scale-out")
    assert stage.status()["settings"].keys() == stage.status()["records"][0]["to"].keys() == {"replicas"}


async def test_the_services_own_exporter_goes_before_a_sidecar_that_had_series_first(stage: ScrapedStage) -> None:
    stage.images["late"] = exporters.linkerd
    await serve(stage, "late", rate=0)
    stage.adopt("one")
    await stage.until(lambda: stage.metrics().get("exporter") == "linkerd", "the sidecar")
    stage.services["one"].rate = 1
    for _ in range(4):
        stage.scrape(12)
        await stage.tick()
    looks = stage.looks
    stage.scrape(24)
    await stage.tick()
    assert stage.looks == looks, "a busy sidecar is not checked every minute"
    stage.images["late"] = stage.images["express-with-linkerd"]
    stage.scrape(120)
    await until_confirmed(stage, EXPRESS)


@pytest.mark.full
async def test_a_sidecar_takes_over_after_a_release_without_the_own_exporter(stage: ScrapedStage) -> None:
    await serve(stage, "express", rate=1)
    stage.adopt("one")
    await until_confirmed(stage, EXPRESS)
    stage.release("one", "istio")
    await stage.until(lambda: stage.metrics()["exporter"] == "istio" and is_fresh(stage), "the sidecar")


async def test_a_services_own_counter_does_not_pass_for_the_agent_contract(stage: ScrapedStage) -> None:
    await serve(stage, "flask-with-counter", rate=1)
    stage.adopt("one")
    await until_confirmed(stage, FLASK)


async def test_a_gauge_that_was_never_0_is_used_after_a_pause_and_stays_under_load(stage: ScrapedStage) -> None:
    await serve(stage, "go", rate=1)
    stage.adopt("one")
    await stage.until(lambda: is_fresh(stage), "the derived load")
    assert "inFlight" not in stage.metrics()["inputs"]
    stage.services["one"].rate = 0
    stage.scrape(130)
    await stage.until(lambda: "confirmedFor" in stage.metrics(), "a look at the idle pod")
    stage.services["one"].rate = 1
    stage.scrape(130)
    stage.start()
    await stage.tick(2)
    assert stage.metrics()["inputs"]["inFlight"]["metric"] == "in_flight_requests"


@pytest.mark.full
async def test_the_runs_are_get_streams_until_post_has_runs_and_then_never_again(stage: ScrapedStage) -> None:
    await serve(stage, "express-over-get", rate=6)
    stage.adopt("one")
    await stage.until(lambda: replicas(stage) >= 3, "a scale-out")
    assert (stage.metrics()["runMethod"], stage.metrics().get("confirmedFor")) == ("Any", None)

    stage.release("one", "express")
    await until_confirmed(stage, EXPRESS)
    assert stage.metrics()["runMethod"] == "POST"

    confirmed = stage.metrics()["confirmedFor"]
    stage.release("one", "express-over-get")
    await stage.until_rolled_out()
    stage.scrape(24)
    stage.start()
    await stage.until(lambda: stage.metrics().get("confirmedFor", confirmed) != confirmed, "a look at the release")
    assert stage.metrics()["inputs"]["duration"]["matchers"] == {"method": "~post|POST"}


async def test_idle_streams_that_end_after_the_confirmation_do_not_stay_in_the_latency(stage: ScrapedStage) -> None:
    def with_streams(requests, _):
        streams = [replace(each, method="GET", seconds=50.0, count=each.count / 4) for each in requests[1:]]
        return exporters.fastapi([*requests, *streams], 0)

    stage.images = {"fastapi": lambda requests, _: exporters.fastapi(requests, 0)}
    await serve(stage, "fastapi", rate=1)
    stage.adopt("one", tuning={"replicas": {"max": 1}})
    await until_confirmed(stage, "prometheus-fastapi-instrumentator")
    assert stage.metrics()["inputs"]["latency"]["metric"] == "http_request_duration_highr_seconds"

    stage.images = {"fastapi": with_streams}
    began = stage.now
    await stage.until(lambda: "highr" not in stage.metrics()["inputs"]["latency"]["metric"], "another histogram")
    assert stage.now - began < 180, "before a test with more pods"


async def test_printed_overrides_can_be_applied_and_one_override_replaces_one_input(stage: ScrapedStage) -> None:
    await serve(stage, "flask", rate=1)
    stage.adopt("one")
    await until_confirmed(stage, FLASK)
    recognized = stage.metrics()["inputs"]
    warnings = stage.metrics()["warnings"]
    for command in ("status", "explain"):
        shown = run(stage, command, "one")
        assert f"Exporter: {FLASK}" in shown
        assert 'flask_http_request_total{method="POST", status=~"5..|0|408|429|499"}' in shown

    printed = yaml.safe_load(run(stage, "status", "one", "--overrides"))
    assert printed == {"spec": {"signals": {"overrides": recognized}}}
    latency = printed["spec"]["signals"]["overrides"]["latency"]
    latency["matchers"]["path"] = "/run"
    stage.adopt("one", signals={"overrides": {"latency": latency}})
    await stage.until(lambda: stage.metrics()["inputs"] == recognized | {"latency": latency}, "the override")
    await until_confirmed(stage, FLASK)
    assert stage.metrics()["warnings"] == warnings

    stage.adopt("one")
    stage.start()
    await stage.until(lambda: stage.metrics()["inputs"] == recognized, "the exporter's metric")
    stage.merge(AGENT_DEPLOYMENTS.path(stage.namespace, "one"), printed)
    await stage.until(lambda: "exporterInputs" in stage.metrics(), "all overrides")
    await until_confirmed(stage, FLASK)


async def test_overrides_for_an_unknown_exporter_need_no_framework(stage: ScrapedStage) -> None:
    await serve(stage, "own", rate=1, has_probes=False)
    own = {"metric": "chat_seconds", "kind": "Histogram"}
    stage.adopt("one", signals={"overrides": {"requests": own, "latency": own}})
    await until_confirmed(stage, None)
    assert stage.condition("Delivered")["reason"] == "NotNeeded"


@pytest.mark.full
async def test_an_exporter_that_a_release_has_replaced_by_overrides_is_dropped(stage: ScrapedStage) -> None:
    await serve(stage, "flask", rate=1, has_probes=False)
    stage.adopt("one")
    await until_confirmed(stage, FLASK)
    stage.release("one", "own")
    own = {"metric": "chat_seconds", "kind": "Histogram"}
    stage.adopt("one", signals={"overrides": {"requests": own, "latency": own}})
    await until_confirmed(stage, None)
    assert stage.metrics()["inputs"] == {"requests": own, "latency": own}


@pytest.mark.parametrize("more", [{}, {"framework": "opentelemetry"}], ids=["recognized", "framework"])
async def test_an_override_that_matches_nothing_names_the_values_that_exist(stage: ScrapedStage, more: dict) -> None:
    await serve(stage, "go", rate=1)
    requests = {"metric": "api_requests_total", "kind": "Counter", "matchers": {"method": "POST"}}
    latency = {"metric": "request_duration_seconds_count", "kind": "Histogram"}
    stage.adopt("one", signals={"overrides": {"requests": requests, "latency": latency}}, **more)

    def misses() -> list[str]:
        return [each for each in stage.metrics().get("warnings", ()) if each.startswith("spec.signals.overrides")]

    wrong_value, wrong_name = await stage.until(misses, "the warnings")
    assert 'it selects method: "POST", but the values of method in api_requests_total are "get", "post"' in wrong_value
    assert "Write metric: request_duration_seconds." in wrong_name
    await stage.until(lambda: wrong_value in stage.condition("MetricsAvailable")["message"], "the condition")

    requests["matchers"] = {"method": "post"}
    latency["metric"] = "request_duration_seconds"
    stage.adopt("one", signals={"overrides": {"requests": requests, "latency": latency}}, **more)
    await stage.until(lambda: not misses() and is_fresh(stage), "the corrected override")


async def test_overrides_that_have_matched_get_no_warning_from_a_new_pod_without_runs(stage: ScrapedStage) -> None:
    await serve(stage, "flask", rate=1)
    requests = {"metric": "flask_http_request_total", "kind": "Counter", "matchers": {"method": "POST"}}
    stage.adopt("one", signals={"overrides": {"requests": requests}})
    await until_confirmed(stage, FLASK)
    warnings = stage.metrics().get("warnings")
    looks = stage.looks

    stage.services["one"].rate = 0
    stage.cluster.request("DELETE", f"{PODS.path(stage.namespace)}?labelSelector=app=one").raise_for_status()
    await stage.until_rolled_out()
    stage.now += NIGHT_SECONDS
    stage.scrape(130)
    await stage.until(lambda: stage.looks > looks, "a look at the new pod")
    await stage.tick(4)
    assert stage.metrics().get("warnings") == warnings


async def test_a_named_framework_goes_first_and_the_message_says_how_to_change_that(stage: ScrapedStage) -> None:
    await serve(stage, "flask", rate=1)
    stage.adopt("one", framework="opentelemetry")
    await stage.until(lambda: stage.condition("MetricsAvailable").get("reason") == "WrongFramework", "the condition")
    assert "Remove spec.framework" in stage.condition("MetricsAvailable")["message"]
    assert (stage.metrics(), stage.looks) == ({}, 0)
    assert "one has no recognized exporter" in run(stage, "status", "one", "--overrides", exit_code=1)
    assert "--overrides needs one name" in run(stage, "status", "--overrides", exit_code=2)
