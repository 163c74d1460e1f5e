"""The outcome of a run, from the status and the end of its response. No I/O."""

import json
import re
import zlib
from collections.abc import Callable
from contextlib import suppress
from itertools import islice
from typing import Final

from agentscaler_runtime.error_markers import (
    CLIENT_ERROR,
    FAILED,
    HINT,
    SUCCEEDED,
    TOOL_ERROR,
    VERCEL_END,
    VERCEL_HEADER,
    is_summary,
    verdict,
    verdict_at_end,
)

BODY_BYTES, EVENT_BYTES = 32_768, 8_192
"""How much of a JSON body, and of one event of a stream, is examined."""
_BATCH_BYTES: Final = 2_048
"""A stream is examined only after this many bytes and at its end, so that a token costs almost nothing."""
_END_BYTES: Final = 128
_BODY_END_BYTES: Final = 2_048
"""How many bytes at the end of a longer JSON body are examined too. An error event of ADK fits into them."""
_COMPRESSED_BYTES, _INFLATED_BYTES = 4_096, 65_536
"""Only a short compressed response is examined, at its end. A decompressor for each stream would take 40 KiB."""
_LAST_EVENTS: Final = 16
_MAX_TOKENS: Final = 1_000
_MAX_ITEM_STARTS: Final = 32
"""How many places are tried as the beginning of an array's last item, which bounds the time for an invalid array."""
_ITEM_START: Final = re.compile(rb"(?:\A\[|,)\s*(?=\{)")
_BLANK_LINE, _NEWLINE = re.compile(rb"\n\r?\n"), re.compile(rb"\n")
_LINES: Final = re.compile(r"application/(x-)?(ndjson|jsonl|stream\+json)")
_FIELD: Final = re.compile(r"^(event|data): ?([^\r\n]*)", re.MULTILINE)
_TOKEN: Final = re.compile(r'"(?:[^"\\]++|\\.)*+"?|[\[\]{},]')


class Outcome:
    """Follows one response. `header` looks up a response header by its lower-case name."""

    __slots__ = ("_compressed", "_is_examined", "_lacks_end", "_separator", "_status", "_unread", "_verdict")

    def __init__(self, status: int, header: Callable[[str], str | None]) -> None:
        kind = (header("content-type") or "").partition(";")[0].strip().lower()
        self._separator = _BLANK_LINE if kind == "text/event-stream" else _NEWLINE if _LINES.fullmatch(kind) else None
        encoding = header("content-encoding")
        self._compressed = b"" if encoding in ("gzip", "deflate") else None
        is_readable = self._compressed is not None or encoding in (None, "identity", "none")
        self._is_examined = status < 300 and is_readable and (self._separator is not None or kind.endswith("json"))
        self._status, self._verdict = status, SUCCEEDED
        self._lacks_end = self._separator is _BLANK_LINE and header(VERCEL_HEADER) is not None
        self._unread = b""

    @property
    def is_tool_error(self) -> bool:
        """Whether the concluded response is an MCP result with `isError` that does not count as a failure."""
        return self._verdict == TOOL_ERROR

    def feed(self, chunk: bytes) -> None:
        """Take the next bytes of the body."""
        if not self._is_examined:
            return
        if self._compressed is not None:
            self._is_examined = len(self._compressed) + len(chunk) <= _COMPRESSED_BYTES
            self._compressed = self._compressed + chunk if self._is_examined else None
            return
        if self._separator is None:  # LangGraph sends blank lines until it has the result
            body = (self._unread + chunk).lstrip()
            is_long = len(body) > BODY_BYTES + _BODY_END_BYTES
            self._unread = body[:BODY_BYTES] + body[-_BODY_END_BYTES:] if is_long else body
            return
        self._unread += chunk
        if len(self._unread) > _BATCH_BYTES:
            *events, rest = self._separator.split(self._unread)
            self._judge(events)
            is_long = len(rest) > EVENT_BYTES + _END_BYTES
            self._unread = rest[:EVENT_BYTES] + b" " + rest[-_END_BYTES:] if is_long else rest

    def completed(self) -> None:
        """Record that the server has ended the response, as opposed to a client that has left."""
        if self.conclude() < CLIENT_ERROR and self._is_examined and self._lacks_end:
            self._verdict = FAILED

    def conclude(self) -> int:
        """Return the status that the response would have had if it had waited for its end. Feed nothing after this."""
        if compressed := self._compressed:
            self._compressed = None
            body = _inflated(compressed)
            self._is_examined = bool(body)
            self.feed(body)
        unread, self._unread = self._unread, b""
        if self._separator is not None:
            self._judge(self._separator.split(unread))
        elif HINT.search(unread):
            self._verdict = _judge_body(unread) or SUCCEEDED
        if self.is_tool_error:
            return CLIENT_ERROR
        return self._status if self._verdict == SUCCEEDED else self._verdict

    def _judge(self, events: list[bytes]) -> None:
        last_events = events[-_LAST_EVENTS:]
        if self._lacks_end and VERCEL_END.search(b"\n".join([*last_events, b""])):
            self._lacks_end = False
        summary = None
        for event in reversed(last_events):
            name, text = "", event[:EVENT_BYTES].decode(errors="replace").strip()
            if fields := _FIELD.findall(text):
                name = dict(fields).get("event", "")
                text = "\n".join(value for field, value in fields if field == "data")
            elif not text.startswith("{"):  # a comment
                continue
            value = _parse(text)
            found = verdict(value, name)
            if len(event) > EVENT_BYTES:
                found = verdict_at_end(value, text, event[-_END_BYTES:]) or found
            if is_summary(value):
                summary = found
            elif found is not None:
                self._verdict = found
                break
        if summary is not None and self._verdict != CLIENT_ERROR:
            self._verdict = summary


def _inflated(compressed: bytes) -> bytes:
    """Return a body in gzip or zlib format, or nothing if it is invalid or too long."""
    try:
        body = zlib.decompressobj(zlib.MAX_WBITS | 32).decompress(compressed, _INFLATED_BYTES)
    except zlib.error:
        return b""
    return body if len(body) < _INFLATED_BYTES else b""


def _judge_body(body: bytes) -> int | None:
    """Return the outcome that a JSON body shows. The middle of a long body is missing."""
    end = body[-_BODY_END_BYTES:]
    if body.startswith(b"["):
        return verdict(_last_item(body if len(body) <= BODY_BYTES else end), None)
    text = body[:BODY_BYTES].decode(errors="replace")
    value = _parse(text)
    at_end = verdict_at_end(value, text, end) if len(body) > BODY_BYTES else None
    return at_end or verdict(value, None)


def _last_item(end: bytes) -> object:
    """Return the last object of a JSON array, in a list of its own. The text may lack its beginning."""
    for start in reversed(list(_ITEM_START.finditer(end))[-_MAX_ITEM_STARTS:]):
        with suppress(ValueError, RecursionError):
            return json.loads(b"[" + end[start.end() :])
    return None


def _parse(text: str) -> object:
    """Return a JSON object, or the complete members at its beginning. Return any other text unchanged."""
    if text.startswith("{"):
        for repair in (str, _closed):
            with suppress(ValueError, RecursionError):
                return json.loads(repair(text))
    return text


def _closed(text: str) -> str:
    """Cut truncated JSON after its last complete value, and close its brackets."""
    closing, end = "", 0
    for token in islice(_TOKEN.finditer(text), _MAX_TOKENS):
        match token[0]:
            case "{" | "[" as bracket:
                closing, end = ("}" if bracket == "{" else "]") + closing, token.end()
            case "}" | "]":
                closing, end = closing[1:], token.end()
            case ",":
                end = token.start()
    return text[:end] + closing
