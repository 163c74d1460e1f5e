"""Quantiles of a cumulative histogram, whose buckets are (upper bound, count or share up to that bound)."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from math import inf


def value_at_rank(buckets: Sequence[tuple[float, float]], rank: float) -> float | None:
    """Interpolate as `histogram_quantile` does. Return None if the rank is above the last finite bound.

    The first bucket only marks where the histogram starts, and its count must be below the rank. For example, in
    (0, 0), (10, 4), (20, 8), the rank 6 is at 15.
    """
    for (lower, below), (upper, within) in pairwise(buckets):
        if within >= rank and upper < inf:
            return lower + (upper - lower) * (rank - below) / (within - below)
    return None
