"""Sessions of MCP's HTTP+SSE transport, in which a POST is answered with 202 and its result follows on a GET stream."""

from __future__ import annotations

import json
import re
from collections import deque
from contextlib import suppress
from typing import Final

from agentscaler_gate.protocols.events import Event
from agentscaler_runtime.json_rpc import Message, read_messages

_MAX_CALLS: Final = 1_000
_LAST_ID: Final = re.compile(rb'"id"\s*:\s*(\d+|"[^"\\]*")\s*\}\s*\Z')
"""The TypeScript SDK writes the ID after the result."""


def session_key(target: str) -> str:
    """Return the part of a message URL that identifies its session. A proxy may have changed the path prefix."""
    path, _, query = target.partition("?")
    return query or path.rstrip("/").rpartition("/")[2]


def response_in(event: Event) -> Message | None:
    """Return the JSON-RPC response that an event carries, if any."""
    messages = read_messages(event.data, mcp=True)
    if not messages or messages[0].method is not None:
        return None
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
        """Record a response. An unknown ID belongs to a request whose ID was beyond the examined prefix."""
        known = _bounded(identifier)
        with suppress(ValueError):
            self._ids.remove(known if known in self._ids else None)


def _expects_response(message: Message) -> bool:
    return message.method is not None and not message.method.startswith(("notifications/", "subscriptions/listen"))


def _bounded(identifier: str | int | None) -> object:
    return None if identifier is None else str(identifier)[:64]
