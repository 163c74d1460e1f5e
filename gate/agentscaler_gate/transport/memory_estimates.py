"""Estimates how much of the gate's memory the parts of a client's connection use.

`connection.py` adds up these estimates, and the gate rejects requests before their sum exceeds its memory limit. The
constants were measured with CPython 3.11. The *head* of a request is its request line and its headers.

Example: a head of 500 bytes with 10 headers uses 3 * 500 + 640 * 10 = 7,900 bytes once it is parsed.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from aiohttp import web

CONNECTION_BYTES: Final = 10_240
"""An open connection without a request."""
BLOCKED_UPLOAD_BYTES: Final = 196_608
"""The full buffers of a request body whose receiver has stopped accepting data, including the kernel's."""
BLOCKED_DOWNLOAD_BYTES: Final = 262_144
"""The full buffers of a response whose client has stopped reading, including the kernel's."""
_BYTES_PER_HEAD_BYTE: Final = 3
"""The memory for each byte of a parsed head."""
_BYTES_PER_HEADER: Final = 640
"""The additional memory for each header, however short it is."""


def head_length(target: str, headers: Iterable[tuple[bytes, bytes]]) -> int:
    """Return about how many bytes a head had on the network. The separator and line end add 4 bytes to each header."""
    return len(target) + sum([len(name) + len(value) + 4 for name, value in headers])


def head_memory_bytes(length: int, lines: int) -> int:
    """Return the memory of a parsed head that had this length and this number of lines."""
    return _BYTES_PER_HEAD_BYTE * length + _BYTES_PER_HEADER * lines


def upload_memory_bytes(request: web.BaseRequest) -> int:
    """Return the memory to reserve for a body until the gate has read all of it.

    The gate streams a body, so even a large one can only fill the buffers. A body of unknown length counts as large.
    """
    if request.content.at_eof():
        return 0
    return min(request.content_length or BLOCKED_UPLOAD_BYTES, BLOCKED_UPLOAD_BYTES)
