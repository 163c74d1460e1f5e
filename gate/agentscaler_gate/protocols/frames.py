"""Observation of WebSocket frames (RFC 6455, section 5.2). Only frame headers are read."""

from __future__ import annotations

from collections.abc import Callable


class Frames:
    """Follows one direction of a WebSocket connection.

    Args:
        on_data: Called with the payload size of each data frame, when its header arrives and again whenever more of a
            split payload arrives. The second argument tells whether the frame is new.
    """

    def __init__(self, on_data: Callable[[int, bool], None]) -> None:
        self._on_data = on_data
        self._header = b""
        self._size = self._remaining = 0
        self._is_data = False

    @property
    def between_frames(self) -> bool:
        """Whether the last frame is complete."""
        return not self._header and not self._remaining

    def feed(self, data: bytes) -> None:
        """Process the next bytes of the connection."""
        at = 0
        if self._remaining and self._is_data:
            self._on_data(self._size, False)
        while at < len(data):
            if self._remaining:
                skipped = min(self._remaining, len(data) - at)
                self._remaining -= skipped
                at += skipped
                continue
            missing = _header_bytes(self._header) - len(self._header)
            self._header += data[at : at + missing]
            at += missing
            if len(self._header) == _header_bytes(self._header):
                self._begin()

    def _begin(self) -> None:
        header, self._header = self._header, b""
        length = header[1] & 0x7F
        self._size = self._remaining = (
            length if length < 126 else int.from_bytes(header[2 : 4 if length == 126 else 10])
        )
        self._is_data = not header[0] & 0x08  # close, ping and pong have this bit
        if self._is_data:
            self._on_data(self._size, True)


def _header_bytes(header: bytes) -> int:
    if len(header) < 2:
        return 2
    return 2 + {126: 2, 127: 8}.get(header[1] & 0x7F, 0) + (4 if header[1] & 0x80 else 0)
