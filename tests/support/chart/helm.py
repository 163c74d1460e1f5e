"""Runs the Helm 3 and Helm 4 binaries."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import Any, Final

import pytest
import yaml

from harness import tools
from tests.support import ROOT

CHART: Final = ROOT / "charts" / "agentscaler"
VERSIONS: Final = ("helm", "helm3")
LATEST_UNLESS_FULL: Final = ("helm", pytest.param("helm3", marks=pytest.mark.full))
"""Fixture parameters for tests that only `make test FULL=1` repeats with Helm 3."""
GO_SETTINGS: Final = {name: os.environ[name] for name in ("GOMAXPROCS", "GOGC") if name in os.environ}
"""The settings with which `make test` saves CPU time."""
RELEASE: Final = "agentscaler"
NAMESPACE: Final = "agentscaler-system"
URL: Final = {"prometheus": {"main": {"url": "http://prometheus:9090"}}}

Json = dict[str, Any]


class HelmError(Exception):
    """Helm failed. The message is its stderr."""


class Helm:
    """One Helm binary.

    Args:
        version: One of ``VERSIONS``.
        directory: Holds its caches and the values file.
        kubeconfig: The cluster's kubeconfig, or None if no cluster is needed.
    """

    def __init__(self, version: str, directory: Path, kubeconfig: Path | None = None) -> None:
        self.version = version
        self.binary = tools.ensure(version)[version]
        self.directory = directory
        self.kubeconfig = kubeconfig or directory / "none"

    def __call__(self, *args: str, values: Json | None = None) -> str:
        """Run Helm and return its stdout.

        Raises:
            HelmError: Helm failed.
        """
        given: tuple[str, ...] = ()
        if values is not None:
            file = self.directory / "values.json"
            file.write_text(json.dumps(values))
            given = ("--values", str(file))
        homes = {f"HELM_{kind}_HOME": str(self.directory / kind.lower()) for kind in ("CACHE", "CONFIG", "DATA")}
        finished = subprocess.run(
            [self.binary, *args, *given],
            capture_output=True,
            text=True,
            check=False,
            env={
                "PATH": "/usr/bin:/bin",
                "HOME": str(self.directory),
                "KUBECONFIG": str(self.kubeconfig),
                **homes,
                **GO_SETTINGS,
            },
        )
        if finished.returncode != 0:
            raise HelmError(finished.stderr)
        return finished.stdout

    def template(self, values: Json | None = None, *, namespace: str = NAMESPACE, chart: Path = CHART) -> list[Json]:
        """Render the chart and return its objects."""
        text = self.manifests(values, namespace=namespace, chart=chart)
        return [document for document in yaml.load_all(text, Loader=yaml.CSafeLoader) if document]

    def manifests(
        self,
        values: Json | None = None,
        *args: str,
        release: str = RELEASE,
        namespace: str = NAMESPACE,
        chart: Path = CHART,
    ) -> str:
        """Render the chart as text."""
        # An unofficial build of Helm 3 assumes a Kubernetes version from 2020.
        fixed = ("--namespace", namespace, "--kube-version", "v1.36.0")
        return self("template", release, str(chart), *fixed, *args, values=values or {})

    def install(
        self, *args: str, values: Json | None = None, release: str = RELEASE, namespace: str = NAMESPACE
    ) -> str:
        return self("install", release, str(CHART), "--namespace", namespace, *args, values={**URL, **(values or {})})


def of(objects: list[Json], kind: str, name: str = RELEASE) -> Json:
    """Return the only object of this kind and name."""
    (found,) = [each for each in objects if (each["kind"], each["metadata"]["name"]) == (kind, name)]
    return found


def kinds(objects: list[Json]) -> set[str]:
    return {each["kind"] for each in objects}


def operator_config(objects: list[Json]) -> Json:
    """The operator's configuration file."""
    loaded: Json = yaml.safe_load(of(objects, "ConfigMap")["data"]["operator.yaml"])
    return loaded
