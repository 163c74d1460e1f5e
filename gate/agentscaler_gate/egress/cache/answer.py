"""Decides whether the body of a 200 response is an answer that is worth replaying.

It is one only in a known format, with a finish reason that is known to mean success, and with content.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections import defaultdict
from collections.abc import Iterator
from typing import Any, Final

from agentscaler_gate.egress.cache.json_members import members
from agentscaler_gate.egress.cache.skipped import Skipped
from agentscaler_gate.egress.provider_error import EVENT_END

_FINISHED: Final = frozenset(
    {
        "stop",
        "tool_calls",
        "function_call",
        "completed",
        "end_turn",
        "stop_sequence",
        "tool_use",
        "complete",
        "tool_call",
    }
)
"""The finish reasons of OpenAI, Anthropic, Google, Cohere and Ollama that mean success, in lower case."""
_PARTS: Final = frozenset(
    {"message", "output_text", "reasoning", "function_call", "text", "thinking", "redacted_thinking", "tool_use"}
)
"""The types of OpenAI's output items and Anthropic's content blocks that the model alone produces."""
_SOURCES: Final = frozenset({"annotations", "citations", "search_results", "executed_tools", "groundingMetadata"})
"""Members with which a provider reports that it has searched or has run a tool."""
_CONTAINERS: Final = ("message", "delta", "content", "parts", "output", "content_block", "tool_calls", "function")
_TEXTS: Final = ("text", "content", "response", "name", "arguments", "partial_json")
_CALLS: Final = ("input", "arguments", "function_call", "functionCall")
_REASONS: Final = ("finish_reason", "finishReason", "stop_reason", "done_reason")
_MAX_VALUES: Final = 200_000
"""A parsed value takes about 100 bytes, so a response with more of them is not parsed."""
_VECTOR: Final = re.compile(rb'"(?:embeddings?|values|float|u?int8|u?binary|base64)"\s*:[\s\[]*+(?:-?[0-9]|"[^"])')
_NO_VECTOR: Final = re.compile(rb'"(?:embedding|values)"\s*:\s*(?:\[\s*\]|null|"")')


def judge_embeddings(body: bytes | bytearray, *, ended: bool) -> Skipped | None:
    """Return why a response with embeddings must not be stored, or None. It is too large to be parsed."""
    document = members(body) if ended else None
    if document is None or body[document[1] :].strip():
        return Skipped.UNFINISHED
    if b"error" in document[0] and not body.startswith(b"null", document[0][b"error"]):
        return Skipped.UNFINISHED
    return None if _VECTOR.search(body) and not _NO_VECTOR.search(body) else Skipped.EMPTY


def judge_generation(
    content_type: str, body: bytes | bytearray, *, ended: bool, is_json: bool = False
) -> Skipped | bytes:
    """Return why a generated response must not be stored, or else a hash of its content without IDs and times.

    Args:
        content_type: The response's `Content-Type`.
        body: The bytes that have arrived.
        ended: Whether the provider has ended the response. SDKs disconnect after a stream's last event, before that.
        is_json: Whether the request has asked for JSON. Its client would reject any other text.
    """
    answer = _Answer(ended=ended)
    try:
        for document in _events(body) if content_type.lower().startswith("text/event-stream") else [body]:
            answer.read(document)
    except _NotAnAnswerError as error:
        return error.reason
    except (ValueError, RecursionError):
        return Skipped.UNFINISHED
    return Skipped.UNFINISHED if is_json and not answer.is_json else answer.verdict()


def _events(body: bytes | bytearray) -> Iterator[bytes]:
    *events, rest = EVENT_END.split(bytes(body))
    if rest.strip():
        raise _NotAnAnswerError(Skipped.UNFINISHED)
    for event in events:
        if data := [line[5:] for line in event.splitlines() if line.startswith(b"data:")]:
            yield b"\n".join(data)


class _NotAnAnswerError(Exception):
    def __init__(self, reason: Skipped) -> None:
        super().__init__(reason)
        self.reason = reason


class _Answer:
    """Collects the content and the finish reason of each choice, from one document or from a stream's events."""

    def __init__(self, *, ended: bool) -> None:
        self._ended = ended
        self._content: dict[str, list[str]] = defaultdict(list)
        self._finished: set[str] = set()
        self._calls_tools = False

    @property
    def is_json(self) -> bool:
        """Whether the text of each choice is a JSON document. A call of a tool takes the place of the answer."""
        try:
            for text in () if self._calls_tools else map("".join, self._content.values()):
                if text.count(",") > _MAX_VALUES:
                    return False
                json.loads(text)
        except (ValueError, RecursionError):
            return False
        return True

    def read(self, data: bytes | bytearray) -> None:
        if data.strip() == b"[DONE]":
            self._ended = True
            return
        if data.count(b",") > _MAX_VALUES:
            raise _NotAnAnswerError(Skipped.SIZE)
        document = json.loads(data)
        if not isinstance(document, dict) or document.get("error") or document.get("type") == "error":
            raise _NotAnAnswerError(Skipped.UNFINISHED)
        self._read(document)

    def verdict(self) -> Skipped | bytes:
        if not self._ended or not self._finished or self._content.keys() - self._finished:
            return Skipped.UNFINISHED
        texts = ["".join(self._content[each]) for each in sorted(self._finished)]
        return hashlib.sha256(ascii(texts).encode()).digest() if all(map(str.strip, texts)) else Skipped.EMPTY

    def _read(self, document: dict[str, Any]) -> None:
        kind = str(document.pop("type", ""))
        self._ended |= kind in ("message_stop", "response.completed")
        if kind.startswith("response."):  # the last event of OpenAI's Responses repeats the whole answer
            if kind == "response.completed":
                self._choice("0", document.get("response"))
        elif isinstance(choices := document.get("choices", document.get("candidates")), list):
            self._collect({name: document.get(name) for name in _SOURCES}, [])
            for position, each in enumerate(choices):
                self._choice(str(each.get("index", position) if isinstance(each, dict) else position), each)
        else:
            self._choice("0", document)

    def _choice(self, index: str, choice: object) -> None:
        if not isinstance(choice, dict):
            raise _NotAnAnswerError(Skipped.UNFINISHED)
        delta = choice.get("delta")
        reasons = [choice.get("status"), *map(choice.get, _REASONS)]
        # vLLM adds the matched stop sequence as `stop_reason`, so only the first reason counts.
        if reason := next(filter(None, [*reasons, isinstance(delta, dict) and delta.get("stop_reason")]), None):
            if str(reason).lower() not in _FINISHED:
                raise _NotAnAnswerError(Skipped.UNFINISHED)
            self._finished.add(index)
        self._collect(choice, self._content[index])

    def _collect(self, value: object, content: list[str]) -> None:
        """Add the text and the tool calls below a value. Reasoning is not content."""
        if isinstance(value, list):
            for each in value:
                self._collect(each, content)
        if not isinstance(value, dict) or value.get("thought"):
            return
        kind = str(value.get("type") or "text")
        if any(map(value.get, _SOURCES)) or not (kind in _PARTS or kind == "function" or kind.endswith("_delta")):
            raise _NotAnAnswerError(Skipped.EMPTY if kind == "refusal" else Skipped.EXTERNAL)
        if kind == "reasoning":
            return
        self._calls_tools |= "name" in value or any(map(value.get, _CALLS))
        content.extend(text for name in _TEXTS if isinstance(text := value.get(name), str))
        content.extend(json.dumps(call) for name in _CALLS if (call := value.get(name)) and isinstance(call, dict))
        for name in _CONTAINERS:
            self._collect(value.get(name), content)
