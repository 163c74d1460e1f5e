"""The timeline from which kind scenarios draw their assertions."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from harness.kind.timeline import Agent, Size, Timeline, Written

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster


def timeline() -> Timeline:
    return Timeline(cast("KindCluster", None), "agents", "researcher")


def written(at: float, workers: int, generation: int = 1) -> Written:
    return Written(at, {"generation": generation, "workers": {"maxConcurrent": workers}}, {})


def test_sizes_start_with_the_current_one_and_list_each_change_once() -> None:
    seen = timeline()
    seen.sizes = [Size(float(at), replicas, replicas, 1) for at, replicas in enumerate((2, 2, 4, 4, 3, 4))]
    assert seen.replicas_between(0, 10) == [2, 4, 3, 4]
    assert seen.replicas_between(3, 5) == [4, 3]
    assert seen.replicas_between(5, 5) == [3]
    assert seen.replicas == 4


def test_a_fall_and_rise_of_workers_is_seen() -> None:
    seen = timeline()
    seen.written = [written(1, 8), written(2, 4), written(3, 8)]
    assert seen.workers_between(1.5, 4) == [8, 4, 8]


def test_delivery_counts_pods_that_never_report_and_ignores_later_pods() -> None:
    seen = timeline()
    write = written(10.0, 8, generation=2)
    seen.agents = [
        Agent(9.5, "quick", 4, 1, 0, 0),
        Agent(9.6, "deaf", 4, 1, 0, 0),
        Agent(10.5, "quick", 8, 2, 0, 0),
        Agent(11.0, "deaf", 4, 1, 0, 0),
        Agent(11.5, "late", 8, 2, 0, 0),
    ]
    assert seen.seconds_until_applied(write) == {"quick": 0.5, "deaf": float("inf")}
