"""Parses API objects into the values of `live_state`. Pure."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator, Mapping
from functools import lru_cache
from types import MappingProxyType
from typing import Any

from agentscaler.api.quantity import parse_quantity
from agentscaler.kube.manifests.disruption_marks import marks_of
from agentscaler.kube.manifests.owned_objects import (
    DELETION_COST,
    MANAGED_BY,
    SETTINGS_FILE,
    WORKERS_KEY,
)
from agentscaler.kube.manifests.standby import BACKENDS
from agentscaler.kube.manifests.template_identity import SETTINGS_GENERATION, fingerprint, former_version, version
from agentscaler.kube.read.client_addresses import hiding_ports
from agentscaler.kube.read.live_state import (
    BaseFacts,
    ConfigMapFacts,
    Owner,
    PodFacts,
    Stuck,
)
from agentscaler.kube.read.mesh import mesh_proxy
from agentscaler.kube.read.workload import DEFAULT_GRACE_SECONDS, Limits, Template
from agentscaler.kube.watch.store import unix_seconds
from agentscaler.sidecar.egress import calls_forward_proxy
from agentscaler.sidecar.peers import has_routing
from agentscaler.sidecar.running import args_of, container_fields, image_of, sidecar_of
from agentscaler.sidecar.shutdown import agent_has_own_hook, drain_facts, drain_limits
from agentscaler.sidecar.unstated_urls import redirects_of

Body = Mapping[str, Any]

_STUCK = {
    "CrashLoopBackOff",
    "CreateContainerConfigError",
    "CreateContainerError",
    "ErrImageNeverPull",
    "ErrImagePull",
    "ImageInspectError",
    "ImagePullBackOff",
    "InvalidImageName",
    "PostStartHookError",
    "RunContainerError",
}
_SAME_PROBLEM = {"ErrImagePull": "ImagePullBackOff", "PostStartHookError": "CrashLoopBackOff"}
"""The kubelet alternates between the reasons of each pair, which would make a condition flap."""
MAX_PROBLEM_LENGTH = 200
_MAX_QUANTITY_LENGTH = 64
DEPLOYMENT_HASH, ROLLOUT_HASH = "pod-template-hash", "rollouts-pod-template-hash"
_REVISION_LABELS = (ROLLOUT_HASH, DEPLOYMENT_HASH, "controller-revision-hash")


def template_of(template: Body, *, inferred: bool = False, workers: str | None = None) -> Template:
    """Parse a pod template.

    Args:
        template: The template, or a pod.
        inferred: It is a pod, whose volatile metadata would make a fingerprint useless.
        workers: The worker count that the operator has written into a variable, if any.
    """
    metadata, pod_spec = template.get("metadata") or {}, template.get("spec") or {}
    annotations, containers = metadata.get("annotations") or {}, pod_spec.get("containers") or []
    variables = frozenset(_workers_variables(containers))
    return Template(
        fingerprint="" if inferred else fingerprint(template),
        version="" if inferred else version(annotations, pod_spec, None if variables else workers),
        former_version=former_version(annotations, pod_spec, workers) if workers else "",
        labels=MappingProxyType(dict(metadata.get("labels") or {})),
        annotations=MappingProxyType(dict(annotations)),
        containers=tuple(container["name"] for container in containers),
        limits=MappingProxyType({container["name"]: limits(container, pod_spec) for container in containers}),
        requests=MappingProxyType({container["name"]: _requests(container) for container in containers}),
        pod_requests=_pod_requests(pod_spec),
        images=MappingProxyType({container["name"]: container.get("image") or "" for container in containers}),
        mounts=frozenset(_mounts(containers)),
        volumes=frozenset(_volumes(pod_spec)),
        grace_seconds=grace_seconds(pod_spec),
        gate_image=image_of(pod_spec),
        gate_args=args_of(pod_spec),
        has_routing=has_routing(sidecar_of(pod_spec)),
        redirects=redirects_of(pod_spec),
        gate_fields="" if inferred else container_fields(pod_spec),
        drain_limits=drain_limits(pod_spec),
        gate_assumes_outage=drain_facts(pod_spec).wait_is_outage,
        agent_has_own_hook=agent_has_own_hook(pod_spec),
        hiding_ports=hiding_ports(pod_spec),
        restarted_for=integer(annotations.get(SETTINGS_GENERATION)),
        workers_variables=variables,
    )


def _workers_variables(containers: list[Body]) -> Iterator[tuple[str, str, str]]:
    for container in containers:
        for variable in container.get("env") or ():
            source = (variable.get("valueFrom") or {}).get("configMapKeyRef") or {}
            if source.get("key") == WORKERS_KEY:
                yield container["name"], variable["name"], source.get("name", "")


def config_map_facts(body: Body) -> ConfigMapFacts:
    """Parse a settings ConfigMap."""
    metadata, data = body["metadata"], body.get("data") or {}
    tuning = data.get(SETTINGS_FILE)
    owners = metadata.get("ownerReferences") or ()
    owner: Body = next((owner for owner in owners if owner.get("controller")), next(iter(owners), {}))
    return ConfigMapFacts(
        uid=metadata["uid"],
        resource_version=metadata["resourceVersion"],
        ours=is_ours(metadata),
        tuning=tuning,
        generation=tuning_generation(tuning),
        data=MappingProxyType(dict(data)),
        owner=owner.get("uid", ""),
    )


def base_facts(name: str, key: str, data: Mapping[str, Any] | None, own: str) -> BaseFacts:
    """Extract the user's base file from a ConfigMap.

    Args:
        name: Name of the ConfigMap.
        key: Key of the file.
        data: The ConfigMap's data, with bytes for values that are not UTF-8; None if the ConfigMap does not exist.
        own: Name of the ConfigMap that the operator writes.
    """
    text = (data or {}).get(key)
    if name == own:
        why = f"ConfigMap {name} is written by the operator. Name a different one in baseConfigMap."
        return BaseFacts(name, key, None, why)
    if data is None:
        return BaseFacts(name, key, None, f"ConfigMap {name} does not exist. Create it, or correct baseConfigMap.name.")
    if isinstance(text, bytes):
        why = f"Key {key} of ConfigMap {name} is not UTF-8 text. Save the file as UTF-8 and add it again."
        return BaseFacts(name, key, None, why)
    if not isinstance(text, str):
        return BaseFacts(name, key, None, f"ConfigMap {name} has no key {key}. Add it, or correct baseConfigMap.key.")
    return BaseFacts(name, key, text)


def pod_facts(body: Body, current_hash: str | None = None) -> PodFacts:
    """Parse a pod.

    Args:
        body: The pod.
        current_hash: `pod-template-hash` of the current ReplicaSet; None if there is only one ReplicaSet.
    """
    metadata, status = body["metadata"], body.get("status") or {}
    annotations = metadata.get("annotations") or {}
    labels, owner = metadata.get("labels") or {}, controller_of(metadata)
    template_hash = next((labels[key] for key in _REVISION_LABELS if key in labels), "")
    conditions = {condition["type"]: condition for condition in status.get("conditions") or ()}
    ready = conditions.get("Ready") or {}
    is_ready = ready.get("status") == "True"
    scheduled = conditions.get("PodScheduled") or {}
    deletion_grace_seconds = float(metadata.get("deletionGracePeriodSeconds") or 0)
    return PodFacts(
        uid=metadata["uid"],
        name=metadata["name"],
        created_at=unix_seconds(metadata.get("creationTimestamp")) or 0.0,
        ready_at=unix_seconds(ready.get("lastTransitionTime")) if is_ready else None,
        restarts=frozenset(_restarts(body.get("spec") or {}, status)),
        ready=is_ready,
        terminating="deletionTimestamp" in metadata,
        current=current_hash is None or template_hash == current_hash,
        stuck=None if is_ready else _stuck(conditions, status),
        deletion_cost=integer(annotations.get(DELETION_COST)),
        template_hash=template_hash,
        killed_at=MappingProxyType({name: at for name, at, reason in _ends(status) if reason == "OOMKilled"}),
        ended_at=MappingProxyType({name: at for name, at, _ in _ends(status)}),
        limits=MappingProxyType(dict(_applied_limits(body.get("spec") or {}, status))),
        owner=Owner(sys.intern(owner.get("kind", "")), sys.intern(owner.get("name", ""))),
        marks=marks_of(annotations),
        was_ready=not is_ready and _has_flipped(ready, status),
        mesh=mesh_proxy(body, grace_seconds(body.get("spec") or {})),
        calls_forward_proxy=any(map(calls_forward_proxy, (body.get("spec") or {}).get("containers") or ())),
        address=status.get("podIP") or "",
        backends=annotations.get(BACKENDS, ""),
        scheduled_at=unix_seconds(scheduled.get("lastTransitionTime")) if scheduled.get("status") == "True" else None,
        has_readiness_gate=bool((body.get("spec") or {}).get("readinessGates")),
        # The timestamp is the end of the grace period.
        deleted_at=(unix_seconds(metadata.get("deletionTimestamp")) or 0.0) - deletion_grace_seconds,
        deletion_grace_seconds=deletion_grace_seconds,
    )


def is_ours(metadata: Body) -> bool:
    """Return whether an object has the operator's managed-by label."""
    return MANAGED_BY.items() <= (metadata.get("labels") or {}).items()


def is_finished(pod: Body) -> bool:
    """Return whether a pod has finished, for example by eviction. Such pods are still listed but do not count."""
    return (pod.get("status") or {}).get("phase") in {"Failed", "Succeeded"}


def tuning_generation(tuning: str | None) -> int | None:
    """Return the generation in a `tuning.json`; None if the file is missing or invalid."""
    try:
        generation = json.loads(tuning or "")["generation"]
    except (ValueError, KeyError, TypeError, RecursionError):
        return None
    return generation if type(generation) is int else None


def limits(container: Body, *others: Body) -> Limits:
    """Return the limits of a container.

    Args:
        container: The container or its status.
        others: Fallbacks with their own `resources`, such as the pod's spec, for limits that the container lacks.
    """
    stated: dict[str, Any] = {}
    for each in (container, *others):
        # `spec.template` is read before the API server has validated it.
        found = resources.get("limits") if isinstance(resources := each.get("resources"), dict) else None
        stated = {**found, **stated} if isinstance(found, dict) else stated
    return _amounts(stated)


def _requests(container: Body) -> Limits:
    resources = container.get("resources") or {}
    return _amounts({**(resources.get("limits") or {}), **(resources.get("requests") or {})})


def _pod_requests(pod_spec: Body) -> Limits:
    sidecars = (each for each in pod_spec.get("initContainers") or () if each.get("restartPolicy") == "Always")
    parts = [_requests(each) for each in (*(pod_spec.get("containers") or ()), *sidecars)]
    of_pod = _amounts((pod_spec.get("resources") or {}).get("requests") or {})
    return Limits(
        of_pod.memory_bytes or sum(each.memory_bytes or 0 for each in parts),
        of_pod.cpu_cores or sum(each.cpu_cores or 0.0 for each in parts),
    )


def _amounts(stated: Body) -> Limits:
    memory, cpu = (_quantity(str(stated.get(name, ""))[:_MAX_QUANTITY_LENGTH]) for name in ("memory", "cpu"))
    return Limits(None if memory is None else int(memory), cpu)


def grace_seconds(pod_spec: Body) -> float:
    """Return the termination grace period. 0 is a valid value and means an immediate kill."""
    stated = integer(pod_spec.get("terminationGracePeriodSeconds"))
    return DEFAULT_GRACE_SECONDS if stated is None else float(max(stated, 0))


def controller_of(metadata: Body) -> Body:
    """Return the ownerReference of an object's controller; empty if it has none."""
    return next((owner for owner in metadata.get("ownerReferences") or () if owner.get("controller")), {})


def _volumes(pod_spec: Body) -> Iterator[tuple[str, str]]:
    for volume in pod_spec.get("volumes") or ():
        for source in (volume, *((volume.get("projected") or {}).get("sources") or ())):
            if config_map := (source.get("configMap") or {}).get("name"):
                yield volume["name"], config_map


def _mounts(containers: list[Body]) -> Iterator[tuple[str, str]]:
    for container in containers:
        for mount in container.get("volumeMounts") or ():
            if not (mount.get("subPath") or mount.get("subPathExpr")):  # the kubelet never refreshes those
                yield container["name"], mount["name"]


def _stuck(conditions: Mapping[str, Body], status: Body) -> Stuck | None:
    scheduled = conditions.get("PodScheduled") or {}
    if scheduled.get("status") == "False":
        return Stuck(scheduled.get("reason", "Unschedulable"), (scheduled.get("message") or "")[:MAX_PROBLEM_LENGTH])
    for key in ("initContainerStatuses", "containerStatuses"):
        for container in status.get(key) or ():
            waiting = (container.get("state") or {}).get("waiting") or {}
            if waiting.get("reason") in _STUCK:
                reason = _SAME_PROBLEM.get(waiting["reason"], waiting["reason"])
                return Stuck(reason, (waiting.get("message") or "")[:MAX_PROBLEM_LENGTH], container["name"])
    return None


def _applied_limits(pod_spec: Body, status: Body) -> Iterator[tuple[str, Limits]]:
    """Yield the limits that the kubelet applied, else those in the spec. Pod-level limits bound each container."""
    applied = {each.get("name"): each for each in status.get("containerStatuses") or ()}
    for container in pod_spec.get("containers") or ():
        yield container["name"], limits(applied.get(container["name"], {}), container, status, pod_spec)


def _restarts(pod_spec: Body, status: Body) -> Iterator[str]:
    """Yield the restarted containers. Retries of an ordinary init container are only a slow start."""
    sidecars = {each["name"] for each in pod_spec.get("initContainers") or () if each.get("restartPolicy") == "Always"}
    for each in status.get("containerStatuses") or ():
        if each.get("restartCount"):
            yield each.get("name", "")
    for each in status.get("initContainerStatuses") or ():
        if each.get("restartCount") and each.get("name") in sidecars:
            yield each["name"]


def _has_flipped(condition: Body, status: Body) -> bool:
    """Return whether a pod condition has changed since the kubelet first reported the pod."""
    flipped_at, began_at = unix_seconds(condition.get("lastTransitionTime")), unix_seconds(status.get("startTime"))
    # Both times are whole seconds and come from separate clock readings.
    return flipped_at is not None and began_at is not None and flipped_at - began_at > 1


def _ends(status: Body) -> Iterator[tuple[str, float, str]]:
    """Yield the name of each container that has terminated, with the time and the reason of its last end."""
    for container in (*(status.get("initContainerStatuses") or ()), *(status.get("containerStatuses") or ())):
        for state in (container.get("state") or {}, container.get("lastState") or {}):
            end = state.get("terminated") or {}
            ended_at = unix_seconds(end.get("finishedAt"))
            if end:
                if ended_at is not None:
                    yield container.get("name", ""), ended_at, end.get("reason", "")
                break


def integer(text: Any) -> int | None:
    """Parse an integer; None if it is absent or invalid."""
    try:
        return int(text)
    except (TypeError, ValueError):
        return None


@lru_cache(maxsize=4096)
def _quantity(text: str) -> float | None:
    try:
        amount = float(parse_quantity(text))
    except ValueError:
        return None
    return amount if amount >= 0 else None
