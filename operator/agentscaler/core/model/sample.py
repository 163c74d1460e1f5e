"""A value with its time, which many parts of the controller state use.

For example, `Sample(at, 120.0)` in the history of the load says that 120 workers were needed from the time `at`.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Sample:
    """A value with its timestamp. The field that contains a sample says what both mean."""

    at: float
    """A Unix time in seconds."""
    value: float
