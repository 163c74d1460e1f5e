"""The time limit of the end-to-end tests."""

from __future__ import annotations

import pytest

TIMEOUT_SECONDS = 2 * 3600
"""The first test of a suite also waits for compilers, images and a cluster. On a busy machine, that takes an hour."""


def pytest_itemcollected(item: pytest.Item) -> None:
    if not item.get_closest_marker("timeout"):
        item.add_marker(pytest.mark.timeout(TIMEOUT_SECONDS))
