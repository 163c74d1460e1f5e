"""The Deployment of the standby, derived from that of the agent. Pure.

Its pod has labels, the port name and the ServiceAccount of the agent's pods. Services, NetworkPolicies and a service
mesh therefore treat it as one of them. It does not declare the admin port, so the PodMonitor leaves it out.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any, Final

from agentscaler.api.gate import Gate
from agentscaler.kube.manifests.owned_objects import STANDBY_LABEL, TEMPLATE_HASH, Body, labels_of, owner_of
from agentscaler.kube.manifests.standby_placement import placement
from agentscaler.kube.watch.store import AgentDeploymentRecord
from agentscaler.sidecar.args import ADMIN_PORT
from agentscaler.sidecar.connection import trusted_proxies_of
from agentscaler.sidecar.identity import identity_of
from agentscaler.sidecar.peers import service_name, service_spec
from agentscaler.sidecar.resources import with_platform
from agentscaler.sidecar.running import CONTAINER, args_of, sidecar_of
from agentscaler_gate.defaults import PODS_VARIABLE, STANDBY_PARK_SECONDS, UID_VARIABLE

LABEL: Final = STANDBY_LABEL
BACKENDS: Final = "agentscaler.dev/backends"
"""The annotation of a standby's pod that lists the agent's pods."""
_DIRECTORY: Final = "/etc/agentscaler-standby"
_GRACE_SECONDS: Final = 3600
"""A standby that has been replaced by pods keeps forwarding its streams and WebSockets for this long."""
_MAX_OVERLAP_SECONDS: Final = 300
"""The longest overlap of two standbys in a rollout. It must be below the Deployment's progress deadline."""
_MIN_PARKED: Final = 100
_POD_FIELDS: Final = ("serviceAccountName", "imagePullSecrets", "securityContext", "priorityClassName")
_MESHES: Final = ("istio.io", "linkerd.io")
_PROBES: Final = ("readinessProbe", "livenessProbe", "startupProbe")


def standby_name(record: AgentDeploymentRecord) -> str:
    """Return the name of the standby's Deployment."""
    return f"{record.name}-standby"


def standby_deployment(record: AgentDeploymentRecord, gate: Gate, template: Body, image: str, basis: str) -> Body:
    """Build the Deployment, with one replica.

    Args:
        record: The AgentDeployment.
        gate: Its `spec.gate`.
        template: The live pod template of the agent, with the gate. The standby gets all of its labels.
        image: The image to use unless the spec names one. The agent's own gate may be too old to be a standby.
        basis: A hash of the inputs, to be stored in an annotation.
    """
    metadata, pod, selector = template.get("metadata") or {}, template["spec"], {LABEL: record.name}
    annotations = (metadata.get("annotations") or {}).items()
    park_seconds = (gate.sleep and gate.sleep.max_hold_seconds) or STANDBY_PARK_SECONDS
    source = {"path": "backends", "fieldRef": {"fieldPath": f"metadata.annotations['{BACKENDS}']"}}
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {
            "name": standby_name(record),
            "namespace": record.namespace,
            "labels": labels_of(record),
            "annotations": {TEMPLATE_HASH: basis},
            "ownerReferences": [owner_of(record)],
        },
        "spec": {
            "replicas": 1,
            # A terminating standby finds pods only through DNS, and the first request often follows a deployment.
            "minReadySeconds": min(park_seconds, _MAX_OVERLAP_SECONDS),
            "revisionHistoryLimit": 0,
            "selector": {"matchLabels": selector},
            "template": {
                "metadata": {
                    "labels": {**(metadata.get("labels") or {}), **selector},
                    "annotations": {key: value for key, value in annotations if key.split("/")[0].endswith(_MESHES)},
                },
                "spec": {
                    **{name: pod[name] for name in _POD_FIELDS if name in pod},
                    **placement(pod),
                    "automountServiceAccountToken": False,
                    "enableServiceLinks": False,
                    "terminationGracePeriodSeconds": max(pod.get("terminationGracePeriodSeconds", 0), _GRACE_SECONDS),
                    "containers": [_container(pod, gate, gate.image or image, record)],
                    "volumes": [{"name": "backends", "downwardAPI": {"items": [source]}}],
                },
            },
        },
    }


def ready_service(record: AgentDeploymentRecord, selector: Mapping[str, str], port: int) -> Body:
    """Build the headless Service through which the standby finds ready pods without the operator."""
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {
            "name": service_name(record.name, "ready"),
            "namespace": record.namespace,
            "labels": labels_of(record),
            "ownerReferences": [owner_of(record)],
        },
        "spec": {**service_spec(selector, port), "publishNotReadyAddresses": False},
    }


def _container(pod: Body, gate: Gate, image: str, record: AgentDeploymentRecord) -> Body:
    sidecar = sidecar_of(pod)
    declared = [each for container in pod["containers"] for each in container.get("ports") or ()]
    args = replace(
        args_of(pod),
        queue_size=max(gate.queue_size or 0, _MIN_PARKED),
        max_hold_seconds=gate.sleep.max_hold_seconds if gate.sleep is not None else None,
        ignored_paths=(gate.sleep and gate.sleep.ignored_paths) or (),
    )
    return {
        "name": CONTAINER,
        "image": image,
        "args": args.render_standby(f"{_DIRECTORY}/backends", sorted(set(_probe_paths(pod["containers"])))),
        "env": [
            {"name": PODS_VARIABLE, "value": f"{service_name(record.name, 'ready')}:{args.listen_port}"},
            {"name": UID_VARIABLE, "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.uid"}}},
            *identity_of(sidecar),
            *trusted_proxies_of(sidecar),
        ],
        "ports": [_without_host(each) for each in declared if each["containerPort"] == args.listen_port],
        "readinessProbe": {"httpGet": {"path": "/readyz", "port": ADMIN_PORT}, "timeoutSeconds": 5, "periodSeconds": 5},
        "resources": gate.resources
        if gate.resources is not None
        else with_platform(_resources(sidecar), record.platform),
        "securityContext": sidecar.get("securityContext") or {},
        "volumeMounts": [{"name": "backends", "mountPath": _DIRECTORY}],
    }


def _probe_paths(containers: Iterable[Body]) -> Iterator[str]:
    for container in containers:
        for probe in _PROBES:
            if get := (container.get(probe) or {}).get("httpGet"):
                yield "/" + str(get.get("path") or "").partition("?")[0].removeprefix("/")


def _without_host(port: Mapping[str, Any]) -> Body:
    return {name: value for name, value in port.items() if not name.startswith("host")}


def _resources(sidecar: Body) -> Body:
    """Return the default resources. A quota that requires a CPU limit of the sidecar requires one here too."""
    cpu = ((sidecar.get("resources") or {}).get("limits") or {}).get("cpu")
    return {
        "requests": {"cpu": "10m", "memory": "48Mi"},
        "limits": {"memory": "128Mi", **({"cpu": cpu} if cpu else {})},
    }
