"""Reads workloads and the objects around them from the cluster. Each list is requested once."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from agentscaler.api.crd import API_VERSION, KIND
from agentscaler.files.manifest_objects import WORKLOADS, Body, at
from agentscaler.kube.client.errors import Forbidden, NotFound
from agentscaler.kube.workloads.discovery import UnscalableKindError, resource_of
from agentscaler.kube.workloads.reference import WorkloadRef
from agentscaler_cli.access.cluster import Cluster, cli_error
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.workload.model import HPA, SCALED_OBJECT, Workload
from agentscaler_cli.workload.single_copy import CLAIM
from agentscaler_cli.workload.traffic import ROUTE_KINDS

_RESOURCES: Final = {
    KIND: (API_VERSION, "agentdeployments"),
    "Deployment": ("apps/v1", "deployments"),
    "StatefulSet": ("apps/v1", "statefulsets"),
    "Rollout": ("argoproj.io/v1alpha1", "rollouts"),
    HPA: ("autoscaling/v2", "horizontalpodautoscalers"),
    SCALED_OBJECT: ("keda.sh/v1alpha1", "scaledobjects"),
    "Ingress": ("networking.k8s.io/v1", "ingresses"),
    "HTTPRoute": ("gateway.networking.k8s.io/v1", "httproutes"),
    "Service": ("v1", "services"),
    "Secret": ("v1", "secrets"),
    CLAIM: ("v1", "persistentvolumeclaims"),
}
_OPTIONAL: Final = frozenset({KIND, "Rollout", CLAIM, *ROUTE_KINDS})
"""The commands work without the permission to list these."""


class Reader:
    """The objects of a cluster, as they were when a command first asked for them.

    Every method raises `KubeError` if a request fails.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._lists: dict[tuple[str, str, str], list[Body]] = {}

    def listed(self, kind: str, namespace: str, selector: str = "") -> Sequence[Body]:
        """Return the objects of a kind in a namespace, or in all if it is empty. A kind that is not installed has none.

        Raises:
            PermissionError: The user may not list Secrets.
        """
        key = (kind, namespace, selector)
        if key not in self._lists:
            try:
                items = self.cluster.raw(path_of(kind, namespace), {"labelSelector": selector})["items"]
            except NotFound:
                items = []
            except Forbidden as error:
                if kind == "Secret":
                    raise PermissionError(str(cli_error(error))) from error
                if kind not in _OPTIONAL:
                    raise
                items = []
            self._lists[key] = [{"apiVersion": _RESOURCES[kind][0], "kind": kind, **each} for each in items]
        return self._lists[key]

    def of(self, body: Body, spec: Body | None = None) -> Workload:
        """Return a workload, with the container and the port that the spec of its AgentDeployment states."""
        return Workload(body, self.listed, at(spec, "container"), at(spec, "gate", "port"))

    def read(self, namespace: str, ref: WorkloadRef) -> Body | None:
        """Return a workload of any kind that can be scaled, or None if it does not exist."""
        try:
            if ref.kind in WORKLOADS and ref.api_version == _RESOURCES[ref.kind][0]:
                return self.cluster.raw(path_of(ref.kind, namespace, ref.name))
            return self.cluster.raw(resource_of(ref, self.cluster.raw(ref.discovery_path)).path(namespace, ref.name))
        except (NotFound, UnscalableKindError):
            return None

    def find(self, namespace: str, kind: str | None, name: str) -> Body:
        """Return the workload with a name. Without a kind, a Deployment comes first.

        Raises:
            CliError: There is none.
        """
        kinds = [each for each in WORKLOADS if kind in {None, each}]
        if not kinds:
            raise CliError(f"{kind} {name} is no workload: use one of {', '.join(WORKLOADS)}", exit_code=2)
        for each in kinds:
            if found := self.read(namespace, WorkloadRef(_RESOURCES[each][0], each, name)):
                return found
        raise CliError(f"no {' or '.join(kinds)} named {name} in namespace {namespace}: check the name and --namespace")


def path_of(kind: str, namespace: str, name: str = "") -> str:
    """Return the API path of an object, or of a list."""
    version, plural = _RESOURCES[kind]
    prefix = f"/apis/{version}" if "/" in version else f"/api/{version}"
    return "/".join(filter(None, (prefix, namespace and f"namespaces/{namespace}", plural, name)))
