"""Images that are built locally under the names that they have in a registry."""

from __future__ import annotations

from typing import TYPE_CHECKING

from harness.kind.bare_host import base_images, node_image, pod_network
from harness.kind.engine import Engine, Registry

if TYPE_CHECKING:
    from pathlib import Path


class LocalImages(Registry):
    """A substitute for a registry."""

    kind_config = node_image.FILES / "cluster.yaml"
    can_pull = False

    def __init__(self, engine: Engine) -> None:
        """Build the Debian image first, because the node and agent images need it and are built concurrently."""
        self._engine = engine
        base_images.make_debian(engine)

    def node_image(self) -> str:
        """Build the node image and return its name."""
        return node_image.make_node(self._engine)

    def supply(self, *dockerfiles: Path) -> None:
        """Build the base images of these Dockerfiles."""
        for dockerfile in dockerfiles:
            base_images.make_for(self._engine, dockerfile.read_text())

    def connect(self, *nodes: str) -> None:
        """Give each node its own pod subnet, and routes to the others."""
        pod_network.connect(self._engine, nodes)
