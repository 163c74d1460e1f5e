"""Finds the errors of a model provider that the status code of its response does not show.

A provider can begin a stream with status 200, and then report an overload or a rate limit in the first event. The
gate's egress proxy reads the beginning of a response before it passes anything to the agent, so that it can still retry
the call. This module translates that beginning into the status that it amounts to.

Example: a stream with status 200 begins with an event `error` of the type `overloaded_error`. That amounts to 529, the
status for an overloaded model. If the first event has content, the status stays 200.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Mapping
from typing import Any, Final

from agentscaler_runtime.upstream import retry_after_seconds

_MAX_BYTES: Final = 32_768
"""The most bytes that are read in search of an error. After that, the status stands."""
EVENT_END: Final = re.compile(rb"\r?\n\r?\n")
"""The blank line that ends a server-sent event."""
_STATUS_OF_ERROR: Final = (
    (re.compile(r"overloaded"), 529),
    (re.compile(r"unavailable"), 503),
    (re.compile(r"rate_limit|too_many_requests|quota|resource_exhausted"), 429),
    (re.compile(r"invalid|authentication|permission|not_found|billing|too_large|context_length|content_"), 400),
)
"""Patterns for the `type`, `code` and `status` fields of OpenAI's, Anthropic's and Google's errors."""
_NOT_SENT_BY_LINKERD: Final = ("service in fail-fast", "client error (Connect)")
"""Endings of the header `l5d-proxy-error`, with which the pod's Linkerd proxy reports that it reached no server."""
_PREAMBLE: Final = ("response.created", "response.queued", "response.in_progress")
"""The *preamble*: events that only announce a response. OpenAI's Responses API sends them before it checks limits."""
_RETRY_DELAY: Final = re.compile(rb'"retryDelay"\s*:\s*"([0-9]{1,9}(?:\.[0-9]{1,9})?)s"')
"""The member in which Google's errors state the delay before a retry, such as `"retryDelay": "37s"`."""


class ResponseStart:
    """The beginning of a response: the first event of a 200 stream, or the body of a 429 or 503.

    Attributes:
        data: The bytes that have been read.
        complete: Whether more bytes cannot change the result.
        status: The status that the response amounts to. It is 529 for any response that reports an overloaded model.
        is_unsent: Whether the service mesh could not connect to the provider. The status is then 503.
    """

    def __init__(self, status: int, headers: Mapping[str, str]) -> None:
        self._is_stream = status == 200 and headers.get("Content-Type", "").lower().startswith("text/event-stream")
        self._headers = headers
        self._scanned_events = 0
        self.data = b""
        # Outside of a stream, only two bodies matter: a 429 can report an exhausted quota, and a 503 an overload.
        self.complete = not self._is_stream and status not in (429, 503)
        self.is_unsent = status in (502, 504) and headers.get("l5d-proxy-error", "").endswith(_NOT_SENT_BY_LINKERD)
        self.status = 503 if self.is_unsent else status

    @property
    def has_preamble(self) -> bool:
        """Whether the stream has begun with a preamble. The SDK may be waiting for it, so it must be passed on soon."""
        return any(name.encode() in self.data for name in _PREAMBLE)

    @property
    def delay_seconds(self) -> float:
        """The delay that the provider asks for, or infinity if it forbids a retry. Google states it in the body."""
        if self._headers.get("x-should-retry") == "false":
            return math.inf
        found = _RETRY_DELAY.search(self.data)
        return retry_after_seconds(self._headers) or (float(found[1]) if found else 0.0)

    def read(self, piece: bytes) -> None:
        """Process the next chunk. An empty chunk marks the end of the response."""
        if self.complete:
            return
        self.data += piece
        self.complete = not piece or len(self.data) >= _MAX_BYTES
        if self._is_stream:
            self._scan_new_events(has_ended=not piece)
        elif self.status == 503 and b"overloaded" in self.data.lower():
            self.status = 529

    def _scan_new_events(self, *, has_ended: bool) -> None:
        """Take the status from the first event that shows one."""
        events = EVENT_END.split(self.data)
        if not has_ended:
            events.pop()  # the bytes after the last blank line are an incomplete event
        for event in events[self._scanned_events :]:
            self._scanned_events += 1
            if (status := status_of_event(event)) is not None:
                self.status = status
                self.complete = True
                return


def status_of_event(event: bytes) -> int | None:
    """Return the status that a server-sent event amounts to, or None for a comment, a ping or a preamble."""
    fields = [line.partition(b":") for line in event.splitlines()]
    name = next((value.strip() for key, _, value in fields if key == b"event"), b"")
    data = [value for key, _, value in fields if key == b"data"]
    if not data or name == b"ping":
        return None
    try:
        document = json.loads(b"\n".join(data))
    except (ValueError, RecursionError):
        document = None
    if not isinstance(document, dict):  # the event's name can still report an error
        document = {}
    if document.get("type") in _PREAMBLE:
        return None
    error = _error_in(document, named_error=name == b"error")
    return 200 if error is None else _status_of_error(error)


def _error_in(document: dict[str, Any], *, named_error: bool) -> dict[str, Any] | None:
    """Return the error object of an event's data, or None. `named_error` says that the event's name is `error`."""
    # OpenAI's Responses API puts the error into the failed response that the event contains.
    if document.get("type") == "response.failed" and isinstance(document.get("response"), dict):
        document = document["response"]
        named_error = True
    if error := document.get("error"):
        return error if isinstance(error, dict) else {}  # a mere text is an error without known fields
    is_error_itself = named_error or document.get("type") == "error"
    return document if is_error_itself else None


def _status_of_error(error: dict[str, Any]) -> int:
    """Return the status that an error's names suggest, or else its numeric code, or else 500."""
    names = " ".join(str(error.get(key, "")) for key in ("type", "code", "status")).lower()
    code = str(error.get("code"))
    default = int(code) if re.fullmatch(r"[45][0-9][0-9]", code) else 500
    return next((status for pattern, status in _STATUS_OF_ERROR if pattern.search(names)), default)
