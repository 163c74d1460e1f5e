"""Tracks the unanswered requests of a session of MCP's HTTP+SSE transport.

In this transport, the client keeps a GET stream open, and POSTs each request to a *message URL* that names the session.
The agent answers the POST with 202 at once, and sends the result on the stream later. The gate matches requests and
results by their JSON-RPC IDs, so that a terminating pod waits for the outstanding results.

Example: a client POSTs `tools/call` with the ID 7, so `unanswered` is 1. It stays 1 after the 202, and becomes 0 when
the stream carries the response with the ID 7.
"""

from __future__ import annotations

import json
import re
from collections import deque
from contextlib import suppress
from typing import Final

from agentscaler_gate.protocols.events import Event
from agentscaler_runtime.json_rpc import Message, read_messages

_MAX_CALLS: Final = 1_000
"""The most unanswered requests that are tracked in one session, which bounds the memory."""
_MAX_ID_LENGTH: Final = 64
"""The most characters of a request's ID that are kept, because a client chooses it."""
_LAST_ID: Final = re.compile(rb'"id"\s*:\s*(\d+|"[^"\\]*")\s*\}\s*\Z')
"""An ID at the end of a response. The TypeScript SDK writes it after the result, which can be very long."""


def session_key(target: str) -> str:
    """Return the part of a message URL that identifies its session. A proxy may have changed the path prefix."""
    path, _, query = target.partition("?")
    return query or path.rstrip("/").rpartition("/")[2]


def response_in(event: Event) -> Message | None:
    """Return the JSON-RPC response that an event carries, if any."""
    messages = read_messages(event.data, mcp=True)
    if not messages or messages[0].method is not None:  # only requests and notifications have a method
        return None
    # The gate has read only the beginning of the event. If the ID was not there, it may be at the end.
    if messages[0].id is None and (last := _LAST_ID.search(event.tail)):
        with suppress(ValueError):
            return Message(None, json.loads(last[1]))
    return messages[0]


class SseSession:
    """The requests of one session that have no response yet."""

    def __init__(self) -> None:
        self._ids: deque[object] = deque(maxlen=_MAX_CALLS)

    @property
    def unanswered(self) -> int:
        """The number of requests without a response."""
        return len(self._ids)

    def sent(self, message: Message) -> None:
        """Record a message of the client. Call this before it is forwarded, because the result can precede the 202."""
        if message.method == "notifications/cancelled":  # a canceled request gets no response
            identifier = message.params.get("requestId") if isinstance(message.params, dict) else None
            if isinstance(identifier, str | int):
                self.answered(identifier)
        elif _expects_response(message):
            self._ids.append(_bounded(message.id))

    def refused(self, message: Message) -> None:
        """Record that the agent did not accept a message."""
        if _expects_response(message):
            self.answered(message.id)

    def answered(self, identifier: str | int | None) -> None:
        """Record a response.

        The gate reads only the beginning of a request, so it may have missed the ID, and recorded None. A response with
        an unknown ID is taken to answer such a request.
        """
        known = _bounded(identifier)
        with suppress(ValueError):
            self._ids.remove(known if known in self._ids else None)


def _expects_response(message: Message) -> bool:
    return message.method is not None and not message.method.startswith(("notifications/", "subscriptions/listen"))


def _bounded(identifier: str | int | None) -> object:
    return None if identifier is None else str(identifier)[:_MAX_ID_LENGTH]
