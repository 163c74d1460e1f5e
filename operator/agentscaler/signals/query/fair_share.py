"""Divides a limited number of query slots among namespaces, so that no namespace can crowd out the others."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Iterable
from typing import TypeVar

T = TypeVar("T", bound=Hashable)
W = TypeVar("W")


def fair_share(claims: Iterable[tuple[str, T]], slots: int) -> list[T]:
    """Choose the claims that get a slot, in order of priority. The result does not depend on the order of the claims.

    Each slot goes to a namespace that has the fewest so far, so every namespace gets one before any gets a second.
    Among equals, the claim that serves more namespaces wins, and then the one that serves more objects.

    Args:
        claims: For each object, its namespace and what it needs a slot for. Equal claims share one slot.
        slots: The number of slots.
    """
    users: dict[T, Counter[str]] = {}
    for namespace, claim in claims:
        users.setdefault(claim, Counter())[namespace] += 1
    waiting = sorted(users, key=lambda claim: (-len(users[claim]), -users[claim].total(), repr(claim)))
    served: Counter[str] = Counter()
    chosen: list[T] = []
    while waiting and len(chosen) < slots:
        best = min(waiting, key=lambda claim: min(served[namespace] for namespace in users[claim]))
        waiting.remove(best)
        chosen.append(best)
        served.update(users[best].keys())
    return chosen


def in_turns(work: Iterable[W], owner_of: Callable[[W], Hashable]) -> list[W]:
    """Order work so that every owner has a turn before any has its next. Within a round, the order is kept."""
    turns: Counter[Hashable] = Counter()

    def turn(item: W) -> int:
        owner = owner_of(item)
        turns[owner] += 1
        return turns[owner]

    return sorted(work, key=turn)
