"""The responses in progress on a WebSocket of OpenAI's Responses API. The socket stays open between them."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack
from typing import Final

# If generated text mentions an event, its quotes are escaped, so it does not match.
_EVENT: Final = re.compile(rb'"type"\s*:\s*"(?:response\.(?:(created)|completed|failed|incomplete|error)|error)"')
_MAX_MATCH_BYTES: Final = 64


class SocketResponses:
    """Follows the provider's uncompressed frames, and keeps one context of each tracker open for each response."""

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
            if found[1]:
                self._open.append(response := ExitStack())
                for track in self._trackers:
                    response.enter_context(track())
            elif self._open:
                self._open.popleft().close()
        self._rest = data[max(end, len(data) - _MAX_MATCH_BYTES) :]

    def close(self) -> None:
        """End all responses, because the socket has closed."""
        while self._open:
            self._open.popleft().close()
