"""An operator is live while its passes make progress, however long they take."""

import time
from collections.abc import AsyncIterator

import pytest

from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals.client.errors import TimedOut
from agentscaler.signals.client.prometheus import PrometheusClient, QueryResponse
from agentscaler.signals.client.servers import Server
from agentscaler.signals.collector import Collector
from agentscaler.signals.query.request import SignalRequest
from agentscaler.telemetry.http_server import Probes
from agentscaler.telemetry.metrics import Telemetry
from tests.support.controller.fake_cluster import FakeCluster

REQUEST = SignalRequest("uid", "team", "agent", "main", "generic")


def is_live(telemetry: Telemetry) -> bool:
    return not Probes(telemetry, tick_seconds=5, resync_seconds=300, tried_at=time.monotonic, unready=str).dead()


@pytest.fixture
async def cluster() -> FakeCluster:
    """An operator whose last pass ended ten minutes ago."""
    made = FakeCluster()
    made.telemetry.ticked_at = time.monotonic() - 600
    assert not is_live(made.telemetry)
    return made


@pytest.fixture
async def collector(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Collector]:
    monkeypatch.setattr(PrometheusClient, "instant", lambda *_: QueryResponse([]))
    made = Collector({"main": Server("main", "http://127.0.0.1:1")}, PRESETS, on_progress=cluster.telemetry.progressed)
    yield made
    await made.close()


async def test_a_long_pass_is_live_until_a_minute_after_its_last_object(cluster: FakeCluster) -> None:
    cluster.apply("team/agent")
    await cluster.tick()  # Only the ticker records the end of a pass.
    assert is_live(cluster.telemetry)
    cluster.telemetry.progressed_at -= 61
    assert not is_live(cluster.telemetry)


async def test_a_long_pass_is_live_while_its_queries_succeed(cluster: FakeCluster, collector: Collector) -> None:
    await collector.collect([REQUEST], cluster.now)
    assert is_live(cluster.telemetry)


async def test_a_long_pass_is_live_while_its_queries_time_out(
    cluster: FakeCluster, collector: Collector, monkeypatch: pytest.MonkeyPatch
) -> None:
    def time_out(*_: object) -> QueryResponse:
        raise TimedOut

    monkeypatch.setattr(PrometheusClient, "instant", time_out)
    await collector.collect([REQUEST], cluster.now)
    assert is_live(cluster.telemetry)


async def test_queries_outside_of_a_pass_do_not_hide_a_hung_loop(cluster: FakeCluster, collector: Collector) -> None:
    await collector.oldest_runs(REQUEST, cluster.now)
    await collector.memory_by_pod(REQUEST, cluster.now)
    await collector.agent_names(REQUEST, cluster.now)
    assert collector.queries == 3
    assert not is_live(cluster.telemetry)
