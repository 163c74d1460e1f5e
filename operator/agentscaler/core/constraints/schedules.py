"""Replica bounds that apply at certain times of the week, including scale to zero.

A *schedule* in the spec replaces the regular minimum or maximum of replicas on some weekdays, between two times of day.
That period is its *window*.

Schedules use the local time of their time zone. The start and the end of a window are converted to instants by the
rules of RFC 5545: a time that daylight saving skips uses the offset before the change, and a time that occurs twice
means its first occurrence. A schedule therefore does not switch on and off when the clock changes.

Example: the regular bounds are 2 to 10 replicas. A schedule with `min: 12` makes them 12 to 12 while it is active, and
one with `max: 0` makes them 0 to 0.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta, tzinfo
from functools import lru_cache
from zoneinfo import ZoneInfo

from agentscaler.core.model.policy import Policy, ReplicaPolicy, Schedule
from agentscaler.core.model.values import replace

_MINUTES_PER_DAY = 24 * 60
"""The length of a day on the clock, in minutes."""
_CACHED_ZONES = 64
"""The number of time zone names whose lookup is remembered. The names come from users, so the cache is bounded."""


@dataclass(frozen=True, slots=True)
class Window:
    """The combined bounds of the active schedules, and their names."""

    min: int
    max: int
    names: tuple[str, ...]


@lru_cache(maxsize=_CACHED_ZONES)
def zone(name: str) -> tzinfo | None:
    """Return the time zone with this name, or None if it is unknown. UTC needs no time zone database."""
    if name == "UTC":
        return UTC
    try:
        return ZoneInfo(name)
    except (KeyError, OSError, ValueError):
        return None


def is_active(schedule: Schedule, now: float) -> bool:
    """Return whether the schedule is active, even if it started yesterday. With an unknown time zone, it never is."""
    time_zone = zone(schedule.time_zone)
    if time_zone is None:
        return False
    start_minute = schedule.start_minute
    end_minute = schedule.end_minute
    if end_minute <= start_minute:  # The window ends on the next day.
        end_minute += _MINUTES_PER_DAY
    today = datetime.fromtimestamp(now, time_zone).date()
    yesterday = today - timedelta(days=1)
    return any(
        _unix_time(day, start_minute, time_zone) <= now < _unix_time(day, end_minute, time_zone)
        for day in (today, yesterday)
        if day.weekday() in schedule.days
    )


def _unix_time(day: date, minute: int, time_zone: tzinfo) -> float:
    """Return the Unix time of a time of day. Arithmetic on an aware datetime uses wall-clock time."""
    midnight = datetime(day.year, day.month, day.day, tzinfo=time_zone)
    return (midnight + timedelta(minutes=minute)).timestamp()


def window(replicas: ReplicaPolicy, now: float) -> Window | None:
    """Return the bounds that the active schedules set, or None if no schedule is active.

    The highest `min` and the lowest `max` apply, and `min` wins if they conflict. A bound that no schedule sets keeps
    its regular value, unless that conflicts with the scheduled bound.
    """
    active = [schedule for schedule in replicas.schedules if is_active(schedule, now)]
    if not active:
        return None
    names = tuple(schedule.name for schedule in active)
    minimums = _minimums(active)
    maximum = min(_maximums(active), default=replicas.max)
    if not minimums:
        # The regular minimum applies, but a scheduled maximum below it wins.
        return Window(min(replicas.min, maximum), maximum, names)
    # A scheduled minimum wins over any maximum.
    minimum = max(minimums)
    return Window(minimum, max(minimum, maximum), names)


def apply_schedules(policy: Policy, replicas: int, now: float) -> Policy:
    """Return the policy with the scheduled bounds in place of the regular ones.

    While scale-in or scale-out is paused, the start or end of a window must not move the count in that direction. The
    bounds are therefore widened to include the current `replicas`, but no further than some schedule would allow.

    Example: a schedule has allowed up to 20 replicas, and the service has 15. The window ends, and the regular maximum
    is 10. If scale-in is paused, the maximum becomes 15 instead.
    """
    regular = policy.replicas
    if not regular.schedules:
        return policy
    bounds = window(regular, now) or regular
    minimum = bounds.min
    maximum = bounds.max
    if policy.paused_scale_in:
        highest_maximum = max([regular.max, *_maximums(regular.schedules)])
        maximum = max(maximum, min(replicas, highest_maximum))
    if policy.paused_scale_out:
        # A schedule's maximum can lower the minimum too.
        lowest_minimum = min([regular.min, *_minimums(regular.schedules), *_maximums(regular.schedules)])
        minimum = min(minimum, max(replicas, lowest_minimum))
    return replace(policy, replicas=replace(regular, min=minimum, max=maximum))


def _minimums(schedules: Iterable[Schedule]) -> list[int]:
    return [schedule.min for schedule in schedules if schedule.min is not None]


def _maximums(schedules: Iterable[Schedule]) -> list[int]:
    return [schedule.max for schedule in schedules if schedule.max is not None]


def unknown_zone(policy: Policy) -> str:
    """Return the error message for the first schedule with an unknown time zone, or an empty string."""
    for index, schedule in enumerate(policy.replicas.schedules):
        if zone(schedule.time_zone) is None:
            return (
                f"spec.tuning.replicas.schedules[{index}].timeZone: unknown time zone {schedule.time_zone}. "
                "The schedule is ignored. Use an IANA time zone name such as Europe/Berlin."
            )
    return ""
