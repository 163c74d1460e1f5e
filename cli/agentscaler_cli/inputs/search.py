"""Reads the objects from which, together with a survey, the input of a workload is chosen. It lists no pods."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from agentscaler.files.manifest_objects import Body, at, helm_release, namespace_of, title
from agentscaler.kube.client.errors import Forbidden, NotFound
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS, CONFIG_MAPS, DEPLOYMENTS, SERVICES, Resource
from agentscaler.kube.watch.store import project
from agentscaler.kube.workloads.discovery import UnscalableKindError, resource_of
from agentscaler.kube.workloads.reference import WorkloadRef
from agentscaler.signals.survey import Survey
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.adopt.draft import Draft
from agentscaler_cli.inputs.advice import Advice
from agentscaler_cli.inputs.choice import choose
from agentscaler_cli.inputs.subject import Subject, agent_of
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.workload.ports import serves

_CLAIMS: Final = Resource("", "v1", "persistentvolumeclaims")


def read_workload(cluster: Cluster, namespace: str, ref: WorkloadRef) -> Body:
    """Return a workload.

    Raises:
        CliError: It does not exist.
        KubeError: A request failed.
    """
    try:
        resource = DEPLOYMENTS if ref.is_deployment else resource_of(ref, cluster.raw(ref.discovery_path))
        return cluster.raw(resource.path(namespace, ref.name))
    except (NotFound, UnscalableKindError) as error:
        raise CliError(
            f"cannot look for an input, because namespace {namespace} has no {ref}: deploy it first, or check the "
            "namespace"
        ) from error


def advise(cluster: Cluster, draft: Draft, workload: Body, survey: Survey) -> Advice:
    """Choose the input of a workload.

    Raises:
        KubeError: A request failed.
    """
    namespace = namespace_of(workload)
    listed = cluster.raw(SERVICES.path(namespace))["items"]
    services = [{"apiVersion": "v1", "kind": "Service", **each} for each in listed]
    subject = Subject(
        draft,
        workload,
        survey,
        services=[each for each in services if serves(each, workload)],
        inherited_variables=_inherited_variables(cluster, workload),
        monitor_labels=None if survey.scraped_pods else _monitor_labels(cluster),
        claims=list(_claims(cluster, workload)),
        siblings=dict(_siblings(cluster, workload)),
    )
    return choose(subject)


def _claims(cluster: Cluster, workload: Body) -> Iterator[Body]:
    for volume in at(workload, "spec", "template", "spec", "volumes") or ():
        if name := at(volume, "persistentVolumeClaim", "claimName"):
            with suppress(NotFound, Forbidden):
                yield cluster.raw(_CLAIMS.path(namespace_of(workload), name))


def _siblings(cluster: Cluster, workload: Body) -> Iterator[tuple[str, Body]]:
    """Yield the other adopted workloads of the Helm release. An upgrade that does not name them would reset them."""
    release = helm_release(workload)
    namespace = namespace_of(workload)
    with suppress(NotFound):  # The operator is not installed yet.
        for record in map(project, cluster.raw(AGENT_DEPLOYMENTS.path(namespace))["items"] if release else ()):
            with suppress(CliError):  # Its workload does not exist.
                other = read_workload(cluster, namespace, record.target) if record.adopts else workload
                if title(other) != title(workload) and helm_release(other) == release:
                    yield record.name, other


def _inherited_variables(cluster: Cluster, workload: Body) -> dict[str, str]:
    """Return the variables that the agent takes from ConfigMaps. Secrets are never read."""
    variables: dict[str, str] = {}
    for source in agent_of(workload).get("envFrom") or ():
        if name := at(source, "configMapRef", "name"):
            with suppress(NotFound, Forbidden):
                data = cluster.raw(CONFIG_MAPS.path(namespace_of(workload), name)).get("data") or {}
                variables |= {source.get("prefix", "") + key: value for key, value in data.items()}
    return variables


def _monitor_labels(cluster: Cluster) -> dict[str, str] | None:
    """Return the labels by which the only Prometheus of the Prometheus Operator selects PodMonitors."""
    try:
        servers = cluster.raw("/apis/monitoring.coreos.com/v1/prometheuses")["items"]
    except (NotFound, Forbidden):
        return None
    selector = at(servers[0], "spec", "podMonitorSelector") if len(servers) == 1 else None
    if selector is None or selector.get("matchExpressions"):
        return None
    return dict(selector.get("matchLabels") or {})
