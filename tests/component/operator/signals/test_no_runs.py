"""Scraped pods without series of runs are idle, new, or wrongly mapped. Prometheus is real."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.api.signals import Signals
from agentscaler.controller.observe import wrong_framework
from agentscaler.controller.resolve import REQUIRED
from agentscaler.core.model.observation import Observation
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.evaluation.silence import Silence
from agentscaler.signals.query.request import SignalRequest, overrides_of
from harness.prometheus import backfilled
from tests.support.signals.stage import NOW, StagedSeries, collector, pod_name, request

pytestmark = pytest.mark.xdist_group("servers")

RUNS, ACTIVE = "http_server_request_duration_seconds", "http_server_active_requests"
RELEASED = 420
"""The seconds before now at which the new pods appear. Old samples are still in the longest window."""
SHARES = {30.0: 1.0}
POST = {"http_request_method": "POST"}
MAPPING = {
    "requests": {"metric": RUNS, "kind": "Histogram", "matchers": POST},
    "latency": {"metric": RUNS, "kind": "Histogram", "matchers": POST},
    "inFlight": {"metric": ACTIVE, "kind": "Gauge", "matchers": POST},
}
MAPPINGS = pytest.mark.parametrize("mapping", [{}, MAPPING], ids=["preset", "overrides"])


def target(workload: str, number: int = 0, job: str = "agents") -> dict[str, str]:
    pod = pod_name(workload, number=number)
    return {"namespace": "agents", "pod": pod, "job": job, "instance": f"{job}-{pod}"}


def add_new_pod(stage: StagedSeries, workload: str, *, probes: bool = False) -> dict[str, str]:
    at = target(workload)
    stage.gauge("up", 1, at, first=RELEASED)
    if probes:
        stage.histogram(RUNS, 0.3, SHARES, 0.003, {**at, "http_request_method": "GET"}, first=RELEASED)
    return at


def add_old_pod(stage: StagedSeries, workload: str, *, is_busy: bool) -> None:
    """Add a pod that has served runs. Without staleness markers, its series linger for five minutes."""
    at = target(workload, 1)
    stage.gauge("up", 1, at, last=RELEASED)
    stage.series(f"{RUNS}_count", at | POST, lambda offset: offset if is_busy else min(offset, 300), last=RELEASED)
    stage.series(ACTIVE, at | POST, lambda offset: 10 * (is_busy or offset < 300), last=RELEASED)


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    stage = StagedSeries()
    stage.step_seconds = 15
    add_new_pod(stage, "new")
    add_new_pod(stage, "probed", probes=True)
    add_new_pod(stage, "released")
    add_old_pod(stage, "released", is_busy=False)
    add_new_pod(stage, "uninstrumented")
    add_old_pod(stage, "uninstrumented", is_busy=True)
    stage.histogram("runs_seconds", 1, SHARES, 10, add_new_pod(stage, "renamed"), first=RELEASED)
    add_old_pod(stage, "renamed", is_busy=False)
    lower_case = add_new_pod(stage, "misspelled", probes=True) | {"http_request_method": "post"}
    stage.series(f"{RUNS}_sum", lower_case, lambda offset: 10 * min(offset, 150), first=RELEASED)
    streams = add_new_pod(stage, "streaming", probes=True) | {"http_request_method": "GET"}
    stage.gauge(ACTIVE, 20, streams, first=RELEASED)
    sockets = add_new_pod(stage, "websocket", probes=True)
    stage.histogram("first_token_seconds", 1, SHARES, 2, sockets, first=RELEASED)
    events = add_new_pod(stage, "events") | {"http_request_method": "GET"}
    stage.histogram(RUNS, 1, SHARES, 10, events, first=RELEASED)
    add_new_pod(stage, "half-scraped")
    stage.gauge("up", 0, target("half-scraped", job="other"), first=RELEASED)
    add_old_pod(stage, "half-scraped", is_busy=False)
    crashed = add_new_pod(stage, "crashed", probes=True)
    stage.series(f"{RUNS}_count", crashed | POST, lambda offset: offset, first=RELEASED, last=60)
    first_run = add_new_pod(stage, "starting") | POST
    stage.gauge(ACTIVE, 1, first_run, first=30)
    for number in range(3):
        stage.gauge("up", 1, target("mixed", number, "sidecar"))
        stage.series("up", target("mixed", number), lambda offset, number=number: float(number < 2 or offset < 1000))
    stage.histogram(RUNS, 1, SHARES, 10, target("mixed") | POST)
    stage.gauge(ACTIVE, 10, target("mixed") | POST)
    with backfilled(stage.text) as prometheus:
        yield prometheus.url


@pytest.fixture(autouse=True)
def _wait_for_every_check(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wrong_framework, "PATIENCE_SECONDS", 120.0)


def asked(workload: str, mapping: dict) -> SignalRequest:
    overrides = overrides_of(Signals.model_validate({"overrides": mapping}))
    return request(workload, preset="opentelemetry", overrides=overrides, required=REQUIRED)


async def observe(url: str, wanted: SignalRequest, *times: float) -> tuple[Observation, dict[str, float]]:
    """Return the last observation, and the runs of each pod that a scale-in would then read."""
    signals = collector(url, scrape_interval_seconds=15)
    check = wrong_framework.FrameworkCheck(signals)
    for at in times or (NOW,):
        seen = await check.annotate([wanted], await signals.collect([wanted], at), at)
    is_idle = check.is_idle(wanted.uid)
    runs = await signals.pods_in_flight("main", wanted.preset, *wanted.key, at, wanted.overrides, None, is_idle)
    assert signals.failures == 0
    await signals.close()
    return seen[wanted.uid], runs


@MAPPINGS
async def test_pods_are_idle_if_their_predecessors_show_it(url: str, mapping: dict) -> None:
    seen, runs = await observe(url, asked("released", mapping))
    assert seen.problems == ()
    assert [seen.value(name) for name in (S.IN_FLIGHT, S.REQUEST_RATE_60, S.LATENCY, S.PODS_REPORTING)] == [0, 0, 0, 1]
    assert runs == {pod_name("released"): 0}


@MAPPINGS
@pytest.mark.parametrize("workload", ["new", "probed", "uninstrumented", "half-scraped"])
async def test_without_evidence_the_load_stays_unknown(url: str, workload: str, mapping: dict) -> None:
    seen, runs = await observe(url, asked(workload, mapping))
    assert [reason for reason, _ in seen.problems] == [Reason.NO_RUNS_YET]
    assert (seen.value(S.IN_FLIGHT), runs) == (None, {})


@MAPPINGS
@pytest.mark.parametrize(("workload", "metric"), [("renamed", "runs_seconds"), ("streaming", ACTIVE)])
async def test_work_that_the_mapping_misses_is_reported(url: str, workload: str, metric: str, mapping: dict) -> None:
    seen, runs = await observe(url, asked(workload, mapping))
    reason, message = seen.problems[0]
    assert reason == Reason.WRONG_FRAMEWORK
    assert f"record work in {metric}," in message
    assert (seen.value(S.IN_FLIGHT), runs) == (None, {})


@pytest.mark.parametrize(
    ("mapping", "is_recognized"),
    [({}, False), (MAPPING, False), (MAPPING, True)],
    ids=["preset", "overrides", "recognized"],
)
@pytest.mark.parametrize(("workload", "has_other_labels"), [("websocket", False), ("events", True)])
async def test_unread_work_first_gets_the_gate_and_then_the_advice_that_fits_its_metric(
    url: str, workload: str, *, has_other_labels: bool, mapping: dict, is_recognized: bool
) -> None:
    seen, _ = await observe(url, replace(asked(workload, mapping), has_builtin_overrides=is_recognized))
    _, message = seen.problems[0]
    _, remedy, *alternatives = message.split(". ")
    assert "WebSockets, add spec.gate, and set spec.tuning.workers.initial" in remedy, message
    assert "spec.signals.overrides" in alternatives[-1]
    assert ("GET streams" in message) == has_other_labels
    assert ("times whole runs" in message) != has_other_labels
    assert ("spec.objectives.latency" in message) == (has_other_labels and is_recognized)


@MAPPINGS
async def test_series_that_a_restart_has_erased_show_neither_a_wrong_mapping_nor_idle_pods(
    url: str, mapping: dict
) -> None:
    signals = collector(url, scrape_interval_seconds=15)
    await signals.collect([asked("crashed", mapping)], NOW)  # detects the server's capabilities
    found = await signals.silence(asked("crashed", mapping), (), NOW)
    await signals.close()
    assert found == Silence(has_restarted=True)


async def test_a_pause_does_not_make_a_wrong_mapping_right(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wrong_framework, "RECHECK_SECONDS", 60.0)
    seen, _ = await observe(url, asked("misspelled", MAPPING), NOW - 300, NOW)
    assert seen.problems[0][0] == Reason.WRONG_FRAMEWORK
    assert seen.value(S.IN_FLIGHT) is None


@MAPPINGS
async def test_a_service_still_awaits_its_runs_during_the_first_one(url: str, mapping: dict) -> None:
    seen, _ = await observe(url, asked("starting", mapping), NOW - 60, NOW)
    assert [reason for reason, _ in seen.problems] == [Reason.NO_RUNS_YET]
    assert seen.value(S.IN_FLIGHT) == 1


@MAPPINGS
async def test_a_pod_without_the_gauge_has_no_runs_unless_only_its_sidecar_answers(url: str, mapping: dict) -> None:
    seen, runs = await observe(url, asked("mixed", mapping))
    assert seen.value(S.PODS_REPORTING) == 2
    assert runs == {pod_name("mixed"): 10, pod_name("mixed", number=1): 0}


@pytest.mark.parametrize("fields", [{"gated": True}, {"external_template": "celery-waiting"}], ids=str)
async def test_gates_and_queue_workers_are_never_assumed_to_be_idle(url: str, fields: dict) -> None:
    seen, runs = await observe(url, replace(asked("probed", {}), **fields), NOW - 90, NOW)
    assert (seen.value(S.IN_FLIGHT), runs) == (None, {})
