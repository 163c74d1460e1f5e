"""values.yaml and the page of Helm values, from the chart's values.schema.json."""

from __future__ import annotations

import json
import textwrap
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

import yaml

from hack import markdown

HEADER: Final = "# Default values, generated from values.schema.json by `make generate`. Do not edit.\n"
WIDTH: Final = 110
KEY_SELECTOR: Final = "#/definitions/secretKey"
"""The definition of a reference to one key of a Secret."""

Schema = dict[str, Any]


class Row(NamedTuple):
    """One value in the reference."""

    path: str
    kind: str
    default: str
    description: str


def schema(chart: Path) -> Schema:
    """Load the schema of the chart in this directory."""
    loaded: Schema = json.loads((chart / "values.schema.json").read_text(encoding="utf-8"))
    return loaded


def values(root: Schema) -> str:
    """Render values.yaml, with the description and default of every key.

    Args:
        root: The schema.

    Raises:
        KeyError: A key has neither a default nor nested keys.
    """
    return HEADER + "".join(_lines(root, ""))


def sections(root: Schema) -> str:
    """Render a section for each top-level key that has keys of its own, and one for all other keys.

    Args:
        root: The schema.
    """
    by_key: dict[str, list[Row]] = {}
    for row in _rows(root, root, "", expand_secrets=False):
        by_key.setdefault(row.path.partition(".")[0], []).append(row)
    blocks = []
    for first, *nested in by_key.values():
        if nested:
            default = f" Default: {first.default}." if first.default else ""
            blocks += [f"## `{first.path}`", markdown.wrap(first.description + default), _list(nested)]
    blocks += ["## Other values", _list(group[0] for group in by_key.values() if len(group) == 1)]
    return "\n\n".join(blocks)


def kinds(root: Schema) -> dict[str, str]:
    """Return the type of every value, by path."""
    return {row.path: row.kind for row in _rows(root, root, "", expand_secrets=True)}


def _list(rows: Iterable[Row]) -> str:
    return markdown.bullets(f"`{row.path}` ({_facts(row)}): {row.description}" for row in rows)


def _facts(row: Row) -> str:
    """Return the type and the default. A default shows the type, unless the value is an enum or has several types."""
    if not row.default:
        return row.kind
    return f"default {row.default}" if row.kind.isalpha() else f"{row.kind}; default {row.default}"


def _lines(node: Schema, indent: str) -> Iterator[str]:
    for key, child in node["properties"].items():
        if not indent:
            yield "\n"
        for line in textwrap.wrap(child["description"], WIDTH - len(indent) - 2):
            yield f"{indent}# {line}\n"
        if "properties" in child:
            yield f"{indent}{key}:\n"
            yield from _lines(child, indent + "  ")
            continue
        for example in child.get("examples", ()):
            yield textwrap.indent(_yaml(example), f"{indent}#   ")
        default = child["default"]
        if isinstance(default, dict) and default:
            yield f"{indent}{key}:\n" + textwrap.indent(_yaml(default), indent + "  ")
        else:
            yield f"{indent}{key}: {json.dumps(default)}\n"


def _yaml(value: Any) -> str:
    return yaml.safe_dump(value, sort_keys=False)


def _rows(root: Schema, node: Schema, prefix: str, *, expand_secrets: bool) -> Iterator[Row]:
    """Yield a row for each key. Without `expand_secrets`, a reference to a Secret has no rows for its own keys."""
    for key, given in node.get("properties", {}).items():
        child = _resolved(root, given)
        path = f"{prefix}{key}"
        default = f"`{json.dumps(child['default'])}`" if "default" in child else ""
        entries = child.get("additionalProperties")
        keyed = entries if isinstance(entries, dict) and "x-key" in entries else {}
        if not expand_secrets and KEY_SELECTOR in (given.get("$ref"), keyed.get("$ref")):
            yield Row(path, "map of Secret references" if keyed else "Secret reference", default, child["description"])
            continue
        yield Row(path, _kind(root, child), default, child["description"])
        yield from _rows(root, child, f"{path}.", expand_secrets=expand_secrets)
        if keyed:
            yield from _rows(root, _resolved(root, keyed), f"{path}.{keyed['x-key']}.", expand_secrets=expand_secrets)


def _resolved(root: Schema, node: Schema) -> Schema:
    """Merge a node with the definition that it refers to. The node's own keys take precedence."""
    name = node.get("$ref", "").rpartition("/")[2]
    return {**root["definitions"][name], **node} if name else node


def _kind(root: Schema, node: Schema) -> str:
    if "enum" in node:
        return ", ".join(f"`{value}`" for value in node["enum"])
    types = node.get("x-kind") or node.get("type") or [_resolved(root, each)["type"] for each in node["oneOf"]]
    return types if isinstance(types, str) else " or ".join(types)


def files(root: Path) -> Iterator[tuple[Path, str]]:
    """Yield values.yaml and the page of Helm values."""
    chart, page = root / "charts" / "agentscaler", root / "docs" / "reference" / "helm-values.md"
    loaded = schema(chart)
    yield chart / "values.yaml", values(loaded)
    yield page, markdown.with_generated(page, [sections(loaded)])
