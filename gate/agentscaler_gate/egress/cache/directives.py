"""Reads the HTTP headers that limit what the gate's response cache may reuse (RFC 9111).

The cache stores the responses of model providers. The agent can restrict it with `Cache-Control` in a call, and the
provider with the headers of its response. The section numbers below are those of the RFC.
"""

from __future__ import annotations

import math
import re
import time
from collections.abc import Mapping
from dataclasses import dataclass
from email.utils import mktime_tz, parsedate_tz
from typing import Self

from agentscaler_gate.egress.headers import PER_REQUEST_HEADER


@dataclass(frozen=True, slots=True)
class Directives:
    """The caching instructions of a request (section 5.2.1).

    Attributes:
        no_store: The response must not be stored.
        max_age_seconds: The client accepts only a younger stored response. It is 0 for `no-cache`.
    """

    no_store: bool
    max_age_seconds: float

    @classmethod
    def of(cls, headers: Mapping[str, str]) -> Self:
        """Parse all `Cache-Control` and `Pragma` headers."""
        given = _directives(headers, "cache-control", "pragma")
        max_age = "0" if "no-cache" in given else given.get("max-age")
        return cls("no-store" in given, math.inf if max_age is None else _seconds(max_age))


@dataclass(frozen=True, slots=True)
class Freshness:
    """How old a response is, and the age up to which it may be reused (section 4.2). The cache's TTL applies too."""

    age_seconds: float
    lifetime_seconds: float

    @property
    def is_fresh(self) -> bool:
        """Whether the response may be reused now."""
        return self.age_seconds < self.lifetime_seconds

    @classmethod
    def of(cls, headers: Mapping[str, str]) -> Self:
        """Read the headers of a response that has just arrived."""
        now = time.time()
        date = _timestamp(headers.get("Date", "")) or now
        # Both `Age` and `Date` can show that the response is not new. The RFC takes the greater age (section 4.2.3).
        age_seconds = max(_seconds(headers.get("Age", "")), now - date)
        return cls(age_seconds, _lifetime_seconds(headers, date))


def _lifetime_seconds(headers: Mapping[str, str], date: float) -> float:
    """Return the age up to which the provider allows reuse: 0 if it forbids that, and infinity if it sets no limit."""
    given = _directives(headers, "cache-control")
    # Providers mark every stream `no-cache` for the sake of browsers, so that directive is no objection.
    forbids_storing = bool(given.keys() & {"no-store", "private"})
    # A response cannot be reused if it varies with a header that the cache's key ignores. Accept-Encoding is an
    # exception, because the proxy sends the same value with every call.
    varying = _directives(headers, "vary").keys() - {"accept-encoding"}
    if forbids_storing or "*" in varying or any(map(PER_REQUEST_HEADER.fullmatch, varying)):
        return 0.0
    # `s-maxage` takes precedence over `max-age`, and both over `Expires` (section 4.2.1).
    if (max_age := given.get("s-maxage", given.get("max-age"))) is not None:
        return _seconds(max_age)
    return _timestamp(headers["Expires"]) - date if "Expires" in headers else math.inf


def _directives(headers: Mapping[str, str], *names: str) -> dict[str, str]:
    """Parse the headers with these names. `no-store, max-age=5` gives `{"no-store": "", "max-age": "5"}`."""
    text = ",".join(value.lower() for name, value in headers.items() if name.lower() in names)
    directives = (directive.strip().partition("=") for directive in text.split(","))
    return {name: argument for name, _, argument in directives}


def _seconds(text: str) -> float:
    """Parse a whole number of seconds, which may be quoted. An invalid one is 0."""
    digits = re.fullmatch(r'"?([0-9]+)"?', text)
    return float(digits[1]) if digits else 0.0


def _timestamp(text: str) -> float:
    """Parse an HTTP date. An invalid one is in the past."""
    try:
        date = parsedate_tz(text)
        return 0.0 if date is None else float(mktime_tz(date))
    except (ValueError, OverflowError):
        return 0.0
