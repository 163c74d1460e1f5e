"""A service that Helm has deployed with the chart of `helm create`, and the commands of its owner."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from typer.testing import CliRunner

from agentscaler.kube.client.paths import DEPLOYMENTS, HORIZONTAL_POD_AUTOSCALERS
from agentscaler_cli.commands import app
from harness.cluster import ControlPlane
from harness.kind.timeline import Timeline
from harness.process import wait_until
from harness.user_chart import NAME, Release

PODS = 6
WAIT_SECONDS = 120
ONLY_WITHOUT_AUTOSCALING = "{{- if not .Values.autoscaling.enabled }}"


class Service:
    """A workload with an HPA, and the file of its AgentDeployment."""

    def __init__(self, cluster: ControlPlane, namespace: str, directory: Path) -> None:
        self.cluster = cluster
        self.namespace = namespace
        self.file = directory / "agentdeployment.yaml"

    def agentscaler(self, *args: str) -> str:
        where = (f"--namespace={self.namespace}", f"--kubeconfig={self.cluster.kubeconfig}")
        result = CliRunner().invoke(app, [*args, *where])
        assert result.exit_code == 0, result.stderr
        return result.stdout

    def kubectl(self, *args: str, text: str | None = None) -> str:
        return self.cluster.kubectl(f"--namespace={self.namespace}", *args, input=text).stdout

    def adopt(self, *options: str) -> None:
        """Scale beyond the HPA's minimum, and save the output of `adopt`. Without metrics, the HPA keeps the count."""
        self.kubectl("scale", f"deployment/{NAME}", f"--replicas={PODS}")
        self.file.write_text(self.agentscaler("adopt", NAME, *options))

    def hand_over(self, *options: str) -> str:
        return self.agentscaler("handover", f"--deployment={NAME}", *options)

    def change_mode(self, old: str, new: str) -> None:
        text = self.file.read_text()
        assert f"replicas:\n      mode: {old}" in text
        self.file.write_text(text.replace(f"replicas:\n      mode: {old}", f"replicas:\n      mode: {new}"))

    def has_hpa(self) -> bool:
        return self.cluster.request("GET", HORIZONTAL_POD_AUTOSCALERS.path(self.namespace, NAME)).ok

    def deployment(self) -> dict[str, Any]:
        return self.cluster.get(DEPLOYMENTS.path(self.namespace, NAME))

    def pods(self) -> set[str]:
        """Wait for the end of the rollout, and return the pods that are not terminating."""

        def is_rolled_out() -> bool:
            live = self.deployment()
            counts = {live["status"].get(name) for name in ("replicas", "updatedReplicas", "availableReplicas")}
            is_observed = live["status"].get("observedGeneration") == live["metadata"]["generation"]
            return is_observed and counts == {live["spec"]["replicas"]}

        wait_until(is_rolled_out, WAIT_SECONDS, "the rollout")
        pods = self.cluster.get(f"/api/v1/namespaces/{self.namespace}/pods")["items"]
        return {each["metadata"]["uid"] for each in pods if "deletionTimestamp" not in each["metadata"]}

    @contextmanager
    def keeps_count(self) -> Iterator[None]:
        """Watch the Deployment, and fail if its count differs from PODS at any time."""
        with Timeline(self.cluster, self.namespace, NAME) as timeline:
            wait_until(lambda: timeline.sizes, WAIT_SECONDS, "the start of the watch")
            yield
            generation = self.deployment()["metadata"]["generation"]
            wait_until(lambda: timeline.sizes[-1].generation >= generation, WAIT_SECONDS, "the last change")
        assert {each.replicas for each in timeline.sizes} == {PODS}

    @contextmanager
    def keeps_pods(self) -> Iterator[None]:
        before = self.pods()
        with self.keeps_count():
            yield
        assert self.pods() == before


def chart_with_an_hpa(version: str, service: Service) -> Release:
    release = Release(version, service.file.parent, service.cluster.kubeconfig, service.namespace)
    release.values = {"autoscaling": {"enabled": True, "minReplicas": 2}}
    return release
