"""One namespace cannot change, break or delay the scrape intervals and the cohorts of another."""

import asyncio
import re
import threading
import time
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace

import pytest

from agentscaler.core.model.observation import Observation
from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals import cohort_reader
from agentscaler.signals.client.errors import QueryError, Refused, TimedOut
from agentscaler.signals.client.prometheus import PrometheusClient, QueryResponse
from agentscaler.signals.client.servers import Server
from agentscaler.signals.collector import Collector, Late
from agentscaler.signals.intervals import MAX_MEASUREMENTS, REFRESH_SECONDS
from agentscaler.signals.quarantine import PIECES, REMEMBERED_SECONDS
from agentscaler.signals.query.moving_pods import EXPORTING
from agentscaler.signals.query.request import SignalRequest

NAMES = [f"team-{number:02}" for number in range(40)]
HEAVY = NAMES[7]
INTERVAL, KUBELET, COHORT = "idelta", "quantile by", f'"{EXPORTING}"'
"""A text that identifies each query. The first is in the kubelet's query too."""


class Rig:
    """A server that scrapes every agent once a minute. These three queries fail if they contain `failing`."""

    def __init__(self) -> None:
        self.now = 1000.0
        self.failing, self.error = HEAVY, TimedOut("no response")
        self.kubelet: dict[str, float] = {}
        self.released = threading.Event()
        self.released.set()
        self.sent: list[str] = []
        server = Server("main", "http://127.0.0.1:1", timeout_seconds=600)
        self.collector = Collector({"main": server}, PRESETS, clock=lambda: self.now)

    def instant(self, promql: str, *_: float) -> QueryResponse:
        if INTERVAL not in promql and COHORT not in promql:
            return QueryResponse([])
        self.sent.append(promql)
        names = set(re.findall(r"team-\d+", promql))
        if self.failing in promql:
            assert self.released.wait(60)
            raise self.error
        if KUBELET in promql:
            rows = [({"namespace": each}, self.kubelet.get(each, 15)) for each in names]
        else:
            rows = [({"namespace": each, "obj": "agent", "signal": EXPORTING}, 60) for each in names]
        return QueryResponse([{"metric": labels, "value": [0, str(value)]} for labels, value in rows])

    async def observe(self, names: Sequence[str], seconds: float = 15, **options: object) -> dict[str, Observation]:
        self.now += seconds
        self.sent.clear()
        return await self.collector.collect([request(each) for each in names], self.now, with_cohort=names, **options)


def request(namespace: str) -> SignalRequest:
    return SignalRequest(namespace, namespace, "agent", "main", "generic", container="agent")


@pytest.fixture
async def rig(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Rig]:
    made = Rig()
    monkeypatch.setattr(PrometheusClient, "instant", made.instant)
    yield made
    made.released.set()
    await made.collector.close()


@pytest.mark.parametrize("error", [TimedOut("no response"), Refused("too many samples", 422), Refused("invalid", 400)])
async def test_only_the_namespace_that_breaks_a_query_lacks_its_interval_and_cohort(
    rig: Rig, error: QueryError
) -> None:
    rig.error, rig.kubelet = error, dict.fromkeys(NAMES, 120)
    seen = await rig.observe(NAMES)
    assert [name for name in NAMES if seen[name].rate_seconds != 300] == [HEAVY]
    assert [name for name in NAMES if not seen[name].counts_cohorts] == [HEAVY]
    assert [name for name in NAMES if rig.collector._intervals["main"].of_containers(name) != 120] == [HEAVY]


async def test_pass_does_not_wait_for_that_namespace_again_and_it_returns_later(rig: Rig) -> None:
    rig.failing = "nothing"
    await rig.observe(NAMES)
    rig.failing = HEAVY
    await rig.observe(NAMES, REFRESH_SECONDS)
    rig.released.clear()
    late: list[Late] = []
    seen = await asyncio.wait_for(rig.observe(NAMES, REFRESH_SECONDS, on_late=late.append), 30)
    assert [name for name in NAMES if name not in seen or not seen[name].counts_cohorts] == [HEAVY]
    rig.failing = "nothing"
    rig.released.set()
    await asyncio.gather(*(each.observations for each in late))
    await asyncio.gather(*rig.collector._sides["main"]._tasks)
    assert (await rig.observe(NAMES, REFRESH_SECONDS))[HEAVY].counts_cohorts
    await rig.observe(NAMES, REMEMBERED_SECONDS)
    assert len(rig.sent) == 3


async def test_a_quarantined_namespace_gets_its_cohorts_although_no_pass_waits_for_them(rig: Rig, monkeypatch) -> None:
    def slow(_client, promql: str, *_: float) -> QueryResponse:
        time.sleep(0.05 if COHORT in promql else 0)
        return rig.instant(promql)

    await rig.observe(NAMES)
    rig.failing, late = "nothing", []
    monkeypatch.setattr("agentscaler.signals.collector.PATIENCE_SECONDS", 0)
    monkeypatch.setattr(PrometheusClient, "instant", slow)
    await rig.observe(NAMES, on_late=late.append)
    assert (await late[0].observations)[HEAVY].counts_cohorts


async def test_query_that_fails_for_all_namespaces_is_searched_only_once_a_minute(rig: Rig) -> None:
    rig.failing, counts = COHORT, []
    for _ in range(5):
        await rig.observe(NAMES, 16)
        counts.append(sum(COHORT in each for each in rig.sent))
    assert counts == [1 + PIECES, 1, 1, 1, 1 + PIECES]


async def test_interval_of_the_container_metrics_is_that_of_the_own_namespace_and_does_not_flap(rig: Rig) -> None:
    rig.failing, found = "nothing", []
    for measured in (17, 19, 17, 19, 15):
        rig.kubelet = {NAMES[0]: measured, NAMES[1]: 120, NAMES[2]: 120}
        await rig.observe(NAMES[:3], REFRESH_SECONDS)
        found.append(rig.collector._intervals["main"].of_containers(NAMES[0]))
    assert found == [15, 30, 30, 30, 15]


async def test_namespaces_take_turns_for_measurements(rig: Rig) -> None:
    many = [replace(request(NAMES[0]), uid=str(n), workload=f"w{n}", pods=f"w{n}-0") for n in range(MAX_MEASUREMENTS)]
    seen = await rig.collector.collect([*many, request(NAMES[1])], rig.now)
    assert seen[NAMES[1]].rate_seconds == 300


def test_namespaces_take_turns_for_cohort_windows() -> None:
    claims = [("many", start) for start in (20, 30, 40) for _ in range(50)] + [("other", 10)]
    assert cohort_reader._shared_starts(claims)[10] == 10


async def test_invalid_container_name_of_a_custom_workload_is_in_no_query(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: list[str] = []
    monkeypatch.setattr(PrometheusClient, "instant", lambda _, promql, *__: sent.append(promql) or QueryResponse([]))
    await rig.collector.collect([replace(request(NAMES[0]), container="a\ufffd"), request(NAMES[1])], rig.now)
    assert any("container_memory" in each for each in sent)
    assert not any("\ufffd" in each for each in sent)
