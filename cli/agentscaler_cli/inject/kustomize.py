"""Expresses the edits of a stream for kustomize.

The patches are JSON patches, because kustomize's strategic merge reorders containers and variables, and replaces the
lists of a custom resource. Each operation first tests what it relies on. If a later version of the chart differs there,
the build fails instead of overwriting the difference.

kustomize ignores a patch whose target matches nothing, but fails if the source of a replacement does. Each edited
object is therefore also the source of a replacement that changes nothing.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from agentscaler.files.manifest_objects import Body, name_of, namespace_of
from agentscaler.files.yaml_files import dumped
from agentscaler_cli.inject.stream import Stream


def transformers(stream: Stream) -> str:
    """Return a file for `transformers`, which kustomize applies after the other edits of the same kustomization."""
    changes = list(stream.changes())
    checks = [("ReplacementTransformer", {"replacements": [_presence_check(before)]}) for before, _ in changes]
    patches = [("PatchTransformer", _targeted_patch(*each)) for each in changes]
    return "---\n".join(
        dumped({"apiVersion": "builtin", "kind": kind, "metadata": {"name": f"agentscaler-{number}"}, **fields})
        for number, (kind, fields) in enumerate([*checks, *patches], 1)
    )


def component(stream: Stream) -> str:
    """Return a Component, whose `patches` also suit Flux. kustomize applies it before the other edits."""
    changes = list(stream.changes())
    patches = [_targeted_patch(*each) for each in changes]
    # A Component applies its replacements after its patches, so a deleted object cannot be checked.
    checks = [_presence_check(before) for before, after in changes if after is not None]
    header = {"apiVersion": "kustomize.config.k8s.io/v1alpha1", "kind": "Component"}
    return dumped({**header, "patches": patches, "replacements": checks})


def _targeted_patch(before: Body, after: Body | None) -> Body:
    name = name_of(before).replace(".", r"\.")  # kustomize reads it as a regular expression
    return {"target": _identity(before) | {"name": name}, "patch": _patch(before, after)}


def _presence_check(body: Body) -> Body:
    target = {"select": _identity(body), "fieldPaths": ["kind"]}
    return {"source": _identity(body) | {"fieldPath": "kind"}, "targets": [target]}


def _patch(before: Body, after: Body | None) -> str:
    if after is not None:
        return dumped(list(_operations("", before, after)))
    # Only a strategic merge patch can delete an object.
    identity = {"apiVersion": before.get("apiVersion"), "kind": before["kind"], "metadata": {"name": name_of(before)}}
    return dumped({"$patch": "delete", **identity})


def _identity(body: Body) -> Body:
    group = str(body.get("apiVersion", "")).rpartition("/")[0]
    target = {"group": group, "kind": body["kind"], "name": name_of(body), "namespace": namespace_of(body)}
    return {key: value for key, value in target.items() if value}


def _operations(path: str, before: Any, after: Any) -> Iterator[Body]:
    if before == after:
        return
    if isinstance(before, dict) and isinstance(after, dict):
        for key in {**before, **after}:
            inner = f"{path}/{key.replace('~', '~0').replace('/', '~1')}"
            if key in after:
                yield from _operations(inner, before.get(key), after[key])
            else:  # `remove` alone would fail if the chart stopped writing the field
                yield from ({"op": "add", "path": inner, "value": 0}, {"op": "remove", "path": inner})
    elif isinstance(before, list) and isinstance(after, list):
        yield from _list_operations(path, before, after)
    else:
        yield from ({"op": "test", "path": path, "value": before}, {"op": "add", "path": path, "value": after})


def _list_operations(path: str, before: list[Any], after: list[Any]) -> Iterator[Body]:
    if before and after[1:] == before:
        yield {"op": "add", "path": f"{path}/0", "value": after[0]}
    elif len(after) >= len(before) and all(_name(a) in {None, _name(b)} for a, b in zip(before, after, strict=False)):
        for index, (old, new) in enumerate(zip(before, after, strict=False)):
            if old != new and _name(old) is not None:
                yield {"op": "test", "path": f"{path}/{index}/name", "value": _name(old)}
            yield from _operations(f"{path}/{index}", old, new)
        yield from ({"op": "add", "path": f"{path}/-", "value": each} for each in after[len(before) :])
    else:
        yield from ({"op": "test", "path": path, "value": before}, {"op": "replace", "path": path, "value": after})


def _name(item: Any) -> Any:
    return item.get("name") if isinstance(item, dict) else None
