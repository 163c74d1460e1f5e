"""Tracks the responses in progress on a WebSocket of OpenAI's Responses API, for the gate's egress proxy.

The socket stays open between responses, so an open socket does not mean that the model is working. Each response counts
as one provider call instead: from the event `response.created` to the event that completes it or reports its failure.
During that time, it counts toward the limit on concurrent calls, and as work that a drain waits for.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from typing import Final

# If generated text mentions an event, its quotes are escaped, so it does not match.
_EVENT: Final = re.compile(rb'"type"\s*:\s*"(?:response\.(?:(created)|completed|failed|incomplete|error)|error)"')
"""An event that begins a response, in which case group 1 matches, or one that ends a response."""
_MAX_MATCH_BYTES: Final = 64
"""The bytes that are kept between two chunks, so that an event type that is split between them is still found."""


class SocketResponses:
    """Reads the provider's uncompressed frames, and finds where each response begins and ends.

    Args:
        *trackers: Each returns a context manager, which is entered when a response begins, and left when it ends.
    """

    def __init__(self, *trackers: Callable[[], AbstractContextManager[None]]) -> None:
        self._trackers = trackers
        self._open: deque[ExitStack] = deque()
        self._rest = b""

    def read(self, piece: bytes) -> None:
        """Process the next bytes from the provider."""
        data = self._rest + piece
        end = 0
        for found in _EVENT.finditer(data):
            end = found.end()
            begins_response = bool(found[1])
            if begins_response:
                response = ExitStack()
                self._open.append(response)
                for track in self._trackers:
                    response.enter_context(track())
            elif self._open:  # only the number of open responses matters, so any end closes the oldest
                self._open.popleft().close()
        # Keep the last bytes for a split event, but none that have matched, because they would match again.
        self._rest = data[max(end, len(data) - _MAX_MATCH_BYTES) :]

    def close(self) -> None:
        """End all responses, because the socket has closed."""
        while self._open:
            self._open.popleft().close()
