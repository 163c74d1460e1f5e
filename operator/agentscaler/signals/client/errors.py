"""Query errors. Their messages appear in conditions, so they contain no number that changes between passes."""

from __future__ import annotations

from agentscaler.api.conditions import Reason


class QueryError(Exception):
    """A query failed."""

    reason = Reason.QUERY_FAILED
    of_server = True
    """Whether all other queries to the server fail for the same reason."""
    of_size = False
    """Whether the same query may succeed for fewer namespaces."""
    retry_after_seconds: float | None = None


class Unreachable(QueryError):  # noqa: N818 (the names say what happened, as in httpx)
    """The connection failed or broke: refused, reset, TLS or name resolution."""


class NotConfigured(QueryError):  # noqa: N818 (see Unreachable)
    """The query was not sent because a setting or a credential file is missing. The message contains no secret."""

    reason = Reason.SERVER_NOT_CONFIGURED


class TimedOut(QueryError):  # noqa: N818 (see Unreachable)
    """No complete response arrived in time. One query may be too expensive while others succeed."""

    of_server = False
    of_size = True


class NotSent(TimedOut):
    """The query was not sent because the queries before it took too long."""

    of_size = False


class Refused(QueryError):  # noqa: N818 (see Unreachable)
    """Prometheus rejected the query with a 4xx status other than 429, which is stored in `status`."""

    reason = Reason.QUERY_REFUSED

    def __init__(self, message: str, status: int) -> None:
        super().__init__(message)
        self.status = status
        self.of_server = status not in {400, 422}
        self.of_size = status == 422  # the status for too many samples or series


class ServerError(QueryError):
    """The server responded with a 5xx status."""

    of_server = False
    of_size = True


class Throttled(QueryError):  # noqa: N818 (see Unreachable)
    """The server responded with 429. `retry_after_seconds` is set if it sent Retry-After."""

    def __init__(self, message: str, retry_after_seconds: float | None) -> None:
        super().__init__(message)
        self.retry_after_seconds = retry_after_seconds


class InvalidResponse(QueryError):  # noqa: N818 (see Unreachable)
    """The response is not a valid Prometheus API response."""

    of_server = False


class TooLarge(QueryError):  # noqa: N818 (see Unreachable)
    """The response exceeds the server's `max_response_bytes`."""

    of_server = False
    of_size = True


class TooManyQueries(QueryError):  # noqa: N818 (see Unreachable)
    """The query was not sent because the pass would exceed its query budget."""

    reason = Reason.TOO_MANY_QUERIES
    of_server = False


class InvalidOverride(QueryError):  # noqa: N818 (see Unreachable)
    """The query was not sent because an override is not a valid selector or has the wrong kind."""

    reason = Reason.QUERY_REFUSED
    of_server = False


class InvalidDemand(QueryError):  # noqa: N818 (see Unreachable)
    """The query was not sent because the demand template does not exist or the parameters do not match it."""

    reason = Reason.QUERY_REFUSED
    of_server = False


class UnknownServer(QueryError):  # noqa: N818 (see Unreachable)
    """The query was not sent because the object names a server that is not configured."""

    reason = Reason.UNKNOWN_PROMETHEUS


def is_rejected(result: object) -> bool:
    """Return whether a working server objected to this particular query."""
    return isinstance(result, Refused) and not result.of_server


def is_divisible(error: QueryError | None) -> bool:
    """Return whether the series or the parameters of a single owner can have caused a failure."""
    return error is not None and (error.of_size or is_rejected(error))
