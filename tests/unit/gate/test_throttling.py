"""The throttled time that the gate reads from its cgroup."""

from pathlib import Path

import pytest
from prometheus_client import CollectorRegistry

from agentscaler_gate.throttling import Throttling

METRIC = "agent_gate_throttled_seconds_total"
V1 = "nr_periods 40\nnr_throttled 30\nthrottled_time 1500000000\n"
V2 = "usage_usec 9\ncore_sched.force_idle_usec 0\nnr_periods 40\nnr_throttled 30\nthrottled_usec 1500000\n"
NO_LIMIT = "usage_usec 9\nnr_periods 0\nnr_throttled 0\nthrottled_usec 0\n"


def registry_of(root: Path, files: dict[str, str]) -> CollectorRegistry:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    registry = CollectorRegistry(auto_describe=True)
    registry.register(Throttling(root, root / "membership"))
    return registry


@pytest.mark.parametrize(
    "files",
    [
        {"membership": "0::/\n", "cpu.stat": V2},
        {"membership": "0::/pod/gate\n", "cpu.stat": NO_LIMIT, "pod/gate/cpu.stat": V2},
        {"membership": "3:cpuset:/pod/gate\n2:cpu,cpuacct:/pod/gate\n0::/\n", "cpu/cpu.stat": V1},
    ],
    ids=["v2", "v2 in the host's namespace", "v1"],
)
def test_throttled_time_is_exported_in_seconds(tmp_path: Path, files: dict[str, str]) -> None:
    assert registry_of(tmp_path, files).get_sample_value(METRIC) == 1.5


@pytest.mark.parametrize(
    "files",
    [{}, {"membership": "0::/\n"}, *({"membership": "0::/\n", "cpu.stat": text} for text in (NO_LIMIT, "\nmax\n"))],
    ids=["no cgroups", "no statistics", "no limit", "another format"],
)
def test_there_is_no_series_without_a_readable_limit(tmp_path: Path, files: dict[str, str]) -> None:
    assert list(registry_of(tmp_path, files).collect()) == []


def test_a_limit_that_a_resize_adds_is_seen(tmp_path: Path) -> None:
    registry = registry_of(tmp_path, {"membership": "0::/\n", "cpu.stat": NO_LIMIT})
    (tmp_path / "cpu.stat").write_text(V2)
    assert registry.get_sample_value(METRIC) == 1.5
