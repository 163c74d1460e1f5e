"""The index of objects changes no result of `inject`, and gives each workload only its own objects."""

from __future__ import annotations

import pytest

from agentscaler.files.yaml_files import documents
from agentscaler_cli.inject.index import Index
from benchmarks.commands import inputs
from tests.support.inject.filter import run


def manifests(count: int) -> str:
    ingress = """---
kind: Ingress
metadata: {name: NAME, annotations: {nginx.ingress.kubernetes.io/affinity: cookie}}
spec: {defaultBackend: {service: {name: NAME, port: {name: http}}}}
"""
    names = [f"agent-{index}" for index in range(count)]
    return "".join(
        inputs.service(name) + inputs.agent_deployment(name) + ingress.replace("NAME", name) for name in names
    )


def test_the_result_is_that_of_a_scan(monkeypatch: pytest.MonkeyPatch) -> None:
    indexed = run(manifests(3))
    for method in ("called", "naming", "near"):
        monkeypatch.setattr(Index, method, lambda self, _: list(self.objects))
    assert (indexed.exit_code, indexed.output) == (0, run(manifests(3)).output)
    assert indexed.stdout.count("agentscaler.dev/affinity") == 3


def test_a_workload_gets_no_objects_of_other_services() -> None:
    objects = documents(manifests(20))
    naming = ("HorizontalPodAutoscaler", "AgentDeployment", "Ingress")
    index = Index(objects, named=("Deployment", "ConfigMap", "ServiceAccount"), naming=naming)
    near = index.near(next(each for each in index.called("agent-7") if each["kind"] == "Deployment"))
    assert [each["metadata"]["name"] for each in near] == ["agent-7"] * 7
