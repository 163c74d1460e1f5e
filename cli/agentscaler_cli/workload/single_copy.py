"""Finds what makes a workload run one copy at a time: a volume for one node, or a rollout without a second pod."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from agentscaler.files.manifest_objects import Body, at, name_of, same_namespace, title

CLAIM: Final = "PersistentVolumeClaim"


class SharedClaim(NamedTuple):
    """A claim that all pods mount, although only one node can."""

    problem: str
    is_for_one_pod: bool


def claim_names(workload: Body) -> set[str]:
    """Return the claims that all pods mount. Those of a StatefulSet's `volumeClaimTemplates` are not among them."""
    volumes = at(workload, "spec", "template", "spec", "volumes") or ()
    return {name for each in volumes if (name := at(each, "persistentVolumeClaim", "claimName"))}


def shared_claim(workload: Body, objects: Iterable[Body]) -> SharedClaim | None:
    """Return the most restrictive such claim among the objects."""
    mounted = claim_names(workload)
    found: list[SharedClaim] = []
    for claim in objects:
        if claim["kind"] == CLAIM and name_of(claim) in mounted and same_namespace(claim, workload):
            modes = at(claim, "spec", "accessModes") or ()
            if modes and all(each.startswith("ReadWriteOnce") for each in modes):
                problem = (
                    f"All pods of {title(workload)} mount {title(claim)}, which is {modes[0]}. A second replica may "
                    "not start, or may share files that are meant for one."
                )
                found.append(SharedClaim(problem, "ReadWriteOncePod" in modes))
    return max(found, key=lambda each: each.is_for_one_pod, default=None)


def rollout_outage(workload: Body) -> str:
    """Return why a rollout leaves the service without a pod until a new one has started, or ""."""
    if workload["kind"] == "StatefulSet":
        return "has one pod" if at(workload, "spec", "replicas") in {None, 0, 1} else ""
    return "has the strategy Recreate" if at(workload, "spec", "strategy", "type") == "Recreate" else ""
