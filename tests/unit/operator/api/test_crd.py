"""The generated CRD is structural, small and equal to the file in crds/."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Annotated, Any

import jsonschema
import pytest
import yaml
from pydantic import BaseModel, Field

from agentscaler.api import crd
from agentscaler.api.rules import VALIDATIONS, Rule
from agentscaler.api.structural import structural
from tests.support import ROOT

SCHEMA = crd.render()["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
ANNOTATIONS_LIMIT_BYTES = 256 * 1024
"""The API server's limit on all annotations of one object (`TotalAnnotationSizeLimitB` in apimachinery)."""


def nodes(schema: dict[str, Any], path: str = "") -> Iterator[tuple[str, dict[str, Any]]]:
    yield path, schema
    for name, field in schema.get("properties", {}).items():
        yield from nodes(field, f"{path}.{name}")
    for key in ("items", "additionalProperties"):
        if isinstance(schema.get(key), dict):
            yield from nodes(schema[key], f"{path}.*")


NODES = list(nodes(SCHEMA))

# The keywords of a structural schema, after the Kubernetes documentation.
STRUCTURAL = {
    "type": "object",
    "additionalProperties": False,
    "properties": {
        "type": {"enum": ["object", "array", "string", "integer", "boolean"]},
        "format": {"enum": ["date-time"]},
        "description": {"type": "string", "minLength": 1},
        "default": {"type": "integer"},
        "enum": {"type": "array", "minItems": 1},
        "pattern": {"type": "string"},
        "required": {"type": "array", "minItems": 1, "uniqueItems": True},
        "properties": {"type": "object", "additionalProperties": {"$ref": "#"}},
        "items": {"$ref": "#"},
        "additionalProperties": {"$ref": "#"},
        **{
            key: {"type": "integer"}
            for key in (
                "minimum",
                "maximum",
                "minLength",
                "maxLength",
                "minItems",
                "maxItems",
                "minProperties",
                "maxProperties",
            )
        },
        "x-kubernetes-int-or-string": {"const": True},
        "x-kubernetes-preserve-unknown-fields": {"const": True},
        "x-kubernetes-list-type": {"enum": ["map"]},
        "x-kubernetes-list-map-keys": {"type": "array", "minItems": 1, "maxItems": 1},
        VALIDATIONS: {
            "type": "array",
            "minItems": 1,
            "items": {
                "type": "object",
                "additionalProperties": False,
                "required": ["rule", "message"],
                "properties": {
                    "rule": {"type": "string", "minLength": 1},
                    "message": {"type": "string", "minLength": 20, "maxLength": 2048},
                    "fieldPath": {"type": "string", "pattern": r"^(\.[a-zA-Z]+)+$"},
                },
            },
        },
    },
    "oneOf": [
        {"required": ["type"]},
        {"required": ["x-kubernetes-int-or-string"]},
        # A mode: its names, and the boolean that YAML makes of an unquoted Off.
        {"required": ["x-kubernetes-preserve-unknown-fields", "enum"]},
    ],
    "not": {"required": ["properties", "additionalProperties"]},
}


def test_no_cel_rule_on_int_or_string_inside_a_collection() -> None:
    """Older API servers assume that such a value is 3 MB long, and reject the CRD for the estimated rule cost."""
    many = [
        path for path, node in NODES if ".*" in path and "x-kubernetes-int-or-string" in node and VALIDATIONS in node
    ]
    assert many == []


def test_crd_file_parses_as_the_rendered_crd() -> None:
    text = (ROOT / "crds" / f"{crd.NAME}.yaml").read_text()
    assert yaml.load(text, Loader=yaml.CSafeLoader) == crd.render()


def test_client_side_apply_of_the_crd_fits_a_second_api_version() -> None:
    """`kubectl apply` stores the whole CRD as compact JSON in an annotation. A second version repeats the schema."""
    last_applied = json.dumps(crd.render(), separators=(",", ":"))
    assert len(last_applied) < ANNOTATIONS_LIMIT_BYTES / 2


def test_the_schema_is_structural() -> None:
    jsonschema.validate(SCHEMA, STRUCTURAL)


def test_every_field_is_described() -> None:
    plain = {".apiVersion", ".kind", ".metadata", ".metadata.name"}
    missing = {
        path for path, node in NODES if "description" not in node and path not in plain and not path.endswith(".*")
    }
    assert missing == {".spec", ".status"} - {path for path, node in NODES if "description" in node}


def test_replicas_has_the_only_default() -> None:
    assert [path for path, node in NODES if "default" in node] == [".spec.replicas"]


def test_every_number_of_the_spec_is_bounded() -> None:
    unbounded = [
        path
        for path, node in NODES
        if path.startswith(".spec")
        and node.get("type") == "integer"
        and "enum" not in node
        and not {"minimum", "maximum"} <= node.keys()
    ]
    assert unbounded == []


def test_every_list_of_the_spec_is_bounded() -> None:
    assert [path for path, node in NODES if node.get("type") == "array" and "maxItems" not in node] == []


def test_field_path_of_every_rule_exists() -> None:
    for path, node in NODES:
        for rule in node.get(VALIDATIONS, ()):
            field = node
            for part in rule.get("fieldPath", "").split(".")[1:]:
                assert part in field["properties"], (path, rule)
                field = field["properties"][part]


class Inner(BaseModel):
    number: Annotated[int, Field(gt=0)]


class Broken(BaseModel):
    union: int | str


def test_non_structural_constructs_raise() -> None:
    with pytest.raises(ValueError, match="exclusiveMinimum"):
        structural(Inner)
    with pytest.raises(ValueError, match="union"):
        structural(Broken)


def test_braces_in_a_rule_message_are_preserved() -> None:
    rule = Rule("self", "write {a: 1}", lambda _: False)
    with pytest.raises(ValueError, match=r"write \{a: 1\}"):
        rule.validate(None)
