"""A Kubernetes control plane of plain processes on loopback, with simulated nodes."""

from __future__ import annotations

import secrets
import shutil
import signal
import sys
from pathlib import Path
from typing import Any

import requests

from harness import tools
from harness.administrator import Administrator, Manifest, checked, is_true
from harness.part import Startable
from harness.process import START_SECONDS, Process, free_port
from harness.workspace import Workspace

ROOT = Path(__file__).parents[1]
CONTROLLERS = (
    "clusterrole-aggregation",
    "deployment",
    "disruption",
    "garbage-collector",
    "horizontal-pod-autoscaler",
    "namespace",
    "node-lifecycle",
    "pod-garbage-collector",
    "replicaset",
    "root-ca-certificate-publisher",
    "serviceaccount",
    "serviceaccount-token",
    "statefulset",
)
"""Only the controllers that the tests need. The other thirty use half of the controller manager's idle CPU time."""
NODE = {"cpu": "32", "memory": "64Gi", "pods": "1000"}
OLD_ETCD_FLAGS = ("--experimental-watch-progress-notify-interval=5s",)
"""The API server cannot request progress notifications from etcd 3.4.16. Periodic ones keep its watch cache current."""
OLD_ETCD_APISERVER_FLAGS = ("--feature-gates=WatchList=false",)
"""Streaming lists fail on that etcd. Recent clients retry them forever, unless the API server rejects them up front."""


class ControlPlane(Startable, Administrator):
    """A context manager that runs etcd, kube-apiserver, kube-controller-manager, kube-scheduler and a fake kubelet.

    Each component is a ``Process``. ``kill()`` stops it, ``start()`` restarts it with the same port and data.
    After killing the API server, call ``end_outage()``. Several control planes can run at the same time.

    Args:
        directory: Directory for data and logs. None uses a temporary directory.
        nodes: Number of simulated nodes, each with capacity for 1,000 pods.
        pod_startup_seconds: Time from a pod's creation until it is Ready. The pod annotation
            ``agentscaler.dev/start-up-seconds`` overrides it.
        service_account_admission: Whether pods need a ServiceAccount and get its token mounted, as in a real cluster.
        etcd: Name of the etcd binary, for `tools.ensure`. The default is `tools.preferred`.
    """

    def __init__(
        self,
        directory: Path | None = None,
        nodes: int = 1,
        pod_startup_seconds: float = 1.0,
        service_account_admission: bool = False,
        etcd: str = "",
    ) -> None:
        etcd = etcd or tools.preferred("etcd")
        self._binaries = tools.ensure(*(etcd if name == "etcd" else name for name in tools.CONTROL_PLANE))
        old_etcd = etcd == tools.OLDER["etcd"]
        self.pod_startup_seconds = pod_startup_seconds
        self.nodes = [f"node-{number}" for number in range(nodes)]
        self._resources: dict[tuple[str, str], tuple[str, bool]] = {}  # (version, kind) -> (plural, namespaced)
        self._workspace = Workspace(directory, "cluster")
        port = free_port()
        pki = self._workspace.path / "pki"  # the API server generates its certificate here
        super().__init__(
            f"https://127.0.0.1:{port}", secrets.token_hex(16), pki / "apiserver.crt", self._workspace.path
        )
        self._tokens = {name: secrets.token_hex(16) for name in ("controller-manager", "scheduler", "kubelet")}

        etcd_url, peer_url = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        self.etcd = self._process(
            etcd,
            f"--data-dir={self.directory / 'etcd'}",
            f"--listen-client-urls={etcd_url}",
            f"--advertise-client-urls={etcd_url}",
            f"--listen-peer-urls={peer_url}",
            f"--initial-advertise-peer-urls={peer_url}",
            f"--initial-cluster=default={peer_url}",
            "--unsafe-no-fsync",
            "--log-level=warn",
            *(OLD_ETCD_FLAGS if old_etcd else ()),
        )
        # The key of the API server's own certificate also signs ServiceAccount tokens.
        key = pki / "apiserver.key"
        self.apiserver = self._process(
            "kube-apiserver",
            f"--etcd-servers={etcd_url}",
            "--bind-address=127.0.0.1",
            f"--secure-port={port}",
            "--advertise-address=10.99.0.1",  # loopback is not allowed here; nothing connects to this address
            "--endpoint-reconciler-type=none",
            f"--cert-dir={pki}",
            "--service-cluster-ip-range=10.96.0.0/16",
            "--service-account-issuer=https://kubernetes.default.svc",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            f"--token-auth-file={self.directory / 'tokens.csv'}",
            "--authorization-mode=Node,RBAC",
            "--anonymous-auth=false",
            *(OLD_ETCD_APISERVER_FLAGS if old_etcd else ()),
            # As on OpenShift, setting an ownerReference requires the delete permission.
            "--enable-admission-plugins=OwnerReferencesPermissionEnforcement",
            *([] if service_account_admission else ["--disable-admission-plugins=ServiceAccount"]),
        )
        self.controller_manager = self._process(
            "kube-controller-manager",
            f"--kubeconfig={self._kubeconfig_of('controller-manager')}",
            "--leader-elect=false",
            "--secure-port=0",
            f"--service-account-private-key-file={key}",
            f"--root-ca-file={self.ca}",
            f"--controllers={','.join(f'{name}-controller' for name in CONTROLLERS)}",
            "--kube-api-qps=300",  # so that a thousand pods start and stop in seconds
            "--kube-api-burst=600",
        )
        self.scheduler = self._process(
            "kube-scheduler",
            f"--kubeconfig={self._kubeconfig_of('scheduler')}",
            "--leader-elect=false",
            "--secure-port=0",
            "--kube-api-qps=300",
            "--kube-api-burst=600",
        )
        self.kubelet = Process(
            [
                *(sys.executable, "-m", "harness.kubelet", f"--kubeconfig={self._kubeconfig_of('kubelet')}"),
                *(f"--startup-seconds={pod_startup_seconds}", *self.nodes),
            ],
            self.directory / "logs" / "kubelet.log",
            cwd=ROOT,
        )

    def _process(self, name: str, *arguments: str) -> Process:
        return Process([self._binaries[name], *arguments], self.directory / "logs" / f"{name}.log")

    @property
    def processes(self) -> tuple[Process, ...]:
        """All components, in start order."""
        return (self.etcd, self.apiserver, self.controller_manager, self.scheduler, self.kubelet)

    def start(self) -> None:
        """Start all components, and wait until the API responds and all nodes are Ready."""
        users = {"admin": self.token, **self._tokens}
        (self.directory / "tokens.csv").write_text(
            "".join(f'{token},{user},{user},"system:masters"\n' for user, token in users.items())
        )
        self.etcd.start()
        self._start_apiserver()
        self._write_kubeconfig(self.kubeconfig, "admin", self.token)
        for user, token in self._tokens.items():
            self._write_kubeconfig(self._kubeconfig_of(user), user, token)
        for name in self.nodes:
            self._add_node(name)
        for process in (self.controller_manager, self.scheduler, self.kubelet):
            process.start()
        self.kubelet.wait_for(self._nodes_ready, START_SECONDS, "Ready nodes")

    def stop(self) -> None:
        """Stop all components and remove a temporary directory."""
        for process in reversed(self.processes):
            process.kill()  # there is no state that a graceful shutdown would save
        self._http.close()
        self._workspace.close()

    def end_outage(self) -> None:
        """Start the API server again, wait until it serves all CRDs, and restart the controllers and the scheduler.

        Their watches back off during an outage. Without a restart, they can ignore new objects for over a minute.
        """
        self._start_apiserver()
        for crd in self.get("/apis/apiextensions.k8s.io/v1/customresourcedefinitions")["items"]:
            if "deletionTimestamp" not in crd["metadata"]:
                self._wait_for_crd(crd)
        for process in (self.controller_manager, self.scheduler):
            process.kill()
            process.start()

    def back_up(self) -> None:
        """Copy the data of etcd, for `restore`."""
        self.etcd.signal(signal.SIGSTOP)
        shutil.copytree(self.directory / "etcd", self.directory / "backup")
        self.etcd.signal(signal.SIGCONT)

    def restore(self) -> None:
        """Return to the last backup. The revision is not bumped, so resourceVersions move backwards."""
        for process in (self.apiserver, self.etcd, self.kubelet):
            process.kill()
        shutil.rmtree(self.directory / "etcd")
        (self.directory / "backup").rename(self.directory / "etcd")
        self.etcd.start()
        self.end_outage()
        self.kubelet.start()

    def apply(self, manifest: Manifest) -> None:
        """Apply manifests. Objects are sent directly, because kubectl uses fifty times the CPU time of a request."""
        if isinstance(manifest, str | Path):
            super().apply(manifest)
            return
        params = {"fieldManager": "kubectl", "force": "true", "fieldValidation": "Strict"}
        for each in manifest if isinstance(manifest, list) else [manifest]:
            checked(self.request("PATCH", self._path_of(each), each, "application/apply-patch+yaml", params))

    def _path_of(self, manifest: dict[str, Any]) -> str:
        version, kind = manifest["apiVersion"], manifest["kind"]
        root = f"/apis/{version}" if "/" in version else f"/api/{version}"
        if (version, kind) not in self._resources:
            found = [each for each in self.get(root)["resources"] if "/" not in each["name"]]
            self._resources |= {(version, each["kind"]): (each["name"], each["namespaced"]) for each in found}
        plural, namespaced = self._resources[version, kind]
        metadata = manifest["metadata"]
        namespace = f"/namespaces/{metadata.get('namespace', 'default')}" if namespaced else ""
        return f"{root}{namespace}/{plural}/{metadata['name']}"

    def _start_apiserver(self) -> None:
        self.apiserver.start()
        self.apiserver.wait_for(self._api_is_ready, START_SECONDS, "the API server")

    def _api_is_ready(self) -> bool:
        self.etcd.check()
        if not self.ca.exists():
            return False
        return self.request("GET", "/readyz").ok and self.request("GET", "/api/v1/namespaces/default").ok

    def _add_node(self, name: str) -> None:
        node = {"metadata": {"name": name}, "status": {"allocatable": NODE, "capacity": NODE}}
        response = self.request("POST", "/api/v1/nodes", {"apiVersion": "v1", "kind": "Node", **node})
        if response.status_code != requests.codes.conflict:  # a reused directory already has its nodes
            checked(response)

    def _nodes_ready(self) -> bool:
        nodes = self.get("/api/v1/nodes")["items"]
        return all(is_true(node, "Ready") and not node["spec"].get("taints") for node in nodes)
