"""The scenario of shapes with all eight services, with the Prometheus and the default settings of `make kind-up`."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from e2e.support import shapes
from harness.kind import playground, prometheus_operator, workload
from harness.kind.lifecycle import kind_cluster

if TYPE_CHECKING:
    from collections.abc import Iterator

    from harness.kind.cluster import KindCluster
    from harness.load_clients import Shape

POD_MONITOR = {
    "apiVersion": "monitoring.coreos.com/v1",
    "kind": "PodMonitor",
    "metadata": {"name": "agents", "labels": prometheus_operator.SELECTED_LABELS},
    "spec": {
        "selector": {"matchLabels": {}},
        "podMetricsEndpoints": [{"port": "http", "path": "/metrics", "interval": "15s"}],
    },
}
"""The PodMonitor of the first tutorial, for all agents of the namespace."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[KindCluster]:
    with kind_cluster(prometheus=False) as running:
        playground.install(running)
        yield running


@pytest.mark.parametrize("pair", [("websocket", "get-stream"), ("job", "post-stream")], ids=" and ".join)
def test_every_shape_meets_its_objective_after_its_load_has_doubled(
    cluster: KindCluster, namespace: str, pair: tuple[Shape, Shape]
) -> None:
    cluster.apply(workload.in_namespace(namespace, POD_MONITOR))
    shapes.play(cluster, namespace, shapes.default_pace(*pair))
