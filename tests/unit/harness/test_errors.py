"""The harness reports the errors of its background work."""

from __future__ import annotations

import asyncio

import pytest

from harness.fleet.container import first
from harness.process import tolerated


async def test_first_raises_the_error_of_the_task_that_ended() -> None:
    async def fail() -> None:
        raise AttributeError("no such call")

    with pytest.raises(AttributeError, match="no such call"):
        await first(None, asyncio.Event().wait(), fail())


def test_a_tolerated_error_is_logged_once_and_others_are_raised(caplog: pytest.LogCaptureFixture) -> None:
    for _ in range(2):
        with tolerated(KeyError):
            raise KeyError("replicas")
    assert caplog.messages == ["Trying again after KeyError: 'replicas'"]
    with pytest.raises(TypeError), tolerated(KeyError):
        raise TypeError
