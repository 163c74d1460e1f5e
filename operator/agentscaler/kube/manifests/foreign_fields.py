"""Preserves the fields that others added to a pod template, as recorded in `managedFields`. Pure.

`managedFields` is a tree: `f:name` is a field, `k:{...}` is the list item with that key, and an empty branch is owned
as a whole. A field without a manager is a default, which the API server fills in again.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping
from copy import deepcopy
from typing import Any, Final

from agentscaler.kube.manifests.owned_objects import NAME_LABEL, TEMPLATE_HASH

Body = dict[str, Any]

_KEY_DEFAULTS: Final = {"protocol": "TCP"}
"""The only list key in a pod template that has a default."""


def with_others(template: Body, live: Mapping[str, Any], ours: Collection[str]) -> Body:
    """Return the template plus the fields that others added to the live one. The template's own values win.

    Args:
        template: The desired pod template.
        live: The Deployment.
        ours: Names of our field managers.
    """
    merged = deepcopy(template)
    for entry in without_rollbacks(live, ours):
        fields = _at(entry.get("fieldsV1") or {}, "f:spec", "f:template")
        # A manager that wrote our label copied the whole template, for example from a backup, and added nothing.
        copied = f"f:{NAME_LABEL}" in _at(fields, "f:metadata", "f:labels")
        if entry.get("manager") not in ours and not copied:
            _add(merged, live["spec"]["template"], fields)
    return merged


def without_rollbacks(live: Mapping[str, Any], ours: Collection[str]) -> list[Body]:
    """Return `managedFields` without the other managers of our template hash.

    Such a manager has restored an earlier revision. Its fields came from an earlier spec, so they are not additions.
    """
    return [
        entry
        for entry in live["metadata"].get("managedFields") or ()
        if entry.get("manager") in ours
        or f"f:{TEMPLATE_HASH}" not in _at(entry.get("fieldsV1") or {}, "f:metadata", "f:annotations")
    ]


def _at(fields: Mapping[str, Any], *path: str) -> Mapping[str, Any]:
    for name in path:
        fields = fields.get(name) or {}
    return fields


def _add(wanted: Body, live: Mapping[str, Any], fields: Mapping[str, Any]) -> None:
    """Add fields of a structure that `wanted` does not have."""
    for key, inner in fields.items():
        kind, _, name = key.partition(":")
        if kind != "f" or live.get(name) is None:
            continue
        theirs, found = live[name], wanted.get(name)
        if found is None and not inner:
            wanted[name] = deepcopy(theirs)
        elif isinstance(theirs, list) and isinstance(found, list | None):
            if merged := _items(found or [], theirs, inner):
                wanted[name] = merged
        elif isinstance(theirs, dict) and isinstance(found, dict | None):
            _add(extended := found or {}, theirs, inner)
            if extended:
                wanted[name] = extended


def _items(wanted: Iterable[Any], live: Iterable[Body], fields: Mapping[str, Any]) -> list[Any]:
    """Return the list with the items that others added, each in its position relative to the shared items."""
    merged = list(wanted)
    keys = [(json.loads(key[2:]), inner) for key, inner in fields.items() if key.startswith("k:")]
    if not keys:
        return merged
    place = 0
    for item in live:
        inner = next((inner for key, inner in keys if _has(item, key)), None)
        identity = {name: item.get(name, _KEY_DEFAULTS.get(name)) for name in keys[0][0]}
        at = next((at for at, each in enumerate(merged) if _has(each, identity)), None)
        if at is None and inner is not None:
            merged.insert(place, dict(identity))
            at = place
        if at is not None:
            _add(merged[at], item, inner or {})
            place = at + 1
    return merged


def _has(item: Any, key: Mapping[str, Any]) -> bool:
    return isinstance(item, dict) and all(item.get(name, _KEY_DEFAULTS.get(name)) == key[name] for name in key)
