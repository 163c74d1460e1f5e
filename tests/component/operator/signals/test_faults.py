"""A failing Prometheus: the resulting signals, the backoff and the recovery.

One test kills and restarts a real Prometheus. A fake server produces the faults that a real one cannot on demand.
"""

from __future__ import annotations

import asyncio
import gzip
import json
from itertools import count
from types import SimpleNamespace
from typing import Any

import pytest
from aiohttp import web

from agentscaler.api.conditions import Reason
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals.client import prometheus as prometheus_client
from agentscaler.signals.collector import Collector
from agentscaler.signals.query.plan import MAX_QUERIES
from harness.prometheus import Prometheus
from tests.support.signals.fake import UID, Clock, Fake, answering, assert_unknown, envelope, once, seen_by
from tests.support.signals.stage import NOW, StagedSeries, collector, request, server

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]


async def test_valid_response_of_the_fake_server_is_accepted(fake: Fake) -> None:
    assert (await once(fake, answering())).value(SignalName.IN_FLIGHT) == 5


async def test_queries_are_posted_in_the_body_and_parameters_in_the_url(fake: Fake) -> None:
    await once(fake, answering(), headers=(("X-Scope-OrgID", "me"),), parameters=(("dedup", "true"),))
    assert len(fake.seen) <= MAX_QUERIES
    for received, form in fake.seen:
        assert (received.method, received.query_string) == ("POST", "dedup=true")
        assert received.headers["X-Scope-OrgID"] == "me"
        assert (form["time"], "dedup" in form) == (f"{NOW:.3f}", False)
        assert form["timeout"].endswith("ms")


@pytest.mark.parametrize(
    ("status", "text", "reason"),
    [
        (400, '{"status":"error","errorType":"bad_data","error":"parse error"}', Reason.QUERY_REFUSED),
        (401, "", Reason.QUERY_REFUSED),
        (403, "", Reason.QUERY_REFUSED),
        (404, "not found", Reason.QUERY_REFUSED),
        (422, '{"status":"error","errorType":"execution","error":"too many samples"}', Reason.QUERY_REFUSED),
        (500, "oops", Reason.QUERY_FAILED),
        (503, '{"status":"error","errorType":"timeout","error":"query timed out"}', Reason.QUERY_FAILED),
        (200, "<html>a login page</html>", Reason.QUERY_FAILED),
        (200, '{"status":"error","error":"in spite of 200"}', Reason.QUERY_FAILED),
        (200, '{"status":"success","data":{"resultType":"scalar","result":[1,"2"]}}', Reason.QUERY_FAILED),
        (200, '{"status":"success"', Reason.QUERY_FAILED),
        (200, "[]", Reason.QUERY_FAILED),
        (302, "", Reason.QUERY_FAILED),
    ],
)
async def test_invalid_response_is_an_error_and_never_a_number(
    fake: Fake, status: int, text: str, reason: Reason
) -> None:
    headers = {"Location": "http://127.0.0.1:1/"} if status == 302 else None
    assert_unknown(await once(fake, answering(status, text, headers)), reason)


async def test_malformed_rows_are_an_error(fake: Fake) -> None:
    rows: list[Any] = [{"metric": {"namespace": "agents", "obj": "researcher"}, "value": [NOW, "5"]}, {"metric": {}}, 7]
    observation = await once(fake, answering(data={"resultType": "vector", "result": rows}))
    assert_unknown(observation, Reason.QUERY_FAILED)


async def test_truncated_response_is_an_error(fake: Fake) -> None:
    async def cut(received: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Length": "100000"})
        await response.prepare(received)
        await response.write(b'{"status":"success","data":')
        assert received.transport is not None
        received.transport.close()
        return response

    observation = await once(fake, cut)
    assert_unknown(observation, Reason.QUERY_FAILED)


async def test_oversized_response_is_an_error(fake: Fake) -> None:
    observation = await once(fake, answering(padding="x" * 100_000), max_response_bytes=50_000)
    assert_unknown(observation, Reason.QUERY_FAILED)
    assert "exceeds 50000 bytes" in observation.problems[0][1]


@pytest.mark.parametrize("pieces", [0, 1, 100], ids=["silent", "stalling", "dripping"])
async def test_slow_server_times_out(fake: Fake, pieces: int) -> None:
    sent = 0

    async def slow(received: web.Request) -> web.StreamResponse:
        nonlocal sent
        response = web.StreamResponse()
        if pieces:
            await response.prepare(received)
            for _ in range(pieces):
                await response.write(b" " * 300_000)
                sent += 1
                await asyncio.sleep(0.1)
        await asyncio.Event().wait()  # The response never ends.
        return response

    observation = await once(fake, slow, timeout_seconds=0.5)
    assert sent < 90, "the timeout limits the whole response, and not each piece"
    assert_unknown(observation, Reason.QUERY_FAILED)
    assert observation.problems[0][1] == (
        "Prometheus server main: no response within 0.5 s. Check the load on the server, or raise its timeoutSeconds."
    )


async def test_response_that_has_arrived_is_used_although_the_operator_reads_it_late(
    fake: Fake, monkeypatch: pytest.MonkeyPatch
) -> None:
    hours = count(step=3600)
    monkeypatch.setattr(prometheus_client, "time", SimpleNamespace(monotonic=lambda: next(hours)))
    # It is sent in one packet, and read in several chunks.
    body = gzip.compress(json.dumps(envelope(padding="x" * 3 * prometheus_client.CHUNK_BYTES)).encode())

    async def compressed(_: web.Request) -> web.StreamResponse:
        return web.Response(body=body, headers={"Content-Encoding": "gzip"})

    assert (await once(fake, compressed)).value(SignalName.IN_FLIGHT) == 5


@pytest.mark.parametrize(
    "fields",
    [{"warnings": ["store 3 did not answer"]}, {"infos": ["partial response"]}, {"isPartial": True}],
    ids=["warnings", "infos", "isPartial"],
)
async def test_partial_response_makes_signals_partial(fake: Fake, fields: dict[str, Any]) -> None:
    observation = await once(fake, answering(**fields))
    signal = observation.signal(SignalName.IN_FLIGHT)
    assert (signal.health, signal.value) == (Health.PARTIAL, 5)
    assert observation.value(SignalName.IN_FLIGHT) is None
    assert Reason.SIGNALS_PARTIAL in dict(observation.problems)


async def test_promql_annotations_are_not_partial(fake: Fake) -> None:
    handler = answering(warnings=["PromQL warning: bucket label le is missing"], infos=["PromQL info: no counter"])
    assert (await once(fake, handler)).value(SignalName.IN_FLIGHT) == 5


async def test_one_failing_query_does_not_affect_others(fake: Fake) -> None:
    async def handler(received: web.Request) -> web.StreamResponse:
        query = str((await received.post())["query"])
        return await answering(500 if "agent_queue_wait_seconds_bucket" in query else 200)(received)

    observation = await once(fake, handler)
    assert observation.signal(SignalName.QUEUE_WAIT).health is Health.ERROR
    assert observation.value(SignalName.IN_FLIGHT) == 5
    assert observation.problems == (("QueryFailed", "Prometheus server main: HTTP 500."),)


async def test_signals_are_errors_if_the_sample_age_query_fails(fake: Fake) -> None:
    async def handler(received: web.Request) -> web.StreamResponse:
        query = str((await received.post())["query"])
        return await answering(500 if "timestamp(agent_inflight_requests" in query else 200)(received)

    signal = (await once(fake, handler)).signal(SignalName.IN_FLIGHT)
    assert (signal.health, signal.value) == (Health.ERROR, None)
    assert signal.detail == "the age of the samples is unknown: HTTP 500"


async def test_failing_server_is_probed_with_backoff_until_it_recovers(fake: Fake) -> None:
    clock = Clock()
    signals = Collector({"main": server(fake.url)}, PRESETS, clock=clock)
    fake.handler = answering(500)
    await seen_by(signals)
    full_pass = len(fake.seen)
    sent: list[int] = []
    for _ in range(60):
        clock.seconds += 1
        before = len(fake.seen)
        observation = await seen_by(signals)
        assert_unknown(observation, Reason.QUERY_FAILED)
        sent.append(len(fake.seen) - before)
    assert set(sent) == {0, 1}
    assert sum(sent) <= 8
    fake.handler = answering()
    clock.seconds += 15
    before = len(fake.seen)
    assert (await seen_by(signals)).value(SignalName.IN_FLIGHT) == 5
    assert full_pass - 1 <= len(fake.seen) - before <= full_pass
    await signals.close()


async def test_retry_after_is_honored(fake: Fake) -> None:
    clock = Clock()
    signals = Collector({"main": server(fake.url)}, PRESETS, clock=clock)
    fake.handler = answering(429, headers={"Retry-After": "20"})
    await seen_by(signals)
    before = len(fake.seen)
    clock.seconds += 19
    assert_unknown(await seen_by(signals), Reason.QUERY_FAILED)
    assert len(fake.seen) == before
    clock.seconds += 2
    fake.handler = answering()
    assert (await seen_by(signals)).value(SignalName.IN_FLIGHT) == 5
    await signals.close()


async def test_unknown_server_affects_only_its_object(fake: Fake) -> None:
    signals = collector(fake.url)
    seen = await signals.collect([request(), request("stray", server="nowhere")], NOW)
    await signals.close()
    assert_unknown(seen["agents/stray"], Reason.UNKNOWN_PROMETHEUS)
    assert "Set spec.prometheus to one of: main" in seen["agents/stray"].problems[0][1]
    assert seen[UID].value(SignalName.IN_FLIGHT) == 5


async def test_failing_server_does_not_affect_objects_of_another(fake: Fake) -> None:
    servers = {"main": server(fake.url), "bad": server("http://127.0.0.1:1", name="bad")}
    signals = Collector(servers, PRESETS)
    seen = await signals.collect([request(), request("other", server="bad")], NOW)
    await signals.close()
    assert_unknown(seen["agents/other"], Reason.QUERY_FAILED)
    assert seen["agents/other"].problems[0][1] == (
        "Prometheus server bad: connection failed: connection refused. "
        "Check that the server is running and that the operator can reach its url."
    )
    assert seen[UID].value(SignalName.IN_FLIGHT) == 5


async def test_signals_recover_after_a_prometheus_restart(prometheus: Prometheus) -> None:
    stage = StagedSeries()
    stage.agent("researcher-5d9c7b-bcdfg", in_flight=5)
    prometheus.backfill(stage.text)
    clock = Clock()
    signals = Collector({"main": server(prometheus.url)}, PRESETS, clock=clock)
    assert (await seen_by(signals)).value(SignalName.IN_FLIGHT) == 5
    await asyncio.to_thread(prometheus.process.kill)
    assert_unknown(await seen_by(signals), Reason.QUERY_FAILED)
    clock.seconds += 1
    assert_unknown(await seen_by(signals), Reason.QUERY_FAILED)
    await asyncio.to_thread(prometheus.start)
    clock.seconds += 15
    assert (await seen_by(signals)).value(SignalName.IN_FLIGHT) == 5
    await signals.close()
