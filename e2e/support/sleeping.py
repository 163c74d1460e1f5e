"""A service that sleeps, and a client in the cluster that calls it through its own Service."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import yaml

from e2e.support.steps import condition
from e2e.support.targets import standing, wait
from harness.administrator import is_true
from harness.kind import workload
from harness.kind.images import ROOT

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

STANDBY_LABEL = "agentscaler.dev/standby"
_CALL = """\
import sys, time, urllib.request
url, body = sys.argv[1], sys.argv[2].encode() or None
began = time.time()
with urllib.request.urlopen(urllib.request.Request(url, body, {"Content-Type": "application/json"})) as response:
    response.read()
print(began, time.time())
"""


def manifests(name: str, image: str, **gate: Any) -> list[dict[str, Any]]:
    """Return the example's manifests under another name, for an image that listens on port 8000, with short times."""
    text = (ROOT / "examples/sleep.yaml").read_text().replace("report-agent", name)
    documents = list(yaml.safe_load_all(text))
    (spec,) = (each["spec"] for each in documents if each["kind"] == "AgentDeployment")
    spec["signals"], spec["tuning"]["intervalSeconds"] = {"windowSeconds": 60}, 5
    spec["gate"] |= gate
    spec["gate"]["sleep"]["idleSeconds"] = 20
    (container,) = spec["template"]["spec"]["containers"]
    container |= {"image": image, "securityContext": workload.HARDENED}
    container["resources"] = {"requests": {"cpu": "20m", "memory": "64Mi"}, "limits": {"memory": "256Mi"}}
    container["readinessProbe"] |= {"periodSeconds": 1, "timeoutSeconds": 5}
    return documents


class Sleeper:
    """One service, and the pod `caller` of its namespace."""

    def __init__(self, cluster: KindCluster, namespace: str, name: str, image: str, **gate: Any) -> None:
        self.cluster, self.namespace, self.name = cluster, namespace, name
        caller = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "caller"}, **standing()}
        caller["spec"]["containers"][0]["resources"]["limits"]["memory"] = "64Mi"
        cluster.apply(workload.in_namespace(namespace, caller, *manifests(name, image, **gate)))

    def pods(self, *, standby: bool) -> list[dict[str, Any]]:
        """Return the standby's pods or the agent's, including those that are terminating."""
        found = self.cluster.get(f"/api/v1/namespaces/{self.namespace}/pods")["items"]
        own = (pod for pod in found if pod["metadata"].get("labels", {}).get("app") == self.name)
        return [pod for pod in own if (STANDBY_LABEL in pod["metadata"]["labels"]) == standby]

    def until_asleep(self) -> None:
        """Wait until the agent's last pod is gone, and check that the object is Ready."""

        def is_asleep() -> bool:
            return self._condition("Sleeping").get("status") == "True" and not self.pods(standby=False)

        wait(is_asleep, f"{self.name} to sleep")
        assert is_true(self.cluster.agent_deployment(self.namespace, self.name), "Ready")

    def call(self, path: str, body: str = "") -> tuple[float, float]:
        """Send a request that must succeed, and return when it began and ended, in Unix seconds."""
        output = self.cluster.exec(self.namespace, "caller", "python3", "-c", _CALL, f"http://{self.name}{path}", body)
        began, ended = map(float, output.split())
        return began, ended

    def _condition(self, kind: str) -> dict[str, Any]:
        return condition(self.cluster, self.namespace, self.name, kind)
