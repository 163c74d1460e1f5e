"""Numbers in messages: rounding, and nouns that agree with their number.

The core uses these functions for the texts that users read in the status and in `agentscaler explain`. For example,
`counted(1, "replica")` is "1 replica", and `counted(12.4, "run")` is "12 runs".
"""

from __future__ import annotations

import re

_NUMBER_WITH_NOUN = re.compile(r"(?P<number>\d[\d.,]*)(?P<words>(?: [a-z-]+){1,2})\(s\)")
"""A number, one or two words, and the marker `(s)`, such as `3 busy pod(s)`."""

KIBIBYTE = 2**10
"""The bytes in the unit `Ki`."""

MEBIBYTE = 2**20
"""The bytes in the unit `Mi`."""

_TIME_UNITS = ((86_400, "day"), (3600, "hour"))
"""The seconds and the name of each unit above the minute, largest first."""


def counted(number: float, noun: str) -> str:
    """Return a number with its noun, such as `1 replica` or `0.9 queued runs`. The plural must end in a plain s."""
    shown = rounded(number)
    return f"{shown} {noun}{_plural_ending(shown)}"


def rounded(number: float) -> str:
    """Format a number without an exponent: as an integer from 10, and with up to two significant digits below."""
    if 0 < number < 0.01:
        return "less than 0.01"
    return f"{number:.0f}" if abs(number) >= 10 else f"{number:.2g}"


def duration(seconds: float) -> str:
    """Format a time in its largest whole unit, such as `15 minutes` or `3 days`."""
    for unit_seconds, unit in _TIME_UNITS:
        if seconds >= unit_seconds:
            return counted(seconds // unit_seconds, unit)
    return counted(seconds // 60, "minute")


def size(size_bytes: float, decimals: int = 0) -> str:
    """Format a size for people: in whole Ki below 1Mi, and otherwise in Mi with at most these decimals."""
    if 0 < size_bytes < MEBIBYTE:
        return f"{size_bytes / KIBIBYTE:.0f}Ki"
    return f"{round(size_bytes / MEBIBYTE, decimals):.15g}Mi"


def pluralized(text: str) -> str:
    """Resolve each `(s)` of a filled-in template by the number before it: `1 busy pod(s)` becomes `1 busy pod`."""
    return _NUMBER_WITH_NOUN.sub(_resolve_marker, text)


def _resolve_marker(match: re.Match[str]) -> str:
    return f"{match['number']}{match['words']}{_plural_ending(match['number'])}"


def _plural_ending(shown_number: str) -> str:
    return "" if shown_number == "1" else "s"
