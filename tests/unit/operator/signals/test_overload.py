"""Queries that are slow but succeed, as when the operator or the server lacks CPU time, make no signal unknown."""

import threading
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace

import pytest

from agentscaler.core.model.observation import Health
from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals.client.prometheus import PrometheusClient, QueryResponse
from agentscaler.signals.client.servers import Server
from agentscaler.signals.collector import Collector, Late
from agentscaler.signals.query import batches, parts
from agentscaler.signals.query.request import SignalRequest
from agentscaler.signals.turns import CONCURRENT_SENDERS

pytestmark = pytest.mark.varies


class Rig:
    """A collector whose clock advances by 4 s with every query. The timeout is 5 s."""

    def __init__(self) -> None:
        self.now = 1000.0
        self._lock = threading.Lock()
        server = Server("main", "http://127.0.0.1:1", scrape_interval_seconds=15)
        self.collector = Collector({"main": server}, PRESETS, clock=lambda: self.now)

    def instant(self, *_: object) -> QueryResponse:
        with self._lock:
            self.now += 4
        return QueryResponse([])

    async def observed(self, requests: Sequence[SignalRequest]) -> list[str]:
        """Run one pass, and return the objects that have an observation. None may have a failed query."""
        late: list[Late] = []
        seen = await self.collector.collect(requests, self.now, on_late=late.append)
        assert not late
        assert Health.ERROR not in {signal.health for each in seen.values() for signal in each.signals.values()}
        return list(seen)


@pytest.fixture
async def rig(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Rig]:
    made = Rig()
    monkeypatch.setattr(PrometheusClient, "instant", made.instant)
    yield made
    await made.collector.close()


def request(namespace: str) -> SignalRequest:
    return SignalRequest(namespace, namespace, "agent", "main", "generic")


async def test_a_pass_that_outlasts_its_time_limit_completes_the_objects_that_it_has_begun(rig: Rig) -> None:
    assert await rig.observed([request("a"), request("b")]) == ["a", "b"]


async def test_objects_take_turns_if_a_pass_has_no_time_for_all(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(parts, "MAX_OBJECTS", 1)
    names = [f"team-{number}" for number in range(3 * CONCURRENT_SENDERS)]
    passes = [await rig.observed([request(each) for each in names]) for _ in range(6)]
    assert [len(each) for each in passes] == [CONCURRENT_SENDERS] * 6
    assert Counter(uid for each in passes for uid in each) == dict.fromkeys(names, 2)


async def test_history_sends_no_query_after_its_time_has_run_out(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    limits: list[float] = []

    def query(_client: PrometheusClient, *given: float) -> QueryResponse:
        limits.append(given[-1])
        rig.now += 3600
        return QueryResponse([])

    monkeypatch.setattr(PrometheusClient, "range", query)
    assert await rig.collector.history([request("a")], rig.now) == {"a": ()}
    assert limits == [20]


async def test_a_namespace_with_many_batches_does_not_take_the_turn_of_another(rig: Rig) -> None:
    many = [
        replace(request("many"), uid=str(number), workload=f"w{number}", pods=f"w{number}-0")
        for number in range(5 * batches.MAX_OBJECTS)
    ]
    for _ in range(3):
        assert "other" in await rig.observed([*many, request("other")])
