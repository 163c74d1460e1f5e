"""Objects that list their pods, because the pods' names do not identify the workload."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

import pytest

from agentscaler.core.model.observation import Health, SignalName
from agentscaler.signals.query import batches
from agentscaler.signals.query.plan import MAX_QUERIES
from harness.prometheus import backfilled
from tests.support.signals.stage import NOW, StagedSeries, collector, pod_name, request

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

DEPLOYMENT = request("web")
STATEFUL_SET = request("web", uid="set", pods="web-[0-9]+")


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    stage = StagedSeries()
    stage.agent(pod_name("web"), in_flight=1, first=660)
    stage.agent("web-0", in_flight=10, first=660)
    stage.agent("web-1", in_flight=20, first=660)
    stage.gauge("agent_inflight_requests", 100, {"namespace": "other", "pod": "web-0"})
    stage.gauge("agent_inflight_requests", 1000, {"namespace": "agents"})
    stage.step_seconds = 60
    stage.gauge("agent_inflight_requests", 7, {"namespace": "agents", "pod": "rare-0"})
    with backfilled(stage.text) as prometheus:
        yield prometheus.url


@pytest.fixture
async def signals(url):
    made = collector(url, scrape_interval_seconds=None)
    yield made
    await made.close()


async def test_workloads_of_the_same_name_get_their_own_series(signals):
    other_kind, no_pods = request("web", uid="one", pods="web-1"), request("stopped", pods="")
    seen = await signals.collect([DEPLOYMENT, STATEFUL_SET, other_kind, no_pods], NOW)
    assert [each.value(SignalName.IN_FLIGHT) for each in map(seen.get, ("agents/web", "set", "one"))] == [1, 30, 20]
    assert seen[no_pods.uid].signal(SignalName.IN_FLIGHT).health is Health.EMPTY
    assert seen["set"].problems == ()
    assert seen["set"].service_buckets == seen["agents/web"].service_buckets != ()
    assert seen["set"].value(SignalName.QUEUE_WAIT) == pytest.approx(seen["agents/web"].value(SignalName.QUEUE_WAIT))


async def test_changed_list_applies_at_once(signals):
    await signals.collect([STATEFUL_SET], NOW)
    seen = await signals.collect([replace(STATEFUL_SET, pods="web-0")], NOW)
    assert seen["set"].value(SignalName.IN_FLIGHT) == 10


async def test_a_batch_shares_its_queries(signals):
    others = [request(f"set-{number}", pods=f"set-{number}-[0-9]+") for number in range(batches.MAX_OBJECTS - 1)]
    seen = await signals.collect([STATEFUL_SET, *others], NOW)
    assert signals.last_tick_queries["main", "generic"] <= MAX_QUERIES
    assert [each.value(SignalName.IN_FLIGHT) for each in seen.values()] == [30, *[None] * len(others)]


async def test_history_pods_and_names_use_the_list(signals):
    past = await signals.history([DEPLOYMENT, STATEFUL_SET], NOW)
    assert [past[uid][-1].value(SignalName.IN_FLIGHT) for uid in ("agents/web", "set")] == [1, 30]
    by_pod = await signals.pods_in_flight("main", "generic", "agents", "web", NOW, pods=STATEFUL_SET.pods)
    assert by_pod == {"web-0": 10, "web-1": 20}
    assert await signals.agent_names(request("rare", pods="rare-0"), NOW) == {"agent_inflight_requests"}
    assert await signals.agent_names(request("web", pods=""), NOW) == frozenset()


async def test_scrape_interval_is_detected(signals):
    seen = await signals.collect([request("rare", pods="rare-0"), STATEFUL_SET], NOW)
    assert (seen["agents/rare"].rate_seconds, seen["set"].rate_seconds) == (300, 60)
