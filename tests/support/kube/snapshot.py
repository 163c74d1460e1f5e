"""The objects of a cluster at one revision."""

from __future__ import annotations

from typing import Any

from agentscaler.kube.client.paths import LEASES, Resource
from harness.administrator import checked
from harness.cluster import ControlPlane

Json = dict[str, Any]


class Snapshot:
    """Lists each collection once, when it is first needed.

    Args:
        cluster: The control plane.
        revision: The resourceVersion of a consistent LIST. The default is the current one, which every write changes.
    """

    def __init__(self, cluster: ControlPlane, revision: str = "") -> None:
        self.cluster = cluster
        self.revision = revision or cluster.get(LEASES.path("default"))["metadata"]["resourceVersion"]
        self._listed: dict[str, list[Json]] = {}

    def moved_to(self, revision: str = "") -> Snapshot:
        """Return the snapshot at a later revision. It is this one if nothing has been written in between."""
        later = Snapshot(self.cluster, revision)
        return self if later.revision == self.revision else later

    def items(self, resource: Resource, namespace: str) -> list[Json]:
        """Return the objects of a namespace, or of all if it is empty. Raise requests.HTTPError on an error status."""
        path = resource.path(namespace)
        if path not in self._listed:
            params = {"resourceVersion": self.revision, "resourceVersionMatch": "Exact"}
            self._listed[path] = checked(self.cluster.request("GET", path, params=params))["items"]
        return self._listed[path]
