"""Computes when objects are due and when the next reconcile pass (tick) starts. All times are passed in."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from math import floor
from typing import Final

SAMPLE_LAG_SECONDS: Final = 0.5
"""The delay between a sample's timestamp and the moment it can be queried."""
MAX_ALIGNED: Final = 20
"""With more objects than this, samples are spread evenly and no phase is better than another."""
_MIN_GAIN_SECONDS: Final = 1.0


@dataclass(slots=True)
class Due:
    """The schedule of one object.

    Objects with the same namespace and interval are due in the same ticks, because a tick queries Prometheus only for
    the namespaces that are due.
    """

    at: float = 0.0
    """Unix seconds."""
    phase: float = 0.0
    """The position within its interval at which the object is due, from 0 to 1. See `phases`."""
    _follows_samples: bool = False

    def is_now(self, now: float, tick_seconds: float) -> bool:
        """Return whether this tick is the one closest to the due time."""
        return self.at <= now + tick_seconds / 2

    def reset_after_clock_jump(self, now: float, interval_seconds: float) -> None:
        """Make the object due now if the wall clock moved backwards."""
        if self.at > now + 2 * interval_seconds:
            self.at = now

    def decided(self, now: float, interval_seconds: float, sampled_at: float | None, tick_seconds: float) -> None:
        """Schedule the next decision.

        Args:
            now: The time of this decision.
            interval_seconds: The object's interval.
            sampled_at: The time of its newest sample, if known.
            tick_seconds: Time between two ticks.
        """
        age = now - sampled_at if sampled_at is not None else 0.0
        # A sample can be a little older than the interval, because its successor cannot be queried at once.
        if sampled_at is not None and 1.5 * tick_seconds < age <= interval_seconds + SAMPLE_LAG_SECONDS:
            # The samples are old at decision time, so move the decisions to just after the next sample.
            self._follows_samples = True
            self.at = sampled_at + interval_seconds + SAMPLE_LAG_SECONDS
        elif self._follows_samples and abs(self.at - now) <= interval_seconds / 2:
            self.at += interval_seconds
        else:
            self._follows_samples = False
            self.at = self._next(now, interval_seconds, tick_seconds)

    def _next(self, now: float, interval_seconds: float, tick_seconds: float) -> float:
        """Return the next due time after this tick, on a grid that pauses and restarts do not shift."""
        if interval_seconds <= tick_seconds:
            return now  # every tick
        phase = interval_seconds * self.phase
        passed = floor((now + tick_seconds / 2 - phase) / interval_seconds)
        return phase + (passed + 1) * interval_seconds


def phases(groups: Iterable[str]) -> dict[str, float]:
    """Assign each group a phase, so that objects are spread evenly over an interval.

    A hash could put half of ten namespaces into one tick out of three. Adding an object shifts the phases only
    slightly, so few objects move to another tick.

    Args:
        groups: The group of each object, or a `Counter` of them.
    """
    sizes = Counter(groups)
    result: dict[str, float] = {}
    passed, total = 0, sizes.total()
    for group, size in sorted(sizes.items()):
        result[group] = (passed + size / 2) / total
        passed += size
    return result


def best_shift(sampled_at: Sequence[float], now: float, tick_seconds: float) -> float:
    """Return the delay of the next tick that minimizes the age of samples, or 0 if the gain would be small.

    Args:
        sampled_at: Times of the newest samples of the objects that are due in every tick.
        now: The start of this tick.
        tick_seconds: Time between two ticks.
    """
    if not 0 < len(sampled_at) <= MAX_ALIGNED:
        return 0.0

    def waits(shift: float) -> float:
        return sum((now + shift - at - SAMPLE_LAG_SECONDS) % tick_seconds for at in sampled_at) / len(sampled_at)

    shifts = [(at + SAMPLE_LAG_SECONDS - now) % tick_seconds for at in sampled_at]
    best = min(shifts, key=waits)
    return best if waits(0.0) - waits(best) >= _MIN_GAIN_SECONDS else 0.0
