"""Installation of the operator with Helm, as a user would do it."""

from __future__ import annotations

import subprocess
from contextlib import suppress
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any

import yaml

from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.access.port_forward import NotForwardedError
from harness import tools
from harness.kind.cluster import PROMETHEUS_URL, KindCluster
from harness.kind.stages import stage

if TYPE_CHECKING:
    from collections.abc import Mapping

CHART = Path(__file__).parents[2] / "charts" / "agentscaler"
RELEASE = "agentscaler"
NAMESPACE = "agentscaler-system"


def values(cluster: KindCluster, *, fast: bool = True) -> dict[str, Any]:
    """Return the Helm values for the cluster's image and Prometheus.

    Args:
        cluster: The cluster to install into.
        fast: Whether the operator keeps pace with scrapes every 5 s. Otherwise it has the chart's defaults.
    """
    required = {"image": {"tag": cluster.images.operator_tag}, "prometheus": {"main": {"url": PROMETHEUS_URL}}}
    for_short_scenarios = {
        "prometheus": {"main": {"scrapeIntervalSeconds": 5}},
        "settings": {"tickSeconds": 2, "objectMetrics": True},
        "rbac": {"scaleTargets": ["statefulsets.apps"]},
        "podAnnotations": {"prometheus.io/scrape": "true"},
    }
    return merged(required, for_short_scenarios) if fast else required


def merged(low: Mapping[str, Any], high: Mapping[str, Any]) -> dict[str, Any]:
    """Merge the second mapping over the first, recursively, as Helm does."""
    both = {**low, **high}
    for key, over in high.items():
        under = low.get(key)
        if isinstance(under, dict) and isinstance(over, dict):
            both[key] = merged(under, over)
    return both


def helm(
    cluster: KindCluster,
    *args: str | Path,
    input: str | None = None,  # noqa: A002 - as in subprocess.run
    check: bool = True,
    version: int = 4,
) -> subprocess.CompletedProcess[str]:
    """Run Helm as administrator of the cluster.

    Raises:
        subprocess.CalledProcessError: It failed and ``check`` is set; a note holds its standard error.
    """
    name = "helm" if version == 4 else "helm3"
    home = cluster.directory / "helm"
    variables = {f"HELM_{kind}_HOME": str(home / kind.lower()) for kind in ("CACHE", "CONFIG", "DATA")}
    variables["HOME"] = str(home)  # for client-go's discovery cache
    argv = [str(tools.ensure(name)[name]), "--kubeconfig", str(cluster.kubeconfig), *map(str, args)]
    done = subprocess.run(argv, input=input, capture_output=True, text=True, check=False, env=variables)
    if check and done.returncode != 0:
        error = subprocess.CalledProcessError(done.returncode, argv, done.stdout, done.stderr)
        error.add_note(done.stdout + done.stderr)
        raise error
    return done


def install(
    cluster: KindCluster,
    *,
    release: str = RELEASE,
    namespace: str = NAMESPACE,
    chart: Path = CHART,
    over: Mapping[str, Any] | None = None,
    wait: bool = True,
    fast: bool = True,
) -> None:
    """Run ``helm upgrade --install`` and wait until the operator is ready.

    Args:
        cluster: The cluster.
        release: Name of the release.
        namespace: Namespace of the release, which is created if it is missing.
        chart: Directory of the chart.
        over: Values that override those of ``values``.
        wait: Whether to wait for readiness.
        fast: See ``values``.
    """
    content = yaml.safe_dump(merged(values(cluster, fast=fast), over or {}))
    waiting = ("--wait", "--timeout", "300s") if wait else ()
    where = ("--namespace", namespace, "--create-namespace")
    with stage(f"helm upgrade --install {release}"):
        helm(cluster, "upgrade", "--install", release, chart, *where, "--values", "-", *waiting, input=content)


def uninstall(cluster: KindCluster, *, release: str = RELEASE, namespace: str = NAMESPACE) -> None:
    """Run ``helm uninstall``. The CRD and all workloads are kept."""
    helm(cluster, "uninstall", release, "--namespace", namespace, "--wait")


def operator_pods(cluster: KindCluster, namespace: str = NAMESPACE, release: str = RELEASE) -> list[str]:
    """Return the names of the operator's pods."""
    selector = f"app.kubernetes.io/name=agentscaler,app.kubernetes.io/instance={release}"
    return [pod["metadata"]["name"] for pod in cluster.pods(namespace, selector)]


def records(cluster: KindCluster, namespace: str, name: str, *, operator: str = NAMESPACE) -> list[dict[str, Any]]:
    """Return the leader's decision records for an object, oldest first, or an empty list if no pod has any."""
    path = f"/records?namespace={namespace}&name={name}"
    with Cluster(str(cluster.kubeconfig)) as connection:
        for pod in operator_pods(cluster, operator):
            with suppress(NotForwardedError):  # The operator serves its records only through a port-forward.
                status, body = connection.forward(operator, pod, 8080, path)
                if status == HTTPStatus.OK:
                    return list(body["records"])
    return []
