"""Classification of exceptions as upstream failures."""

from enum import StrEnum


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
