"""Memory and CPU signals cover only the agent's container, not sidecars or other pods."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
import pytest_asyncio

from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.signals.query.containers import MAX_NAMES
from harness.prometheus import backfilled
from tests.support.signals.pitfalls import pod
from tests.support.signals.stage import NOW, StagedSeries, collector, request

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

GIBIBYTE = 2.0**30
SANDBOXES = ("zeros", "absent", "unlabeled")


def stage_containers(stage: StagedSeries, name: str, renamed: str = "", **sizes: float) -> None:
    """Add the kubelet's series of one pod: memory for each container, and one core per GiB."""
    for container, size in sizes.items():
        labels = {"namespace": "agents", "pod": name, "job": "kubelet", "instance": "node"}
        labels["container"] = container
        if renamed:  # the labels of the scraped pod take precedence
            labels |= {"exported_pod": name, "exported_container": container, "pod": renamed, "container": renamed}
        stage.gauge("container_memory_working_set_bytes", size * GIBIBYTE, labels)
        stage.counter("container_cpu_usage_seconds_total", size, labels)


def stage_cgroup(stage: StagedSeries, name: str, size: float, **more: str) -> None:
    """Add series without a container name, which by default are those of the whole pod."""
    labels = {"namespace": "agents", "pod": name, "job": "kubelet", "instance": "node", **more}
    stage.gauge("container_memory_working_set_bytes", size * GIBIBYTE, labels)
    stage.counter("container_cpu_usage_seconds_total", size, labels)


def stage_sandboxes(stage: StagedSeries) -> None:
    for workload in SANDBOXES:
        stage.agent(pod(workload))
        stage_cgroup(stage, pod(workload), 0.75)
    stage_containers(stage, pod("zeros"), agent=0, gate=0, POD=0.7)
    stage_cgroup(stage, pod("absent"), 0.7, image="pause")
    stage_cgroup(stage, pod("unlabeled"), 0.7, id="agent")
    stage_containers(stage, pod("unmeasured"), agent=0)
    stage_cgroup(stage, pod("unmeasured"), 0.1, image="pause")


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    stage = StagedSeries()
    for number, size in enumerate((0.2, 0.4)):
        stage.agent(pod("beside", number))
        stage_containers(stage, pod("beside", number), agent=size, vectors=2.0, POD=0.001)
        stage_cgroup(stage, pod("beside", number), size + 2.0)
    stage_cgroup(stage, pod("beside", 2), 0.001)  # it is still pulling its image
    stage_sandboxes(stage)
    stage.agent(pod("mixed", 0))
    stage_containers(stage, pod("mixed", 0), agent=0.25, vectors=2.0)
    stage.agent(pod("mixed", 1))  # its node has no container metrics
    stage.agent(pod("killed"))
    stage_containers(stage, pod("killed"), vectors=2.0)
    stage_cgroup(stage, pod("killed"), 2.0)
    stage_containers(stage, pod("renamed"), renamed="cadvisor", agent=0.25, vectors=2.0)
    # Other pods in the namespace: of a Job, a DaemonSet, a CronJob and a StatefulSet, and one named manually.
    stage.agent(pod("team"), in_flight=1)
    stage_containers(stage, pod("team"), agent=0.25)
    for name in ("team-reindex-x7k2p", "team-cdc-x7k2p", "team-29567890-x7k2p", "team-0", "team-7f9c6d8b5-debug"):
        stage.agent(name, in_flight=100)
        stage_containers(stage, name, agent=6.0)
    with backfilled(stage.text) as prometheus:
        yield prometheus.url


WORKLOADS = ("beside", "mixed", "killed", "team", "unmeasured", *SANDBOXES)


@pytest_asyncio.fixture
async def seen(url: str) -> dict[str, Observation]:
    signals = collector(url)
    observations = await signals.collect([request(workload) for workload in WORKLOADS], NOW)
    await signals.close()
    return {uid.removeprefix("agents/"): observation for uid, observation in observations.items()}


def usage(observation: Observation) -> list[float | None]:
    """Return the maximum and the mean memory in GiB, and the CPU cores."""
    highest, mean = observation.value(SignalName.MEMORY_MAX_BYTES), observation.value(SignalName.MEMORY_MEAN_BYTES)
    return [highest and highest / GIBIBYTE, mean and mean / GIBIBYTE, observation.value(SignalName.CPU_CORES)]


def test_larger_sidecar_is_not_counted(seen: dict[str, Observation]) -> None:
    assert usage(seen["beside"]) == pytest.approx([0.4, 0.3, 0.6])
    assert seen["beside"].problems == ()


def test_pod_without_container_metrics_uses_process_metrics(seen: dict[str, Observation]) -> None:
    process = 5e8 / GIBIBYTE
    assert usage(seen["mixed"]) == pytest.approx([process, (process + 0.25) / 2, 0.25 + 0.25])


def test_missing_agent_container_falls_back_to_the_process(
    seen: dict[str, Observation],
) -> None:
    assert usage(seen["killed"]) == pytest.approx([5e8 / GIBIBYTE, 5e8 / GIBIBYTE, 0.25])


def test_sandboxed_pod_is_measured_as_a_whole(seen: dict[str, Observation]) -> None:
    for workload in SANDBOXES:
        assert usage(seen[workload]) == pytest.approx([0.75] * 3), workload


def test_container_that_reports_zero_is_unknown(seen: dict[str, Observation]) -> None:
    assert usage(seen["unmeasured"]) == [None] * 3
    assert seen["unmeasured"].signal(SignalName.MEMORY_MAX_BYTES).health is Health.EMPTY


async def test_containers_are_distinguished_without_a_name_matcher(url: str) -> None:
    signals = collector(url)
    others = [request(f"other-{number}", container=f"agent-{number}") for number in range(MAX_NAMES)]
    found = await signals.collect([request("beside"), request("killed"), *others], NOW)
    await signals.close()
    assert usage(found["agents/beside"]) == pytest.approx([0.4, 0.3, 0.6])
    assert usage(found["agents/killed"]) == [None, None, None]


async def test_renamed_scrape_labels_are_supported(url: str) -> None:
    signals = collector(url, pod_label="exported_pod")
    found = (await signals.collect([request("renamed")], NOW))["agents/renamed"]
    await signals.close()
    assert usage(found) == pytest.approx([0.25, 0.25, 0.25])


def test_pods_that_only_share_the_name_prefix_are_ignored(seen: dict[str, Observation]) -> None:
    assert usage(seen["team"]) == pytest.approx([0.25, 0.25, 0.25])
    assert seen["team"].value(SignalName.IN_FLIGHT) == 1
    assert seen["team"].value(SignalName.TARGETS) == 1


async def test_history_uses_the_agent_container(url: str) -> None:
    signals = collector(url)
    past = await signals.history([request("beside"), request("mixed"), request("zeros")], NOW)
    await signals.close()
    for workload, worst in (("beside", 0.4), ("mixed", 5e8 / GIBIBYTE), ("zeros", 0.75)):
        found = {each.value(SignalName.MEMORY_MAX_BYTES) for each in past[f"agents/{workload}"]}
        assert list(found) == pytest.approx([worst * GIBIBYTE]), workload


async def test_unknown_container_has_no_memory_signal(url: str) -> None:
    signals = collector(url)
    found = (await signals.collect([request("beside", container="")], NOW))["agents/beside"]
    await signals.close()
    assert usage(found) == [None, None, None]
    assert found.value(SignalName.IN_FLIGHT) == 12
