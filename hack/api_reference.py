"""Generate docs/reference/api.md from the CRD."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any, Final

from agentscaler.api.crd import API_VERSION, COLUMNS, KIND, render
from agentscaler.api.rules import VALIDATIONS
from hack import markdown

Schema = dict[str, Any]

_DEFAULT_MARKER: Final = re.compile(r"\sEffective default:\s")
_BOUNDS: Final = (
    ("minimum", "maximum", ""),
    ("minLength", "maxLength", " characters"),
    ("minItems", "maxItems", " items"),
    ("minProperties", "maxProperties", " entries"),
)
_INTRODUCTION: Final = f"""\
An AgentDeployment has `apiVersion: {API_VERSION}` and `kind: {KIND}`. Its short name is `agd`,
and `kubectl get all` lists it. [AgentDeployment](../concepts/agentdeployment.md) explains how it behaves, and
[every-field.yaml](../../examples/every-field.yaml) is an annotated example.

## Conventions

In a field path, `[]` stands for an item of a list and `*` for a key that you choose.

**Defaults.** The API server fills in only `spec.replicas`. The operator takes all other defaults from the
[framework preset](../how-to/frameworks/index.md) and shows the result in `status.effective`. If you set only one of
`min` and `max`, the default of the other is adjusted so that the range stays valid.

**Modes.** A section of `spec.tuning` that you omit is in mode `Auto`. A setting takes effect only if something in the
pod applies it: the gate (the sidecar proxy) applies workers, and has a cache only with `spec.gate.cache`. See
[what each integration tunes](../how-to/frameworks/index.md#choose-an-integration).

**Scaling behavior.** Without `spec.tuning.replicas.behavior`, the operator chooses the pace of scaling. If you set it,
it has the same meaning as in a HorizontalPodAutoscaler (HPA), and the fields that you omit have the HPA's defaults.

**Units.** Durations are integers, with the unit in the field name. Percentages are integers or strings. Sizes are
Kubernetes quantities, such as `64Mi`, `1G` or a number of bytes. Quantiles are strings.

**Validation.** The API server rejects values outside the listed ranges. The entries marked "Validation" are the
messages of its further rules.

**Status.** The operator writes `status` when a decision changes a setting or a condition changes. It does not write
when only a measured value has changed."""


def leaves(schema: Schema, path: str) -> Iterator[tuple[str, Schema]]:
    """Yield the path and schema of every field below `schema` that has no fields of its own."""
    for name, field in schema.get("properties", {}).items():
        yield from leaves(field, f"{path}.{name}")
    if "items" in schema:
        yield from leaves(schema["items"], f"{path}[]")
    extra = schema.get("additionalProperties")
    if isinstance(extra, dict) and "properties" in extra:
        yield from leaves(extra, f"{path}.*")
    elif "properties" not in schema and "items" not in schema:
        yield path, schema


def generate() -> str:
    """Return the text of the page."""
    root = render()["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    rules: defaultdict[str, list[str]] = defaultdict(list)
    for path, message in _rules(root, ""):
        rules[path].append(message)
    columns = (
        (each["name"], f"`{each['jsonPath']}`", each["description"] + " Shown with `-o wide`." * ("priority" in each))
        for each in COLUMNS
    )
    blocks = [_INTRODUCTION, "## `metadata.name`", markdown.bullets(_validations(rules["metadata.name"]))]
    for part in ("spec", "status"):
        schema = root["properties"][part]
        blocks += [f"## `{part}`", markdown.bullets(_validations(rules[part])), *_fields(schema, part, rules, {})]
    blocks += ["## Columns of `kubectl get agd`", markdown.table(("Column", "Source", "Description"), columns)]
    return markdown.page("AgentDeployment API", "the CRD", blocks)


def _fields(schema: Schema, path: str, rules: Mapping[str, list[str]], seen: dict[str, str]) -> Iterator[str]:
    """Yield a section for each field, depth first. A repeated structure links to its first occurrence."""
    for name, field in schema.get("properties", {}).items():
        field_path = f"{path}.{name}"
        inner_path, inner = _element(field, field_path)
        shape = json.dumps({**inner, "description": ""})
        earlier = seen.get(shape) if inner.get("properties") else None
        description, default = _description(field)
        yield f"{'####' if '.' in path else '###'} `{field_path}`"
        yield markdown.paragraphs(description)
        yield markdown.bullets(
            (
                f"Type: {_type(field)}{', required' * (name in schema.get('required', ()))}",
                _allowed(field) or _allowed(inner),
                default and f"Default: {default}",
                f"Fields: the same as in [`{earlier}`](#{re.sub(r'[^a-z0-9]', '', earlier.lower())})"
                if earlier
                else "",
                *_validations([each for place in dict.fromkeys((field_path, inner_path)) for each in rules[place]]),
            )
        )
        if earlier is None:
            seen[shape] = field_path
            yield from _fields(inner, inner_path, rules, seen)


def _element(field: Schema, path: str) -> tuple[str, Schema]:
    """Return the element of a list or map, or the field itself."""
    if "items" in field:
        return f"{path}[]", field["items"]
    if "properties" in field.get("additionalProperties", {}):
        return f"{path}.*", field["additionalProperties"]
    return path, field


def _description(field: Schema) -> tuple[str, str]:
    """Split a description into the definition and the default."""
    description, *default = _DEFAULT_MARKER.split(field.get("description", ""), maxsplit=1)
    if "default" in field:
        return description, f"`{field['default']}`, set by the API server"
    text = markdown.escape("".join(default))
    return description, text if ". " in text else text.rstrip(".")


def _type(field: Schema) -> str:
    if field.get("x-kubernetes-int-or-string"):
        return "integer or string"
    if "additionalProperties" in field:
        return f"map of {field['additionalProperties']['type']}s"
    if "items" in field:
        return f"list of {field['items']['type']}s"
    # A mode has no type, because YAML reads an unquoted Off as false: see `api.values.WrittenMode`.
    return "timestamp" if field.get("format") == "date-time" else str(field.get("type", "string"))


def _allowed(field: Schema) -> str:
    if "enum" in field:
        return f"Values: {markdown.codes(value for value in field['enum'] if not isinstance(value, bool))}"
    for low, high, unit in _BOUNDS:
        if high in field and not field.get("x-kubernetes-int-or-string"):
            return f"{'Length' if unit else 'Range'}: {field.get(low, 0)} to {field[high]}{unit}"
    return ""


def _validations(messages: list[str]) -> Iterator[str]:
    return (f"Validation: {markdown.escape(message)}" for message in dict.fromkeys(messages))


def _rules(schema: Schema, path: str) -> Iterator[tuple[str, str]]:
    """Yield the field path and the message of each CEL rule."""
    for rule in schema.get(VALIDATIONS, ()):
        yield f"{path}{rule.get('fieldPath', '')}".lstrip("."), rule["message"]
    for name, field in schema.get("properties", {}).items():
        yield from _rules(field, f"{path}.{name}" if path else name)
    if "items" in schema:
        yield from _rules(schema["items"], f"{path}[]")
    if isinstance(schema.get("additionalProperties"), dict):
        yield from _rules(schema["additionalProperties"], f"{path}.*")
