"""Tells a client that has given up on a hanging stream from one that has stopped an answer. No I/O.

Question: when the client left, had the stream been silent for longer than this agent's streams ordinarily are?

A *pause* is the time between two chunks of output. Heartbeats are no output. The longest pause in the latest
streams of a route is *ordinary*, so a user who stops a tool call of the usual length is no failure.

The rule has a price: after one slow answer, shorter hangs can go unnoticed for the next 100 streams of the route. It
also applies if the agent ends the stream of an MCP call without a result, or answers a canceled call with an error.

Example: the tools of an agent have taken up to 20 s. A client that leaves after 15 s of silence has stopped its run. A
client that leaves after 60 s has got no result.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Iterable
from typing import Final

from cachetools import LRUCache

from agentscaler_gate.protocols import message_types
from agentscaler_gate.protocols.events import Event, Events, is_heartbeat
from agentscaler_runtime.quick_lane import MAX_KINDS

_ALWAYS_ORDINARY_SECONDS: Final = 5.0
"""A model can take this long for its first token, so a shorter silence is ordinary even on a new pod."""
_RECENT_STREAMS: Final = 100
_LAST_BYTES: Final = 1_024
"""How much of the latest output is kept, to look for the end of the answer in it."""
_HEARTBEAT_GAP_SECONDS: Final = 0.5
"""A chunk that follows output sooner than this is not examined, so that a token costs almost nothing."""
_COMMENTS: Final = re.compile(rb"(?::[^\n]*\n\s*)+")
"""A chunk of an event stream that has only comments, which servers send as heartbeats."""


class OrdinaryPauses:
    """The longest pause in each of the latest streams of each route."""

    def __init__(self) -> None:
        self._seconds: LRUCache[str, deque[float]] = LRUCache(MAX_KINDS)

    def record(self, route: str, seconds: float) -> None:
        """Record the longest pause of a stream that has ended. Its last silence is no pause."""
        self._seconds.setdefault(route, deque(maxlen=_RECENT_STREAMS)).append(seconds)

    def longest_seconds(self, route: str) -> float:
        """Return the longest silence that is no sign of a hang."""
        recent: Iterable[float] = self._seconds.get(route, ())
        return max((_ALWAYS_ORDINARY_SECONDS, *recent))


class Silence:
    """Follows the pauses of one response, from the time at which its request reached the agent.

    Attributes:
        output_at: When the last output arrived.
        longest_pause_seconds: The longest pause before any output so far.
    """

    __slots__ = ("_clock", "_last_output", "longest_pause_seconds", "output_at")

    def __init__(self, clock: Callable[[], float], sent_at: float) -> None:
        self._clock = clock
        self.output_at = sent_at
        self.longest_pause_seconds = 0.0
        self._last_output = b""
        """The last bytes of the output."""

    def read(self, chunk: bytes) -> None:
        """Record a chunk of the body."""
        now = self._clock()
        pause_seconds = now - self.output_at
        if pause_seconds >= _HEARTBEAT_GAP_SECONDS:
            if is_heartbeat(chunk) or _COMMENTS.fullmatch(chunk):
                return
            self.longest_pause_seconds = max(self.longest_pause_seconds, pause_seconds)
        self.output_at = now
        self._last_output = (self._last_output + chunk)[-_LAST_BYTES:]

    def has_seen_end(self) -> bool:
        """Return whether the last event, or else the last line, can be the end of the response."""
        events = [Event(b"", self._last_output.rstrip().rpartition(b"\n")[2], b"")]
        Events(events.append).feed(self._last_output)
        return message_types.may_end_stream(events[-1].data, events[-1].name)
