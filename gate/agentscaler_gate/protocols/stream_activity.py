"""Tells whether the events of one stream are output of the agent, or only keep the stream open. No I/O.

A WebSocket has the client's message as a sign that work has begun. An event stream has only the agent's events, and an
idle one has some too: a greeting, a snapshot, heartbeats in any format, and an occasional notification. One event
therefore proves nothing. This module looks for two patterns that those events do not form:

- A *flow* is a series of events without a pause of `IDLE_SECONDS` that goes on for more than a second.
- A *result* is an event that took the agent at least a second, and with which the stream ends.

Some streams are misjudged. A live feed that changes at least every 2 s is an endless flow. So is a compressed stream
with more than one heartbeat a second, because the gate sees only the sizes and times of its chunks. A farewell event on
an idle stream passes for a result. Output that only repeats one event at intervals of 2 s or more passes for
heartbeats.

Example: a stream has `connected` at 0 s, and `{"time": 5}` and `{"time": 10}` at 5 and 10 s. Tokens follow every 0.1 s
from 12 s on. At 13.1 s they are a flow. If the agent ends the stream after the last token, that token is a result.
"""

from __future__ import annotations

import math
from typing import Final

from agentscaler_gate.protocols.events import Event
from agentscaler_gate.protocols.message_types import has_final_word
from agentscaler_runtime.kinds import QUICK_SECONDS
from agentscaler_runtime.socket_activity import HEARTBEAT_BYTES, IDLE_SECONDS

_BURST_EVENTS: Final = 3
"""Fewer events in a row can be a heartbeat, as on a WebSocket."""
_FLOW_EVENTS: Final = 2
"""How many events a flow needs after its first second. One could be the first heartbeat after a greeting."""
_HEARTBEAT_INTERVAL_SECONDS: Final = 0.75
"""An event that repeats the last one after this time or later is a heartbeat. It allows for jitter at one a second."""
_CLOSE_SECONDS: Final = 0.5
"""A client that closes a stream because of a final event does so within this time."""
_DIGITS: Final = b"0123456789"
_DATA_BYTES: Final = 256
"""How much of the last event's data is kept."""


def shape_of(data: bytes) -> int:
    """Return a hash of a message without the digits of its counters and timestamps."""
    return hash(data.translate(None, _DIGITS))


class StreamActivity:
    """Follows the events of one stream. The caller supplies the time.

    Attributes:
        opened_at: When the client's request went to the agent.
        flow_began_at: When the first event of the latest flow arrived.
        flowed_at: When the last event of the latest flow arrived, or minus infinity.
        output_at: When the last event arrived that was no heartbeat, or minus infinity.
    """

    __slots__ = (
        "_burst_events",
        "_content_at",
        "_event_at",
        "_last",
        "_last_shape",
        "_series_began_at",
        "_series_events",
        "flow_began_at",
        "flowed_at",
        "opened_at",
        "output_at",
    )

    def __init__(self, opened_at: float) -> None:
        self.opened_at = opened_at
        self.flow_began_at = opened_at
        self.flowed_at = -math.inf
        self.output_at = -math.inf
        self._last = (b"", b"")
        """The beginnings of the last event's name and data."""
        self._last_shape = 0
        """A hash of the last event, without the digits of its counters and timestamps."""
        self._event_at = -math.inf
        self._content_at = -math.inf
        """When the last event arrived that can be a result."""
        self._burst_events = 0
        """The events since the last pause."""
        self._series_events = 0
        """The events of the current series after its first second."""
        self._series_began_at = opened_at
        """When the current series began, which is at the last pause or repeated heartbeat. It can become a flow."""

    def event(self, event: Event, now: float) -> None:
        """Record an event."""
        # A final event often has a name and no data, like a heartbeat.
        if not event.is_heartbeat or has_final_word(b"", event.name):
            shape = hash((event.name, shape_of(event.data)))
            self._record(now, is_repetition=shape == self._last_shape)
            self._last_shape = shape
            self._last = (event.name[:_DATA_BYTES], event.data[:_DATA_BYTES])

    def compressed_chunk(self, size: int, now: float) -> None:
        """Record a chunk whose events the gate cannot read. A small one counts as a repeated event."""
        self._record(now, is_repetition=size <= HEARTBEAT_BYTES)

    def _record(self, now: float, *, is_repetition: bool) -> None:
        gap_seconds = now - self._event_at
        follows_pause = gap_seconds >= IDLE_SECONDS
        self._event_at = now
        self._burst_events = 1 if follows_pause else self._burst_events + 1
        if not is_repetition or self._burst_events >= _BURST_EVENTS:
            self._content_at = now
        is_heartbeat = is_repetition and gap_seconds >= _HEARTBEAT_INTERVAL_SECONDS
        if not is_heartbeat:
            self.output_at = now
        if follows_pause or is_heartbeat:
            self._series_began_at = now
            self._series_events = 0
        self._series_events += now - self._series_began_at >= QUICK_SECONDS
        if self._series_events >= _FLOW_EVENTS:
            self.flow_began_at = self._series_began_at
            self.flowed_at = now

    def has_result(self, now: float, *, ended_by_agent: bool) -> bool:
        """Return whether a stream that ends now has delivered a result.

        A browser's `EventSource` reconnects when the agent ends a stream, so its page closes the stream first, at an
        event such as `done`. A client that leaves after any other event shows nothing about the stream.
        """
        if self._content_at - self.opened_at < QUICK_SECONDS:
            return False
        if ended_by_agent:
            return now - self._content_at < IDLE_SECONDS
        name, data = self._last
        return has_final_word(data, name) and now - self._content_at < _CLOSE_SECONDS
