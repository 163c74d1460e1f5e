"""Finds the token counts in a model provider's response, without parsing it. The egress proxy exports their sums.

Question: how many input and output tokens has this call used? Each API has its own field names, and reports the counts
at the beginning or the end of a response. The gate searches only those two parts.

Invariant: a count that a stream repeats, or that a gateway reports under the names of several APIs, counts once.

Example: a stream of Anthropic reports 10 `input_tokens` and 90 `cache_read_input_tokens`, and then `output_tokens` of 1
and later 25. The result is 100 tokens in and 25 out.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from cachetools import FIFOCache

_HEAD_BYTES: Final = 4_096
"""The searched part at the beginning of a response. Anthropic's streams report the input tokens there."""
_TAIL_BYTES: Final = 8_192
"""The searched part at the end, where the totals are. It is copied for each chunk, so it is small."""
_MAX_PENDING: Final = 4_096
"""The most background responses whose tokens are still expected. It bounds the memory."""

_INPUT_FIELDS: Final = (
    (b"prompt_tokens",),
    (b"promptTokenCount", b"toolUsePromptTokenCount"),
    (b"total_input_tokens", b"total_tool_use_tokens"),
    (b"input_tokens", b"cache_creation_input_tokens", b"cache_read_input_tokens"),
    (b"inputTokens", b"cacheWriteInputTokens", b"cacheReadInputTokens"),
)
"""The fields that add up to the input, by API. Only Anthropic's and Bedrock's input counts exclude cached tokens."""
_OUTPUT_FIELDS: Final = (
    (b"completion_tokens",),
    (b"candidatesTokenCount", b"thoughtsTokenCount"),
    (b"total_output_tokens", b"total_thought_tokens"),
    (b"output_tokens",),
    (b"outputTokens",),
)
"""The fields that add up to the output, by API."""
_COUNT: Final = re.compile(
    rb'"(' + b"|".join(name for api in (*_INPUT_FIELDS, *_OUTPUT_FIELDS) for name in api) + rb')"\s*:\s*(\d{1,15})'
)
"""One of those fields with its number. If generated text mentions a field, its quotes are escaped and do not match."""
_ITERATIONS: Final = re.compile(rb'"iterations"\s*:\s*\[([^\]]*)\]')
"""The steps of one of Anthropic's responses. Its totals leave some of them out, such as a compaction."""
_RESPONSE_ID: Final = re.compile(rb'"id"\s*:\s*"((?:resp|v1)_[^"]{1,256})"')
"""The ID of a response that the provider stores."""
_MAX_USAGE_BYTES: Final = 1_024
"""The bytes that are kept between two chunks of a WebSocket, so that a split usage object is still found."""
_REALTIME_USAGE: Final = re.compile(rb'"usage"\s*:\s*\{.{0,900}?"output_tokens"\s*:\s*\d+\D', re.DOTALL)
"""A usage object of the Realtime API, up to the end of its output count."""
_ESTIMATE_PATH: Final = re.compile(r"(/count[_-]tokens|/input_tokens|:countTokens)/?$")
"""The paths of calls that only count a prompt's tokens, and use none."""


class TokenUsage:
    """Scans the first and last bytes of a response, streamed or not, and ignores the rest."""

    def __init__(self) -> None:
        self._head = b""
        self._tail = b""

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
        # Streams report cumulative counts repeatedly, so the largest value of each field is its total.
        largest: dict[bytes, int] = {}
        for name, number in _COUNT.findall(self._head) + _COUNT.findall(self._tail):
            largest[name] = max(largest.get(name, 0), int(number))
        # Anthropic's totals can leave out steps of a response. If the sum over the steps is larger, it is the total.
        last_iterations = b"".join(_ITERATIONS.findall(self._tail)[-1:])
        step_counts = _COUNT.findall(last_iterations)
        for name in dict(step_counts):
            sum_of_steps = sum(int(number) for step_field, number in step_counts if step_field == name)
            largest[name] = max(largest[name], sum_of_steps)
        return {"in": _total(largest, _INPUT_FIELDS), "out": _total(largest, _OUTPUT_FIELDS)}


def _total(counts: Mapping[bytes, int], fields_by_api: Iterable[Iterable[bytes]]) -> int:
    """Add up the fields of each API, and return the largest sum.

    The sums are not added together, because gateways such as LiteLLM report the same tokens under several APIs' names.
    """
    return max(sum(counts.get(name, 0) for name in fields) for fields in fields_by_api)


class RealtimeUsage:
    """Finds the token counts in the uncompressed frames of OpenAI's Realtime API, and passes them to `count`."""

    def __init__(self, count: Callable[[TokenUsage], None]) -> None:
        self._count = count
        self._rest = b""

    def read(self, piece: bytes) -> None:
        """Process the next bytes from the provider."""
        data = self._rest + piece
        end = 0
        for found in _REALTIME_USAGE.finditer(data):
            usage = TokenUsage()
            end = found.end()
            usage.read(found[0])
            self._count(usage)
        # Keep the last bytes for a split usage object, but none that have matched, because they would count again.
        self._rest = data[max(end, len(data) - _MAX_USAGE_BYTES) :]


class TokenLedger:
    """Decides which responses report new tokens, so that no token counts twice."""

    def __init__(self) -> None:
        self._pending: FIFOCache[int, None] = FIFOCache(_MAX_PENDING)  # hashed IDs of responses without a count yet

    def new_tokens(self, method: str, path: str, usage: TokenUsage) -> dict[str, int]:
        """Return the tokens to count for a response, by direction.

        Usually, the POST that creates a response reports its tokens. A *background* response is different: the POST
        returns only an ID, and the agent fetches the result later. Every fetch of the finished result reports the same
        tokens. The ledger therefore remembers the ID, and counts only the first fetch that has tokens.
        """
        if _ESTIMATE_PATH.search(path):
            return {}
        counts = usage.counted()
        response_id = usage.response_id
        creates_response = method == "POST" and not path.endswith("/cancel")
        if not any(counts.values()):
            if creates_response and response_id is not None:
                self._pending[hash(response_id)] = None
            return {}
        if response_id is not None and hash(response_id) in self._pending:
            del self._pending[hash(response_id)]
            return counts
        return counts if creates_response else {}
