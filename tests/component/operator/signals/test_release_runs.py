"""The query for the runs of one release's pods, against a real Prometheus."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from agentscaler.catalog.metrics import histogram
from agentscaler.core.model.runs import NO_RUNS, ReleaseRuns
from agentscaler.signals.query.request import Override
from harness.prometheus import backfilled
from tests.support.signals.stage import NOW, StagedSeries, collector, request

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

IN_MILLISECONDS = (Override("duration", histogram("chat_milliseconds", scale=0.001)),)


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    stage = StagedSeries()
    stage.agent("web-0", in_flight=10)
    stage.agent("web-1", in_flight=3, first=60)
    stage.gauge("agent_background_runs", 2, {"namespace": "agents", "pod": "web-1"}, first=60)
    stage.agent("web-2", last=30)
    stage.histogram("chat_milliseconds", 1.0, {500: 0.25}, 4000.0, {"namespace": "agents", "pod": "web-3"})
    with backfilled(stage.text) as prometheus:
        yield prometheus.url


async def runs_of(url: str, pod: str, since: float = 0.0, **fields: object) -> ReleaseRuns:
    signals = collector(url)
    wanted = request("web", pods=pod, gated=True, **fields)
    await signals.collect([wanted], NOW)  # This detects what the server supports.
    runs = await signals.release_runs(wanted, since, NOW)
    await signals.close()
    return runs


async def test_a_young_pod_shows_its_own_runs(url):
    runs = await runs_of(url, "web-1")
    assert (runs.open_requests, runs.background_runs) == (3, 2)
    assert runs.mean_seconds == pytest.approx(12.0 - 2.0), "the wait in the queue is no part of a run"
    assert runs.buckets


@pytest.mark.parametrize(("age_seconds", "has_runs"), [(300, True), (20, False), (0, False)])
async def test_the_samples_from_before_the_creation_of_a_pod_do_not_count(url, age_seconds, has_runs):
    assert (await runs_of(url, "web-2", since=NOW - age_seconds) != NO_RUNS) is has_runs


async def test_overrides_apply_with_their_unit(url):
    runs = await runs_of(url, "web-3", overrides=IN_MILLISECONDS)
    assert (runs.mean_seconds, *runs.buckets[0]) == pytest.approx((4.0, 0.5, 0.25))


async def test_a_query_that_fails_shows_no_runs(url):
    assert await runs_of(f"{url}/missing", "web-0") == NO_RUNS
