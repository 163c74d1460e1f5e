"""Settings for all tests. Hypothesis has no deadline, and draws the same examples in every run.

`make search` draws many new examples. Turn each failure that it finds into a regular test.
"""

from __future__ import annotations

import os
from itertools import filterfalse

import pytest
from hypothesis import HealthCheck, is_hypothesis_test, settings

from harness import prebuilt
from tests.support.effort import FULL, scaled

settings.register_profile(
    "same", max_examples=scaled(100), deadline=None, derandomize=True, suppress_health_check=[HealthCheck.too_slow]
)
settings.register_profile("search", settings.get_profile("same"), derandomize=False, print_blob=True)
settings.load_profile("same")

if not FULL:
    os.environ.setdefault(prebuilt.SWITCH, "only")
    # The interpreted kernel is slower, but Python checks its array indexes and reports its coverage.
    os.environ.setdefault("NUMBA_DISABLE_JIT", "1")


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.get_closest_marker("simulator"):
        item.add_marker(pytest.mark.xdist_group("simulate"))  # one worker loads the simulator, or compiles it
    if not FULL and item.get_closest_marker("full"):
        item.add_marker(pytest.mark.skip(reason="runs only with FULL=1"))


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """With FULL=rest, leave out the tests that `make test` runs too, except those that vary."""
    if os.environ.get("FULL") != "rest":
        return
    config.hook.pytest_deselected(items=list(filter(_is_repeated, items)))
    items[:] = filterfalse(_is_repeated, items)


def _is_repeated(item: pytest.Item) -> bool:
    marked = any(map(item.get_closest_marker, ("full", "varies", "simulator")))
    return not marked and not is_hypothesis_test(getattr(item, "obj", None))
