"""Classification of exceptions and responses as upstream failures."""

import math
import re
import time
from collections.abc import Mapping
from contextlib import suppress
from email.utils import mktime_tz, parsedate_tz
from enum import StrEnum
from typing import Final

NOT_PROCESSED: Final = frozenset({503, 529})
"""Server errors with which a provider refuses a call before processing it. 529 is Anthropic's "overloaded"."""
# Google uses the same message for all its limits. Only the ID of the quota shows that a limit is daily.
_OUT_OF_QUOTA: Final = re.compile(
    rb"insufficient_quota|billing_(hard_limit|not_active|error)|budget_exceeded|(spend|usage)_limit_(reached|exceeded)"
    rb"|PerDay|(tokens|requests) per day|Request too large for|(?i:(daily|weekly|monthly) limit (exhausted|reached))"
    # Messages about rate limits also mention credit and billing, so the text must say that none is left.
    rb"|(?i:(credits?|balance)[ _]((is|are|has been|have been) )?(depleted|exhausted|too low)"
    rb"|(insufficient|out[ _]of|used all available)[ _](balance|credit|funds))|exceeded_current_quota_error"
    rb"|exceeded its (monthly )?spending cap"
)
_PER_MINUTE: Final = re.compile(rb"error-code#token-limit|Allocated quota exceeded")
"""DashScope reports its limit on tokens per minute as `insufficient_quota`."""


class UpstreamErrorKind(StrEnum):
    """How an upstream call failed. It is the `kind` label of `agent_upstream_errors_total`."""

    RATE_LIMITED = "429"
    SERVER_ERROR = "5xx"
    TIMEOUT = "timeout"


_CONNECTION_LOST = {
    "ConnectionError",  # the standard library; requests
    "gaierror",
    "SSLError",
    "URLError",
    "ClientConnectionError",  # aiohttp
    "TransportError",  # httpx
    "APIConnectionError",  # the OpenAI and Anthropic clients
    # Truncated responses, which these clients do not report as connection errors:
    "ClientPayloadError",  # aiohttp
    "ChunkedEncodingError",  # requests
    "IncompleteRead",  # http.client
}


def classify_error(error: Exception) -> UpstreamErrorKind | None:
    """Classify an exception from a common HTTP client or the standard library.

    The HTTP status is read from `status` (aiohttp), `status_code` (the OpenAI and Anthropic SDKs) or
    `response.status_code` (httpx, requests).

    Returns:
        The kind of failure, or None for any status or exception that does not indicate an unhealthy upstream.
    """
    response = getattr(error, "response", None)
    for status in (
        getattr(error, "status", None),
        getattr(error, "status_code", None),
        getattr(response, "status_code", None),
    ):
        if isinstance(status, int) and status >= 400:
            if status == 429 and is_out_of_quota(str(error).encode(errors="replace")):
                return None
            return kind_of_status(status)
    # Most clients define timeout and connection errors that do not inherit from those of the standard library.
    names = {each.__name__ for each in type(error).__mro__}
    if isinstance(error, TimeoutError) or names & {"TimeoutException", "Timeout", "APITimeoutError"}:
        return UpstreamErrorKind.TIMEOUT
    # asyncio raises a plain OSError for an unreachable host. Subclasses such as FileNotFoundError are local errors.
    if type(error) is OSError or names & _CONNECTION_LOST:
        return UpstreamErrorKind.SERVER_ERROR
    return None


def kind_of_status(status: int) -> UpstreamErrorKind | None:
    """Return the kind of upstream failure that an HTTP status indicates, or None if it indicates none."""
    if status == 429:
        return UpstreamErrorKind.RATE_LIMITED
    return UpstreamErrorKind.SERVER_ERROR if status >= 500 else None


def is_out_of_quota(body: bytes) -> bool:
    """Return whether a 429 response reports a limit that a short wait does not lift, such as exhausted credit."""
    return _OUT_OF_QUOTA.search(body) is not None and _PER_MINUTE.search(body) is None


def retry_after_seconds(headers: Mapping[str, str]) -> float:
    """Return the delay that a response asks for in milliseconds, in seconds or as a date, or 0 if it asks for none."""
    values = {name.lower(): value for name, value in headers.items()}
    for name, per_second in (("retry-after-ms", 1000), ("x-ms-retry-after-ms", 1000), ("retry-after", 1)):
        with suppress(KeyError, ValueError):
            if 0 <= (seconds := float(values[name]) / per_second) < math.inf:
                return seconds
    with suppress(ValueError, OverflowError):
        if (date := parsedate_tz(values.get("retry-after", ""))) is not None:
            return max(0.0, mktime_tz(date) - time.time())
    return 0.0


def client_retries(headers: Mapping[str, str]) -> int:
    """Return how often the client has already sent a request. The OpenAI and Anthropic SDKs state it in a header."""
    count = headers.get("x-stainless-retry-count", "")
    return int(count) if re.fullmatch(r"[0-9]{1,6}", count) else 0
