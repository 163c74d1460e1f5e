"""Does a manifest set the workload's `replicas`? Each release would then reset the operator's count.

`managedFields` alone cannot tell. A client that creates a workload owns the default of `replicas` even if its manifest
has none, and an autoscaler takes the field away from a client whose manifest has it. So the manifest that Helm or
kubectl has stored decides, and `managedFields` only stands in for one that is not available.
"""

from __future__ import annotations

import json
from contextlib import suppress

from agentscaler.files.manifest_objects import Body, at, helm_release
from agentscaler.kube.manifests.owned_objects import OUR_MANAGERS
from agentscaler_cli.inject.handover import revision_without_replicas
from agentscaler_cli.workload.owner import LAST_APPLIED


def replicas_source(workload: Body, helm_revision: str | None) -> str | None:
    """Describe the manifest that sets `replicas`, or return None if none is known to.

    Args:
        workload: The live workload.
        helm_revision: `data.release` of the Secret of the deployed Helm revision, or None if it cannot be read.
    """
    release = helm_release(workload)
    if release and _does_chart_set_replicas(workload, helm_revision):
        return f"The chart of Helm release {release}"
    if _does_last_applied_set_replicas(workload):
        return "The last applied manifest"
    applier = next((each["manager"] for each in _owners(workload) if each.get("operation") == "Apply"), None)
    return applier and f"The manifest that {applier} applies"


def _does_chart_set_replicas(workload: Body, helm_revision: str | None) -> bool:
    if helm_revision is not None:
        with suppress(ValueError):
            return revision_without_replicas({"data": {"release": helm_revision}}, workload) is not None
    return any(each["manager"].startswith("helm") for each in _owners(workload))


def _does_last_applied_set_replicas(workload: Body) -> bool:
    try:
        applied = json.loads(at(workload, "metadata", "annotations", LAST_APPLIED) or "{}")
    except ValueError:  # kubectl cannot use such an annotation either.
        return False
    return at(applied, "spec", "replicas") is not None


def _owners(workload: Body) -> list[Body]:
    """Return the entries of `managedFields` that own `replicas`, without those of autoscalers and of the operator."""
    return [
        each
        for each in at(workload, "metadata", "managedFields") or ()
        if each.get("manager") not in {None, *OUR_MANAGERS}
        and not each.get("subresource")
        and "f:replicas" in (at(each, "fieldsV1", "f:spec") or {})
    ]
