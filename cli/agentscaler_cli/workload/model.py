"""A workload with the objects around it. Each of those is read when a command first needs it."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

from agentscaler.api.crd import KIND
from agentscaler.api.target import DEFAULT_KIND
from agentscaler.files.manifest_objects import WORKLOADS, Body, at, name_of, namespace_of, same_namespace, title
from agentscaler.kube.manifests.owned_objects import OUR_MANAGERS
from agentscaler_cli.workload import helm, single_copy, traffic
from agentscaler_cli.workload.owner import LAST_APPLIED, Owner, owner_of
from agentscaler_cli.workload.ports import served_port, services_of

HPA: Final = "HorizontalPodAutoscaler"
SCALED_OBJECT: Final = "ScaledObject"
HTTP_SCALED_OBJECT: Final = "HTTPScaledObject"
AUTOSCALER_ANNOTATION: Final = "agentscaler.dev/autoscaler"
"""On an AgentDeployment. It tells `inject` that an autoscaler sets the count, even if other manifests contain it."""
HANDOVER_MANAGER: Final = "agentscaler-handover"
"""Flux undoes the changes of field managers whose names begin with `kubectl`, and keeps those of this one."""
_KEDA_LABEL: Final = "scaledobject.keda.sh/name"

Lister = Callable[[str, str, str], Sequence[Body]]
"""Returns the objects of a kind in a namespace that match a label selector."""


def among(objects: Sequence[Body]) -> Lister:
    """Return a `Lister` for the objects of a file. It ignores the selector."""
    return lambda kind, namespace, _: [
        each
        for each in objects
        if each["kind"] == kind and same_namespace(each, {"metadata": {"namespace": namespace}})
    ]


@dataclass(frozen=True)
class Workload:
    """A Deployment, a StatefulSet or a Rollout."""

    body: Body
    lister: Lister
    stated_container: str | None = None
    stated_port: int | None = None

    @property
    def argument(self) -> str:
        """KIND/NAME, as commands take it."""
        return f"{self.body['kind'].lower()}/{name_of(self.body)}"

    @property
    def replicas(self) -> int:
        """The desired count."""
        replicas = at(self.body, "spec", "replicas")
        return replicas if isinstance(replicas, int) else 1

    @cached_property
    def owner(self) -> Owner:
        """Who deploys it."""
        return owner_of(self.body)

    def beside(self, *kinds: str) -> list[Body]:
        """Return the objects of some kinds in its namespace."""
        return [each for kind in kinds for each in self.lister(kind, namespace_of(self.body), "")]

    @cached_property
    def agent_deployment(self) -> Body | None:
        """The object that adopts it. Of several, the operator follows the oldest."""
        adopting = (each for each in self.beside(KIND) if targets(each, self.body))
        return min(adopting, key=lambda each: at(each, "metadata", "creationTimestamp") or "", default=None)

    @cached_property
    def autoscalers(self) -> list[Body]:
        """Its ScaledObjects and HPAs, without the HPA that KEDA generates from one of those."""
        found = [each for each in self.beside(SCALED_OBJECT, HPA) if targets(each, self.body)]
        scaled_objects = {name_of(each) for each in found if each["kind"] == SCALED_OBJECT}
        return [each for each in found if keda_owner(each) not in scaled_objects]

    @cached_property
    def services(self) -> list[Body]:
        """The Services that select its pods."""
        return services_of(self.body, self.beside("Service"))

    @cached_property
    def entrances(self) -> list[traffic.Entrance]:
        """The ports on which its work may arrive. A stated port needs no Service."""
        if self.stated_port is not None:
            return traffic.stated_entrance(self.body, self.stated_port)
        found = traffic.entrances(self.body, [*self.services, *self.beside(*traffic.ROUTE_KINDS)])
        return [each for each in found if self.stated_container in {None, each.container}]

    @cached_property
    def agent(self) -> Body:
        """The agent's container: the stated one, or else the one that receives the work. Empty without a template."""
        receiving = {each.container for each in self.entrances}
        return traffic.agent_of(self.body, self.stated_container or (receiving.pop() if len(receiving) == 1 else None))

    @cached_property
    def port(self) -> int | None:
        """The port on which the agent receives requests."""
        own = (each.port for each in self.entrances if each.container == self.agent["name"])
        return next(own, served_port(self.body, self.agent, self.services))

    @cached_property
    def worker_sign(self) -> str:
        """Why the agent looks like a queue worker, or ""."""
        if not self.agent or self.stated_port is not None:
            return ""
        return traffic.worker_sign(self.body, self.agent, self.port, self.services)

    @cached_property
    def shared_claim(self) -> single_copy.SharedClaim | None:
        """A volume that all pods mount, although only one node can."""
        claims = self.beside(single_copy.CLAIM) if single_copy.claim_names(self.body) else ()
        return single_copy.shared_claim(self.body, claims)

    @cached_property
    def siblings(self) -> list[Workload]:
        """The other workloads of its Helm release, in its namespace."""
        bodies = self.beside(*WORKLOADS) if self.owner.release else ()
        others = (Workload(each, self.lister) for each in bodies if title(each) != title(self.body))
        return [each for each in others if each.owner.release == self.owner.release]

    def helm_secrets(self, selector: str = "") -> Sequence[Body]:
        """Return the Secrets with the revisions of its Helm release. A selector begins with a comma."""
        labels = f"owner=helm,name={self.owner.release}{selector}"
        found = (self.lister("Secret", namespace, labels) for namespace in self.owner.release_namespaces)
        return next(filter(None, found), ())

    @cached_property
    def revision(self) -> Body:
        """The deployed revision of its Helm release. It is empty if there is none, or if it cannot be read."""
        with suppress(ValueError, PermissionError):
            return next(map(helm.unpacked, self.helm_secrets(",status=deployed")), {})
        return {}

    @cached_property
    def manifest_sets_replicas(self) -> bool:
        """Whether the next release would reset the replica count."""
        was_handed_over = helm.handover_comment(self.body) in self.revision.get("manifest", "")
        return was_handed_over or self.manifest_value(self.body, "spec", "replicas") is not None

    def manifest_value(self, live: Body, *path: str) -> Any:
        """Return the value that the manifest of the workload or of its autoscaler gives a field, or None.

        `managedFields` alone cannot tell. A client that creates an object owns the defaults too, and an autoscaler
        takes `replicas` away from a client whose manifest has it. So the manifest that Helm or kubectl has stored
        decides, and `managedFields` only stands in for one that is not available.
        """
        with suppress(ValueError):  # These tools cannot use an unreadable manifest either.
            if self.revision and (rendered := helm.rendered(self.revision, live)):
                return at(rendered, *path)
            applied = json.loads(at(live, "metadata", "annotations", LAST_APPLIED) or "{}")
            if (value := at(applied, *path)) is not None:
                return value
        for entry in at(live, "metadata", "managedFields") or ():
            is_applier = entry.get("operation") == "Apply" and entry.get("manager") not in _OWN_MANAGERS
            # Helm 3 owns the default of `selectPolicy` in most HPAs, but that of `replicas` only until the first scale.
            may_be_chart = str(entry.get("manager")).startswith("helm") and path[-1] == "replicas"
            owns_field = at(entry, "fieldsV1", *(f"f:{each}" for each in path)) is not None
            if owns_field and (is_applier or may_be_chart) and not entry.get("subresource"):
                return at(live, *path)
        return None


_OWN_MANAGERS: Final = OUR_MANAGERS | {HANDOVER_MANAGER}


def targets(body: Body, workload: Body) -> bool:
    """Return whether the `scaleTargetRef` of an autoscaler or an AgentDeployment names a workload."""
    reference = at(body, "spec", "scaleTargetRef")
    return (at(reference, "kind") or DEFAULT_KIND, at(reference, "name")) == (workload["kind"], name_of(workload))


def keda_owner(body: Body) -> str | None:
    """Return the name of the ScaledObject from which KEDA generated an HPA."""
    if body["kind"] != HPA:
        return None
    owners = at(body, "metadata", "ownerReferences")
    names = (
        at(each, "name") for each in (owners if isinstance(owners, list) else ()) if at(each, "kind") == SCALED_OBJECT
    )
    name = next(names, None) or at(body, "metadata", "labels", _KEDA_LABEL)
    return str(name) if name else None
