"""Finds the members of a JSON object without parsing it, for the checks of the gate's response cache.

Parsing a large request or response would take several times its size in the sidecar's memory.

Example: for `{"a": 1, "b": {"c": 2}}`, `members` returns the offsets `{b"a": 6, b"b": 14}` and the end 23.
"""

from __future__ import annotations

import re
from typing import Final

_OPENING: Final = re.compile(rb"\s*\{")
_TOKEN: Final = re.compile(rb'"(?:[^"\\]++|\\.)*+"?|[][{}]', re.DOTALL)
"""A whole string, or one bracket. Matching strings as a whole skips the brackets inside them."""
_COLON: Final = re.compile(rb"\s*:\s*")
_MAX_NAME_BYTES: Final = 64
"""Longer names are cut off, which bounds the memory. The names that the cache knows are all shorter."""
_MAX_MEMBERS: Final = 256
"""The most members of one object, which bounds the memory too."""


def members(document: bytes | bytearray, start: int = 0) -> tuple[dict[bytes, int], int] | None:
    """Find the members of the object that begins at `start`, ignoring those of nested objects.

    Returns:
        The offset of each member's value and the offset after the object. The result is None if there is no complete
        object, if it has too many members, or if a name is repeated or has an escape sequence, which could hide it.
    """
    if not _OPENING.match(document, start):
        return None
    found: dict[bytes, int] = {}
    depth = 0
    for token in _TOKEN.finditer(document, start):
        character = document[token.start()]
        depth += (character in b"[{") - (character in b"]}")
        if depth == 0:
            return found, token.end()
        # A string that is directly in the object and is followed by a colon is a member's name.
        if depth == 1 and character == ord('"') and (colon := _COLON.match(document, token.end())):
            name = bytes(document[token.start() + 1 : min(token.end() - 1, token.start() + _MAX_NAME_BYTES)])
            if b"\\" in name or name in found or len(found) >= _MAX_MEMBERS:
                return None
            found[name] = colon.end()
    return None
