"""A recognized mapping that omits most of the work removes no pod. Prometheus is real."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.catalog.metrics import histogram
from agentscaler.controller.resolve import REQUIRED
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.evaluation.cross_checks import OTHER_METHOD, UNBOUNDED_LABEL
from agentscaler.signals.query.request import Override
from harness.prometheus import backfilled
from tests.support.signals.stage import NOW, StagedSeries, collector, pod_name, request

pytestmark = pytest.mark.xdist_group("servers")

SECONDS, HISTOGRAM = 900, "http_request_duration_seconds"
POSTS = histogram(HISTOGRAM, ("method", "POST"))
MAPPING = tuple(Override(name, POSTS) for name in ("duration", "successful_duration", "requests"))


def add_route(stage, workload, route, count, run_seconds):
    """Add the series of a route, which exist from its first request on."""
    pod = pod_name(workload)
    method, path = route.split()
    labels = {"namespace": "agents", "pod": pod, "job": "agents", "instance": pod, "method": method, "path": path}
    parts = [("count", {}, 1), ("sum", {}, run_seconds), *(("bucket", {"le": bound}, 1) for bound in ("30", "+Inf"))]
    for part, more, factor in parts:
        curve = lambda at, factor=factor: factor * count(at) or None  # noqa: E731
        stage.series(f"{HISTOGRAM}_{part}", labels | more, curve, first=SECONDS)


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    stage = StagedSeries()
    stage.step_seconds = 15
    for workload in ("streams", "notified", "threads", "created", "busy", "quiet", "routes"):
        pod = pod_name(workload)
        stage.series(
            "up", {"namespace": "agents", "pod": pod, "job": "agents", "instance": pod}, lambda _: 1, first=SECONDS
        )
        add_route(stage, workload, "GET /health", lambda at: at // 5, 0.01)
    add_route(stage, "streams", "POST /runs", lambda at: at // 2, 0.1)
    add_route(stage, "streams", "GET /runs/:id/stream", lambda at: at // 2, 12)
    add_route(stage, "notified", "POST /runs", lambda at: at // 2, 12)
    add_route(stage, "notified", "GET /notifications", lambda at: at // 2, 25)
    add_route(stage, "created", "POST /threads", lambda at: at // 15, 0.1)
    add_route(stage, "busy", "POST /runs", lambda at: at // 2, 12)
    add_route(stage, "busy", "GET /files", lambda at: at // 2, 1)
    add_route(stage, "quiet", "POST /runs", lambda _: 3, 12)
    for number in range(30):
        begins = SECONDS - 15 * number
        for workload in ("threads", "created"):
            add_route(stage, workload, f"POST /threads/{number}", lambda at, begins=begins: int(at >= begins), 12)
        add_route(stage, "routes", f"POST /tools/{number}", lambda at: max(at - 600, 0) // 30, 12)
    with backfilled(stage.text) as prometheus:
        yield prometheus.url


async def observe(url, workloads, *, is_recognized=True):
    usual = {"preset": "opentelemetry", "latency_target_seconds": 30.0, "required": REQUIRED, "overrides": MAPPING}
    requests = [
        request(workload, uid=workload, queue_wait_quantile=None, has_builtin_overrides=is_recognized, **usual)
        for workload in workloads
    ]
    signals = collector(url, scrape_interval_seconds=15)
    observed = await signals.collect(requests, NOW)
    await signals.close()
    return observed


def causes(observation):
    return [text for reason, text in observation.problems if reason == Reason.SIGNALS_INVALID]


@pytest.mark.parametrize("workload", ["threads", "created"], ids=["alone", "beside a quick POST"])
async def test_with_ids_in_the_path_the_load_is_only_a_lower_bound(url, workload):
    observed = (await observe(url, [workload]))[workload]
    assert causes(observed) == [UNBOUNDED_LABEL]
    assert observed.value(S.IN_FLIGHT) is None
    assert observed.value(S.LATENCY) is None


async def test_streams_beside_the_runs_cause_only_a_warning(url):
    observed = (await observe(url, ["notified"]))["notified"]
    assert observed.problems[-1] == (Reason.UNCOUNTED_REQUESTS, OTHER_METHOD)
    assert not causes(observed)
    assert observed.value(S.IN_FLIGHT) == pytest.approx(6, rel=0.1)
    assert observed.value(S.LATENCY)


async def test_probes_small_downloads_and_many_routes_are_no_fault(url):
    for workload, observed in (await observe(url, ["busy", "quiet", "routes"])).items():
        assert not causes(observed), workload
        assert Reason.UNCOUNTED_REQUESTS not in dict(observed.problems), workload
        assert observed.value(S.IN_FLIGHT) is not None, workload


async def test_a_user_who_names_the_runs_is_believed(url):
    observed = (await observe(url, ["streams"], is_recognized=False))["streams"]
    assert observed.value(S.IN_FLIGHT) == pytest.approx(0.05, rel=0.2)
    assert Reason.UNCOUNTED_REQUESTS not in dict(observed.problems)
