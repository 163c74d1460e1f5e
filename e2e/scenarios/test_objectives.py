"""Latency, error rate and memory drive the replicas of services that have only their own metrics."""

from __future__ import annotations

from typing import TYPE_CHECKING

from e2e.support import objectives
from e2e.support.together import long_side_by_side

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster


@long_side_by_side
def test_missed_objectives_add_only_pods_that_help(cluster: KindCluster, namespace: str) -> None:
    objectives.play(cluster, namespace, objectives.SHORT)
