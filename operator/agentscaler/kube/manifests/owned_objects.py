"""The objects that the operator creates, as plain dicts: the Deployment and the settings ConfigMap. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from copy import deepcopy
from typing import Any, Final

from agentscaler.api.agent import agent
from agentscaler.api.template_shape import misshapen
from agentscaler.kube.manifests.template_identity import (
    GRACE_FOR_RUNS,
    RESTARTED_AT,
    SETTINGS_GENERATION,
    WORKERS,
    drain_facts_of,
    job_annotations,
    release_hash,
    template_hash,
    workers_env,
)
from agentscaler.kube.watch.store import AgentDeploymentRecord
from agentscaler.kube.workloads.reference import DEPLOYMENT, ROLLOUT, STATEFUL_SET, WorkloadRef
from agentscaler.policy.resolve import resolve
from agentscaler.sidecar.container import GateError, add_gate
from agentscaler.sidecar.env_from import NO_CONFIG_MAPS, ConfigMaps
from agentscaler.sidecar.no_limit import start_without_limit
from agentscaler.sidecar.resources import with_platform
from agentscaler.sidecar.running import sidecar_of
from agentscaler.sidecar.shutdown import DrainFacts, add_grace_period

MANAGER: Final = "agentscaler"
"""Field manager of templates and settings."""
SCALE_MANAGER: Final = "agentscaler-scale"
"""Field manager of replicas, which distinguishes the operator's writes from foreign ones."""
STATUS_MANAGER: Final = "agentscaler-status"
PROTECTION_MANAGER: Final = "agentscaler-protection"
OUR_MANAGERS: Final = frozenset({MANAGER, SCALE_MANAGER, STATUS_MANAGER})

MANAGED_BY: Final = {"app.kubernetes.io/managed-by": "agentscaler"}
NAME_LABEL: Final = "agentscaler.dev/name"
TEMPLATE_HASH: Final = "agentscaler.dev/template-hash"
RELEASE: Final = "agentscaler.dev/release"
"""The label of a Deployment with the `release_hash` and the template hash of the operator's last write.
`kubectl rollout undo` restores annotations but not labels, so the two template hashes differ after it."""
RESTORED_AT: Final = "agentscaler.dev/restored-at"
"""Both a label and an annotation, for the same purpose. A reverted change leaves a revision with the current hash."""
STANDBY_LABEL: Final = "agentscaler.dev/standby"
ASLEEP: Final = "agentscaler.dev/asleep"
"""The label of a Deployment that the operator has put to sleep, until a pod is ready again. Its value is the
fingerprint of the pod template that last had a ready pod. Unlike an annotation, `kubectl rollout undo` ignores it."""
TOUCHED: Final = "agentscaler.dev/touched"
DELETION_COST: Final = "controller.kubernetes.io/pod-deletion-cost"

SETTINGS_FILE: Final = "tuning.json"
WORKERS_KEY: Final = "workers"
"""The key of the settings ConfigMap from which an adopted Deployment takes `tuning.workers.variable`."""
FOUND_KEY: Final = "foundReplicas"
KEPT_KEY: Final = "keptReplicas"
"""The keys of the ConfigMap with the copy of the floor."""
FLOOR_OF: Final = "agentscaler.dev/floor-of"
"""The label of that ConfigMap with the workload's uid, by which an AgentDeployment of any name finds it."""
SETTINGS_PATH: Final = "/etc/agentscaler"
SETTINGS_VOLUME: Final = "agentscaler-settings"
NO_ROLLOUT: Final = {"reloader.stakater.com/ignore": "true", "flagger.app/config-tracking": "disabled"}
"""Annotations of the settings ConfigMap. Without them, Reloader and Flagger replace all pods whenever it changes."""

_SETTINGS_MOUNT: Final = {"name": SETTINGS_VOLUME, "mountPath": SETTINGS_PATH}

Body = dict[str, Any]


def settings_name(record: AgentDeploymentRecord) -> str:
    """Return the name of the settings ConfigMap."""
    return f"{record.name}-settings"


def floor_name(record: AgentDeploymentRecord) -> str:
    """Return the name of the ConfigMap with the copy of the floor."""
    return f"{record.name}-floor"


def labels_of(record: AgentDeploymentRecord) -> dict[str, str]:
    """Return the labels of a generated object. Pods do not get the platform's, because a change would restart them."""
    return {**dict(record.passed_labels), **MANAGED_BY, NAME_LABEL: record.name}


def owner_of(record: AgentDeploymentRecord) -> Body:
    """Return the ownerReference that makes the AgentDeployment the controller."""
    return {
        "apiVersion": "agentscaler.dev/v1alpha1",
        "kind": "AgentDeployment",
        "name": record.name,
        "uid": record.uid,
        "controller": True,
    }


def adopted_owner(ref: WorkloadRef, uid: str) -> Body:
    """Return the ownerReference that makes the settings live as long as the adopted workload."""
    return {"apiVersion": ref.api_version, "kind": ref.kind, "name": ref.name, "uid": uid}


def deployment(
    record: AgentDeploymentRecord,
    *,
    replicas: int | None = None,
    restart_generation: int | None = None,
    restarted_at: int | None = None,
    gate_image: str = "",
    workers: int | None = None,
    config_maps: ConfigMaps = NO_CONFIG_MAPS,
    wait_is_outage: bool = False,
    grace_for_runs: int | None = None,
) -> Body:
    """Build the Deployment for `spec.template`.

    Args:
        record: An AgentDeployment with a template.
        replicas: The initial replica count; None for updates, which leave the count to `/scale`.
        restart_generation: Settings generation that pods are (re)started for, with Restart delivery.
        restarted_at: Unix seconds of the last such restart.
        gate_image: The gate image to use unless the spec names one.
        workers: The value of `tuning.workers.variable`, if that is set.
        config_maps: Those of `needed_config_maps` that could be read.
        wait_is_outage: Whether the user has given the live Deployment the strategy Recreate.
        grace_for_runs: See `add_grace_period`.

    Raises:
        GateError: The pod cannot have the gate that is asked for, or a field that must be edited has the wrong type.
    """
    annotations = {TEMPLATE_HASH: template_hash(record, restart_generation, workers)}
    annotations |= job_annotations(record)
    if workers is not None:
        annotations[WORKERS] = str(workers)
    if restarted_at is not None:
        annotations[RESTARTED_AT] = str(restarted_at)
    if grace_for_runs is not None:
        annotations[GRACE_FOR_RUNS] = str(grace_for_runs)
    drain = drain_facts_of(record, wait_is_outage=wait_is_outage)._replace(grace_for_runs=grace_for_runs)
    try:
        template = _template(record, restart_generation, gate_image, workers, config_maps, drain=drain)
    except GateError:
        raise
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        if problem := misshapen(record.spec_raw["template"]):
            raise GateError(problem) from error
        raise
    spec: Body = {
        "selector": {"matchLabels": {NAME_LABEL: record.name}},
        "template": template,
    }
    if record.spec is not None and record.spec.allows_sleep:
        # Otherwise `kubectl logs deployment/NAME` can choose a standby. Selectors are immutable, so updates omit this.
        # Other services do without it, because `kubectl expose` refuses a selector with an expression.
        spec["selector"]["matchExpressions"] = [{"key": STANDBY_LABEL, "operator": "DoesNotExist"}]
    if replicas is not None:
        spec["replicas"] = replicas
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {
            "name": record.name,
            "namespace": record.namespace,
            "labels": {**labels_of(record), RELEASE: f"{release_hash(record)}-{annotations[TEMPLATE_HASH]}"},
            "annotations": annotations,
            "ownerReferences": [owner_of(record)],
        },
        "spec": spec,
    }


def config_map(record: AgentDeploymentRecord, owner: Body, data: Mapping[str, str]) -> Body:
    """Build the settings ConfigMap.

    Args:
        record: The AgentDeployment.
        owner: From `owner_of` or `adopted_owner`.
        data: Its files by name.
    """
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {
            "name": settings_name(record),
            "namespace": record.namespace,
            "labels": labels_of(record),
            "annotations": dict(NO_ROLLOUT),
            "ownerReferences": [owner],
        },
        "data": dict(data),
    }


def mount_advice(record: AgentDeploymentRecord, container: str) -> str:
    """Return the instruction for mounting the settings in an adopted Deployment, with one-line YAML."""
    return (
        f"Add to the pod template's spec: volumes: [{{name: {SETTINGS_VOLUME}, "
        f"configMap: {{name: {settings_name(record)}, optional: true}}}}] and to container {container}: "
        f"volumeMounts: [{{name: {SETTINGS_VOLUME}, mountPath: {SETTINGS_PATH}}}]. Do not use subPath."
    )


def variable_advice(record: AgentDeploymentRecord, container: str, variable: str) -> str:
    """Return the instruction for passing the worker count to an adopted Deployment, with one-line YAML."""
    return (
        f"Add to the env of container {container}: {{name: {variable}, "
        f"valueFrom: {{configMapKeyRef: {{name: {settings_name(record)}, key: {WORKERS_KEY}}}}}}}."
    )


def gate_advice(record: AgentDeploymentRecord) -> str:
    """Return the instruction for adding the gate to an adopted workload."""
    ref = record.target
    problem = f"{ref} has no gate, and the operator never edits adopted containers."
    if ref.group_kind not in {DEPLOYMENT, STATEFUL_SET, ROLLOUT}:
        return f"{problem} Add the gate to the template of its pods, or remove spec.gate."
    status = f"agentscaler status {record.name} --namespace {record.namespace}"
    return f"{problem} `{status}` prints the command that adds it with `agentscaler inject`.{_patch_advice(record)}"


def inject_advice(record: AgentDeploymentRecord, *, before_patch: str = "") -> str:
    """Return how to give an adopted workload a current gate. A patch comes second, because it breaks Helm upgrades."""
    return (
        "Pipe its original manifest through `agentscaler inject --agent-deployment FILE`, for example as a Helm "
        f"post-renderer. FILE must contain all AgentDeployments of the release.{_patch_advice(record, before_patch)}"
    )


def _patch_advice(record: AgentDeploymentRecord, first: str = "") -> str:
    if not record.target.is_deployment:
        return ""
    which = f"deployment/{record.target_name} --namespace {record.namespace}"
    patch = f"agentscaler gate --patch {which} | kubectl patch {which} --patch-file /dev/stdin"
    return f" If no tool manages it, {first}run `{patch}`."


def _template(
    record: AgentDeploymentRecord,
    restart_generation: int | None,
    gate_image: str,
    workers: int | None,
    config_maps: ConfigMaps,
    *,
    drain: DrainFacts,
) -> Body:
    """Return the user's template with the operator's label, the settings volume and mount, and the gate."""
    template: Body = deepcopy(dict(record.spec_raw["template"]))
    metadata = template.setdefault("metadata", {})
    metadata["labels"] = {**(metadata.get("labels") or {}), NAME_LABEL: record.name}
    annotations = metadata.get("annotations")
    if restart_generation is not None:
        generation = {SETTINGS_GENERATION: str(restart_generation)}
        metadata["annotations"] = {**(metadata.get("annotations") or {}), **generation}
    containers = template["spec"]["containers"]
    wanted = record.spec_raw.get("container") or agent([each["name"] for each in containers], annotations)
    for container in containers:
        if container["name"] == wanted:
            if variable := workers_env(record, workers):
                # It comes first, so that the other variables can refer to it.
                others = [each for each in container.get("env") or () if each.get("name") != variable["name"]]
                container["env"] = [variable, *others]
            equip(template["spec"], container, record, gate_image, config_maps, drain=drain)
    return template


def equip(
    pod: Body,
    agent: Body,
    record: AgentDeploymentRecord,
    gate_image: str,
    config_maps: ConfigMaps = NO_CONFIG_MAPS,
    *,
    drain: DrainFacts,
) -> None:
    """Add the settings volume, the default grace period and, if the spec has one, the gate to a pod spec, in place.

    Args:
        pod: `spec` of the pod template.
        agent: The agent's container in it.
        record: The AgentDeployment.
        gate_image: The gate image to use unless the spec names one.
        config_maps: Those of `needed_config_maps` that could be read.
        drain: From `drain_facts_of`.

    Raises:
        GateError: The pod cannot have the gate.
    """
    _mount(pod, agent, settings_name(record))
    gate = record.spec.gate if record.spec is not None else None
    if gate is None:
        add_grace_period(pod, None, drain.job_seconds)
    else:
        _add_volume(pod, settings_name(record))
        image = gate.image or gate_image
        mount = dict(_SETTINGS_MOUNT)
        add_gate(pod, agent, gate, image, mount, name=record.name, config_maps=config_maps, drain=drain)
        if record.spec is not None and record.spec_raw:  # otherwise the mode is unknown
            start_without_limit(pod, resolve(record.spec).policy.workers)
        if gate.resources is None:
            sidecar = sidecar_of(pod)
            sidecar["resources"] = with_platform(sidecar["resources"], record.platform, cache=gate.cache is not None)


def _mount(pod: Body, container: Body, name: str) -> None:
    """Mount the settings, unless the user's template has something at that path already."""
    mounts = list(container.get("volumeMounts") or ())
    if any(str(mount.get("mountPath", "")).rstrip("/") == SETTINGS_PATH for mount in mounts):
        return
    container["volumeMounts"] = [*mounts, dict(_SETTINGS_MOUNT)]
    _add_volume(pod, name)


def _add_volume(pod: Body, name: str) -> None:
    volumes: list[Mapping[str, Any]] = list(pod.get("volumes") or ())
    if not any(volume.get("name") == SETTINGS_VOLUME for volume in volumes):
        pod["volumes"] = [*volumes, {"name": SETTINGS_VOLUME, "configMap": {"name": name, "optional": True}}]
