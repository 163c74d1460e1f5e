"""Who deploys an object? That decides which changes last, and which commands the user needs."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from agentscaler.files.manifest_objects import Body, at, helm_release

LAST_APPLIED: Final = "kubectl.kubernetes.io/last-applied-configuration"
_GITOPS_MARKS: Final = {
    "argocd.argoproj.io/tracking-id": "Argo CD",
    "argocd.argoproj.io/instance": "Argo CD",
    "helm.toolkit.fluxcd.io/name": "Flux",
    "kustomize.toolkit.fluxcd.io/name": "Flux",
}
"""The labels and annotations that these tools put on their objects."""


@dataclass(frozen=True, slots=True)
class Owner:
    """The tools that manage an object. Several can apply, as for a Helm release of Flux. An empty text means none."""

    controller_kind: str
    controller_name: str
    gitops_tool: str
    release: str
    """The name of the Helm release."""
    release_namespaces: tuple[str, ...]
    """The namespace of that release, and then any other in which its Secrets can be."""
    applies_server_side: bool
    """Whether kubectl does."""

    @property
    def controller(self) -> str:
        """The kind and the name of the object that controls this one."""
        return f"{self.controller_kind} {self.controller_name}".strip()

    @property
    def is_plain_helm(self) -> bool:
        """Whether the user runs Helm, as opposed to a GitOps tool."""
        return bool(self.release) and not self.gitops_tool


def owner_of(body: Body) -> Owner:
    """Read the owner from the metadata of an object."""
    metadata = body["metadata"]
    marks = {**(metadata.get("labels") or {}), **(metadata.get("annotations") or {})}
    controller: Body = next((each for each in metadata.get("ownerReferences") or () if each.get("controller")), {})
    # By default, Flux stores a release beside its HelmRelease, which can be in another namespace.
    namespaces = (marks.get("meta.helm.sh/release-namespace"), marks.get("helm.toolkit.fluxcd.io/namespace"))
    managers = {(each.get("manager"), each.get("operation")) for each in metadata.get("managedFields") or ()}
    return Owner(
        controller_kind=controller.get("kind", ""),
        controller_name=controller.get("name", ""),
        gitops_tool=next((tool for mark, tool in _GITOPS_MARKS.items() if marks.get(mark)), ""),
        release=helm_release(body) or "",
        release_namespaces=tuple(filter(None, namespaces)),
        applies_server_side=("kubectl", "Apply") in managers,
    )


def port_applier(workload: Body) -> str:
    """Describe the tool whose next release would apply the ports of the workload's manifest again, or return ""."""
    if release := helm_release(workload):
        return f"Helm release {release}"
    if at(workload, "metadata", "annotations", LAST_APPLIED):
        return "`kubectl apply`"
    for entry in workload["metadata"].get("managedFields") or ():
        containers = at(entry, "fieldsV1", "f:spec", "f:template", "f:spec", "f:containers") or {}
        if entry.get("operation") == "Apply" and any("f:ports" in each for each in containers.values()):
            return f"The field manager {entry.get('manager')}"
    return ""
