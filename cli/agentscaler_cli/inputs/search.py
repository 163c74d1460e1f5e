"""Reads what the choice of an input needs beside the workload and its survey. It lists no pods."""

from __future__ import annotations

from contextlib import suppress
from functools import lru_cache

from agentscaler.files.manifest_objects import at, namespace_of
from agentscaler.kube.client.errors import Forbidden, NotFound
from agentscaler.kube.client.paths import CONFIG_MAPS
from agentscaler.signals.survey import Survey
from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.adopt.draft import Draft
from agentscaler_cli.inputs.advice import Advice
from agentscaler_cli.inputs.choice import choose
from agentscaler_cli.inputs.subject import Subject
from agentscaler_cli.workload.model import Workload


def advise(cluster: Cluster, draft: Draft, workload: Workload, survey: Survey) -> Advice:
    """Choose the input of a workload.

    Raises:
        KubeError: A request failed.
    """
    monitor_labels = None if survey.scraped_pods else _monitor_labels(cluster)
    return choose(Subject(draft, workload, survey, _inherited_variables(cluster, workload), monitor_labels))


def _inherited_variables(cluster: Cluster, workload: Workload) -> dict[str, str]:
    """Return the variables that the agent takes from ConfigMaps. Secrets are never read."""
    variables: dict[str, str] = {}
    for source in workload.agent.get("envFrom") or ():
        if name := at(source, "configMapRef", "name"):
            with suppress(NotFound, Forbidden):
                data = cluster.raw(CONFIG_MAPS.path(namespace_of(workload.body), name)).get("data") or {}
                variables |= {source.get("prefix", "") + key: value for key, value in data.items()}
    return variables


@lru_cache(maxsize=1)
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
