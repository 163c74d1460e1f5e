"""Reports that a client has exceeded a limit of the gate: to the client, in the log, and in a metric.

`connection.py` detects such a *violation*, for example headers that are too large or an upload that has stopped.
"""

from __future__ import annotations

import logging
import math
import time
from enum import StrEnum
from http import HTTPStatus
from typing import Final

from aiohttp import web
from prometheus_client import CollectorRegistry, Counter

from agentscaler_gate.transport.http import error_body, head, refusal

_LOG_EVERY_SECONDS: Final = 60.0
"""The shortest time between two warnings about the same limit, so that a client cannot flood the log."""
_RETRY_AFTER_SECONDS: Final = 1
"""The `Retry-After` if memory is short. The other violations are the client's fault, and get none."""

log = logging.getLogger(__name__)


class Limit(StrEnum):
    """A limit that the gate enforces on clients. The values are metric labels."""

    HEADER_SIZE = "header_size"
    HEADER_TIMEOUT = "header_timeout"
    UPLOAD_TIMEOUT = "upload_timeout"
    READER_TIMEOUT = "reader_timeout"
    MEMORY = "memory"


_WARNINGS: Final = {
    Limit.HEADER_SIZE: "Rejected a request with status 431 because its headers are too large.",
    Limit.HEADER_TIMEOUT: "Closed a connection because its client did not finish sending the request headers.",
    Limit.UPLOAD_TIMEOUT: "Closed a connection because its client stopped sending the request body.",
    Limit.READER_TIMEOUT: "Closed a connection because its client stopped reading the response.",
    Limit.MEMORY: "The gate is low on memory, so it rejects requests and closes stalled connections. "
    "If the load is legitimate, raise the memory limit in spec.gate.resources.",
}
_ERRORS: Final = {
    Limit.HEADER_SIZE: (431, "The request headers are too large."),
    Limit.HEADER_TIMEOUT: (408, "The request headers did not arrive in time."),
    Limit.UPLOAD_TIMEOUT: (408, "The rest of the request body did not arrive in time."),
    Limit.MEMORY: (503, "The gate is low on memory. Retry later."),
}
"""The status and the message for the client. A client that has stopped reading cannot get any."""


class Violations:
    """Counts and logs the requests and connections that exceeded a limit."""

    def __init__(self, registry: CollectorRegistry) -> None:
        self._logged_at = dict.fromkeys(Limit, -math.inf)
        self._counter = Counter(
            "agent_gate_limited", "Requests and connections that exceeded a limit.", ["limit"], registry=registry
        )
        for limit in Limit:
            self._counter.labels(limit.value)  # exports the series with the value 0

    def record(self, limit: Limit) -> None:
        """Record one violation."""
        self._counter.labels(limit.value).inc()
        if (now := time.monotonic()) >= self._logged_at[limit] + _LOG_EVERY_SECONDS:
            self._logged_at[limit] = now
            log.warning("%s", _WARNINGS[limit])


def rejection(limit: Limit) -> web.Response:
    """Return the error response for a request handler to send. It closes the connection."""
    status, message = _ERRORS[limit]
    response = refusal(status, message, _RETRY_AFTER_SECONDS if status == 503 else None)
    response.force_close()
    return response


def serialized_rejection(limit: Limit) -> bytes:
    """Return the same error as bytes, for a connection on which no handler can send it."""
    status, message = _ERRORS[limit]
    body = error_body(message).encode()
    headers = {"Content-Type": "application/json", "Content-Length": str(len(body)), "Connection": "close"}
    if status == 503:
        headers["Retry-After"] = str(_RETRY_AFTER_SECONDS)
    return head(f"HTTP/1.1 {status} {HTTPStatus(status).phrase}", headers) + body
