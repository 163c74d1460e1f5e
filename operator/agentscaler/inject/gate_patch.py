"""Builds the patch with which the user adds the gate to an adopted Deployment. Pure."""

from __future__ import annotations

from copy import deepcopy
from typing import Any, Final

from agentscaler.kube.manifests.gate_limits import lacks_egress, with_limit_args
from agentscaler.kube.manifests.gate_peers import sidecar_of, with_peer_args
from agentscaler.kube.manifests.gate_sidecar import GateError, update_gate
from agentscaler.kube.manifests.owned_objects import Body, equip, settings_name
from agentscaler.kube.read.workload_parser import deployment_of
from agentscaler.kube.watch.store import AgentDeploymentRecord

_BY_NAME: Final = frozenset({"containers", "initContainers", "volumes"})
"""Lists that a strategic merge patch merges by name, and whose order does not matter here."""


def gate_patch(record: AgentDeploymentRecord, deployment: Body, image: str) -> Body:
    """Return a strategic merge patch for `kubectl patch`.

    Args:
        record: The AgentDeployment that adopts the Deployment and specifies a gate.
        deployment: The live Deployment.
        image: The gate image to use unless the spec names one.

    Raises:
        GateError: The Deployment cannot have a gate, or already has one that is up to date.
    """
    before = deployment["spec"]["template"]["spec"]
    after = deepcopy(before)
    if sidecar_of(before):
        _update(after, record, image)
        if after == before:
            raise GateError(
                f"Deployment {record.target_name} already has a gate, and there is nothing to update. To change its "
                "ports, runs, providers or cache, first remove the gate by applying your own manifest again or by "
                "running `kubectl rollout undo`."
            )
        return {"spec": {"template": {"spec": _changes(before, after)}}}
    wanted = record.spec_raw.get("container") or deployment_of(deployment).template.agent(settings_name(record))
    agent = next((each for each in after["containers"] if each["name"] == wanted), None)
    if agent is None:
        raise GateError(f"Deployment {record.target_name} has no container {wanted}. Correct spec.container.")
    equip(after, agent, record, image)
    return {"spec": {"template": {"spec": _changes(before, after)}}}


def _update(pod: Body, record: AgentDeploymentRecord, image: str) -> None:
    sidecar = sidecar_of(pod)
    args = with_peer_args(sidecar.get("args") or (), record)
    if record.spec is not None and record.spec.gate is not None:
        if lacks_egress(args, record.spec.gate):
            raise GateError(
                f"spec.gate limits provider calls, but the gate in Deployment {record.target_name} has no egress "
                "proxy. Apply your own manifest to remove the gate, and then add the gate again."
            )
        args = with_limit_args(args, record.spec.gate)
    if set(args) != set(sidecar.get("args") or ()):
        # An older gate exits on these arguments, so the image is updated with them.
        _check_image_is_current(record)
        sidecar |= {"image": image, "args": args}
    if record.spec is not None and record.spec.gate is not None:
        update_gate(pod, record.spec.gate)


def _check_image_is_current(record: AgentDeploymentRecord) -> None:
    """Reject a status from before the last change of the spec, which still names the running gate's image."""
    pinned = (record.spec_raw.get("gate") or {}).get("image")
    if not pinned and record.status.get("observedGeneration") != record.generation:
        raise GateError(
            f"The operator has not processed the last change of AgentDeployment {record.name} yet. Check that it is "
            "running, and try again in a few seconds."
        )


def _changes(before: Body, after: Body) -> Body:
    names = [name for name in {**before, **after} if before.get(name) != after.get(name)]
    return {name: _change(name, before.get(name), after.get(name)) for name in names}


def _change(name: str, before: Any, after: Any) -> Any:
    if name in _BY_NAME:
        known = {each["name"]: each for each in before or ()}
        changed = [each for each in after if each != known.get(each["name"])]
        return [{"name": each["name"], **_changes(known.get(each["name"], {}), each)} for each in changed]
    if isinstance(before, dict) and isinstance(after, dict):
        return _changes(before, after)
    # Kubernetes merges only lists of objects. A list of strings is replaced anyway, and cannot hold the directive.
    if isinstance(before, list) and isinstance(after, list) and all(isinstance(each, dict) for each in before):
        return [{"$patch": "replace"}, *after]
    return after
