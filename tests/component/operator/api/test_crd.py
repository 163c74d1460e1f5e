"""The CRD on a real API server: what it rejects and accepts, and what kubectl shows."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any

import pytest

from agentscaler.api.crd import API_VERSION, KIND, NAME, PLURAL, render
from agentscaler.api.rules import VALIDATIONS
from agentscaler.api.spec import SpecError, parse_spec
from agentscaler.api.status import AgentDeploymentStatus
from harness.process import WAIT_TIMEOUT_SECONDS, wait_until
from tests.support.api.corpus import CASES, TARGET, Case, owned, tuned

if TYPE_CHECKING:
    from collections.abc import Iterator

    import requests

    from harness.cluster import ControlPlane

STRICT = {"fieldValidation": "Strict"}


def path(namespace: str, name: str = "", subresource: str = "") -> str:
    parts = ["/apis", API_VERSION, "namespaces", namespace, PLURAL, name, subresource]
    return "/".join(part for part in parts if part)


def manifest(spec: dict[str, Any], name: str = "sample") -> dict[str, Any]:
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": name}, "spec": spec}


def post(
    cluster: ControlPlane, namespace: str, spec: dict[str, Any], name: str = "sample", **params: str
) -> requests.Response:
    return cluster.request("POST", path(namespace), manifest(spec, name), params=STRICT | params)


def put_spec(cluster: ControlPlane, namespace: str, spec: dict[str, Any], name: str = "sample") -> requests.Response:
    live = cluster.get(path(namespace, name))
    return cluster.request("PUT", path(namespace, name), live | {"spec": spec}, params=STRICT)


def reason(response: requests.Response) -> str:
    """Return the API server's message, with map keys written as `.key`, as in the models, instead of `[key]`."""
    return re.sub(r"\[([a-z]\w*)\]", r".\1", response.json()["message"])


def stored(cluster: ControlPlane, namespace: str) -> list[str]:
    return [item["metadata"]["name"] for item in cluster.get(path(namespace))["items"]]


@pytest.fixture(scope="module")
def empty_namespace(cluster: ControlPlane) -> str:
    """A namespace that is shared by all tests that must not store an object."""
    body = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "crd-empty"}}
    cluster.request("POST", "/api/v1/namespaces", body).raise_for_status()
    return "crd-empty"


def rules_in(schema: Any) -> Iterator[dict[str, str]]:
    if isinstance(schema, dict):
        yield from schema.get(VALIDATIONS, ())
        for value in schema.values():
            yield from rules_in(value)
    elif isinstance(schema, list):
        for value in schema:
            yield from rules_in(value)


def test_the_crd_is_established_and_its_names_are_accepted(cluster: ControlPlane) -> None:
    live = cluster.get(f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{NAME}")
    conditions = {condition["type"]: condition["status"] for condition in live["status"]["conditions"]}
    assert conditions["Established"] == conditions["NamesAccepted"] == "True"
    assert "NonStructuralSchema" not in conditions
    assert live["status"]["acceptedNames"]["shortNames"] == ["agd"]


def test_the_api_server_stores_the_schema_as_it_is_generated(cluster: ControlPlane) -> None:
    live = cluster.get(f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{NAME}")
    assert live["spec"]["versions"][0]["schema"] == render()["spec"]["versions"][0]["schema"]


@pytest.mark.parametrize("case", [case for case in CASES if case.refused is None], ids=lambda case: case.name)
def test_valid_spec_is_accepted_by_api_server_and_models(
    cluster: ControlPlane, empty_namespace: str, case: Case
) -> None:
    response = post(cluster, empty_namespace, case.spec, dryRun="All")
    assert response.status_code == 201, reason(response)
    parse_spec(case.spec)


@pytest.mark.parametrize("case", [case for case in CASES if case.refused is not None], ids=lambda case: case.name)
def test_invalid_spec_is_rejected_by_api_server_and_models(
    cluster: ControlPlane, empty_namespace: str, case: Case
) -> None:
    assert case.refused is not None
    response = post(cluster, empty_namespace, case.spec)
    assert response.status_code in {400, 422}, response.text
    field, _, fix = case.refused.partition(": ")
    assert field in reason(response)
    assert (case.server_only or fix) in reason(response)
    assert stored(cluster, empty_namespace) == []
    with pytest.raises(SpecError) as rejection:
        parse_spec(case.spec)
    assert case.refused in str(rejection.value)


def test_every_crd_rule_has_a_rejected_case() -> None:
    rules = list(rules_in(render()["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]))
    transitions = {rule["message"] for rule in rules if "oldSelf" in rule["rule"]}
    refused = [case.refused.partition(": ")[2] for case in CASES if case.refused is not None]
    missing = {rule["message"] for rule in rules if not any(fix and rule["message"].startswith(fix) for fix in refused)}
    assert len(rules) > 30
    assert missing == transitions


@pytest.mark.parametrize(
    ("name", "message"),
    [("a" * 47, "metadata.name must have at most 46 characters"), ("a.b", "metadata.name must be a DNS label")],
)
def test_invalid_name_is_rejected(cluster: ControlPlane, namespace: str, name: str, message: str) -> None:
    response = post(cluster, namespace, owned(), name)
    assert response.status_code == 422
    assert "metadata.name: Invalid value" in reason(response)
    assert message in reason(response)
    assert stored(cluster, namespace) == []


@pytest.mark.parametrize("name", ["a" * 46, "0-a", "a"])
def test_valid_name_is_accepted(cluster: ControlPlane, namespace: str, name: str) -> None:
    assert post(cluster, namespace, owned(), name).status_code == 201
    assert stored(cluster, namespace) == [name]


@pytest.mark.parametrize(
    ("before", "after", "message"),
    [
        (
            {"scaleTargetRef": TARGET},
            {"scaleTargetRef": TARGET | {"name": "another"}},
            "spec.scaleTargetRef: Invalid value",
        ),
        (
            {"scaleTargetRef": {"name": "a"}},
            {"scaleTargetRef": {"name": "a", "kind": "StatefulSet"}},
            "scaleTargetRef is immutable",
        ),
        ({"scaleTargetRef": TARGET}, owned(), "cannot switch between template and scaleTargetRef: delete this object"),
        (owned(), {"scaleTargetRef": TARGET}, "cannot switch between template and scaleTargetRef: delete this object"),
    ],
)
def test_the_target_cannot_be_changed(
    cluster: ControlPlane, namespace: str, before: dict[str, Any], after: dict[str, Any], message: str
) -> None:
    post(cluster, namespace, before).raise_for_status()
    response = put_spec(cluster, namespace, after)
    assert response.status_code == 422
    assert message in reason(response)
    assert cluster.get(path(namespace, "sample"))["spec"] == before | {"replicas": 1}


def test_an_edit_that_keeps_the_target_is_accepted(cluster: ControlPlane, namespace: str) -> None:
    post(cluster, namespace, {"scaleTargetRef": TARGET}).raise_for_status()
    assert put_spec(cluster, namespace, {"scaleTargetRef": TARGET, "paused": True}).status_code == 200
    assert put_spec(cluster, namespace, {"scaleTargetRef": {"name": TARGET["name"]}}).status_code == 200


def test_name_with_scale_target_ref_may_be_as_long_as_a_label_value(cluster: ControlPlane, namespace: str) -> None:
    assert post(cluster, namespace, {"scaleTargetRef": TARGET}, "a" * 63).status_code == 201
    response = post(cluster, namespace, {"scaleTargetRef": TARGET}, "a" * 64)
    assert "metadata.name must have at most 63 characters" in reason(response)


def test_replicas_is_the_only_value_that_the_api_server_fills_in(cluster: ControlPlane, namespace: str) -> None:
    spec = tuned(replicas={}, cache={"ttlSeconds": {}}, circuitBreaker={}) | {"objectives": {}, "signals": {}}
    post(cluster, namespace, spec).raise_for_status()
    assert cluster.get(path(namespace, "sample"))["spec"] == spec | {"replicas": 1}


def test_the_template_is_stored_untouched(cluster: ControlPlane, namespace: str) -> None:
    template = {
        "metadata": {"labels": {"team": "a"}, "annotations": {"b": "c"}, "creationTimestamp": None},
        "spec": {
            "containers": [{"name": "agent", "image": "x", "resources": {"limits": {"memory": "1Gi", "cpu": 0.5}}}],
            "initContainers": [{"name": "first", "image": "x"}],
            "terminationGracePeriodSeconds": 600,
        },
    }
    post(cluster, namespace, {"template": template}).raise_for_status()
    live = cluster.get(path(namespace, "sample"))["spec"]
    spec = parse_spec(live)
    assert spec.template is not None
    assert spec.template.model_dump(mode="json", by_alias=True, exclude_unset=True) == live["template"] == template


def test_scale_subresource_reads_and_writes_replicas(cluster: ControlPlane, namespace: str) -> None:
    post(cluster, namespace, owned()).raise_for_status()
    scale = cluster.get(path(namespace, "sample", "scale"))
    assert scale["spec"] == {"replicas": 1}
    scale["spec"]["replicas"] = 7
    cluster.request("PUT", path(namespace, "sample", "scale"), scale).raise_for_status()
    assert cluster.get(path(namespace, "sample"))["spec"]["replicas"] == 7
    cluster.kubectl("scale", "agd/sample", "--replicas=3", f"--namespace={namespace}")
    assert cluster.get(path(namespace, "sample"))["spec"]["replicas"] == 3


def test_scale_beyond_the_bound_is_refused(cluster: ControlPlane, namespace: str) -> None:
    post(cluster, namespace, owned()).raise_for_status()
    scaled = cluster.kubectl("scale", "agd/sample", "--replicas=1001", f"--namespace={namespace}", check=False)
    assert scaled.returncode != 0
    assert "spec.replicas" in scaled.stderr
    assert cluster.get(path(namespace, "sample"))["spec"]["replicas"] == 1


STATUS: dict[str, Any] = {
    "observedGeneration": 1,
    "conditions": [
        {
            "type": "Ready",
            "status": "True",
            "reason": "Available",
            "message": "All is well.",
            "lastTransitionTime": "2026-01-01T00:00:00Z",
            "observedGeneration": 1,
        }
    ],
    "replicas": 4,
    "readyReplicas": 3,
    "selector": "agentscaler.dev/name=sample",
    "settings": {
        "generation": 7,
        "replicas": 4,
        "workers": 12,
        "cache": {"size": "256Mi", "ttlSeconds": 600},
        "circuitBreaker": {
            "failureRateThresholdPercent": 50,
            "waitDurationInOpenStateSeconds": 30,
            "slidingWindowSeconds": 60,
            "minimumNumberOfCalls": 10,
            "permittedCallsInHalfOpenState": 2,
        },
    },
    "recommended": {"workers": 13},
    "effective": {"tuning": {"intervalSeconds": 15}, "pausedScaleIn": False},
    "appliedGeneration": 7,
    "signals": [
        {"name": "queueWait", "value": "0.12", "health": "Fresh", "observedAt": "2026-01-01T00:00:00Z"},
        {"name": "latency", "health": "Empty"},
    ],
    "diagnosis": "WorkerBound",
    "lastDecision": {"at": "2026-01-01T00:00:00Z", "reason": "Burst", "summary": "workers 8 to 12: a burst."},
    "records": [
        {
            "at": "2026-01-01T00:00:00Z",
            "reason": "Burst",
            "summary": "workers 8 to 12: a burst.",
            "from": {"workers": 8},
            "to": {"workers": 12},
        }
    ],
    "memory": {"learned": {"serviceSeconds": 10.5, "list": [1, 2.5]}},
    "lastRestartTime": "2026-01-01T00:00:00Z",
}


def write_status(cluster: ControlPlane, namespace: str, status: dict[str, Any]) -> requests.Response:
    return cluster.request(
        "PATCH", path(namespace, "sample", "status"), {"status": status}, "application/merge-patch+json", STRICT
    )


def test_status_is_stored_unchanged_and_parsed_by_the_models(cluster: ControlPlane, namespace: str) -> None:
    post(cluster, namespace, owned()).raise_for_status()
    response = write_status(cluster, namespace, STATUS)
    assert response.status_code == 200, reason(response)
    live = cluster.get(path(namespace, "sample"))["status"]
    assert live == STATUS
    assert AgentDeploymentStatus.model_validate(live).model_dump(by_alias=True, exclude_none=True, mode="json") == live


def test_an_unknown_status_field_is_refused(cluster: ControlPlane, namespace: str) -> None:
    post(cluster, namespace, owned()).raise_for_status()
    response = write_status(cluster, namespace, STATUS | {"desired": 3})
    assert response.status_code in {400, 422}
    assert "status.desired" in reason(response)


def test_kubectl_get_prints_the_columns(cluster: ControlPlane, namespace: str) -> None:
    post(cluster, namespace, owned()).raise_for_status()
    write_status(cluster, namespace, STATUS).raise_for_status()
    wide = cluster.kubectl("get", "agd", f"--namespace={namespace}", "--output=wide").stdout.splitlines()
    narrow = cluster.kubectl("get", "agd", f"--namespace={namespace}").stdout.splitlines()
    columns = "NAME READY STATUS REPLICAS RECOMMENDED DIAGNOSIS MISSED AGE"
    assert " ".join(narrow[0].split()) == columns
    assert " ".join(wide[0].split()) == f"{columns} READY-PODS PROGRESS WORKERS CACHE REASON SUMMARY"
    assert narrow[1].split()[:-1] == ["sample", "True", "Available", "4", "WorkerBound"]
    assert wide[1].split()[6:10] == ["3", "12", "256Mi", "Burst"]
    assert wide[1].endswith("workers 8 to 12: a burst.")
    everything = cluster.kubectl("get", "all", f"--namespace={namespace}").stdout
    assert "agentdeployment.agentscaler.dev/sample" in everything
    selector = json.loads(cluster.kubectl("get", "--raw", path(namespace, "sample", "scale")).stdout)["status"]
    assert selector == {"replicas": 4, "selector": "agentscaler.dev/name=sample"}


def test_kubectl_explain_prints_field_descriptions(cluster: ControlPlane) -> None:
    def is_published() -> bool:
        return "Minimum cache size" in cluster.kubectl("explain", "agd.spec.tuning.cache.min", check=False).stdout

    wait_until(is_published, WAIT_TIMEOUT_SECONDS, "the field description in OpenAPI")


def test_mode_off_needs_no_quotes(cluster: ControlPlane, namespace: str) -> None:
    text = (
        f"apiVersion: {API_VERSION}\nkind: {KIND}\nmetadata: {{name: quiet, namespace: {namespace}}}\n"
        f"spec: {json.dumps(owned())[:-1]}, tuning: {{replicas: {{mode: Off}}, workers: {{mode: Auto}}}}}}\n"
    )
    cluster.apply(text)
    spec = parse_spec(cluster.get(path(namespace, "quiet"))["spec"])
    assert spec.tuning is not None
    assert spec.tuning.replicas is not None
    assert spec.tuning.replicas.mode == "Off"
    for other in ("Of", "on", "5"):
        refused = cluster.kubectl("apply", "-f", "-", input=text.replace("mode: Off", f"mode: {other}"), check=False)
        assert 'supported values: "Auto", "Recommend", "Off"' in refused.stderr
    explained = cluster.kubectl("explain", "agd.spec.tuning.replicas.mode").stdout
    assert all(word in explained for word in ("Auto", "Recommend", "Off"))
