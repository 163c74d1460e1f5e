"""Series that two HA replicas of Prometheus have scraped and that no query layer deduplicates."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.core.model.observation import Observation, SignalName
from harness.prometheus import backfilled
from tests.support.signals.stage import NOW, StagedSeries, collector, pod_name, request

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

COPIES: Final[dict[str, list[dict[str, str]]]] = {
    "single": [{}],
    "operator": [{"prometheus_replica": "a"}, {"prometheus_replica": "b"}],
    "mimir": [{"__replica__": "a"}, {"__replica__": "b"}],
    "thanos": [{"replica": "a"}, {"replica": "b"}],
}
"""Workload -> the extra labels of each copy of its series."""
TEMPLATES: Final = (("queue", '{__name__=~"messages_ready|messages_unacked", queue="${name}"}'),)


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    stage = StagedSeries()
    for workload, copies in COPIES.items():
        for copy in copies:
            for number in range(2):
                pod = pod_name(workload, number=number)
                stage.agent(pod, extra=copy, first=700)
                kubelet = {"namespace": "agents", "pod": pod, "job": "kubelet", "container": "agent", **copy}
                stage.gauge("container_memory_working_set_bytes", 3e8, kubelet)
                stage.counter("container_cpu_usage_seconds_total", 0.5, kubelet)
            stage.gauge("messages_ready", 100, {"queue": workload, **copy})
            stage.gauge("messages_unacked", 20, {"queue": workload, **copy})
    stage.agent(pod_name("failover"), extra={"prometheus_replica": "a"}, first=700)
    stage.agent(pod_name("failover"), extra={"prometheus_replica": "b"}, first=700, last=90)
    with backfilled(stage.text) as prometheus:
        yield prometheus.url


async def observe(url: str, workload: str, **server: object) -> Observation:
    signals = collector(url, demand_templates=TEMPLATES, **server)
    template = "queue" if workload in COPIES else ""
    seen = await signals.collect([request(workload, external_template=template)], NOW)
    await signals.close()
    return seen[f"agents/{workload}"]


@pytest.mark.parametrize(
    ("workload", "server"),
    [("operator", {}), ("mimir", {}), ("thanos", {"target_labels": ("job", "instance", "replica")})],
)
async def test_every_signal_is_counted_once(url: str, workload: str, server: dict[str, object]) -> None:
    single, doubled = await observe(url, "single"), await observe(url, workload, **server)
    expected = {
        SignalName.IN_FLIGHT: 12,
        SignalName.CPU_CORES: pytest.approx(1),
        SignalName.TARGETS_UP: 2,
        SignalName.EXTERNAL_DEMAND: 120,
    }
    assert {name: single.value(name) for name in expected} == expected
    assert doubled.signals == single.signals
    assert doubled.service_buckets == single.service_buckets != ()
    assert doubled.problems == ()


async def test_history_and_pod_load_are_counted_once(url: str) -> None:
    signals = collector(url)
    past = (await signals.history([request("operator")], NOW))["agents/operator"]
    pods = await signals.pods_in_flight("main", "generic", "agents", "operator", NOW)
    await signals.close()
    assert {each.value(SignalName.IN_FLIGHT) for each in past} == {12}
    assert list(pods.values()) == [6, 6]


async def test_an_unknown_replica_label_is_reported(url: str) -> None:
    ((reason, message),) = (await observe(url, "thanos")).problems
    assert reason == Reason.DUPLICATE_SCRAPE
    assert "prometheus.main.targetLabels" in message


async def test_one_replica_is_enough(url: str) -> None:
    observation = await observe(url, "failover")
    assert observation.value(SignalName.IN_FLIGHT) == 6
    assert observation.value(SignalName.REQUEST_RATE_120) == pytest.approx(2)
    assert observation.problems == ()
