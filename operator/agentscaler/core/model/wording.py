"""Numbers in messages: rounding, and nouns that agree with their number."""

from __future__ import annotations

import re

_COUNTED = re.compile(r"(\d[\d.,]*)((?: [a-z-]+){1,2})\(s\)")


def counted(number: float, noun: str) -> str:
    """Return a number with its noun, such as `1 replica` or `0.9 queued runs`. The plural must end in a plain s."""
    shown = rounded(number)
    return f"{shown} {noun}{'' if shown == '1' else 's'}"


def rounded(number: float) -> str:
    """Format a number without an exponent: as an integer from 10, and with up to two significant digits below."""
    if 0 < number < 0.01:
        return "less than 0.01"
    return f"{number:.0f}" if abs(number) >= 10 else f"{number:.2g}"


def duration(seconds: float) -> str:
    """Format a time in its largest whole unit, such as `15 minutes` or `3 days`."""
    size, unit = (86_400, "day") if seconds >= 86_400 else (3600, "hour") if seconds >= 3600 else (60, "minute")
    return counted(seconds // size, unit)


def pluralized(text: str) -> str:
    """Resolve each `(s)` of a filled-in template by the number before it: `1 busy pod(s)` becomes `1 busy pod`."""
    return _COUNTED.sub(lambda found: f"{found[1]}{found[2]}{'' if found[1] == '1' else 's'}", text)
