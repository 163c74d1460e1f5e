"""Generate docs/reference/api.md from the CRD."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from agentscaler.api.crd import API_VERSION, COLUMNS, KIND, render
from agentscaler.api.rules import VALIDATIONS
from hack import api_examples, markdown

Schema = dict[str, Any]

_MANIFEST: Final = Path(__file__).resolve().parents[1] / "examples" / "annotated.yaml"
_DEFAULT_MARKER: Final = re.compile(r"\sEffective default:\s")
_BOUNDS: Final = (
    ("minimum", "maximum", ""),
    ("minLength", "maxLength", " characters"),
    ("minItems", "maxItems", " items"),
    ("minProperties", "maxProperties", " entries"),
)
_FORMATS: Final = {
    "the name must be a DNS label": "DNS label",
    "the size must be a quantity": "quantity",
    "each path must start with": "path",
    "the time must have the form": "time",
}
"""A part of the message of each format rule that several fields share, and the format's name in a field's type."""
_STATED_ONCE: Final = re.compile(r"(min|initial) must not be |\w+ requires providers, because the gate sees only")
"""Rules that the introduction or the field's own description states."""
_REMEDY: Final = re.compile(r": (?!false)")
"""What separates a rule from its remedy in a validation message."""
_INTRODUCTION: Final = f"""\
An AgentDeployment has `apiVersion: {API_VERSION}` and `kind: {KIND}`. Its short name is `agd`.
This manifest has the main fields. A *run* is one request to the agent, and a *worker* is a place for one run."""
_CONVENTIONS: Final = """\
The sections below describe every field, and each group of fields has an example. For an agent without the gate,
[every-field.yaml](../../examples/every-field.yaml) is another whole manifest.

## Conventions

In a field path, `[]` stands for an item of a list and `*` for a key that you choose. A field without a type is an
object.

The API server fills in only `spec.replicas`. The operator takes all other defaults from the
[framework preset](../how-to/frameworks/index.md) and shows the result in `status.effective`. A setting takes effect
only if [something in the pod applies it](../how-to/frameworks/index.md#choose-an-integration).

## Validation

The API server rejects values outside the listed ranges, and those that break a rule in the list below a field. Its
message says how to correct the value. `initial` must lie between `min` and `max`. If you set only one bound, the
default of the other is adjusted so that the range stays valid. Several fields share these formats:"""
_STATUS: Final = "The operator writes `status` when a decision changes a setting or a condition changes."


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
    spec, status = root["properties"]["spec"], root["properties"]["status"]
    columns = (
        (each["name"] + " (with `-o wide`)" * ("priority" in each), f"`{each['jsonPath']}`", each["description"])
        for each in COLUMNS
    )
    blocks = (
        _INTRODUCTION,
        f"```yaml\n{_MANIFEST.read_text(encoding='utf-8')}```",
        _CONVENTIONS,
        markdown.bullets(_formats(message for _, message in _rules(root, ""))),
        "## `metadata.name`",
        markdown.bullets(_own_rules(rules["metadata.name"])),
        "## `spec`",
        markdown.bullets(_own_rules(rules["spec"])),
        *_fields(spec, "spec", rules, {}),
        "## `status`",
        _STATUS,
        markdown.bullets(_status_fields(status, "status", {})),
        "## Columns of `kubectl get agd`",
        markdown.table(("Column", "Source", "Description"), columns),
    )
    return markdown.page("AgentDeployment API", "the CRD", blocks)


def _fields(schema: Schema, path: str, rules: Mapping[str, list[str]], seen: dict[str, str]) -> Iterator[str]:
    """Yield a section for each field, depth first. A repeated field or structure links to its first occurrence."""
    for name, field in schema.get("properties", {}).items():
        field_path = f"{path}.{name}"
        inner_path, inner = _element(field, field_path)
        required = name in schema.get("required", ())
        messages = [each for place in dict.fromkeys((field_path, inner_path)) for each in rules[place]]
        yield f"{'####' if '.' in path else '###'} `{field_path}`"
        original = seen.setdefault(json.dumps((name, field, required, messages)), field_path)
        if original != field_path:
            yield f"The same as {_link(original)}."
            continue
        shape = _shape(inner)
        earlier = seen.get(shape) if inner.get("properties") else None
        bounds = list(_bounds(field))
        formats = (f"[{each}](#validation)" for each in map(_format_name, messages) if each)
        kind = ", ".join(filter(None, (_type(field), *formats, _allowed(field, inner), "required" * required)))
        description, default = _description(field)
        facts = (
            "" if kind == "object" else kind[0].upper() + kind[1:],
            default and f"Default: {default}",
            f"Fields: the same as in {_link(earlier)}" if earlier else "",
            *bounds,
        )
        yield markdown.paragraphs(description)
        yield markdown.wrap(" ".join(f"{each}." for each in facts if each))
        yield markdown.bullets(_own_rules(messages))
        yield api_examples.example(field_path)
        if earlier is None and not bounds:
            seen[shape] = field_path
            yield from _fields(inner, inner_path, rules, seen)


def _status_fields(schema: Schema, path: str, seen: dict[str, str]) -> Iterator[str]:
    """Yield a list item for each field. Users do not write the status, so its size limits are left out."""
    for name, field in schema.get("properties", {}).items():
        field_path = f"{path}.{name}"
        inner_path, inner = _element(field, field_path)
        kind = "" if _type(field) == "object" else f" ({_type(field)})"
        item = f"`{field_path}`{kind}: {markdown.escape(field['description'])}"
        original = seen.setdefault(_shape(inner), field_path) if inner.get("properties") else field_path
        if original == field_path:
            yield item
            yield from _status_fields(inner, inner_path, seen)
        else:
            yield f"{item} Fields: the same as in `{original}`."


def _shape(field: Schema) -> str:
    return json.dumps({**field, "description": ""})


def _bounds(field: Schema) -> Iterator[str]:
    """Describe the fields of an object that has only `min`, `max` and `initial`, which share a type and a range."""
    fields = field.get("properties", {})
    if list(fields) == ["min", "max", "initial"]:
        (kind,) = {f"{_type(each)}, {_allowed(each)}" for each in fields.values()}
        yield f"Fields: {markdown.codes(fields)} ({kind})"
        yield "Defaults: " + "; ".join(f"`{name}`: {_description(each)[1]}" for name, each in fields.items())


def _link(path: str) -> str:
    return f"[`{path}`](#{re.sub(r'[^a-z0-9]', '', path.lower())})"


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
    return description, markdown.escape("".join(default)).rstrip(".")


def _type(field: Schema) -> str:
    if field.get("x-kubernetes-int-or-string"):
        return "integer or string"
    if "additionalProperties" in field:
        return f"map of {field['additionalProperties']['type']}s"
    if "items" in field:
        return f"list of {field['items']['type']}s"
    # A mode has no type, because YAML reads an unquoted Off as false: see `api.values.WrittenMode`.
    return "timestamp" if field.get("format") == "date-time" else str(field.get("type", "string"))


def _allowed(*schemas: Schema) -> str:
    """Describe the values of an enum, or else the range or length of the first schema that restricts them."""
    for field in schemas:
        if "enum" in field:
            values = markdown.codes(value for value in field["enum"] if not isinstance(value, bool))
            return f"one of {values}" if field is schemas[0] else f"each one of {values}"
    for field in schemas:
        for low, high, unit in _BOUNDS:
            if high in field and not field.get("x-kubernetes-int-or-string"):
                start = "up" if unit and not field.get(low) else field.get(low, 0)
                return f"{start} to {field[high]}{unit}"
    return ""


def _format_name(message: str) -> str:
    return next((name for part, name in _FORMATS.items() if part in message), "")


def _formats(messages: Iterable[str]) -> Iterator[str]:
    """Yield the name and the rule of each shared format."""
    for name, message in {_format_name(each): each for each in messages}.items():
        if name:
            yield f"**{name}:** {markdown.escape(message)}"


def _own_rules(messages: list[str]) -> Iterator[str]:
    """Yield the rules that only this field has. The API server prints their remedies when it rejects a value."""
    for message in dict.fromkeys(messages):
        if not _format_name(message) and not _STATED_ONCE.match(message):
            yield markdown.escape(_REMEDY.split(message)[0])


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
