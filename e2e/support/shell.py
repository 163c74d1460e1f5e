"""Runs shell commands as a user would type them."""

from __future__ import annotations

import os
import re
import subprocess
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from harness import tools
from harness.kind.cluster import ATTEMPTS, RETRY_SECONDS, is_transient_error
from harness.kind.images import ROOT

if TYPE_CHECKING:
    from harness.kind.cluster import KindCluster


def type_in(cluster: KindCluster, line: str) -> str:
    """Run a shell command in the repository root, with helm and kubectl on the PATH, and return its stdout.

    Raises:
        AssertionError: The command failed. The message contains its output.
    """
    programs = cluster.directory / "bin"
    programs.mkdir(exist_ok=True)
    for name in ("helm", "kubectl"):
        with suppress(FileExistsError):
            (programs / name).symlink_to(tools.ensure(name)[name])
    environment = {
        "PATH": f"{programs}:{os.environ['PATH']}",
        "HOME": str(cluster.directory),
        "KUBECONFIG": str(cluster.kubeconfig),
    }
    for _ in range(1 if "helm" in line else ATTEMPTS):  # Helm commands are not idempotent
        done = subprocess.run(
            ["bash", "-c", line], cwd=ROOT, env=environment, capture_output=True, text=True, check=False
        )
        if done.returncode == 0:
            return done.stdout
        if not is_transient_error(done.stderr):
            break
        time.sleep(RETRY_SECONDS)
    raise AssertionError(f"{line}\n{done.stdout}{done.stderr}")


def refusal(cluster: KindCluster, line: str) -> str:
    """Run a command that must fail, and return its output."""
    try:
        output = type_in(cluster, line)
    except AssertionError as error:
        return str(error)
    raise AssertionError(f"not refused: {line}\n{output}")


def gated_manifest() -> str:
    """Return the README's example: an AgentDeployment with a pod template and a gate, and its Service."""
    return (ROOT / "examples" / "any-agent.yaml").read_text()


def blocks(page: str, language: str) -> list[str]:
    """Return the code blocks of one language in a page of the repository."""
    return re.findall(rf"```{language}\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)
