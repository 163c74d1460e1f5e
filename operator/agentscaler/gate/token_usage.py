"""Extraction of the token counts from a provider's response."""

from __future__ import annotations

import re
from typing import Final

_HEAD_BYTES: Final = 4_096
"""Anthropic's streams report the input tokens at their beginning."""
_TAIL_BYTES: Final = 8_192

_IN: Final = (b"prompt_tokens", b"input_tokens", b"promptTokenCount")
_OUT: Final = (b"completion_tokens", b"output_tokens", b"candidatesTokenCount", b"thoughtsTokenCount")
# If generated text mentions these fields, its quotes are escaped, so it does not match.
_TOLD: Final = re.compile(rb'"(' + b"|".join((*_IN, *_OUT)) + rb')"\s*:\s*(\d+)')


class TokenUsage:
    """Scans the first and last bytes of a response, streamed or not, and ignores the rest."""

    def __init__(self) -> None:
        self._head = self._tail = b""

    def read(self, piece: bytes) -> None:
        """Process the next chunk."""
        if len(self._head) < _HEAD_BYTES:
            self._head += piece[:_HEAD_BYTES]
        self._tail = (self._tail + piece)[-_TAIL_BYTES:]

    def counted(self) -> dict[str, int]:
        """Return the token counts by direction, `in` and `out`."""
        # Streams report cumulative counts repeatedly.
        largest: dict[bytes, int] = {}
        for name, number in _TOLD.findall(self._head) + _TOLD.findall(self._tail):
            largest[name] = max(largest.get(name, 0), int(number))
        return {"in": sum(largest.get(name, 0) for name in _IN), "out": sum(largest.get(name, 0) for name in _OUT)}
