"""A service whose past a command reads: its AgentDeployment, its pods, and where its signals are."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any

from agentscaler.api.spec import MAX_NAME_LENGTH, AgentDeploymentSpec
from agentscaler.controller.observe.pod_names import PodNames
from agentscaler.core.model.policy import Policy
from agentscaler.kube.client.errors import KubeError
from agentscaler.kube.client.paths import DEPLOYMENTS, PODS
from agentscaler.kube.manifests.owned_objects import settings_name
from agentscaler.kube.manifests.template_identity import stated_job_seconds
from agentscaler.kube.read.live_state import LiveState
from agentscaler.kube.read.live_state_parser import grace_seconds, limits
from agentscaler.kube.read.pod_limits import PodLimits
from agentscaler.kube.read.pods import inferred_template, pod_with_template, pods_among
from agentscaler.kube.read.workload import NO_TEMPLATE
from agentscaler.kube.read.workload_parser import is_generic, parser_of, with_pods, with_scale
from agentscaler.kube.watch.store import project
from agentscaler.kube.workloads.discovery import UnscalableKindError, resource_of
from agentscaler.kube.workloads.reference import WorkloadRef
from agentscaler.policy import choices, mapping
from agentscaler.policy.mapping import FoundMetrics
from agentscaler.policy.resolve import resolve
from agentscaler.sidecar.shutdown import with_grace_period
from agentscaler.signals.query.request import SignalRequest, overrides_of
from agentscaler.stored import stored_state
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.terminal.manifest import spec_of


@dataclass(frozen=True, slots=True)
class Service:
    """An AgentDeployment from the cluster, and the properties of its pods that the simulation needs."""

    namespace: str
    name: str
    spec: AgentDeploymentSpec
    policy: Policy
    workload: str
    """Name of the workload."""
    container: str
    """Name of the agent container."""
    memory_limit_bytes: int | None
    grace_seconds: float
    start_up_seconds: float
    found_metrics: FoundMetrics | None = None
    """The exporter that the operator has recognized."""
    pods: str | None = None
    """A regular expression for the workload's pods, if their names do not identify it."""

    @property
    def label(self) -> str:
        """NAMESPACE/NAME."""
        return f"{self.namespace}/{self.name}"


def service(cluster: Cluster, body: dict[str, Any]) -> Service:
    """Read the workload of an AgentDeployment, and the pod startup time that the operator has learned.

    Raises:
        CliError: Its spec is invalid.
    """
    namespace = body["metadata"]["namespace"]
    spec = spec_of(body)
    found = mapping.from_status(body.get("status") or {})
    ref = project(body).target
    live = _live(cluster, namespace, ref)
    if not ref.is_deployment and (live is None or not live.pods):
        raise CliError(f"cannot find the pods of {ref}, whose names select its metrics: check that it has running pods")
    if live is not None and live.workload is not None:
        container = choices.container(spec) or live.workload.template.agent(settings_name(project(body)))
        limit = replace(live, container=container).target(restart_delivery=False).memory_limit_bytes
        grace = live.workload.template.grace_seconds
    else:  # There is no Deployment yet, so use the object's template.
        pods = (body["spec"].get("template") or {}).get("spec") or {}
        container = choices.container(spec) or ""
        agent: dict[str, Any] = next((each for each in pods.get("containers") or () if each["name"] == container), {})
        limit = limits(agent, pods).memory_bytes
        grace = grace_seconds(with_grace_period(pods, spec.gate, stated_job_seconds(project(body))))
    return Service(
        namespace=namespace,
        name=body["metadata"]["name"],
        spec=mapping.with_metrics(spec, found),
        policy=resolve(spec, found).policy,
        found_metrics=found,
        workload=ref.name,
        pods=None if _has_named_pods(ref) else _pattern(live),
        container=container,
        memory_limit_bytes=limit,
        grace_seconds=grace,
        start_up_seconds=stored_state.stored(body.get("status") or {}).startup.seconds,
    )


def signal_request(of: Service) -> SignalRequest:
    """Say where the signals of a service are."""
    wait = of.policy.objectives.queue_wait
    return SignalRequest(
        uid=of.label,
        namespace=of.namespace,
        workload=of.workload,
        pods=of.pods,
        server="",
        preset=choices.exporter(of.spec),
        container=of.container,
        window_seconds=of.policy.window_seconds,
        queue_wait_quantile=wait.quantile if wait is not None else None,
        overrides=overrides_of(of.spec.signals),
    )


def pod_pattern(cluster: Cluster, namespace: str, ref: WorkloadRef) -> str | None:
    """Return the `pods` of a workload's `SignalRequest`. It lists the pods only if their names do not identify them."""
    return None if _has_named_pods(ref) else _pattern(_live(cluster, namespace, ref))


def _has_named_pods(ref: WorkloadRef) -> bool:
    return ref.is_deployment and len(ref.name) <= MAX_NAME_LENGTH


def _pattern(live: LiveState | None) -> str:
    return PodNames().pattern(live.pods if live else (), 0.0)


def _live(cluster: Cluster, namespace: str, ref: WorkloadRef) -> LiveState | None:
    """Read the workload with its pods and their limits. Return None if that fails."""
    try:
        resource = DEPLOYMENTS if ref.is_deployment else resource_of(ref, cluster.raw(ref.discovery_path))
        workload = parser_of(ref, resource)(cluster.raw(resource.path(namespace, ref.name)))
        if is_generic(ref):
            workload = with_scale(workload, cluster.raw(resource.path(namespace, ref.name, "scale")))
    except (KubeError, UnscalableKindError):
        return None
    try:
        listed = cluster.raw(PODS.path(namespace), {"labelSelector": workload.selector})["items"]
    except KubeError:
        listed = []
    found = [pod for pod in map(pod_with_template, listed if workload.selector else ()) if pod is not None]
    pods = pods_among(workload, found)
    workload = with_pods(workload, pods, inferred_template(workload, found, NO_TEMPLATE))
    return LiveState(workload=workload, pods=pods, limits=PodLimits().after(workload, pods).of(workload))
