"""Bounds of replicas that hold at certain times, and a service that rests without pods.

Times are those of the clock on the wall. Each window is worked out as two instants, by the rule of calendars
(RFC 5545): a time that the clock skips counts by the offset before the change, of one that comes twice the first
counts. So no window flickers when the clock changes.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta, tzinfo
from functools import lru_cache
from zoneinfo import ZoneInfo

from agentscaler.core.policy import Policy, ReplicaPolicy, Schedule
from agentscaler.core.values import replace


@dataclass(frozen=True, slots=True)
class Window:
    """The bounds that the schedules of a moment set together, and their names."""

    min: int
    max: int
    names: tuple[str, ...]


@lru_cache(maxsize=64)
def zone(name: str) -> tzinfo | None:
    """The time zone of that name; None when there is none. UTC needs no database of time zones."""
    if name == "UTC":
        return UTC
    try:
        return ZoneInfo(name)
    except (KeyError, OSError, ValueError):
        return None


def is_active(schedule: Schedule, now: float) -> bool:
    """Whether the schedule holds, also one that began yesterday; never in a time zone that is not known."""
    time_zone = zone(schedule.time_zone)
    if time_zone is None:
        return False
    today, start, end = datetime.fromtimestamp(now, time_zone).date(), schedule.start_minute, schedule.end_minute
    end = end if end > start else end + 24 * 60
    days = (day for day in (today, today - timedelta(days=1)) if day.weekday() in schedule.days)
    return any(_instant(day, start, time_zone) <= now < _instant(day, end, time_zone) for day in days)


def _instant(day: date, minute: int, time_zone: tzinfo) -> float:
    """Unix seconds of a time of day. Adding to an aware time moves the clock on the wall, whatever its offset."""
    return (datetime(day.year, day.month, day.day, tzinfo=time_zone) + timedelta(minutes=minute)).timestamp()


def window(replicas: ReplicaPolicy, now: float) -> Window | None:
    """The bounds of now; None while no schedule holds.

    Of several schedules the highest `min` and the lowest `max` count; where these cross, `min` wins. A bound that no
    schedule gives is the ordinary one, and gives way to the one that is given.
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
    """The policy with the bounds of now in the place of the ordinary ones.

    A pause stretches them to the present `replicas` as far as any window reaches: what begins or ends in a pause moves
    nothing in the direction that is paused.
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
    """What to mend where a schedule cannot be read; empty when all can."""
    for index, schedule in enumerate(policy.replicas.schedules):
        if zone(schedule.time_zone) is None:
            return (
                f"spec.tuning.replicas.schedules[{index}].timeZone: unknown time zone {schedule.time_zone}. "
                "The schedule is ignored. Use an IANA time zone name such as Europe/Berlin."
            )
    return ""
