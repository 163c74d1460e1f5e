"""The four settings that the operator tunes, and functions that read, change and format one of them by its name.

- *Replicas* are the number of pods.
- *Workers* are the number of runs that one pod admits at a time.
- The *cache* has a size and a TTL, the age at which an entry expires.
- The *circuit breaker* stops the calls to a failing model provider for a while. It is then *open*. Afterwards it is
  *half-open*, and lets a few trial calls through to see whether the provider has recovered.

Rules that apply to any setting, such as a bound or a message, use a `SettingName` and the functions here. For example,
`with_value(settings, SettingName.WORKERS, 12)` returns a copy with 12 workers.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from agentscaler.core.model.values import replace
from agentscaler.core.model.wording import KIBIBYTE, MEBIBYTE, pluralized, size

_MIN_WHOLE_UNITS = 32
"""A cache size is rounded to a unit only if it has this many of them. Rounding then loses at most 1/32, or 3 %."""


class SettingName(StrEnum):
    """The four settings that the operator tunes."""

    REPLICAS = "replicas"
    WORKERS = "workers"
    CACHE = "cache"
    CIRCUIT_BREAKER = "circuitBreaker"


@dataclass(frozen=True)
class Cache:
    """The size and TTL of one pod's cache. None leaves a value to the agent."""

    max_bytes: int | None = None
    """The size above which the cache evicts entries."""
    ttl_seconds: int | None = None
    """The age at which an entry expires."""

    def __str__(self) -> str:
        """Format the size and TTL, such as `256Mi, 900s`. Values that are not set are left out."""
        shown_size = "" if self.max_bytes is None else size(self.max_bytes)
        return ", ".join(filter(None, (shown_size, _join_with_units((self.ttl_seconds, "s")))))


@dataclass(frozen=True)
class Breaker:
    """Circuit breaker settings under resilience4j's names. None leaves a value to the agent."""

    failure_rate_threshold_percent: int | None = None
    """The share of failed calls at which the breaker opens."""
    wait_duration_in_open_state_seconds: int | None = None
    """How long the breaker stays open before it lets trial calls through."""
    sliding_window_seconds: int | None = None
    """The time over which the share of failed calls is measured."""
    minimum_number_of_calls: int | None = None
    """The fewest calls in that time with which the breaker can open."""
    permitted_calls_in_half_open_state: int | None = None
    """The number of trial calls that decide whether the breaker closes again."""

    def __str__(self) -> str:
        """Format the threshold, the wait while open and the calls while half-open, such as `50%, 30s, 3 trials`."""
        text = _join_with_units(
            (self.failure_rate_threshold_percent, "%"),
            (self.wait_duration_in_open_state_seconds, "s"),
            (self.permitted_calls_in_half_open_state, " trial(s)"),
        )
        return pluralized(text)


@dataclass(frozen=True)
class Settings:
    """The values of all settings at one moment. `replicas` applies to the Deployment, and the others to each pod."""

    replicas: int
    workers: int | None = None
    """The most concurrent runs in one pod; None leaves that to the agent."""
    cache: Cache = Cache()
    breaker: Breaker = Breaker()
    calls: int | None = None
    """The most concurrent provider calls in one pod. It is the pod's part of the service's limit, and is set outside
    the core."""


_FIELD_NAMES = {
    SettingName.REPLICAS: "replicas",
    SettingName.WORKERS: "workers",
    SettingName.CACHE: "cache",
    SettingName.CIRCUIT_BREAKER: "breaker",
}
"""The field of `Settings` that contains each setting, the most important first."""


def with_value(settings: Settings, setting: SettingName, value: int | Cache | Breaker | None) -> Settings:
    """Return the settings with a new value for one of them. For the cache, a number sets its size."""
    new_value: Any = value
    if setting is SettingName.CACHE and isinstance(value, int):
        new_value = replace(settings.cache, max_bytes=value)
    return replace(settings, **{_FIELD_NAMES[setting]: new_value})


def without(settings: Settings, setting: SettingName) -> Settings:
    """Return the settings with one of them unset, which leaves it to the agent. The replicas cannot be unset."""
    unset = Settings(replicas=settings.replicas)
    return with_value(settings, setting, getattr(unset, _FIELD_NAMES[setting]))


def size_of(settings: Settings, setting: SettingName) -> int | None:
    """Return the number that limits apply to: replicas, workers, or the cache size in bytes."""
    if setting is SettingName.REPLICAS:
        return settings.replicas
    if setting is SettingName.WORKERS:
        return settings.workers
    return settings.cache.max_bytes


def changed_settings(before: Settings, after: Settings) -> list[SettingName]:
    """Return the settings that differ, the most important first."""
    return [setting for setting, field in _FIELD_NAMES.items() if getattr(before, field) != getattr(after, field)]


def describe(settings: Settings, setting: SettingName) -> int | str | None:
    """Return the value of one setting for messages and decision records, or None if it is not set."""
    value = getattr(settings, _FIELD_NAMES[setting])
    if value is None or isinstance(value, int):
        return value
    return str(value) or None  # a cache or a breaker without any value formats as an empty string


def whole_size(size_bytes: int) -> int:
    """Round a computed cache size down to whole Mi or Ki, so that status can show it exactly in that unit."""
    for unit_bytes in (MEBIBYTE, KIBIBYTE):
        if size_bytes >= _MIN_WHOLE_UNITS * unit_bytes:
            return size_bytes - size_bytes % unit_bytes
    return size_bytes


def _join_with_units(*values_with_units: tuple[float | None, str]) -> str:
    """Format each value that is set as an integer with its unit, and join them with commas."""
    return ", ".join(f"{value:.0f}{unit}" for value, unit in values_with_units if value is not None)
