"""Replica bounds that apply at certain times of the week, including scale to zero.

Schedules use wall-clock time. Each window is converted to two instants by the rules of RFC 5545: a time that daylight
saving skips uses the offset before the change, and a time that occurs twice means its first occurrence. A window
therefore does not flap when the clock changes.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta, tzinfo
from functools import lru_cache
from zoneinfo import ZoneInfo

from agentscaler.core.model.policy import Policy, ReplicaPolicy, Schedule
from agentscaler.core.model.values import replace


@dataclass(frozen=True, slots=True)
class Window:
    """The combined bounds of the active schedules, and their names."""

    min: int
    max: int
    names: tuple[str, ...]


@lru_cache(maxsize=64)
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
    today, start, end = datetime.fromtimestamp(now, time_zone).date(), schedule.start_minute, schedule.end_minute
    end = end if end > start else end + 24 * 60
    days = (day for day in (today, today - timedelta(days=1)) if day.weekday() in schedule.days)
    return any(_instant(day, start, time_zone) <= now < _instant(day, end, time_zone) for day in days)


def _instant(day: date, minute: int, time_zone: tzinfo) -> float:
    """Return the Unix time of a time of day. Arithmetic on an aware datetime uses wall-clock time."""
    return (datetime(day.year, day.month, day.day, tzinfo=time_zone) + timedelta(minutes=minute)).timestamp()


def window(replicas: ReplicaPolicy, now: float) -> Window | None:
    """Return the bounds that the active schedules set, or None if no schedule is active.

    The highest `min` and the lowest `max` apply, and `min` wins if they conflict. A bound that no schedule sets keeps
    its regular value, unless that conflicts with the scheduled bound.
    """
    active = [schedule for schedule in replicas.schedules if is_active(schedule, now)]
    if not active:
        return None
    names = tuple(schedule.name for schedule in active)
    lows, highs = _given(each.min for each in active), _given(each.max for each in active)
    if not lows:
        return Window(min(replicas.min, *highs), min(highs), names)
    low = max(lows)
    return Window(low, max(low, min(highs) if highs else replicas.max), names)


def _given(values: Iterable[int | None]) -> list[int]:
    return [value for value in values if value is not None]


def apply_schedules(policy: Policy, replicas: int, now: float) -> Policy:
    """Return the policy with the scheduled bounds in place of the regular ones.

    A pause extends the bounds to the current `replicas`, as far as any schedule allows. A window that starts or ends
    during a pause therefore moves nothing in the paused direction.
    """
    bounds = policy.replicas
    if not bounds.schedules:
        return policy
    found = window(bounds, now)
    low, high = (found.min, found.max) if found else (bounds.min, bounds.max)
    if policy.paused_scale_in:
        widest = max([bounds.max, *_given(each.max for each in bounds.schedules)])
        high = max(high, min(replicas, widest))
    if policy.paused_scale_out:
        narrowest = min(
            [bounds.min, *_given(each for schedule in bounds.schedules for each in (schedule.min, schedule.max))]
        )
        low = min(low, max(replicas, narrowest))
    return replace(policy, replicas=replace(bounds, min=low, max=high))


def unknown_zone(policy: Policy) -> str:
    """Return the error message for the first schedule with an unknown time zone, or an empty string."""
    for index, schedule in enumerate(policy.replicas.schedules):
        if zone(schedule.time_zone) is None:
            return (
                f"spec.tuning.replicas.schedules[{index}].timeZone: unknown time zone {schedule.time_zone}. "
                "The schedule is ignored. Use an IANA time zone name such as Europe/Berlin."
            )
    return ""
