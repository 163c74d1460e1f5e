"""Unmodified services, each behind its gate and under load."""

from __future__ import annotations

from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Any

import requests

from e2e.support.steps import restarts, wait_ready
from e2e.support.targets import wait
from harness.kind import workload
from harness.kind.agents import PORTS
from harness.kind.cluster import NAME_LABEL
from harness.kind.load import PodLoad
from harness.kind.timeline import Timeline

if TYPE_CHECKING:
    from collections.abc import Iterator

    from harness.kind.cluster import KindCluster

METRICS_PORT = 15091
CALL_SECONDS = 2.0
"""The duration of a model call. A run makes one or two."""
QUIET = 0.5
"""Runs a second."""
WORKERS, MOST_WORKERS, BUSY = 3, 6, 7
"""The initial and the maximum workers per pod, and the concurrency of a busy service.

That is only slightly more than one pod serves. Otherwise its queue would be full before the second pod starts.
"""
TUNING = {
    "intervalSeconds": 5,
    "replicas": {"min": 1, "max": 2},
    "workers": {"max": MOST_WORKERS, "initial": WORKERS},
}
"""Small values, because the node has two cores and long windows would slow the scenarios."""
SMALL_GATE = {"resources": {"requests": {"cpu": "5m", "memory": "32Mi"}, "limits": {"memory": "128Mi"}}}
"""Many scenarios share the node, so pods with larger requests could stay Pending."""


def manifests(name: str) -> list[dict[str, Any]]:
    """Return the manifests that a user writes for an existing image. Only the gate is configured."""
    container = {
        "name": "agent",
        "ports": [{"name": "http", "containerPort": 8080}],
        "readinessProbe": {"httpGet": {"path": "/health", "port": "http"}},
    }
    service = workload.service(name)
    service["spec"]["ports"][0]["targetPort"] = "http"
    return [service, workload.agent_deployment(name, {"spec": {"containers": [container]}}, gate={})]


def with_agent(documents: list[dict[str, Any]], agent: str, image: str) -> list[dict[str, Any]]:
    """Adapt manifests to an agent of this repository, and to the speed and size of this cluster.

    Args:
        documents: An AgentDeployment and its related objects.
        agent: A key of ``harness.kind.agents.PORTS``.
        image: That agent's image.
    """
    (spec,) = (each["spec"] for each in documents if each["kind"] == "AgentDeployment")
    spec |= {"signals": {"windowSeconds": 60}, "tuning": TUNING}
    spec["gate"] = {**spec["gate"], **SMALL_GATE}
    pod = spec["template"]["spec"]
    pod["terminationGracePeriodSeconds"] = 90
    (container,) = pod["containers"]
    variables = {"OPENAI_API_KEY": "of-no-account", "OPENAI_BASE_URL": f"http://{workload.UPSTREAM}/v1"}
    container |= {
        "image": image,
        "env": [{"name": key, "value": value} for key, value in variables.items()],
        "resources": {"requests": {"cpu": "20m", "memory": "64Mi"}, "limits": {"memory": "512Mi"}},
        "securityContext": workload.HARDENED,
    }
    container["ports"][0]["containerPort"] = PORTS[agent]
    container["readinessProbe"] |= {"periodSeconds": 1, "timeoutSeconds": 5}
    return documents


class Gated:
    """One gated service under load.

    Attributes:
        name: The name of its AgentDeployment.
        seen: Its timeline.
        load: Its load generator.
    """

    def __init__(self, cluster: KindCluster, namespace: str, name: str, stack: ExitStack, keys: int = 0) -> None:
        self._cluster = cluster
        self._namespace = namespace
        self.name = name
        wait_ready(cluster, namespace, name, 1)
        self.seen = stack.enter_context(Timeline(cluster, namespace, name, agents=True, port=METRICS_PORT))
        load = PodLoad(
            cluster,
            namespace,
            name,
            rate_per_second=QUIET,
            max_duration_seconds=1800,
            keys=keys,
            name=f"callers-of-{name}",
        )
        self.load = stack.enter_context(load)

    def pods(self) -> set[str]:
        """Return the names of its pods, including terminating ones."""
        found = self._cluster.get(f"/api/v1/namespaces/{self._namespace}/pods")["items"]
        mine = (pod["metadata"] for pod in found if pod["metadata"].get("labels", {}).get(NAME_LABEL) == self.name)
        return {pod["name"] for pod in mine}

    def ready(self) -> set[str]:
        """Return the names of its ready pods."""
        return {pod["metadata"]["name"] for pod in self._cluster.ready_pods_of(self._namespace, self.name)}

    def metric(self, series: str) -> set[float]:
        """Return the gates' values of a series, or an empty set if a pod was deleted since it was listed."""
        try:
            return {self._cluster.metric(self._namespace, pod, series, port=METRICS_PORT) for pod in self.ready()}
        except requests.RequestException:
            return set()

    def busy(self) -> None:
        """Send it more runs than one pod can take."""
        stats = wait(lambda: (found := self.load.stats())["counts"]["ok"] > 2 and found, f"{self.name}: answers")
        self.load.set_rate(BUSY / stats["latency_seconds"]["p50"])

    def grows(self) -> None:
        """Wait until it has more workers in each pod, and another pod."""
        wait(lambda: self.seen.replicas == 2 == len(self.ready()), f"{self.name}: a second pod that is ready")
        wait(
            lambda: min(self.metric("agent_worker_limit"), default=0) > WORKERS,
            f"{self.name}: more workers in each pod",
        )
        print(f"{self.name}: 1 to 2 pods, workers {[each.workers for each in self.seen.written]}")

    def faults(self) -> dict[str, int]:
        """Count the failed runs by status."""
        counts: dict[str, int] = self.load.stats()["counts"]
        return {status: count for status, count in counts.items() if count and status != "ok"}

    def restarts(self) -> int:
        """Count its container restarts."""
        return restarts(self._cluster, self._namespace, self.name)


@contextmanager
def under_load(
    cluster: KindCluster, namespace: str, documents: list[dict[str, Any]], keys: int = 0
) -> Iterator[list[Gated]]:
    """Apply some AgentDeployments and what belongs to them, with a model provider, and send each of them runs.

    With `keys`, each run names one of that many keys, and the first keys are the most frequent.
    """
    provider = workload.upstream(answer_seconds=CALL_SECONDS)
    cluster.apply(workload.in_namespace(namespace, *provider, *documents))
    names = [each["metadata"]["name"] for each in documents if each["kind"] == "AgentDeployment"]
    with ExitStack() as stack:
        yield [Gated(cluster, namespace, name, stack, keys) for name in names]
