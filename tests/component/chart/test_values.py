"""The chart's values are complete and documented, and an invalid one is rejected by name."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import jsonschema
import pytest
import yaml

from agentscaler.operator_settings import MAX_SHARDS, OperatorSettings
from hack import chart_values
from tests.support.chart.helm import CHART, LATEST_UNLESS_FULL, Helm, HelmError, Json

pytestmark = pytest.mark.xdist_group("servers")

SECRET = {"secret": "prometheus", "key": "it"}


@pytest.fixture(params=LATEST_UNLESS_FULL)
def helm(request: pytest.FixtureRequest, tmp_path: Path) -> Helm:
    return Helm(request.param, tmp_path)


def test_every_setting_of_the_operator_has_a_value() -> None:
    elsewhere = {"prometheus", "namespaces", "kubeconfig", "default_server", "gate_image", "generated"}
    elsewhere |= {"leader_election", "lease_namespace", "lease_name", "shards", "peer_address"}
    timings = {"lease_duration_seconds", "renew_deadline_seconds", "retry_period_seconds"}
    elsewhere |= timings
    offered = set(chart_values.schema(CHART)["properties"]["settings"]["properties"])
    fields = OperatorSettings.model_fields
    assert offered == {str(fields[name].alias) for name in fields.keys() - elsewhere}
    values = yaml.safe_load((CHART / "values.yaml").read_text())
    defaults = {str(field.alias): field.default for name, field in fields.items() if name not in elsewhere}
    assert values["settings"] == defaults
    assert values["generated"] == OperatorSettings().generated.model_dump(mode="json", by_alias=True)
    election = {str(fields[name].alias): fields[name].default for name in timings}
    assert values["leaderElection"] == {"enabled": True, **election}


@pytest.mark.parametrize(
    ("wrong", "named"),
    [
        ({"replicaz": 2}, ("replicaz",)),
        ({"settings": {"tickSecond": 2}}, ("/settings", "tickSecond")),
        ({"settings": {"tickSeconds": 0.5}}, ("/settings/tickSeconds", "minimum")),
        ({"prometheus": {"main": {"ulr": "http://a"}}}, ("/prometheus/main", "ulr")),
        ({"prometheus": {"main": {"url": "prometheus:9090"}}}, ("/prometheus/main/url",)),
        ({"prometheus": {"main": {"bearerToken": {"secret": "a"}}}}, ("/prometheus/main/bearerToken", "key")),
        ({"prometheus": {"main": {"tls": {"cert": SECRET}}}}, ("/prometheus/main/tls", "key")),
        ({"namespaces": "agents"}, ("/namespaces", "array")),
        ({"serviceAccount": {"name": 1.1}}, ("/serviceAccount/name", "string")),
        ({"podMonitor": {"interval": "often"}}, ("/podMonitor/interval",)),
        ({"replicas": 2, "leaderElection": {"enabled": False}}, ("leaderElection.enabled", "set replicas to 1")),
        ({"shards": 2, "leaderElection": {"enabled": False}}, ("leaderElection.enabled", "set shards to 1")),
        ({"shards": MAX_SHARDS + 1}, ("shards", str(MAX_SHARDS))),
        ({"defaultServer": "main"}, ("defaultServer", "main")),
        (
            {"prometheus": {"main": {"url": "http://main"}, "default": {"demandTemplates": {"jobs": "jobs"}}}},
            ("prometheus.default has settings for demand templates, but no url", "move them under prometheus.main"),
        ),
        (
            {"prometheus": {"a": {"bearerToken": SECRET, "basicAuth": {"username": "x", "password": SECRET}}}},
            ("prometheus.a", "remove one"),
        ),
    ],
)
def test_invalid_value_is_rejected_by_name(helm: Helm, wrong: Json, named: tuple[str, ...]) -> None:
    with pytest.raises(HelmError) as refused:
        helm.template(wrong)
    for words in named:
        assert words in str(refused.value)


def test_the_schema_is_complete() -> None:
    schema = chart_values.schema(CHART)
    jsonschema.Draft7Validator.check_schema(schema)
    jsonschema.validate(yaml.safe_load((CHART / "values.yaml").read_text()), schema)
    free = {
        "affinity",
        "podSecurityContext",
        "securityContext",
        "global",
    }  # validated by Kubernetes, or unused

    def walk(node: Any, path: str) -> None:
        if not isinstance(node, dict):
            return
        if node.get("type") == "object" and path not in free:
            assert "additionalProperties" in node, path
        for name, child in node.get("properties", {}).items():
            assert "description" in child, f"{path}.{name}"
            walk(child, f"{path}.{name}".lstrip("."))
        walk(node.get("additionalProperties"), f"{path}.*")

    walk(schema, "")
    for name, definition in schema["definitions"].items():
        if name != "objects":
            walk(definition, name)
