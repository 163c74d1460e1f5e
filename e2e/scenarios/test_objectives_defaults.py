"""The scenario of the objectives with runs of about ten seconds, default settings and scrapes every 15 seconds."""

from __future__ import annotations

from typing import TYPE_CHECKING

from e2e.support import objectives
from harness.kind import operator

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster


def test_objectives_are_met_within_15_minutes(cluster: KindCluster, namespace: str) -> None:
    with cluster.scrape_interval(15):
        operator.install(cluster, fast=False)
        objectives.play(cluster, namespace, objectives.DEFAULT)
