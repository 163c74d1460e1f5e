"""Without a gate, services with threads or a blocking call get the pods that they need, and keep them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from e2e.support import full_pods
from e2e.support.together import long_side_by_side, with_agents

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster


@with_agents(full_pods.FLASK)
@long_side_by_side
def test_full_pods_are_relieved_and_no_scale_in_fails_a_run(cluster: KindCluster, namespace: str) -> None:
    full_pods.play(cluster, namespace, full_pods.SHORT)
