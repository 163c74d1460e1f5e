"""The scenario of full pods with longer runs, default settings and scrapes every 15 seconds."""

from __future__ import annotations

from typing import TYPE_CHECKING

from e2e.support import full_pods
from harness.kind import agents, operator

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster


def test_full_pods_are_relieved_within_15_minutes(cluster: KindCluster, namespace: str) -> None:
    cluster.load_images(agents.build(cluster.engine, cluster.registry, full_pods.FLASK))
    with cluster.scrape_interval(15):
        operator.install(cluster, fast=False)
        full_pods.play(cluster, namespace, full_pods.DEFAULT)
