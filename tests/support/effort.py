"""How many cases the randomized and the exhaustive tests try.

`make test` tries a quarter, and `make test FULL=1` tries all. `make search EFFORT=20` draws
twenty times as many examples, and new ones. `SEED=n` adds n to every seed.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from math import ceil
from typing import TypeVar

import pytest
from hypothesis import settings

T = TypeVar("T")

FULL = bool(os.environ.get("FULL"))
EFFORT = float(os.environ.get("EFFORT") or (1 if FULL else 1 / 4))
SEED = int(os.environ.get("SEED") or 0)


def scaled(count: int) -> int:
    """Return the number of cases to try, of the `count` that `FULL=1` tries."""
    return ceil(count * EFFORT)


def seeds(count: int) -> range:
    """Return the seeds to try. They start at `SEED`, so that none is chosen for its result."""
    return range(SEED, SEED + scaled(count))


def seed_cases(count: int) -> list[object]:
    """Return `seeds` as test parameters. Their file needs no marker `varies`, so CI runs each seed once."""
    first_full = SEED + count / 4
    return [pytest.param(each, marks=[pytest.mark.full] * (FULL and each >= first_full)) for each in seeds(count)]


def costly_cases(cases: Iterable[object]) -> Sequence[object]:
    """Return `sampled` as test parameters. Their file needs no marker `varies`, so CI runs each case once."""
    parameters = []
    for position, case in enumerate(cases):
        values = case if isinstance(case, tuple) else (case,)
        if position % 4 == 0:
            parameters.append(pytest.param(*values))
        elif FULL:
            parameters.append(pytest.param(*values, marks=pytest.mark.full))
    return parameters


def examples(count: int) -> settings:
    """Return the Hypothesis settings for a test of which `FULL=1` tries `count` examples."""
    return settings(max_examples=scaled(count))


def sampled(cases: Iterable[T]) -> list[T]:
    """Return the cases of an exhaustive list to try: all with `FULL=1`, and otherwise every fourth, from the first."""
    return list(cases)[:: ceil(1 / EFFORT)]
