"""The best fixed pair: the worker limit and HPA target that a user who knew the load would have chosen."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from heapq import heapify, heappop, heappush
from typing import Final

from agentscaler_cli.simulate.score import Row

LIMITS: Final = (8, 10, 12, 14, 16, 20, 24, 28, 32, 40, 48, 64)
MIN_LEVEL: Final = 4
SLO_PERCENT: Final = 1.0


@dataclass(frozen=True, slots=True)
class Pair:
    """The workers per pod, and how many of them the HPA aims to keep busy."""

    limit: int
    level: int

    @property
    def target(self) -> float:
        """The HPA target as a share of the limit."""
        return self.level / self.limit


def best_pair(
    run: Callable[[Pair], Row],
    limits: tuple[int, ...] = LIMITS,
    *,
    holds: Callable[[Pair], bool] = lambda _: True,
) -> Pair | None:
    """Return the cheapest pair with at most 1 % of violations, or None if there is none.

    For each limit, bisection finds the busiest level that qualifies: more runs per pod cost less and cause more
    violations. If a pair fails on other seeds, the next lower level takes its place.

    Args:
        run: simulates the HPA with a pair on the load in question.
        limits: the worker limits to try.
        holds: whether a pair also qualifies on the other seeds of that load.
    """
    found = [each for limit in limits if (each := _busiest(run, limit)) is not None]
    heapify(found)
    while found:
        _, limit, level = heappop(found)
        if holds(Pair(limit, level)):
            return Pair(limit, level)
        if level > MIN_LEVEL:
            heappush(found, (run(Pair(limit, level - 1)).replica_hours, limit, level - 1))
    return None


def _busiest(run: Callable[[Pair], Row], limit: int) -> tuple[float, int, int] | None:
    """Return replica-hours, limit and level of the busiest level with at most 1 % of violations."""
    low, high, hours = MIN_LEVEL - 1, limit + 1, 0.0
    while high - low > 1:
        level = (low + high) // 2
        row = run(Pair(limit, level))
        if _keeps(row):
            low, hours = level, row.replica_hours
        else:
            high = level
    return (hours, limit, low) if low >= MIN_LEVEL else None


def _keeps(row: Row) -> bool:
    return row.violation_percent <= SLO_PERCENT
