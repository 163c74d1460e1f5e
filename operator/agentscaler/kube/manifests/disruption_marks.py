"""The pod annotations that keep node autoscalers from evicting a pod, and the record of which of them are ours. Pure.

The record is stored on the pod and written in the same request, so it survives a restart of the operator. It is not a
label, because many scrape configurations copy pod labels into series, and a changed label would start new series.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from agentscaler.kube.manifests.owned_objects import NAME_LABEL, Body, adopted_owner
from agentscaler.kube.watch.store import AgentDeploymentRecord

DO_NOT_DISRUPT: Final = {
    # Karpenter also accepts a duration since 1.12, but older versions would ignore it silently.
    "karpenter.sh/do-not-disrupt": "true",
    "cluster-autoscaler.kubernetes.io/safe-to-evict": "false",
}
RECORD: Final = "agentscaler.dev/protection"
PROTECTS_PODS: Final = "agentscaler.dev/protects-pods"
"""Label of the `trace` ConfigMap while pods may be marked."""

Annotations = dict[str, str | None]
"""A merge patch of annotations."""


@dataclass(frozen=True, slots=True)
class Marks:
    """The disruption annotations of one pod."""

    owner: str = ""
    """Name of the AgentDeployment in the record; empty if the pod has no record."""
    since: float = 0.0
    """When the protection began, in Unix seconds."""
    ours: frozenset[str] = frozenset()
    """Annotations that the operator set and that still have its value."""
    present: frozenset[str] = frozenset()
    """Annotations of `DO_NOT_DISRUPT` that the pod has, whoever set them."""
    is_active: bool = False
    """Whether the protection has begun and not expired."""


UNMARKED: Final = Marks()


def marks_of(annotations: Mapping[str, str]) -> Marks:
    """Parse the annotations of a pod. An invalid record counts as none, so that nothing foreign is removed."""
    present = frozenset(DO_NOT_DISRUPT.keys() & annotations.keys())
    try:
        record = json.loads(annotations[RECORD])
        ours = frozenset(key for key in present & set(record["set"]) if annotations[key] == DO_NOT_DISRUPT[key])
        return Marks(str(record["by"]), float(record["since"]), ours, present, bool(ours or record.get("active")))
    except (KeyError, TypeError, ValueError, OverflowError, RecursionError):
        return Marks(present=present) if present else UNMARKED


def protect(marks: Marks, owner: str, now: float, *, for_budget: bool = False) -> Annotations:
    """Return the patch that adds the annotations which the pod lacks. The user's own values are never replaced.

    A budget needs the record even if the pod lacks none.
    """
    added = {key: value for key, value in DO_NOT_DISRUPT.items() if key not in marks.present}
    return {**added, RECORD: _record(owner, now, sorted(added), is_active=for_budget)} if added or for_budget else {}


def expire(marks: Marks) -> Annotations:
    """Return the patch that ends the protection and keeps the record, so that it does not begin again at once."""
    return {**dict.fromkeys(marks.ours), RECORD: _record(marks.owner, marks.since, [], is_active=False)}


def release(marks: Marks) -> Annotations:
    """Return the patch that removes everything that the operator has set."""
    return dict.fromkeys((*marks.ours, RECORD))


def trace(record: AgentDeploymentRecord, workload_uid: str) -> Body:
    """Build the empty ConfigMap by which marked pods are found after their AgentDeployment has been deleted."""
    metadata = {
        "name": f"agentscaler-protection-{record.name}",
        "namespace": record.namespace,
        "labels": {NAME_LABEL: record.name, PROTECTS_PODS: "true"},
        "ownerReferences": [adopted_owner(record.target, workload_uid)],
    }
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}


def _record(owner: str, since: float, keys: list[str], *, is_active: bool) -> str:
    active = {"active": True} if is_active else {}
    return json.dumps({"by": owner, "since": int(since), "set": keys, **active}, separators=(",", ":"))
