"""A cross-check that the server does not evaluate costs only the checks of its query."""

from collections.abc import AsyncIterator

import pytest

from agentscaler.catalog.metrics import counter, histogram
from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals.client.errors import QueryError, Refused, ServerError
from agentscaler.signals.client.prometheus import PrometheusClient, QueryResponse
from agentscaler.signals.client.servers import Server
from agentscaler.signals.collector import Collector
from agentscaler.signals.evaluation.continuity import LASTING_SECONDS
from agentscaler.signals.quarantine import REMEMBERED_SECONDS
from agentscaler.signals.query.cross_checks import JUMPING_PODS
from agentscaler.signals.query.promql import OBJECT, SIGNAL
from agentscaler.signals.query.request import Override, SignalRequest

PASS_SECONDS = 15
RATE = SignalName.REQUEST_RATE_60
CHECK = f'"{JUMPING_PODS}"'
MAPPING = (Override("duration", histogram("runs_seconds")), Override("requests", counter("runs_seconds_count")))


def service(namespace: str = "agents", *, is_recognized: bool = True) -> SignalRequest:
    return SignalRequest(
        namespace, namespace, "agent", "main", "generic", overrides=MAPPING, has_builtin_overrides=is_recognized
    )


class Rig:
    """A collector whose server reports 3 runs per second, and fails each query that contains all of `failing`."""

    def __init__(self) -> None:
        self.now = 1000.0
        self.failing = [CHECK]
        self.error: QueryError = Refused("unknown function", 400)
        self.sent: list[str] = []
        server = Server("main", "http://127.0.0.1:1", scrape_interval_seconds=15)
        self.collector = Collector({"main": server}, PRESETS, clock=lambda: self.now)

    def instant(self, promql: str, *_: float) -> QueryResponse:
        self.sent.append(promql)
        if self.failing and all(text in promql for text in self.failing):
            raise self.error
        times = {row + source: self.now for row in ("newest", "oldest") for source in ("", ":requests")}
        return QueryResponse(
            [
                {"metric": {"namespace": namespace, OBJECT: "agent", SIGNAL: row}, "value": [self.now, str(value)]}
                for row, value in {RATE.value: 3, **times}.items()
                for namespace in ("agents", "heavy")
                if f'"{row}"' in promql
            ]
        )

    async def observe(self, *requests: SignalRequest, after_seconds: float = PASS_SECONDS) -> list[Observation]:
        self.now += after_seconds
        self.sent.clear()
        seen = await self.collector.collect(requests, self.now)
        return [seen[each.uid] for each in requests]

    def checks(self, namespace: str) -> list[str]:
        """Return the queries of the last pass that check the counters of a namespace."""
        return [each for each in self.sent if CHECK in each and namespace in each]


@pytest.fixture
async def rig(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Rig]:
    made = Rig()
    monkeypatch.setattr(PrometheusClient, "instant", made.instant)
    yield made
    await made.collector.close()


async def test_a_rejected_check_loses_no_signal_and_is_tried_again_later(rig: Rig) -> None:
    (first,) = await rig.observe(service())
    assert first.value(RATE) == 3
    assert not [signal for signal in first.signals.values() if signal.health is Health.ERROR]
    (second,) = await rig.observe(service())
    assert second.value(RATE) == 3
    assert not rig.checks("agents")
    await rig.observe(service(), after_seconds=REMEMBERED_SECONDS)
    assert rig.checks("agents")


async def test_a_failing_check_is_bridged_before_the_unchecked_rates_are_used(rig: Rig) -> None:
    rig.failing = []
    await rig.observe(service())
    rig.failing = [CHECK]
    rig.error = ServerError("HTTP 500")
    passes = [await rig.observe(service()) for _ in range(int(LASTING_SECONDS / PASS_SECONDS) + 1)]
    assert [seen.signal(RATE).health for (seen,) in passes] == [Health.PARTIAL] * 2 + [Health.FRESH] * 2


async def test_a_check_that_fails_for_one_namespace_stays_for_the_others(rig: Rig) -> None:
    rig.failing = [CHECK, "heavy"]
    rig.error = Refused("too many samples", 422)
    for _ in range(2):
        assert [seen.value(RATE) for seen in await rig.observe(service(), service("heavy"))] == [3, 3]
    assert rig.checks("agents")
    assert not rig.checks("heavy")


async def test_checks_stay_if_the_query_fails_without_them_too(rig: Rig) -> None:
    rig.failing = [f'"{RATE.value}"']
    (seen,) = await rig.observe(service())
    assert seen.signal(RATE).health is Health.ERROR
    rig.failing = []
    await rig.observe(service())
    assert rig.checks("agents")


@pytest.mark.parametrize("is_recognized", [True, False])
async def test_only_overrides_that_the_user_wrote_are_blamed(rig: Rig, is_recognized: bool) -> None:
    rig.failing = ["runs_seconds"]
    (seen,) = await rig.observe(service(is_recognized=is_recognized))
    messages = " ".join(message for _, message in seen.problems)
    assert "unknown function" in messages
    assert ("Correct spec.signals.overrides" in messages) is not is_recognized
