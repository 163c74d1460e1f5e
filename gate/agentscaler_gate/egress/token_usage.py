"""Extraction of the token counts from a provider's response."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from cachetools import FIFOCache

_HEAD_BYTES: Final = 4_096
"""Anthropic's streams report the input tokens at their beginning."""
_TAIL_BYTES: Final = 8_192
_MAX_PENDING: Final = 4_096

_IN: Final = (
    (b"prompt_tokens",),
    (b"promptTokenCount", b"toolUsePromptTokenCount"),
    (b"total_input_tokens", b"total_tool_use_tokens"),
    (b"input_tokens", b"cache_creation_input_tokens", b"cache_read_input_tokens"),
    (b"inputTokens", b"cacheWriteInputTokens", b"cacheReadInputTokens"),
)
"""The fields that add up to the input, by API. Only Anthropic's and Bedrock's input counts exclude cached tokens."""
_OUT: Final = (
    (b"completion_tokens",),
    (b"candidatesTokenCount", b"thoughtsTokenCount"),
    (b"total_output_tokens", b"total_thought_tokens"),
    (b"output_tokens",),
    (b"outputTokens",),
)
# If generated text mentions these fields, its quotes are escaped, so it does not match.
_COUNT: Final = re.compile(rb'"(' + b"|".join(name for api in (*_IN, *_OUT) for name in api) + rb')"\s*:\s*(\d{1,15})')
_ITERATIONS: Final = re.compile(rb'"iterations"\s*:\s*\[([^\]]*)\]')
"""The steps of one of Anthropic's responses. Its totals leave some of them out, such as a compaction."""
_RESPONSE_ID: Final = re.compile(rb'"id"\s*:\s*"((?:resp|v1)_[^"]{1,256})"')
_MAX_USAGE_BYTES: Final = 1_024
_REALTIME_USAGE: Final = re.compile(rb'"usage"\s*:\s*\{.{0,900}?"output_tokens"\s*:\s*\d+\D', re.DOTALL)
_ESTIMATE: Final = re.compile(r"(/count[_-]tokens|/input_tokens|:countTokens)/?$")


class TokenUsage:
    """Scans the first and last bytes of a response, streamed or not, and ignores the rest."""

    def __init__(self) -> None:
        self._head = self._tail = b""

    @property
    def response_id(self) -> bytes | None:
        """The ID of an object of OpenAI's Responses or Google's Interactions, which the client can fetch again."""
        found = _RESPONSE_ID.search(self._head)
        return found[1] if found else None

    def read(self, piece: bytes) -> None:
        """Process the next chunk."""
        if len(self._head) < _HEAD_BYTES:
            self._head += piece[:_HEAD_BYTES]
        self._tail = (self._tail + piece)[-_TAIL_BYTES:]

    def counted(self) -> dict[str, int]:
        """Return the token counts by direction, `in` and `out`."""
        # Streams report cumulative counts repeatedly.
        largest: dict[bytes, int] = {}
        for name, number in _COUNT.findall(self._head) + _COUNT.findall(self._tail):
            largest[name] = max(largest.get(name, 0), int(number))
        steps = _COUNT.findall(b"".join(_ITERATIONS.findall(self._tail)[-1:]))
        for name in dict(steps):
            largest[name] = max(largest[name], sum(int(number) for each, number in steps if each == name))
        # Gateways such as LiteLLM report the same tokens in the fields of several APIs.
        return {
            direction: max(sum(largest.get(name, 0) for name in api) for api in apis)
            for direction, apis in (("in", _IN), ("out", _OUT))
        }


class RealtimeUsage:
    """Finds the token counts in the uncompressed frames of OpenAI's Realtime API, and passes them to `count`."""

    def __init__(self, count: Callable[[TokenUsage], None]) -> None:
        self._count = count
        self._rest = b""

    def read(self, piece: bytes) -> None:
        """Process the next bytes from the provider."""
        data, end = self._rest + piece, 0
        for found in _REALTIME_USAGE.finditer(data):
            usage, end = TokenUsage(), found.end()
            usage.read(found[0])
            self._count(usage)
        self._rest = data[max(end, len(data) - _MAX_USAGE_BYTES) :]


class TokenLedger:
    """Decides which responses report new tokens, so that no token counts twice."""

    def __init__(self) -> None:
        self._pending: FIFOCache[int, None] = FIFOCache(_MAX_PENDING)  # hashed IDs of responses without a count yet

    def new_tokens(self, method: str, path: str, usage: TokenUsage) -> dict[str, int]:
        """Return the tokens to count for a response, by direction.

        A background response reports its tokens only when it is fetched, and then on every fetch.
        """
        if _ESTIMATE.search(path):
            return {}
        counts, response_id = usage.counted(), usage.response_id
        creates = method == "POST" and not path.endswith("/cancel")
        if not any(counts.values()):
            if creates and response_id is not None:
                self._pending[hash(response_id)] = None
            return {}
        if response_id is not None and hash(response_id) in self._pending:
            del self._pending[hash(response_id)]
            return counts
        return counts if creates else {}
