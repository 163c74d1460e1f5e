"""The README's example with a gate, and its output, match a real cluster. The suite `tutorials` covers `adopt`."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

import pytest
import yaml

from e2e.support.shell import blocks, gated_manifest
from e2e.support.targets import wait
from harness.administrator import is_true

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster

pytestmark = pytest.mark.meanwhile


def test_readme_manifest_becomes_ready_unchanged(installed: KindCluster, namespace: str) -> None:
    manifest = gated_manifest()
    installed.kubectl("apply", f"--namespace={namespace}", "--filename=-", input=manifest)
    for document in yaml.safe_load_all(manifest):
        if document["kind"] == "AgentDeployment":
            name = document["metadata"]["name"]
            wait(partial(_ready, installed, namespace, name), f"{name} Ready")


def test_kubectl_get_prints_what_the_readme_shows(installed: KindCluster, namespace: str) -> None:
    installed.kubectl("apply", f"--namespace={namespace}", "--filename=-", input=gated_manifest())
    expected = blocks("README.md", "text")[-1].split()[:-1]  # all but the age

    def matches() -> bool:
        printed = installed.kubectl("get", f"--namespace={namespace}", "agd").stdout
        print(printed)  # pytest shows it if the scenario fails
        return printed.split()[:-1] == expected

    wait(matches, "the output in the README")


def _ready(cluster: KindCluster, namespace: str, name: str) -> bool:
    return is_true(cluster.agent_deployment(namespace, name), "Ready")
