"""Timing of stages, printed as they finish and again as a summary."""

from __future__ import annotations

import sys
import time
from contextlib import contextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

_taken: list[tuple[str, float]] = []


def say(text: str) -> None:
    """Print a line to the terminal, bypassing pytest's capture."""
    print(f"kind: {text}", file=sys.__stderr__, flush=True)


@contextmanager
def stage(name: str) -> Iterator[None]:
    """Time a stage. Stages can be nested."""
    say(f"{name} ...")
    began = time.monotonic()
    try:
        yield
    finally:
        seconds = time.monotonic() - began
        _taken.append((name, seconds))
        say(f"{name}: {seconds:.1f} s")


def summary() -> str:
    """Return one line for each finished stage."""
    return "\n".join(f"{seconds:7.1f} s  {name}" for name, seconds in _taken)
