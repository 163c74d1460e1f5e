"""Installation of the autoscalers and the arms in a new cluster."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from pathlib import Path

from benchmarks.live import keda, manifests
from benchmarks.live.arms import Arm, Scaler
from benchmarks.live.build import Built
from harness.administrator import checked, is_true
from harness.kind import operator
from harness.kind.cluster import READY_SECONDS, KindCluster
from harness.kind.stages import stage
from harness.process import wait_until

PROMETHEUS = Path(__file__).with_name("prometheus.yml")


def operator_namespace(scaler: Scaler) -> str:
    return keda.NAMESPACE if scaler is Scaler.KEDA else f"{scaler}-system"


def deploy(cluster: KindCluster, built: Built, arms: Sequence[Arm]) -> None:
    """Install everything except the load generator, and wait until each autoscaler reads its metrics."""
    # Creation fails if a namespace exists, so that no object of an earlier run is reused.
    for namespace in {manifests.LOAD_NAMESPACE, *(arm.scaler.value for arm in arms)}:
        checked(cluster.request("POST", "/api/v1/namespaces", {"metadata": {"name": namespace}}))
    cluster.load_images(*built.images)
    with stage("apply KEDA and restart Prometheus"):
        keda.install(cluster, built.keda_images)
        cluster.configure_prometheus(PROMETHEUS.read_text())
    _install_operator(cluster, built)
    with stage("create the arms"):
        cluster.apply([*manifests.provider(), *(each for arm in arms for each in manifests.of_arm(arm))])
    keda.wait_ready(cluster)
    with stage("wait for the arms"):
        cluster.kubectl("wait", f"--namespace={manifests.LOAD_NAMESPACE}", "--for=condition=Ready", "pod/provider")
        for arm in arms:
            wait_until(partial(_is_ready, cluster, arm), READY_SECONDS, f"the arm {arm.name}", every_seconds=1)


def _install_operator(cluster: KindCluster, built: Built) -> None:
    """Install the operator with the chart's defaults, limited to the namespace of its arms."""
    scaler = Scaler.BASELINE if built.baseline else Scaler.CURRENT
    install = partial(operator.install, cluster, namespace=operator_namespace(scaler), fast=False, wait=False)
    values = {"namespaces": [scaler.value]}
    if built.baseline:
        install(chart=built.baseline.chart, over={**values, "image": {"tag": built.baseline.image.rpartition(":")[2]}})
    else:
        install(over=values)
    cluster.kubectl("wait", "--for=condition=Established", "crd/agentdeployments.agentscaler.dev")


def _is_ready(cluster: KindCluster, arm: Arm) -> bool:
    namespace, name = arm.scaler.value, arm.agent.name
    if arm.scaler is Scaler.KEDA:
        path = f"/apis/autoscaling/v2/namespaces/{namespace}/horizontalpodautoscalers/keda-hpa-{name}"
        hpa = cluster.request("GET", path)
        has_metrics = hpa.ok and is_true(hpa.json(), "ScalingActive")
        return has_metrics and cluster.value(f'http_requests_inprogress{{app="{name}"}}') is not None
    has_metrics = is_true(cluster.agent_deployment(namespace, name), "MetricsAvailable")
    return has_metrics and bool(cluster.ready_pods_of(namespace, name))
