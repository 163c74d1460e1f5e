"""Installation of KEDA, with the manifests of the Go module that `harness/tools/keda` pins."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path

import yaml

from harness import tools
from harness.families import pinned_version
from harness.kind import images
from harness.kind.cluster import KindCluster
from harness.kind.engine import Engine, Registry
from harness.kind.stages import stage

NAMESPACE = "keda"
MODULE = "github.com/kedacore/keda/v2"
VERSION = pinned_version("keda").removeprefix("v")
PROGRAMS = {"keda-operator": "keda", "keda-metrics-apiserver": "keda-adapter"}
"""The program of each Deployment."""


def build(engine: Engine, registry: Registry) -> dict[str, str]:
    """Return locally built images by Deployment, or nothing if the node can pull the published ones."""
    if registry.can_pull:
        return {}
    with stage("build the KEDA images"):
        return {name: images.of_program(engine, program, f"/{program}") for name, program in PROGRAMS.items()}


def install(cluster: KindCluster, local_images: dict[str, str]) -> None:
    """Apply KEDA without its admission webhooks, which do not affect scaling. Do not wait for it."""
    rendered = cluster.kubectl("kustomize", str(_source() / "config/minimal")).stdout
    objects = list(yaml.load_all(rendered, Loader=yaml.CSafeLoader))
    for deployment in (each for each in objects if each["kind"] == "Deployment"):
        name = deployment["metadata"]["name"]
        container = deployment["spec"]["template"]["spec"]["containers"][0]
        container["image"] = local_images.get(name) or f"{container['image'].rpartition(':')[0]}:{VERSION}"
        container["imagePullPolicy"] = "IfNotPresent"
        container["readinessProbe"] |= {"initialDelaySeconds": 0, "periodSeconds": 3}  # shortens the set-up
        if name == "keda-operator":
            container["args"].append("--enable-webhook-patching=false")
    # The CRDs are too large for the annotation of a client-side apply.
    manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
    cluster.kubectl("apply", "--server-side", "--filename=-", input=manifest)


def wait_ready(cluster: KindCluster) -> None:
    with stage("wait for KEDA"):
        for name in PROGRAMS:
            cluster.wait_rolled_out(NAMESPACE, name)


def _source() -> Path:
    argv = [tools.go(), "mod", "download", "-json", MODULE]
    environment = {**os.environ, **tools.go_environment()}
    module = tools.FAMILY_OF["keda"].module
    done = subprocess.run(argv, cwd=module, capture_output=True, text=True, check=True, env=environment)
    return Path(json.loads(done.stdout)["Dir"])
