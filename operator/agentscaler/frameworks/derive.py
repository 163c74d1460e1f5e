"""Derives the values of native settings from those of `tuning.json`, still in the operator's units.

A value never leaves the range that the framework accepts. A pool that all runs share is raised to the number of
workers, and never lowered below the user's value or the framework's default.
"""

from __future__ import annotations

from math import ceil
from typing import Final

from agentscaler.core.model.settings import Settings
from agentscaler.frameworks.adapter import Feed, Setting

CHANGED_ENTRY: Final = 1.5
"""The mean entry size is updated only if it changes by more than this factor, because each update rewrites the file."""

_ROUNDING: Final = 0.02


def value(setting: Setting, settings: Settings, entry_bytes: float, present: float | None) -> float | None:
    """Return the desired value of a setting, or None if the operator does not tune its source.

    Args:
        setting: The native setting.
        settings: The decided settings.
        entry_bytes: The mean size of a cache entry.
        present: The value in the user's file or else the framework's default, if there is one.
    """
    cache, breaker, feed = settings.cache, settings.breaker, setting.feed
    found: float | None = None
    if feed is Feed.WORKERS:
        found = settings.workers
    elif feed is Feed.POOL:
        return None if settings.workers is None else pool(settings.workers * setting.ratio, present)
    elif feed is Feed.CACHE_BYTES:
        found = cache.max_bytes
    elif feed is Feed.CACHE_ENTRIES:
        found = None if cache.max_bytes is None else entries(cache.max_bytes, entry_bytes)
    elif feed is Feed.CACHE_TTL:
        found = cache.ttl_seconds
    elif feed is Feed.BREAKER_RATE:
        found = breaker.failure_rate_threshold_percent
    elif feed is Feed.BREAKER_FAILURES:
        found = failures(breaker.failure_rate_threshold_percent, breaker.minimum_number_of_calls)
    elif feed is Feed.BREAKER_WAIT:
        found = breaker.wait_duration_in_open_state_seconds
    elif feed is Feed.BREAKER_TRIALS:
        found = breaker.permitted_calls_in_half_open_state
    return None if found is None else found * setting.ratio


def pool(workers: float, present: float | None) -> float:
    """Size a pool that the workers share: at least the workers, and never below the configured size."""
    return max(workers, present or 0.0)


def failures(rate_percent: int | None, minimum_calls: int | None) -> int | None:
    """Convert a failure rate to consecutive failures: that share of the minimum number of calls, rounded up.

    A breaker that counts failures has no rate. With this count, it never opens earlier on the first calls than a
    rate-based breaker would, and it opens as quickly in an outage.
    """
    if rate_percent is None or minimum_calls is None:
        return None
    return max(1, ceil(rate_percent * minimum_calls / 100))


def entries(max_bytes: int, entry_bytes: float) -> int:
    """Return the number of entries that fit into `max_bytes`."""
    return round(max_bytes / entry_bytes)


def mean_entry(learned: float | None, kept: float | None, guess: float) -> float:
    """Choose the mean size of a cache entry, in bytes.

    Args:
        learned: The size according to the current metrics, if they report it.
        kept: The size with which the current file was rendered, if known.
        guess: The size that the guide's defaults imply.
    """
    known = learned if learned is not None and learned > 0 else None
    if kept is None or kept <= 0:
        return known or guess
    if known is None and abs(kept - guess) < _ROUNDING * guess:
        return guess  # The file was rendered with the guess, which whole entries have rounded.
    if known is not None and not 1 / CHANGED_ENTRY <= known / kept <= CHANGED_ENTRY:
        return known
    return kept
