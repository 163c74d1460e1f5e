"""Helpers that several test modules share."""

import asyncio
import mmap
import time
from collections.abc import Callable

from hypothesis import HealthCheck, settings

from agentscaler_runtime import Metrics

# Hypothesis settings that do not fail on a busy machine.
WAIT_TIMEOUT_SECONDS = 60.0
"""The timeout of waits. Only a failing test takes this long."""
unhurried = settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])


class Clock:
    """A fake clock."""

    def __init__(self) -> None:
        self.now = 1000.0

    def __call__(self) -> float:
        return self.now


def sample(metrics: Metrics, name: str, **labels: str) -> float:
    value = metrics.registry.get_sample_value(name, labels)
    assert value is not None, f"no series {name} {labels}"
    return value


async def until(condition: Callable[[], object], what: str, timeout_seconds: float = WAIT_TIMEOUT_SECONDS) -> None:
    deadline = time.monotonic() + timeout_seconds
    while not condition():
        assert time.monotonic() < deadline, f"not within {timeout_seconds} s: {what}"
        await asyncio.sleep(0.01)


async def settle() -> None:
    """Let all tasks run until they block, without advancing time."""
    for _ in range(10):
        await asyncio.sleep(0)


def held_block(size_bytes: int) -> mmap.mmap:
    """Map memory that is new to the process. The allocator could reuse memory that other tests have freed."""
    block = mmap.mmap(-1, size_bytes)
    for page in range(0, size_bytes, mmap.PAGESIZE):
        block[page] = 1
    return block
