"""Generate docs/reference/api.md from the CRD."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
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
_COMMON_RULES: Final = {
    "the name must be a DNS label": "DNS label",
    "min must not be above max": "Bounds",
    "initial must not be below min": "Bounds",
    "initial must not be above max": "Bounds",
    "the size must be a quantity": "Size",
    "each path must start with": "Path",
    "the time must have the form": "Time",
    "requires providers, because the gate sees only": "Providers",
}
"""A part of the message of each rule that several fields share, and the name under which the page lists the rule."""
_INTRODUCTION: Final = f"""\
An AgentDeployment has `apiVersion: {API_VERSION}` and `kind: {KIND}`. Its short name is `agd`,
and `kubectl get all` lists it. [AgentDeployment](../concepts/agentdeployment.md) explains how it behaves, and
[every-field.yaml](../../examples/every-field.yaml) is an annotated example.

## Conventions

In a field path, `[]` stands for an item of a list and `*` for a key that you choose. A field without a type is an
object.

**Defaults.** The API server fills in only `spec.replicas`. The operator takes all other defaults from the
[framework preset](../how-to/frameworks/index.md) and shows the result in `status.effective`. If you set only one of
`min` and `max`, the default of the other is adjusted so that the range stays valid.

**Modes.** A section of `spec.tuning` that you omit is in mode `Auto`. A setting takes effect only if something in the
pod applies it: the gate (the sidecar proxy) applies workers, and has a cache only with `spec.gate.cache`. See
[what each integration tunes](../how-to/frameworks/index.md#choose-an-integration).

**Units.** Durations are integers, with the unit in the field name. Percentages are integers or strings. Sizes are
Kubernetes quantities, such as `64Mi`, `1G` or a number of bytes. Quantiles are strings.

**Status.** The operator writes `status` when a decision changes a setting or a condition changes.

## Validation

The API server rejects values outside the listed ranges. The entries marked "Validation" are the messages of its further
rules. Several fields share these rules:"""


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
        (each["name"] + " (with `-o wide`)" * ("priority" in each), f"`{each['jsonPath']}`", each["description"])
        for each in COLUMNS
    )
    blocks = [
        _INTRODUCTION,
        markdown.bullets(_common_rules(message for _, message in _rules(root, ""))),
        "## `metadata.name`",
        markdown.bullets(_validations(rules["metadata.name"])),
    ]
    for part in ("spec", "status"):
        schema = root["properties"][part]
        blocks += [f"## `{part}`", markdown.bullets(_validations(rules[part])), *_fields(schema, part, rules, {})]
    blocks += ["## Columns of `kubectl get agd`", markdown.table(("Column", "Source", "Description"), columns)]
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
        shape = json.dumps({**inner, "description": ""})
        earlier = seen.get(shape) if inner.get("properties") else None
        bounds = list(_bounds(field))
        if bounds:
            messages += [each for key in field["properties"] for each in rules[f"{field_path}.{key}"]]
        kind = ", ".join(filter(None, (_type(field), _allowed(field, inner), "required" * required)))
        description, default = _description(field)
        yield markdown.paragraphs(description)
        yield markdown.bullets(
            (
                "" if kind == "object" else f"Type: {kind}",
                default and f"Default: {default}",
                f"Fields: the same as in {_link(earlier)}" if earlier else "",
                *bounds,
                *_validations(messages),
            )
        )
        if earlier is None and not bounds:
            seen[shape] = field_path
            yield from _fields(inner, inner_path, rules, seen)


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


def _allowed(*schemas: Schema) -> str:
    """Describe the values, range or length of the first schema that restricts them."""
    for field in schemas:
        if "enum" in field:
            return f"one of {markdown.codes(value for value in field['enum'] if not isinstance(value, bool))}"
        for low, high, unit in _BOUNDS:
            if high in field and not field.get("x-kubernetes-int-or-string"):
                start = "up" if unit and not field.get(low) else field.get(low, 0)
                return f"{start} to {field[high]}{unit}"
    return ""


def _common_name(message: str) -> str:
    return next((name for part, name in _COMMON_RULES.items() if part in message), "")


def _common_rules(messages: Iterable[str]) -> Iterator[str]:
    """Yield the name and the messages of each shared rule."""
    by_name: defaultdict[str, dict[str, None]] = defaultdict(dict)
    for message in messages:
        if name := _common_name(message):
            by_name[name][re.sub(r"^\w+(?= requires providers)", "FIELD", message)] = None
    for name, texts in sorted(by_name.items()):
        yield f"**{name}:** {markdown.escape('; '.join(texts))}"


def _validations(messages: list[str]) -> Iterator[str]:
    """Yield the rules of a field. Shared rules are links."""
    for message in dict.fromkeys(_common_name(each) or each for each in messages):
        if message in _COMMON_RULES.values():
            yield f"Validation: [{message}](#validation)"
        else:
            yield f"Validation: {markdown.escape(message)}"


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
