"""Describes a framework's native settings: where each one is, its unit, its limits, and what it is derived from."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import Final


class Format(StrEnum):
    """Format of the native settings file."""

    ENV = "env"
    TOML = "TOML"
    JSON = "JSON"


class Unit(StrEnum):
    """The unit and format of a native value. For the two duration formats, limits and defaults are in seconds."""

    COUNT = "count"
    BYTES = "bytes"
    MEBIBYTES = "MiB"
    PERCENT = "percent"
    RATIO = "0 to 1"
    MILLISECONDS = "ms"
    SECONDS = "s"
    MINUTES = "min"
    GO_DURATION = "Go duration"
    TIME_SPAN = "TimeSpan"


class Place(StrEnum):
    """Where the framework reads a setting."""

    FILE = "file"
    """The native settings file."""
    CODE = "code"
    """An argument in the agent's code. The agent sets it from `tuning.json`."""


class Enforced(StrEnum):
    """Who applies a setting."""

    FRAMEWORK = "framework"
    """The published package."""
    AGENT = "agent"
    """The agent's own code, as the framework's guide shows."""


class Feed(StrEnum):
    """The tuned value from which a native setting is derived. The rules are in `derive`."""

    WORKERS = "workers"
    POOL = "at least workers"
    CACHE_BYTES = "cache.maxBytes"
    CACHE_ENTRIES = "cache.maxBytes / bytes of an entry"
    CACHE_TTL = "cache.ttlSeconds"
    BREAKER_RATE = "circuitBreaker.failureRateThresholdPercent"
    BREAKER_FAILURES = "circuitBreaker: rate x minimum calls"
    BREAKER_WAIT = "circuitBreaker.waitDurationInOpenStateSeconds"
    BREAKER_TRIALS = "circuitBreaker.permittedCallsInHalfOpenState"


MAX_INTEGER: Final = 2**31 - 1
"""The largest integer that all supported languages can parse."""

Value = int | float | str | bool
"""A native value as a settings file stores it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Setting:
    """One setting of a framework."""

    path: tuple[str, ...]
    """The sections, if any, followed by the name."""
    unit: Unit
    default: Value | None = None
    """The framework's default, or None if it documents none."""
    place: Place = Place.FILE
    low: float = 1
    """The lowest value that the framework accepts, in `unit`."""
    high: float = MAX_INTEGER
    """The highest value that the framework or the setting's type accepts."""
    hot: bool = False
    """Whether a running process can apply a change. Otherwise the setting is read only at startup."""
    enforced: Enforced = Enforced.FRAMEWORK
    feed: Feed
    optional: bool = False
    """Written only if the user's file has its section, because not every agent uses that provider or module."""
    optional_with: tuple[tuple[str, ...], ...] = ()
    """Keys that identify a file for a strict loader. If the user's file has them all, the setting is optional."""
    ratio: float = 1.0
    """The factor between the native value and the value from which it is derived."""
    serves_runs: bool = False
    """Whether a setting that equals the workers is a pool, such as threads, and limits no runs."""
    note: str = ""

    def is_pool(self, *, behind_gate: bool) -> bool:
        """Return whether a value above the workers is harmless.

        That includes a limit on runs in the agent's own code, if the gate admits only as many runs as it has workers.
        """
        is_own_limit = self.feed is Feed.WORKERS and self.enforced is Enforced.AGENT
        return self.feed is Feed.POOL or self.serves_runs or (is_own_limit and behind_gate)

    @property
    def written(self) -> bool:
        """Whether the operator ever writes it."""
        return self.place is Place.FILE


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class Adapter:
    """The native settings of one framework. There is one instance per framework, so identity comparison suffices."""

    file: str
    """The name of the native file, both in the settings ConfigMap and in the mounted directory."""
    format: Format
    separator: str = "."
    """The separator between the parts of a path, as the framework's documentation writes it."""
    settings: tuple[Setting, ...]
    entry_bytes: float = 0.0
    """The mean cache entry size if no metric reports it, from the guide's defaults. 0 if nothing counts entries."""

    def name(self, setting: Setting) -> str:
        """Return a setting's full name."""
        return self.separator.join(setting.path)

    def variable(self, setting: Setting) -> str:
        """Return the equivalent environment variable, or "" if there is none. Most loaders prefer it to the file."""
        return {Format.ENV: setting.path[0], Format.JSON: "__".join(setting.path)}.get(self.format, "")

    def fed(self, feed: Feed) -> tuple[Setting, ...]:
        """Return the written settings that are derived from one value."""
        return tuple(each for each in self.settings if each.feed is feed and each.written)
