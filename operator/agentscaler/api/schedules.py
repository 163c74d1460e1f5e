"""`schedules`: replica bounds that depend on the time of day."""

from __future__ import annotations

import re
from typing import Annotated, Final, Literal

from pydantic import Field

from agentscaler.api.rules import Checked, Model, Rule, ordered
from agentscaler.api.values import DnsLabel

MAX_SCHEDULES: Final = 16
DAYS: Final = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")
_TIME: Final = r"^(([01][0-9]|2[0-3]):[0-5][0-9]|24:00)$"
_ZONE: Final = r"^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$"


def _is_time(value: str) -> bool:
    return re.fullmatch(_TIME, value) is not None


def _is_zone(value: str) -> bool:
    return re.fullmatch(_ZONE, value) is not None


TimeOfDay = Annotated[
    str,
    Field(max_length=5),
    Checked(
        rules=(
            Rule(
                f"self.matches('{_TIME}')",
                'the time must have the form HH:MM, such as "08:30"; use "24:00" for the end of the day',
                _is_time,
            ),
        )
    ),
]
"""A time of day as HH:MM."""

TimeZone = Annotated[
    str,
    Field(min_length=1, max_length=64),
    Checked(
        rules=(
            Rule(
                f"self.matches('{_ZONE}')",
                "timeZone must be an IANA time zone name, such as Europe/Berlin or UTC",
                _is_zone,
            ),
        )
    ),
]
"""An IANA time zone name. The API server checks only its form; the operator checks that it exists."""


class Schedule(Model):
    """A recurring time window with its own replica bounds."""

    rules = (
        *ordered(initial=False),
        Rule(
            "has(self.min) || has(self.max)",
            "a schedule must set min, max or both",
            lambda schedule: schedule.min is not None or schedule.max is not None,
        ),
        Rule(
            "self.start != self.end && self.start != '24:00'",
            'start must differ from end and come before "24:00": write a whole day as start "00:00", end "24:00"',
            lambda schedule: schedule.start not in (schedule.end, "24:00"),
            ".start",
        ),
    )

    name: DnsLabel | None = None
    """Name shown in conditions and decisions. Effective default: its index, such as schedule-0."""
    days: (
        Annotated[
            tuple[Literal["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"], ...],
            Field(strict=False, min_length=1, max_length=7),
        ]
        | None
    ) = None
    """Days on which the window starts. Effective default: every day."""
    start: TimeOfDay
    """Start time, inclusive, such as "08:30". A time skipped by daylight saving is read with the previous UTC offset.
    If a time occurs twice, the first occurrence applies."""
    end: TimeOfDay
    """End time, exclusive. If it is earlier than start, the window ends on the next day."""
    time_zone: TimeZone | None = None
    """IANA time zone of start and end, such as Europe/Berlin. Effective default: UTC."""
    min: Annotated[int, Field(ge=0, le=1000)] | None = None
    """Minimum replicas during the window. 0 allows scale to zero after ten minutes without a run. Requests start pods
    only if tuning.replicas.min is 0 too. Otherwise only externalDemand, manual scaling or the end of the window does.
    Effective default: tuning.replicas.min, or max if that is lower."""
    max: Annotated[int, Field(ge=0, le=1000)] | None = None
    """Maximum replicas during the window. 0 stops the service. Effective default: tuning.replicas.max, or min if that
    is higher."""
