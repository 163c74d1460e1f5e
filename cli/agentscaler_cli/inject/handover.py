"""Makes Helm and kubectl forget that they set a workload's `replicas`.

These tools delete a field that disappears from the manifest, and the API server then resets the count to 1. They know
their earlier fields from three places: Helm's stored revisions, kubectl's annotation, and `managedFields`.
"""

from __future__ import annotations

import json
from copy import deepcopy

from agentscaler.files.manifest_objects import Body, at, name_of, same_namespace
from agentscaler.kube.manifests.owned_objects import OUR_MANAGERS
from agentscaler_cli.inject.stream import Stream
from agentscaler_cli.workload import helm
from agentscaler_cli.workload.owner import LAST_APPLIED


def revision_without_replicas(secret: Body, workload: Body) -> str | None:
    """Return `data.release` for the Secret of a Helm revision, without the workload's `replicas`. None if it has none.

    Raises:
        ValueError: The revision is not in Helm's format.
    """
    revision = helm.unpacked(secret)
    stream = Stream(revision["manifest"], (workload["kind"],))
    for each in stream.objects():
        if name_of(each) == name_of(workload) and same_namespace(each, workload):
            each["spec"].pop("replicas", None)
    if not any(stream.changes()):
        return None
    return helm.packed(
        {**revision, "manifest": stream.text().removesuffix("\n") + f"\n{helm.handover_comment(workload)}"}
    )


def metadata_without_replicas(workload: Body) -> Body:
    """Return the changes to `metadata` after which no deployment tool owns `replicas`. It is empty if none does."""
    metadata = workload["metadata"]
    changes: Body = {}
    managers = deepcopy(metadata.get("managedFields") or [])
    for each in managers:
        if each.get("manager") not in OUR_MANAGERS and not each.get("subresource"):
            (at(each, "fieldsV1", "f:spec") or {}).pop("f:replicas", None)
    if managers != (metadata.get("managedFields") or []):
        changes["managedFields"] = managers
    applied = json.loads(at(metadata, "annotations", LAST_APPLIED) or "{}")
    if (at(applied, "spec") or {}).pop("replicas", None) is not None:
        changes["annotations"] = {LAST_APPLIED: json.dumps(applied, separators=(",", ":")) + "\n"}
    return changes
