"""Failures of single queries, with a real Prometheus behind a proxy: retries, parts, and bridged signals."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import asynccontextmanager

import pytest
from aiohttp import web

from agentscaler.api.conditions import Reason
from agentscaler.catalog.metrics import Metric, MetricKind
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals.collector import Collector
from agentscaler.signals.evaluation.continuity import LASTING_SECONDS
from agentscaler.signals.evaluation.slow import Slow, SlowResults
from agentscaler.signals.quarantine import PIECES, REMEMBERED_SECONDS
from agentscaler.signals.query import parts
from agentscaler.signals.query.plan import Query
from agentscaler.signals.query.request import Override
from agentscaler.tasks import slots
from harness.prometheus import backfilled
from tests.support.signals.fake import UID, Clock
from tests.support.signals.proxies import in_front_of
from tests.support.signals.stage import NOW, StagedSeries, collector, pod_name, request, server

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

TEAMS = [f"team-{number}" for number in range(4)]
START = NOW - 120
LOAD, ERRORS, AGE = '"inFlightMax"', '"errorRatio:120"', '"oldest"'
"""A row name that identifies each of three queries."""
WITHOUT_CHECKS = 1
"""A part that keeps failing is also tried without its cross-checks."""


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    stage = StagedSeries()
    stage.agent(pod_name("researcher"), in_flight=5)
    for team in TEAMS:
        stage.agent(pod_name("researcher"), team, in_flight=7, first=300)
    at = {"namespace": "agents", "pod": pod_name("gaugeless")}
    stage.counter("agent_requests_total", 2.0, at)
    stage.histogram("agent_request_duration_seconds", 2.0, {10.0: 1.0}, 3.0, at)
    with backfilled(stage.text) as prometheus:
        yield prometheus.url


class Passes:
    """Runs passes that are 15 s apart."""

    def __init__(self, proxy, **fields):
        self.proxy, self.clock = proxy, Clock()
        self.signals = Collector({"main": server(proxy.url, **fields)}, PRESETS, clock=self.clock)

    async def next(self, *requests):
        self.clock.seconds += 15
        self.proxy.seen.clear()
        return await self.signals.collect(requests or [request()], START + self.clock.seconds)

    def fail(self, *texts, status=500, times=None):
        """Fail the queries that contain all of the texts."""
        left = [times]

        def rule(_, form):
            if left[0] == 0 or not all(text in form["query"] for text in texts):
                return None
            left[0] = left[0] and left[0] - 1
            return web.Response(status=status)

        self.proxy.rule = rule

    def sent(self, text):
        return [form["query"] for _, form, _ in self.proxy.seen if text in form["query"]]


@asynccontextmanager
async def passes_of(url, **fields):
    async with in_front_of(url, lambda _, __: None) as proxy:
        made = Passes(proxy, **fields)
        yield made
        await made.signals.close()


@pytest.fixture
async def passes(url):
    async with passes_of(url) as made:
        yield made


@pytest.mark.parametrize("status", [400, 403, 422, 429, 503])
async def test_query_that_fails_once_is_retried_in_the_same_pass(passes, status):
    passes.fail(LOAD, status=status, times=1)
    seen = (await passes.next())[UID]
    assert (seen.value(SignalName.IN_FLIGHT), seen.problems) == (5, ())
    assert (len(passes.sent(LOAD)), len(passes.sent(ERRORS))) == (2, 1)


async def test_hanging_query_has_its_own_timeout_and_is_retried(url):
    released, hung = asyncio.Event(), []

    async def hang_once(form):
        if LOAD in form["query"] and not hung:
            hung.append(form)
            await released.wait()

    async with passes_of(url, timeout_seconds=4) as passes:
        passes.proxy.delay = hang_once
        seen = (await passes.next())[UID]
        released.set()
    assert hung
    assert (seen.value(SignalName.IN_FLIGHT), seen.problems) == (5, ())


async def test_hanging_overrides_of_one_namespace_leave_threads_for_another(url):
    slow = [
        request(f"slow-{number}", overrides=(Override("in_flight", Metric(f"heavy_{number}", MetricKind.GAUGE)),))
        for number in range(6)
    ]
    neighbor_asked = asyncio.Event()

    async def hang(form):
        if "neighbor-0" in form["query"]:
            neighbor_asked.set()
        elif "heavy_" in form["query"]:
            await neighbor_asked.wait()

    async with passes_of(url, timeout_seconds=60) as passes:
        passes.proxy.delay = hang
        try:
            # An object that lists its pods has its own queries, which are sent after those of the overrides.
            await asyncio.wait_for(passes.next(*slow, request("neighbor", namespace="team-0", pods="neighbor-0")), 30)
        finally:
            neighbor_asked.set()
    assert all(passes.sent(f"heavy_{number}") for number in range(6))


def overriding(namespace, metric):
    return request(namespace=namespace, overrides=(Override("in_flight", Metric(metric, MetricKind.GAUGE)),))


async def test_objects_with_hanging_overrides_are_late_alone(passes, monkeypatch):
    monkeypatch.setattr(slots, "OVERDUE_SECONDS", 0.0)
    slow = [overriding(f"slow-{number}", f"heavy_{number}") for number in range(4)]
    quick = overriding("team-0", "agent_queue_depth")
    released, late = asyncio.Event(), []

    async def hang(form):
        if "heavy_" in form["query"]:
            await released.wait()

    passes.proxy.delay = hang
    try:
        collecting = passes.signals.collect([*slow, quick, request()], START, on_late=late.append)
        seen = await asyncio.wait_for(collecting, 30)
        tasks = {each.requests[0].uid: each.observations for each in late}
        seen |= await asyncio.wait_for(tasks.pop(quick.uid), 30)
        assert {uid: each.value(SignalName.IN_FLIGHT) for uid, each in seen.items()} == {UID: 5, quick.uid: 3}
        assert [task.done() for task in tasks.values()] == [False] * 4
    finally:
        released.set()
    for uid, task in tasks.items():
        assert (await task)[uid].value(SignalName.QUEUE_DEPTH) is None


async def test_failed_override_of_a_late_object_leaves_a_lower_bound(passes):
    own, late = overriding("agents", "agent_cache_bytes"), []
    await passes.next(own)
    passes.fail(LOAD, "agent_cache_bytes")
    assert await passes.signals.collect([own], START + 30, on_late=late.append) == {}
    seen = (await late[0].observations)[UID]
    assert (seen.value(SignalName.IN_FLIGHT), seen.at_least(SignalName.IN_FLIGHT)) == (None, 1000)


async def test_override_is_sent_after_shared_queries_have_used_up_the_time_of_the_pass(passes):
    async def after_shared_queries():
        passes.clock.seconds += 3600
        return {}

    seen = await passes.signals.collect([overriding("agents", "agent_queue_depth")], START, after_shared_queries())
    assert seen[UID].value(SignalName.IN_FLIGHT) == 3


async def test_history_omits_the_overrides_of_other_objects(passes):
    own = overriding("team-0", "agent_cache_bytes")
    await passes.next(own, overriding("team-1", "heavy"))
    passes.proxy.seen.clear()
    await passes.signals.history([own], START)
    assert passes.sent("agent_cache_bytes")
    assert not passes.sent("heavy")


def test_failing_slow_query_gives_up_its_turn():
    queries = shared, own = [Query(scope, frozenset({"row"}), f"query_{scope}") for scope in (0, 1)]
    results, namespaces = SlowResults(), {0: {"a"}, 1: {"b"}}
    results.take(shared, {"a"}, Slow(0.0))
    assert results.due(queries, namespaces, 100.0)[0][0] is own
    results.failed(own, 100.0)
    assert results.due(queries, namespaces, 105.0)[0][0] is shared


@pytest.mark.parametrize("query", [LOAD, ERRORS, AGE])
async def test_short_failure_leaves_lower_bounds_and_no_problem(passes, query):
    before = (await passes.next())[UID]
    passes.fail(query)
    seen = (await passes.next())[UID]
    assert seen.problems == ()
    assert seen.signals.keys() == before.signals.keys()
    assert Health.ERROR not in {signal.health for signal in seen.signals.values()}
    assert (seen.value(SignalName.IN_FLIGHT), seen.at_least(SignalName.IN_FLIGHT)) == (None, 5), "nothing may shrink"
    passes.fail(query, times=0)
    assert (await passes.next())[UID].value(SignalName.IN_FLIGHT) == 5


async def test_derived_concurrency_is_bridged(passes):
    gaugeless = request("gaugeless", required=frozenset({SignalName.IN_FLIGHT}))
    before = (await passes.next(gaugeless))[gaugeless.uid]
    passes.fail('"requestRate60"')
    seen = (await passes.next(gaugeless))[gaugeless.uid]
    assert seen.at_least(SignalName.IN_FLIGHT) == before.value(SignalName.IN_FLIGHT) == pytest.approx(6)
    assert (seen.problems, seen.signals.keys()) == ((), before.signals.keys())


async def test_lasting_failure_is_reported_and_not_retried(passes):
    await passes.next()
    passes.fail(LOAD)
    seen = [(await passes.next())[UID] for _ in range(5)]
    bridged = int(LASTING_SECONDS / 15)
    assert [each.signal(SignalName.IN_FLIGHT).health for each in seen] == (
        [Health.PARTIAL] * bridged + [Health.ERROR] * (5 - bridged)
    )
    assert seen[-1].problems == ((Reason.QUERY_FAILED, "Prometheus server main: HTTP 500."),)
    assert len(passes.sent(LOAD)) == 1 + WITHOUT_CHECKS


async def test_different_queries_that_fail_in_turn_are_not_a_lasting_failure(passes):
    await passes.next()
    for query in (LOAD, ERRORS) * 3:
        passes.fail(query)
        seen = (await passes.next())[UID]
        assert seen.problems == ()
        assert seen.at_least(SignalName.IN_FLIGHT) == 5


async def test_refused_query_outside_a_pass_does_not_fail_the_pass(passes):
    passes.fail('"answering"', status=403)
    assert await passes.signals.pods_in_flight("main", "generic", "agents", "researcher", START) == {}
    seen = (await passes.signals.collect([request()], START))[UID]
    assert (seen.value(SignalName.IN_FLIGHT), seen.problems) == (5, ())


async def test_group_whose_queries_all_fail_does_not_fail_the_server(url):
    everyone = [request(), request("listed", pods="listed-0")]
    async with in_front_of(
        url, lambda _, form: web.Response(status=503) if "listed-0" in form["query"] else None
    ) as proxy:
        signals = collector(proxy.url)
        for _ in range(2):
            seen = await signals.collect(everyone, START)
            assert [each.value(SignalName.IN_FLIGHT) for each in seen.values()] == [5, None]
        await signals.close()


async def test_parts_fail_independently(passes, monkeypatch):
    monkeypatch.setattr(parts, "MAX_OBJECTS", 2)
    passes.fail(LOAD, "team-3", status=403)  # No namespace can cause this status, so there is no search.
    seen = await passes.next(*(request(namespace=team) for team in TEAMS))
    assert [seen[f"{team}/researcher"].value(SignalName.IN_FLIGHT) for team in TEAMS] == [7, 7, None, None]
    assert [bool(seen[f"{team}/researcher"].problems) for team in TEAMS] == [False, False, True, True]
    assert (len(passes.sent(LOAD)), len(passes.sent(ERRORS))) == (3, 2)


async def test_oversized_query_is_divided_until_one_namespace_fails_alone(passes):
    everyone = [request(namespace=team) for team in TEAMS]
    passes.fail(LOAD, "team-3", status=422)
    values = []
    for _ in range(3):
        seen = await passes.next(*everyone)
        values.append([seen[each.uid].value(SignalName.IN_FLIGHT) for each in everyone])
    assert values == [[7, 7, 7, None]] * 3
    assert (len(passes.sent(LOAD)), len(passes.sent(ERRORS))) == (2 + WITHOUT_CHECKS, 2), "it has its own queries"
    passes.fail(LOAD, times=0)
    passes.clock.seconds += REMEMBERED_SECONDS
    await passes.next(*everyone)
    assert len(passes.sent(LOAD)) == 1


async def test_refused_query_is_narrowed_down_to_one_of_many_namespaces_in_one_pass(passes):
    everyone = [request(namespace=name) for name in (*TEAMS, *(f"other-{number:02}" for number in range(60)))]
    passes.fail(LOAD, "team-3", status=422)
    seen = await passes.next(*everyone)
    failed = [each.namespace for each in everyone if seen[each.uid].signal(SignalName.IN_FLIGHT).health is Health.ERROR]
    assert failed == ["team-3"]
    assert len(passes.sent(LOAD)) == 1 + 2 * PIECES + 2 * WITHOUT_CHECKS, "the form without checks is retried once"


@pytest.mark.full
async def test_query_that_times_out_is_narrowed_down_to_one_namespace_and_stays_so(passes):
    everyone = [request(namespace=name) for name in (*TEAMS, *(f"other-{number:02}" for number in range(28)))]
    passes.fail(LOAD, "team-3", status=503)
    for _ in range(6):
        await passes.next(*everyone)
    for _ in range(3):
        passes.clock.seconds += REMEMBERED_SECONDS / 2
        late = []
        seen = await passes.signals.collect(everyone, START, on_late=late.append)
        assert "team-3/researcher" not in seen, "the pass does not wait for it"
        for each in late:
            seen |= await each.observations
        assert [seen[f"{team}/researcher"].value(SignalName.IN_FLIGHT) for team in TEAMS] == [7, 7, 7, None]


@pytest.mark.parametrize("others", [0, 60])
@pytest.mark.parametrize("is_override", [False, True])
async def test_neighbors_of_a_namespace_that_times_out_have_their_load_in_the_same_pass(passes, others, is_override):
    names = (*TEAMS, *(f"other-{number:02}" for number in range(others)))
    everyone = [overriding(name, "agent_queue_depth") if is_override else request(namespace=name) for name in names]
    passes.fail(LOAD, "team-3", *(["agent_queue_depth"] if is_override else []), status=503)
    seen = await passes.next(*everyone)
    load = 3 if is_override else 7
    assert [seen[f"{team}/researcher"].value(SignalName.IN_FLIGHT) for team in TEAMS] == [load, load, load, None]


async def test_query_whose_pieces_all_succeed_continues_in_halves(passes):
    everyone = [request(namespace=name) for name in TEAMS]
    passes.fail(LOAD, status=503, times=1)
    await passes.next(*everyone)
    assert len(passes.sent(LOAD)) == 1 + len(TEAMS)
    await passes.next(*everyone)
    assert len(passes.sent(LOAD)) == 2


@pytest.mark.parametrize("heavy", ["team-0", "team-1", "team-3"])
@pytest.mark.full
async def test_namespace_for_which_every_query_fails_is_not_taken_for_an_outage(passes, heavy):
    everyone = [request(namespace=name) for name in TEAMS]
    passes.fail(heavy, status=503)
    for _ in range(6):
        seen = await passes.next(*everyone)
    loads = {team: seen[f"{team}/researcher"].value(SignalName.IN_FLIGHT) for team in TEAMS}
    assert loads == dict.fromkeys(TEAMS, 7) | {heavy: None}


async def test_query_that_is_refused_for_every_namespace_is_not_searched_in_every_pass(passes):
    passes.fail(LOAD, status=422)
    counts = []
    for _ in range(3):
        await passes.next(*(request(namespace=team) for team in TEAMS))
        counts.append((len(passes.sent(LOAD)), len(passes.sent(ERRORS))))
    forms = 1 + WITHOUT_CHECKS
    assert counts == [(forms * (1 + len(TEAMS)), 1), (forms, 1), (forms, 1)]


@pytest.mark.parametrize("sizes", [[100] * 17, [1] * 600, [1, 5000, 1], [999, 999, 2]])
def test_every_namespace_is_in_one_part_within_the_limits(sizes):
    objects = {f"team-{number:03}": size for number, size in enumerate(sizes)}
    divided = parts.divided(objects, objects)
    assert sorted(name for part in divided for name in part) == sorted(objects)
    assert len(divided) <= 3
    for part in divided:
        assert len(part) <= parts.MAX_NAMESPACES
        assert len(part) == 1 or sum(objects[name] for name in part) <= parts.MAX_OBJECTS
