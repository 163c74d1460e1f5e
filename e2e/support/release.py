"""Helpers for Helm releases of the chart."""

from __future__ import annotations

import io
import json
import subprocess
import tarfile
import tempfile
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from e2e.support.targets import wait
from harness.kind import operator
from harness.kind.images import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator

    from harness.kind.cluster import KindCluster

PART_OF = "app.kubernetes.io/part-of=agentscaler,app.kubernetes.io/component!=test"


def git(*args: str) -> bytes:
    """Return the output of a git command, which is empty if it fails."""
    return subprocess.run(["git", *args], cwd=ROOT, capture_output=True, check=False).stdout


@contextmanager
def checkout(commit: str) -> Iterator[Path | None]:
    """Yield the source tree of a commit, or None if this clone lacks it."""
    with tempfile.TemporaryDirectory(prefix="agentscaler-previous-") as scratch:
        if archive := git("archive", "--format=tar", commit):
            with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
                tar.extractall(scratch, filter="data")
        yield Path(scratch) if archive else None


def releases(cluster: KindCluster) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(operator.helm(cluster, "list", "-A", "-o", "json").stdout)
    return found


def left_of_the_release(cluster: KindCluster) -> list[str]:
    """List the chart's remaining objects, except the CRD. The Lease is created by the operator, not by the chart."""
    rbac = "roles,rolebindings,clusterroles,clusterrolebindings"
    kinds = f"serviceaccounts,configmaps,services,deployments,pods,secrets,{rbac}"
    result = cluster.kubectl("get", kinds, "-A", f"--selector={PART_OF}", "--output=name")
    return result.stdout.split()


@contextmanager
def alone(cluster: KindCluster) -> Iterator[None]:
    """Uninstall all releases. On exit, leave only the default release installed."""
    _clear(cluster)
    try:
        yield
    finally:
        if [each["name"] for each in releases(cluster)] != [operator.RELEASE]:
            _clear(cluster)
        operator.install(cluster)


def _clear(cluster: KindCluster) -> None:
    for release in releases(cluster):
        operator.uninstall(cluster, release=release["name"], namespace=release["namespace"])
    wait(lambda: left_of_the_release(cluster) == [], "the removal of the releases")


def refused(cluster: KindCluster, *args: str | Path, values: dict[str, Any] | None = None) -> str:
    """Run Helm, assert that it fails, and return its stderr."""
    given = () if values is None else ("--values", "-")
    done = operator.helm(cluster, *args, *given, input=None if values is None else json.dumps(values), check=False)
    assert done.returncode != 0, done.stdout
    return done.stderr
