"""Decides whether the body of a 200 response is a complete, successful result."""

from __future__ import annotations

import re
from typing import Final

from agentscaler.gate.egress.cache.json_members import members
from agentscaler.gate.egress.provider_error import EVENT_END, status_of_event

# If generated text mentions these fields, its quotes are escaped, so it does not match.
_LAST_EVENT: Final = re.compile(
    rb'^data: ?\[DONE\]|"type"\s*:\s*"(message_stop|response\.completed)"',
    re.MULTILINE,
)
_FINISHED: Final = re.compile(rb'"(finishReason|finish_reason)"\s*:\s*"\w')
"""Google's streams, and those of some OpenAI-compatible servers, have no last event. They end after a finish reason."""
_UNFINISHED: Final = re.compile(rb'"finish_reason"\s*:\s*"(error|abort)"|"type"\s*:\s*"response\.incomplete"')
_EXPECTED: Final = {b"error": b"null", b"status": b'"completed"'}
"""The values that these top-level members must have if they are present."""


def is_complete(content_type: str, body: bytes | bytearray, *, ended: bool) -> bool:
    """Return whether a response is worth replaying.

    Args:
        content_type: The response's `Content-Type`.
        body: The bytes that have arrived.
        ended: Whether the provider has ended the response. SDKs disconnect after a stream's last event, before that.
    """
    if _UNFINISHED.search(body):
        return False
    if content_type.lower().startswith("text/event-stream"):
        return _stream_is_complete(body, ended=ended)
    if not ended:  # the first line of a stream of JSON lines looks like a whole object
        return False
    document = members(body, _EXPECTED)
    if document is None or body[document[1] :].strip():
        return False
    return all(body.startswith(_EXPECTED[name], at) for name, at in document[0].items())


def _stream_is_complete(body: bytes | bytearray, *, ended: bool) -> bool:
    *events, rest = EVENT_END.split(bytes(body))
    if not events or rest.strip():
        return False
    suspects = (each for each in events if b"error" in each or b"failed" in each)
    if any(status_of_event(each) not in (200, None) for each in suspects):
        return False
    return bool(_LAST_EVENT.search(events[-1]) or (ended and _FINISHED.search(body)))
