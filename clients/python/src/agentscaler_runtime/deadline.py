"""A time at which one rule ends the hold of a provider call."""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum


@dataclass(frozen=True, slots=True)
class Deadline:
    """The limit of one rule.

    Attributes:
        at: A time on the monotonic clock. It may be past or infinite.
        reason: Names the rule. Its value is a sentence for the log.
    """

    at: float
    reason: Enum


def earliest(deadlines: Iterable[Deadline]) -> Deadline:
    """Return the deadline that applies. The first one wins a tie."""
    return min(deadlines, key=lambda each: each.at)
