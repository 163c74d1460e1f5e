"""The number of queries does not depend on the number of objects, and history is read from the same server."""

from __future__ import annotations

import asyncio

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.catalog.metrics import Metric, MetricKind
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.signals.query.plan import MAX_QUERIES
from agentscaler.signals.query.request import Override
from harness.prometheus import Prometheus
from tests.support.signals.stage import NOW, StagedSeries, collector, request

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

SOME = (0, 1, 499, 998, 999)


async def test_a_thousand_objects_cost_no_more_queries_than_one(prometheus: Prometheus) -> None:
    stage = StagedSeries()
    for number in SOME:
        stage.agent(f"w{number}-5d9c7b-bcdfg", namespace=f"team-{number % 7}", in_flight=number, rate=1 + number / 10)
    await asyncio.to_thread(prometheus.backfill, stage.text)
    everything = [request(f"w{number}", f"team-{number % 7}") for number in range(1000)]
    signals = collector(prometheus.url)
    sent: list[int] = []
    for requests in (everything[:1], everything):
        before = signals.queries
        seen = await signals.collect(requests, NOW)
        sent.append(signals.queries - before)
        assert signals.last_tick_queries == {("main", "generic"): sent[-1]}
    await signals.close()
    assert sent[0] == sent[1] <= MAX_QUERIES
    assert signals.failures == 0
    for number in SOME:
        assert seen[f"team-{number % 7}/w{number}"].value(SignalName.IN_FLIGHT) == number
    assert seen["team-2/w2"].signal(SignalName.IN_FLIGHT).health is Health.EMPTY


async def test_queries_over_the_budget_fail_only_for_the_objects_that_need_them(prometheus: Prometheus) -> None:
    stage = StagedSeries()
    stage.agent("usual-5d9c7b-bcdfg")
    await asyncio.to_thread(prometheus.backfill, stage.text)
    requests = [request("usual", window_seconds=window) for window in (120,)]
    requests += [
        request(f"own-{n}", overrides=(Override("in_flight", Metric(f"busy_{n}", MetricKind.GAUGE)),))
        for n in range(30)
    ]
    requests += [request(f"fine-{n}", latency_quantile=round(0.9 + n / 100, 2)) for n in range(9)]
    signals = collector(prometheus.url)
    seen = await signals.collect(requests, NOW)
    assert signals.queries <= MAX_QUERIES
    before = signals.queries
    again = await signals.collect(list(reversed(requests)), NOW)
    assert signals.queries - before <= MAX_QUERIES
    await signals.close()
    assert seen["agents/usual"].problems == ()
    refused = {uid for uid, o in seen.items() if Reason.TOO_MANY_QUERIES in dict(o.problems)}
    assert refused == {uid for uid, o in again.items() if Reason.TOO_MANY_QUERIES in dict(o.problems)}
    assert 15 < len([uid for uid in refused if "own-" in uid]) < 30
    assert len([uid for uid in refused if "fine-" in uid]) == 5
    for uid in refused:
        errors = {name for name, signal in seen[uid].signals.items() if signal.health is Health.ERROR}
        assert errors in (
            {SignalName.IN_FLIGHT, SignalName.IN_FLIGHT_MAX, SignalName.PODS_REPORTING},
            {SignalName.LATENCY},
        )


async def test_history_matches_what_live_passes_would_have_observed(prometheus: Prometheus) -> None:
    stage = StagedSeries()
    at = {"namespace": "agents", "pod": "researcher-5d9c7b-bcdfg", "job": "agents", "instance": "a"}
    ok = {**at, "status": "success"}
    # The load rises by 1 each minute. The series have a gap from 300 s to 200 s before now.
    stage.series("agent_inflight_requests", at, lambda o: None if 900 < o < 1000 else float(o // 60))
    stage.series("agent_requests_total", ok, lambda o: None if 900 < o < 1000 else 2.0 * o)
    stage.gauge("process_resident_memory_bytes", 5e8, at)
    await asyncio.to_thread(prometheus.backfill, stage.text)
    signals = collector(prometheus.url)
    past = await signals.history([request(), request("unknown")], NOW)
    await signals.close()
    assert past["agents/unknown"] == ()
    observations = past["agents/researcher"]
    assert [o.evaluated_at for o in observations] == [NOW - 600 + 15 * n for n in range(41)]
    for observation in observations:
        offset = 1200 - (NOW - observation.evaluated_at)
        load = observation.value(SignalName.IN_FLIGHT)
        if 915 <= offset < 1000:
            assert load is None
            assert observation.value(SignalName.REQUEST_RATE_60) is None
        elif not 900 < offset < 1000:
            assert load == offset // 60
        if offset < 900:
            assert observation.value(SignalName.REQUEST_RATE_60) == pytest.approx(2)
        assert observation.value(SignalName.MEMORY_MAX_BYTES) == 5e8


async def test_history_includes_gaps_but_not_the_time_before_the_first_sample(prometheus: Prometheus) -> None:
    stage = StagedSeries()
    at = {"namespace": "agents", "pod": "young-5d9c7b-bcdfg", "job": "agents", "instance": "young"}
    stage.series("agent_inflight_requests", at, lambda o: None if o < 750 or 900 < o < 1050 else 3.0)
    await asyncio.to_thread(prometheus.backfill, stage.text)
    signals = collector(prometheus.url)
    past = (await signals.history([request("young")], NOW))["agents/young"]
    await signals.close()
    has_signals = {1200 - (NOW - each.evaluated_at): bool(each.signals) for each in past}
    assert list(has_signals) == list(range(750, 1201, 15))
    assert (has_signals[900], has_signals[1020], has_signals[1050]) == (True, False, True)


async def test_history_of_an_unreachable_server_is_empty() -> None:
    signals = collector("http://127.0.0.1:1")
    assert await signals.history([request(), request("x", server="nowhere")], NOW) == {
        "agents/researcher": (),
        "agents/x": (),
    }
    await signals.close()
