"""A pytest plugin that selects the tests of `make test-fast`.

With `--fast`, pytest leaves out the component tests, Hypothesis tests, and tests with the marker `slow`. With
`--not-fast`, it runs only those. CI uses that option, because it has run `make test-fast` before.
"""

from __future__ import annotations

import gc
from collections.abc import Generator
from pathlib import Path

import pytest
from hypothesis import is_hypothesis_test

COMPONENT = Path(__file__).with_name("component")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--fast", action="store_true", help="run only tests without processes, simulations or compilation")
    parser.addoption("--not-fast", action="store_true", help="run only the tests that --fast leaves out")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    return (config.getoption("--fast") and collection_path.is_relative_to(COMPONENT)) or None


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    wants_fast = config.getoption("--fast")
    if wants_fast or config.getoption("--not-fast"):
        config.hook.pytest_deselected(items=[item for item in items if _is_fast(item) != wants_fast])
        items[:] = [item for item in items if _is_fast(item) == wants_fast]


def _is_fast(item: pytest.Item) -> bool:
    is_slow = item.get_closest_marker("slow") or is_hypothesis_test(getattr(item, "obj", None))
    return not is_slow and not item.path.is_relative_to(COMPONENT)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector from traversing the imported modules and the collected tests again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(20_000)  # simulations allocate many objects, and few of them are in a cycle
        gc.enable()
