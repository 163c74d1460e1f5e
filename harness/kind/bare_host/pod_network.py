"""The pod network between several nodes of the locally built image, which has no network plugin for that."""

from __future__ import annotations

from itertools import permutations
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

    from harness.kind.engine import Engine

_CONFIGURATION = "/etc/cni/net.d/10-bridge.conflist"
_ADDRESS = "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}"


def connect(engine: Engine, nodes: Sequence[str]) -> None:
    """Give each node its own subnet, and routes to those of the others.

    The first node keeps the subnet of the image. On the others, only pods that start later get a valid address.
    """
    subnets = {node: f"10.244.{number}.0/24" for number, node in enumerate(nodes)}
    for node in nodes[1:]:
        # containerd watches this file.
        engine.docker("exec", node, "sed", "--in-place", f"s#{subnets[nodes[0]]}#{subnets[node]}#", _CONFIGURATION)
    for node, other in permutations(nodes, 2):
        address = engine.docker("inspect", "--format", _ADDRESS, other).stdout.strip()
        engine.docker("exec", node, "ip", "route", "replace", subnets[other], "via", address)
