"""Divides a query by its owners, so that its size is bounded and a failure affects only some objects."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from math import ceil
from typing import Final, NamedTuple

from agentscaler.signals.query.promql import MAX_NAMESPACES

MAX_OBJECTS: Final = 1000
"""A part covers at most this many objects, unless they are all in one namespace."""
OVERRIDES: Final = "/overrides"
"""The `Owner.choice` of all overrides in a namespace. No workload can have this name."""


class Owner(NamedTuple):
    """The smallest unit that can make a shared query fail."""

    namespace: str
    choice: str = ""
    """Empty for the namespace's series. Otherwise `OVERRIDES`, or the workload whose demand is queried."""


Owners = frozenset[Owner]


def namespaces_of(owners: Iterable[Owner]) -> frozenset[str]:
    """Return the namespaces of some owners."""
    return frozenset(owner.namespace for owner in owners)


def by_namespace(owners: Iterable[Owner]) -> dict[str, Owners]:
    """Group owners by their namespace."""
    groups: dict[str, set[Owner]] = {}
    for owner in owners:
        groups.setdefault(owner.namespace, set()).add(owner)
    return {namespace: frozenset(group) for namespace, group in sorted(groups.items())}


def divided(namespaces: Collection[str], objects: Mapping[str, int], factor: int = 1) -> list[frozenset[str]]:
    """Divide namespaces into a few sets of similar size that are within the limits.

    Args:
        namespaces: In any order.
        objects: The number of objects in each namespace.
        factor: Aim at this many times as many sets as the limits require.
    """
    total = sum(objects[namespace] for namespace in namespaces)
    share = total / max(ceil(total / MAX_OBJECTS), 1) / factor
    parts: list[list[str]] = []
    size = 0
    for namespace in sorted(namespaces):
        if not parts or size >= share or size + objects[namespace] > MAX_OBJECTS or len(parts[-1]) == MAX_NAMESPACES:
            parts.append([])
            size = 0
        parts[-1].append(namespace)
        size += objects[namespace]
    return [frozenset(part) for part in parts]
