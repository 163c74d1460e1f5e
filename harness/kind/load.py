"""The harness's load generator in a pod. It sends requests to a Service, and is queried through the API server."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Self

from harness.administrator import checked, is_true
from harness.kind.images import AGENT
from harness.kind.workload import HARDENED, PORT, UPSTREAM
from harness.load import LoadHandle
from harness.process import wait_until

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster
    from harness.load_clients import Shape

START_SECONDS = 180.0


class PodLoad(LoadHandle):
    """A load generator pod. It sends requests from the start of the context until its end or the duration.

    Args:
        cluster: The cluster.
        namespace: Namespace of the pod and the Service.
        service: Name of the Service that receives the requests.
        rate_per_second: Initial mean arrival rate, 0..200. Keep it in the tens, because the cluster has one core.
        max_duration_seconds: Sending stops after this time. The statistics stay available.
        timeout_seconds: Timeout of one request.
        seed: The same seed, rates and bodies give the same arrivals.
        memory_factor: See ``set_body``.
        keys: See ``set_body``.
        keep_connections: See ``load_generator.Generator``.
        shape: How the agent offers its runs.
        name: Name of the pod, for a namespace with several loads.
    """

    def __init__(
        self,
        cluster: KindCluster,
        namespace: str,
        service: str,
        *,
        rate_per_second: float,
        max_duration_seconds: float,
        timeout_seconds: float = 120.0,
        seed: int = 0,
        memory_factor: float | None = None,
        keys: int = 0,
        keep_connections: bool = False,
        shape: Shape = "post",
        name: str = "load",
    ) -> None:
        self._cluster = cluster
        self._namespace = namespace
        self._name = name
        arguments = [
            *(f"--service=http://{service}", "--host=0.0.0.0", f"--port={PORT}", "--stay"),
            *(f"--rate={rate_per_second:g}", f"--duration-seconds={max_duration_seconds:g}"),
            *(f"--timeout-seconds={timeout_seconds:g}", f"--seed={seed}", f"--keys={keys}"),
            *(f"--shape={shape}", "--own-host=$(POD_IP)"),
            *([] if memory_factor is None else [f"--memory-factor={memory_factor:g}"]),
            *(["--keep-connections"] if keep_connections else []),
        ]
        container = {
            "name": "load",
            "image": AGENT,
            "command": ["python", "-m", "harness.load"],
            "args": arguments,
            "env": [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
            "readinessProbe": {"httpGet": {"path": "/stats", "port": PORT}, "periodSeconds": 1, "timeoutSeconds": 5},
            "resources": {"requests": {"cpu": "20m", "memory": "64Mi"}, "limits": {"memory": "256Mi"}},
            "securityContext": HARDENED,
        }
        self._pod = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "namespace": namespace, "labels": {"app": name}},
            "spec": {"restartPolicy": "Never", "terminationGracePeriodSeconds": 1, "containers": [container]},
        }

    def __enter__(self) -> Self:
        # An agent becomes ready without its provider, and its first runs would then fail.
        wait_until(self._has_provider, START_SECONDS, "the model provider")
        checked(self._cluster.request("POST", f"/api/v1/namespaces/{self._namespace}/pods", self._pod))
        try:
            wait_until(self._ready, START_SECONDS, "the load pod")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._cluster.request("DELETE", self._path)
        wait_until(self._gone, START_SECONDS, "the load pod to be deleted")

    @property
    def _path(self) -> str:
        return f"/api/v1/namespaces/{self._namespace}/pods/{self._name}"

    def _has_provider(self) -> bool:
        response = self._cluster.request("GET", f"/apis/apps/v1/namespaces/{self._namespace}/deployments/{UPSTREAM}")
        return response.status_code == 404 or bool(checked(response)["status"].get("readyReplicas"))

    def _ready(self) -> bool:
        pod = self._cluster.get(self._path)
        if pod["status"].get("phase") in ("Failed", "Succeeded"):
            log = self._cluster.kubectl("logs", f"--namespace={self._namespace}", self._name, check=False).stdout
            raise RuntimeError(f"The load pod exited:\n{log[-2000:]}")
        return is_true(pod, "Ready")

    def _gone(self) -> bool:
        return self._cluster.request("GET", self._path).status_code == 404

    def _put(self, change: dict[str, Any]) -> None:
        response = self._cluster.http(self._namespace, self._target, "load", method="PUT", body=change)
        if response.status_code == 400:
            raise ValueError(response.text)
        response.raise_for_status()

    def _get(self, path: str, **params: float) -> Any:
        query = {name: str(value) for name, value in params.items()}
        return checked(self._cluster.http(self._namespace, self._target, path, params=query))

    @property
    def _target(self) -> str:
        return f"pods/{self._name}:{PORT}"
