"""Observes the server-sent events that an agent streams through the gate, with bounded memory.

The gate reads a stream to learn whether the agent is still working, or only sends *heartbeats*, which are events that
keep the connection open. An event can be very large, so only its beginning and its end are kept.

Example: the lines `event: ping` and `data: {}`, followed by a blank line, are one event, which is a heartbeat. It is
reported when the blank line arrives, however the bytes are split into chunks.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

_HEAD_BYTES: Final = 2_048
"""The kept beginning of an event, in which its name and its first data line are searched."""
_TAIL_BYTES: Final = 256
"""The kept end of an event. Some servers write the ID of a JSON-RPC response there."""
_END: Final = re.compile(rb"\r?\n\r?\n")
"""The blank line that ends an event."""
_NAME: Final = re.compile(rb"^event: ?([^\r\n]*)", re.MULTILINE)
_DATA: Final = re.compile(rb"^data: ?([^\r\n]*)", re.MULTILINE)
_HEARTBEAT: Final = re.compile(rb"\b(ping|heartbeat|keep_?alive|alive)\b", re.IGNORECASE)
_HEARTBEAT_BYTES: Final = 128
"""The longest heartbeat. A longer text that has a word such as "ping" is content."""


@dataclass(frozen=True, slots=True)
class Event:
    """The beginning and the end of an event that has data."""

    name: bytes
    """The value of its `event:` line, or empty if it has none."""
    data: bytes
    """The first data line, which is truncated if the event is large."""
    tail: bytes
    """Its last `_TAIL_BYTES`."""

    @property
    def is_heartbeat(self) -> bool:
        """Whether the event only keeps the connection open."""
        return is_heartbeat(self.name + b" " + self.data) or not self.data.strip()


def is_heartbeat(data: bytes) -> bool:
    """Return whether a piece of a stream is blank, or is short and names a heartbeat."""
    return not data.strip() or (len(data) <= _HEARTBEAT_BYTES and _HEARTBEAT.search(data) is not None)


class Events:
    """Splits a `text/event-stream` body into events. Comments are skipped."""

    def __init__(self, on_event: Callable[[Event], None]) -> None:
        self._on_event = on_event
        self._unfinished = b""

    def feed(self, chunk: bytes) -> None:
        """Process the next bytes of the body."""
        *finished, rest = _END.split(self._unfinished + chunk)
        # Drop the middle of a large event that has not ended yet, so that the memory stays bounded.
        if len(rest) > _HEAD_BYTES + _TAIL_BYTES:
            rest = rest[:_HEAD_BYTES] + rest[-_TAIL_BYTES:]
        self._unfinished = rest
        for event_bytes in finished:
            head = event_bytes[:_HEAD_BYTES]
            if data := _DATA.search(head):
                name = _NAME.search(head)
                self._on_event(Event(name[1] if name else b"", data[1], event_bytes[-_TAIL_BYTES:]))
