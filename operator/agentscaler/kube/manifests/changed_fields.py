"""Names the fields in which two manifests differ. Pure."""

from __future__ import annotations

from collections.abc import Iterator


def changed_fields(before: object, after: object, path: str) -> Iterator[str]:
    """Yield paths such as `spec.containers[agent].image`. They contain no values, because those can be secret."""
    if before == after:
        return
    old, new = _parts(before), _parts(after)
    if old == new or not old or not new:
        yield path
        return
    for key in old | new:
        yield from changed_fields(old.get(key), new.get(key), path + key)


def _parts(value: object) -> dict[str, object]:
    """Return the fields of a structure, or the items of a list in which all have names."""
    if isinstance(value, dict):
        return {f".{key}": each for key, each in value.items()}
    if isinstance(value, list) and all(isinstance(each, dict) and "name" in each for each in value):
        return {f"[{each['name']}]": each for each in value}
    return {}
