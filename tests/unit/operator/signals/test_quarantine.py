"""A namespace whose series make its queries time out does not take the signals of the others."""

import asyncio
import threading
from collections.abc import AsyncIterator, Sequence

import pytest

from agentscaler.core.model.observation import Health, SignalName
from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals.client.errors import Refused, TimedOut
from agentscaler.signals.client.prometheus import PrometheusClient, QueryResponse
from agentscaler.signals.client.servers import Server
from agentscaler.signals.collector import Collector, Late
from agentscaler.signals.endpoint import THREADS, THREADS_OF_OWNER
from agentscaler.signals.evaluation.continuity import Continuity
from agentscaler.signals.quarantine import MAX_NAMESPACES, PIECES, REMEMBERED_SECONDS
from agentscaler.signals.query.plan import MAX_QUERIES
from agentscaler.signals.query.request import SignalRequest

pytestmark = pytest.mark.varies

HEAVY = "n01-heavy"


class Rig:
    """A collector whose queries time out at once if they contain `failing`."""

    def __init__(self) -> None:
        self.now = 1000.0
        self.failing: str | None = HEAVY
        self.timeout_seconds = 0.0
        self.sent: list[str] = []
        self.late: set[str] = set()
        server = Server("main", "http://127.0.0.1:1", scrape_interval_seconds=15)
        self.collector = Collector({"main": server}, PRESETS, clock=lambda: self.now)

    def instant(self, promql: str, *_: float) -> QueryResponse:
        self.sent.append(promql)
        if self.failing is not None and self.failing in promql:
            self.now += self.timeout_seconds
            raise TimedOut("no response within 5 s")
        return QueryResponse([])

    async def blind(self, namespaces: Sequence[str], after_seconds: float = 20) -> set[str]:
        """Run one pass, and return the namespaces for which a query has failed."""
        self.now += after_seconds
        self.sent.clear()
        late: list[Late] = []
        requests = [SignalRequest(each, each, "agent", "main", "generic") for each in namespaces]
        seen = await self.collector.collect(requests, self.now, on_late=late.append)
        self.late = {request.uid for each in late for request in each.requests}
        for each in late:
            seen |= await each.observations
        assert seen.keys() == set(namespaces)
        load = (SignalName.IN_FLIGHT, SignalName.REQUEST_RATE_60)
        return {uid for uid, each in seen.items() if any(each.signal(name).health is Health.ERROR for name in load)}


@pytest.fixture
async def rig(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Rig]:
    made = Rig()
    monkeypatch.setattr(PrometheusClient, "instant", made.instant)
    monkeypatch.setattr(Continuity, "bridged", lambda self, seen, _: self.complete(seen))  # It would hide a failure.
    yield made
    await made.collector.close()


def with_heavy(count: int) -> list[str]:
    return [HEAVY, *(f"n{number:02}" for number in range(count - 1))]


@pytest.mark.parametrize("count", [2, 4, 30, 200])
async def test_the_neighbors_of_a_heavy_namespace_have_their_load_in_the_first_pass(rig: Rig, count: int) -> None:
    namespaces = with_heavy(count)
    assert await rig.blind(namespaces) == {HEAVY}
    assert len(rig.sent) <= 2 * MAX_QUERIES + 3 * PIECES, "one search serves all queries"
    assert await rig.blind(namespaces) == rig.late == {HEAVY}


async def test_the_search_starts_although_the_first_attempts_have_used_up_their_time(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    def instant(_client: PrometheusClient, promql: str, *_: float) -> QueryResponse:
        if HEAVY in promql and "n00" in promql:
            rig.now += 20
        return rig.instant(promql)

    monkeypatch.setattr(PrometheusClient, "instant", instant)
    await rig.blind(with_heavy(4))
    assert await rig.blind(with_heavy(4)) == rig.late == {HEAVY}


async def test_history_uses_what_a_pass_has_found(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    namespaces = with_heavy(30)
    await rig.blind(namespaces)
    rig.sent.clear()
    monkeypatch.setattr(PrometheusClient, "range", rig.instant)
    await rig.collector.history([SignalRequest(each, each, "agent", "main", "generic") for each in namespaces], rig.now)
    assert {(HEAVY in each, "n00" in each) for each in rig.sent} == {(True, False), (False, True)}


async def test_a_server_that_fails_for_every_namespace_is_not_flooded(rig: Rig) -> None:
    namespaces = [f"{HEAVY}-{number}" for number in range(200)]  # It still responds to the probe.
    assert await rig.blind(namespaces) == set(namespaces)
    assert len(rig.sent) <= MAX_QUERIES * (1 + PIECES)
    assert await rig.blind(namespaces) == set(namespaces)
    assert len(rig.sent) <= MAX_QUERIES
    assert not rig.late


async def test_a_query_that_the_server_refuses_for_everyone_quarantines_nobody(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    def instant(_client: PrometheusClient, promql: str, *_: float) -> QueryResponse:
        if '"inFlightMax"' in promql:
            raise Refused("unknown function", 400)
        return QueryResponse([])

    monkeypatch.setattr(PrometheusClient, "instant", instant)
    for namespaces in (["a"], ["b"], ["a", "b"], ["a", "b"]):
        assert await rig.blind(namespaces) == set(namespaces)
        assert not rig.late


async def test_the_number_of_quarantined_namespaces_is_limited(rig: Rig) -> None:
    namespaces = [f"{HEAVY}-{number}" for number in range(MAX_NAMESPACES + 2)]
    for each in namespaces:
        await rig.blind([each], after_seconds=1)
    await rig.blind(namespaces)
    assert len(rig.late) == MAX_NAMESPACES


async def test_a_heavy_namespace_that_is_due_alone_is_not_awaited_and_later_shares_queries_again(rig: Rig) -> None:
    await rig.blind([HEAVY])
    assert not await rig.blind(["other"])
    assert await rig.blind([HEAVY]) == rig.late == {HEAVY}
    rig.failing = None
    assert not await rig.blind([HEAVY])
    assert not await rig.blind([HEAVY], REMEMBERED_SECONDS)
    assert not rig.late


async def test_an_outage_makes_no_namespace_heavy(rig: Rig) -> None:
    namespaces, rig.failing = with_heavy(30), ""
    await rig.blind(namespaces)
    for _ in range(3):
        assert await rig.blind(namespaces) == set(namespaces)
        assert len(rig.sent) == 1
    rig.failing = None
    assert not await rig.blind(namespaces)
    assert not rig.late


async def test_a_server_that_refuses_unknown_namespaces_recovers_from_an_outage(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    def instant(_client: PrometheusClient, promql: str, *_: float) -> QueryResponse:
        if "n00" not in promql:
            raise Refused("forbidden", 403)
        return QueryResponse([])

    rig.failing = ""
    await rig.blind(["n00"])
    monkeypatch.setattr(PrometheusClient, "instant", instant)
    await rig.blind(["n00"])
    assert not await rig.blind(["n00"])


async def test_a_heavy_namespace_sends_further_queries_after_a_timeout(rig: Rig) -> None:
    await rig.blind([HEAVY])
    assert not await rig.blind(["other"])
    await rig.blind([HEAVY])
    rig.timeout_seconds = 5.0
    assert await rig.blind([HEAVY]) == rig.late == {HEAVY}
    assert len(rig.sent) > THREADS_OF_OWNER


async def test_hanging_queries_for_single_pods_delay_no_pass(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    resume = threading.Event()

    def instant(_client: PrometheusClient, promql: str, *_: float) -> QueryResponse:
        if HEAVY in promql:
            resume.wait()
        return QueryResponse([])

    monkeypatch.setattr(PrometheusClient, "instant", instant)
    names = [f"agent-{number}" for number in range(3 * THREADS)]
    hanging = asyncio.gather(*(rig.collector.pods_in_flight("main", "generic", HEAVY, x, rig.now) for x in names))
    try:
        assert not await asyncio.wait_for(rig.blind(["other"], after_seconds=0), 30)
        assert not hanging.done()
    finally:
        resume.set()
        await hanging
