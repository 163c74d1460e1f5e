"""Streams, WebSockets and jobs keep their pods, and get more when their load doubles."""

from __future__ import annotations

from typing import TYPE_CHECKING

from e2e.scenarios import shapes
from e2e.scenarios.together import first_side_by_side

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster


@first_side_by_side
def test_streams_sockets_and_jobs_are_scaled_or_reported_as_not_visible(cluster: KindCluster, namespace: str) -> None:
    shapes.play(cluster, namespace, shapes.SHORT)
