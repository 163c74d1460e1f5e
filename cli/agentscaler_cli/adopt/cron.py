"""Converts the start and end of KEDA's cron trigger to weekly windows. Times are minutes since Monday 00:00."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from agentscaler.api.schedules import DAYS
from agentscaler_cli.adopt.draft import Body, UnsupportedError

_DAY: Final = 24 * 60
_WEEK: Final = 7 * _DAY
_CRON_DAYS: Final = {name.lower(): (index + 1) % 7 for index, name in enumerate(DAYS)}
_TERM: Final = re.compile(r"(?:[*?]|(?P<first>[0-9a-z]{1,3})(?:-(?P<last>[0-9a-z]{1,3}))?)(?:/(?P<step>[1-9][0-9]?))?")


@dataclass(frozen=True, slots=True)
class Windows:
    """The times at which a cron trigger is active."""

    schedules: tuple[Body, ...]
    """The fields `days`, `start` and `end` of each schedule."""
    alternates: bool
    """Whether each start is followed by exactly one end."""


def windows(start: str, end: str) -> Windows:
    """Return the windows in which KEDA considers the trigger active: whenever the next end precedes the next start.

    Raises:
        UnsupportedError: An expression is invalid or does not repeat every week.
    """
    starts, ends = _moments(start), _moments(end)
    if starts & ends:
        raise UnsupportedError("Its start and end coincide. Write the window in tuning.replicas.schedules.")
    events = sorted(starts | ends)
    following = [*events[1:], events[0] + _WEEK]
    spans: list[tuple[int, int]] = []
    for begin, until in zip(events, following, strict=True):
        if until % _WEEK in ends:
            spans.append((spans.pop()[0] if spans and spans[-1][1] == begin else begin, until))
    days: dict[tuple[int, int], set[int]] = defaultdict(set)
    for begin, until in (part for span in spans for part in _within_a_day(*span)):
        days[begin % _DAY, until % _DAY or _DAY].add(begin // _DAY % 7)
    schedules = (
        {
            **({"days": [DAYS[day] for day in sorted(on)]} if len(on) < len(DAYS) else {}),
            "start": _time(begin),
            "end": _time(until),
        }
        for (begin, until), on in days.items()
    )
    alternates = all(
        (begin in starts) == (until % _WEEK in ends) for begin, until in zip(events, following, strict=True)
    )
    return Windows(tuple(schedules), alternates)


def _within_a_day(begin: int, until: int) -> Iterator[tuple[int, int]]:
    """Split a span at midnight if it lasts a day or longer. A shorter schedule can cross midnight."""
    if until - begin < _DAY:
        yield begin, until
        return
    while begin < until:
        midnight = begin - begin % _DAY + _DAY
        yield begin, min(midnight, until)
        begin = midnight


def _time(minutes: int) -> str:
    return f"{minutes // 60:02}:{minutes % 60:02}"


def _moments(expression: str) -> set[int]:
    try:
        minute, hour, day_of_month, month, weekday = expression.lower().split()
        minutes, hours, weekdays = _field(minute, 59, {}), _field(hour, 23, {}), _field(weekday, 6, _CRON_DAYS)
    except ValueError:
        raise UnsupportedError(
            f"'{expression}' is not a valid cron expression of five fields. Write the window in "
            "tuning.replicas.schedules."
        ) from None
    if not {day_of_month, month} <= {"*", "?", "*/1"}:
        raise UnsupportedError(
            f"'{expression}' depends on the date, but schedules repeat every week. Raise tuning.replicas.min on those "
            "dates instead."
        )
    return {(day - 1) % 7 * _DAY + at * 60 + each for day in weekdays for at in hours for each in minutes}


def _field(text: str, highest: int, names: Mapping[str, int]) -> set[int]:
    values: set[int] = set()
    for term in text.split(","):
        if (match := _TERM.fullmatch(term)) is None:
            raise ValueError(term)
        first = int(names.get(match["first"], match["first"] or 0))
        open_ended = match["first"] is None or match["step"] is not None
        last = int(names.get(match["last"], match["last"] or (highest if open_ended else first)))
        if not first <= last <= highest + bool(names):  # Sunday is 0 or 7
            raise ValueError(term)
        values.update(range(first, last + 1, int(match["step"] or 1)))
    return values
