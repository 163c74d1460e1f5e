"""A Prometheus that the Prometheus Operator manages, configured as kube-prometheus-stack configures it."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from harness.kind import images
from harness.kind.cluster import READY_SECONDS
from harness.kind.official_images import CONFIG_RELOADER, PROMETHEUS_OPERATOR
from harness.kind.stages import stage

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

MANIFESTS = Path(__file__).with_suffix(".yaml")
URL = "http://prometheus-operated.monitoring:9090"
"""The Service that the Prometheus Operator creates. Its name does not depend on a Helm release."""
SELECTED_LABELS = {"release": "kube-prometheus-stack"}
"""Prometheus ignores a PodMonitor, ServiceMonitor or PrometheusRule without these labels."""


def install(cluster: KindCluster) -> None:
    """Install the CRDs, the Prometheus Operator and one Prometheus, and wait until Prometheus is available."""
    with stage("provide the Prometheus Operator's images"):
        operator = images.official_or_compiled(cluster.engine, cluster.registry, PROMETHEUS_OPERATOR)
        reloader = images.official_or_compiled(cluster.engine, cluster.registry, CONFIG_RELOADER)
    cluster.load_images(operator, reloader)
    manifests = MANIFESTS.read_text()
    for placeholder, image in (("OPERATOR", operator), ("RELOADER", reloader), ("SERVER", cluster.images.prometheus)):
        manifests = manifests.replace(f"@{placeholder}@", image)
    timeout = f"--timeout={READY_SECONDS:.0f}s"
    with stage("start the Prometheus Operator and Prometheus"):
        definitions = cluster.engine.docker("run", "--rm", "--network=none", operator, "crds").stdout
        cluster.kubectl("apply", "--server-side", "--filename=-", input=definitions)
        cluster.kubectl("wait", "crd", "--all", "--for=condition=Established", timeout)
        cluster.kubectl("apply", "--server-side", "--filename=-", input=manifests)
        cluster.kubectl("wait", "prometheus", "--all", "--namespace=monitoring", "--for=condition=Available", timeout)
