"""Creation and deletion of a kind cluster with Prometheus."""

from __future__ import annotations

import fcntl
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, TextIO

import yaml

from harness import tools
from harness.kind import host, images
from harness.kind.cluster import NETWORK, PROMETHEUS, KindCluster, kind
from harness.kind.stages import say, stage
from harness.process import wait_until
from harness.workspace import Workspace, janitor

if TYPE_CHECKING:
    from collections.abc import Iterator

    from harness.kind.engine import Engine

ATTACH_SECONDS = 900.0
READY = "ready"


@contextmanager
def kind_cluster(
    name: str | None = None, *, agents: bool = True, worker: bool = False, prometheus: bool = True
) -> Iterator[KindCluster]:
    """Create a cluster with the images and Prometheus, but without the operator.

    If another process holds a cluster of this name (``python -m harness.kind up``), it is reused and left running. A
    cluster left by a killed process is deleted first. Everything created here is removed on exit, even if this process
    is killed.

    Args:
        name: Name of the cluster. Default: ``AGENTSCALER_CLUSTER``, or ``agentscaler``.
        agents: Whether to build and load the images of the reference agent and the FastAPI agent.
        worker: Whether to add a second node. It is cordoned, so that the cluster's own pods run on the first.
        prometheus: Whether to start the Prometheus of the scenarios. Its image is loaded in any case.
    """
    name = name or os.environ.get("AGENTSCALER_CLUSTER") or "agentscaler"
    with ExitStack() as stack:
        engine = stack.enter_context(host.docker_engine())
        directory = stack.enter_context(Workspace(None, "kind")).path
        registry = host.registry(engine)
        # Build this repository's images while the cluster starts.
        builder = stack.enter_context(ThreadPoolExecutor(1))
        building = builder.submit(images.build, engine, registry, agents=agents)
        node = host.node_image(registry)
        mark = stack.enter_context((_mark_directory() / name).open("a+"))
        try:
            fcntl.flock(mark, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            say(f"cluster {name}: reusing the cluster of another process, which stays running")
            wait_until(partial(_is_ready, mark), ATTACH_SECONDS, f"cluster {name} of another process")
            holds = False
        else:
            mark.truncate(0)
            holds = True
            config = _with_worker(registry.kind_config, directory) if worker else registry.kind_config
            options = ("--config", str(config)) if config else ()
            stack.enter_context(_created(engine, name, node, options, directory / "kind.kubeconfig"))
        built = building.result()
        cluster = KindCluster(name, engine, registry, built, directory)
        if worker:
            _prepare_nodes(cluster)
        # kind's kube-proxy requests no CPU and starves on a busy node. Services then route to pods that terminated ten
        # seconds ago, and a scenario loses runs for reasons unrelated to the product.
        cluster.kubectl("set", "resources", "--namespace=kube-system", "daemonset/kube-proxy", "--requests=cpu=50m")
        examples = (built.agent, built.fastapi) if agents else ()
        cluster.load_images(built.operator, f"{images.OPERATOR}:{images.VERSION}", *examples, built.prometheus)
        with stage("wait for Prometheus, cluster DNS and kube-proxy"):
            if prometheus:
                cluster.apply(PROMETHEUS.read_text().replace("@IMAGE@", built.prometheus))
                cluster.wait_rolled_out("monitoring", "prometheus")
            cluster.wait_rolled_out("kube-system", "coredns")
            cluster.wait_rolled_out("kube-system", "kube-proxy", of_kind="daemonset")
        if holds:
            mark.write(READY)
            mark.flush()
        yield cluster


def _with_worker(config: Path | None, directory: Path) -> Path:
    """Write a copy of a kind configuration that has two nodes."""
    base = yaml.safe_load(config.read_text()) if config else {"kind": "Cluster", "apiVersion": "kind.x-k8s.io/v1alpha4"}
    copy = directory / "two-nodes.yaml"
    copy.write_text(yaml.safe_dump(base | {"nodes": [{"role": "control-plane"}, {"role": "worker"}]}))
    return copy


def _prepare_nodes(cluster: KindCluster) -> None:
    """Connect the nodes, and move all pods to the first, which kind taints in a cluster with a worker."""
    cluster.registry.connect(cluster.node, cluster.worker)
    cluster.kubectl("patch", "node", cluster.node, '--patch={"spec": {"taints": null, "unschedulable": false}}')
    cluster.kubectl("drain", cluster.worker, "--ignore-daemonsets", "--delete-emptydir-data", "--force")


def _is_ready(mark: TextIO) -> bool:
    mark.seek(0)
    return mark.read() == READY


def _mark_directory() -> Path:
    directory = tools.cache_directory() / "clusters"
    directory.mkdir(parents=True, exist_ok=True)
    return directory


@contextmanager
def _created(engine: Engine, name: str, image: str, options: tuple[str, ...], kubeconfig: Path) -> Iterator[None]:
    """Create a cluster. kind writes to `kubeconfig` instead of the user's, and creates a lock file next to it."""
    removal = f'{tools.ensure("kind")["kind"]} delete cluster --name "$1"; docker network rm {NETWORK}'
    with stage("delete leftovers of an earlier cluster"):
        remove(engine, name, kubeconfig)
    watcher = None
    try:
        variables = " ".join(f"{key}='{value}'" for key, value in engine.environment.items())
        watcher = janitor(f"export {variables or 'A=b'}\n{removal}", name)
        with stage("kind create cluster"):
            bridge = ("--driver", "bridge", *engine.network_options)
            engine.docker("network", "create", *bridge, NETWORK, check=False)  # it may exist for another cluster
            options = ("--image", image, "--wait", "180s", "--kubeconfig", str(kubeconfig), *options)
            kind(engine, "create", "cluster", "--name", name, *options)
        yield
    finally:
        with stage("kind delete cluster"):
            remove(engine, name, kubeconfig)
        if watcher is not None:
            watcher.communicate()


def remove(engine: Engine, name: str, kubeconfig: Path) -> None:
    """Delete a cluster and its network, if they exist."""
    kind(engine, "delete", "cluster", "--name", name, "--kubeconfig", str(kubeconfig))
    engine.docker("network", "rm", NETWORK, check=False)
    if engine.owned:
        # Newer images are the cache for the next build.
        engine.docker("image", "prune", "--force", "--filter=until=48h", check=False)
