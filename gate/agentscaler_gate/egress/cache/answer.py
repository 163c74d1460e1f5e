"""Decides whether the response cache may store the body of a model provider's 200 response.

Question: has the model finished a usable answer? A cache would repeat a truncated, empty or failed one for every later
call, although a new attempt could succeed.

Invariant: a response is stored only if it has a known format and has content. A generation also needs a finish reason
that is known to mean success, for each of its *choices*, which are the alternative answers in one response.

A filtered answer, an answer with citations, and invalid JSON for a request that asked for JSON are not stored either.

Example: a chat completion with text and `"finish_reason": "stop"` is stored. With the reason `length`, it is skipped as
`UNFINISHED`. With `stop` but only blank text, it is skipped as `EMPTY`.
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
"""The members that can have further content below them."""
_TEXTS: Final = ("text", "content", "response", "name", "arguments", "partial_json")
"""The members whose string value is content."""
_CALLS: Final = ("input", "arguments", "function_call", "functionCall")
"""The members that hold a tool call or its arguments."""
_REASONS: Final = ("finish_reason", "finishReason", "stop_reason", "done_reason")
"""The names of the finish reason in the different APIs."""
_MAX_VALUES: Final = 200_000
"""The most JSON values that are parsed, because each takes about 100 bytes. The number of commas estimates it."""
_VECTOR: Final = re.compile(rb'"(?:embeddings?|values|float|u?int8|u?binary|base64)"\s*:[\s\[]*+(?:-?[0-9]|"[^"])')
"""The beginning of an embedding with at least one value, as numbers or in base64."""
_NO_VECTOR: Final = re.compile(rb'"(?:embedding|values)"\s*:\s*(?:\[\s*\]|null|"")')
"""An embedding without values."""


def judge_embeddings(body: bytes | bytearray, *, ended: bool) -> Skipped | None:
    """Return why a response with embeddings must not be stored, or None. The body is too large to be parsed."""
    document = members(body) if ended else None
    if document is None:
        return Skipped.UNFINISHED
    value_offsets, end = document
    has_trailing_data = bool(body[end:].strip())
    has_error = b"error" in value_offsets and not body.startswith(b"null", value_offsets[b"error"])
    if has_trailing_data or has_error:
        return Skipped.UNFINISHED
    has_only_filled_vectors = _VECTOR.search(body) and not _NO_VECTOR.search(body)
    return None if has_only_filled_vectors else Skipped.EMPTY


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
    is_stream = content_type.lower().startswith("text/event-stream")
    try:
        for document in _events(body) if is_stream else [body]:
            answer.read(document)
    except _NotAnAnswerError as error:
        return error.reason
    except (ValueError, RecursionError):
        return Skipped.UNFINISHED
    if is_json and not answer.has_valid_json:
        return Skipped.UNFINISHED
    return answer.verdict()


def _events(body: bytes | bytearray) -> Iterator[bytes]:
    """Yield the data of each server-sent event."""
    *events, rest = EVENT_END.split(bytes(body))
    if rest.strip():  # the stream stops in the middle of an event
        raise _NotAnAnswerError(Skipped.UNFINISHED)
    for event in events:
        if data := [line.removeprefix(b"data:") for line in event.splitlines() if line.startswith(b"data:")]:
            yield b"\n".join(data)


class _NotAnAnswerError(Exception):
    """Ends the reading of a response, with the reason not to store it."""

    def __init__(self, reason: Skipped) -> None:
        super().__init__(reason)
        self.reason = reason


class _Answer:
    """Collects the content and the finish reason of each choice, from one document or from a stream's events."""

    def __init__(self, *, ended: bool) -> None:
        self._ended = ended
        self._content_by_choice: dict[str, list[str]] = defaultdict(list)
        self._finished_choices: set[str] = set()
        self._calls_tools = False

    @property
    def has_valid_json(self) -> bool:
        """Whether the text of each choice is a JSON document. A call of a tool takes the place of the answer."""
        if self._calls_tools:
            return True
        try:
            for text in map("".join, self._content_by_choice.values()):
                if text.count(",") > _MAX_VALUES:
                    return False
                json.loads(text)
        except (ValueError, RecursionError):
            return False
        return True

    def read(self, data: bytes | bytearray) -> None:
        """Read the whole response, or the data of one event."""
        if data.strip() == b"[DONE]":  # the last event of OpenAI's chat streams
            self._ended = True
            return
        if data.count(b",") > _MAX_VALUES:
            raise _NotAnAnswerError(Skipped.SIZE)
        document = json.loads(data)
        if not isinstance(document, dict) or document.get("error") or document.get("type") == "error":
            raise _NotAnAnswerError(Skipped.UNFINISHED)
        self._read_document(document)

    def verdict(self) -> Skipped | bytes:
        """Return a hash of the content that has been read, or the reason why it is not a finished answer."""
        unfinished_choices = self._content_by_choice.keys() - self._finished_choices
        if not self._ended or not self._finished_choices or unfinished_choices:
            return Skipped.UNFINISHED
        texts = ["".join(self._content_by_choice[index]) for index in sorted(self._finished_choices)]
        if not all(text.strip() for text in texts):
            return Skipped.EMPTY
        return hashlib.sha256(ascii(texts).encode()).digest()

    def _read_document(self, document: dict[str, Any]) -> None:
        """Find the choices of a document. In an API without a list of choices, the document is the only one."""
        # The type of an event is removed, because `_collect` would take it for the type of a piece of content.
        kind = str(document.pop("type", ""))
        if kind in ("message_stop", "response.completed"):  # the last events of Anthropic and of OpenAI's Responses
            self._ended = True
        if kind.startswith("response."):
            # The last event of OpenAI's Responses repeats the whole answer, so the earlier ones are skipped.
            if kind == "response.completed":
                self._read_choice("0", document.get("response"))
        elif isinstance(choices := document.get("choices", document.get("candidates")), list):
            self._collect({name: document.get(name) for name in _SOURCES}, [])  # raises if the provider has searched
            for position, choice in enumerate(choices):
                index = choice.get("index", position) if isinstance(choice, dict) else position
                self._read_choice(str(index), choice)
        else:
            self._read_choice("0", document)

    def _read_choice(self, index: str, choice: object) -> None:
        """Record the finish reason and the content of one choice. Raise if the reason does not mean success."""
        if not isinstance(choice, dict):
            raise _NotAnAnswerError(Skipped.UNFINISHED)
        delta = choice.get("delta")
        reason_in_delta = delta.get("stop_reason") if isinstance(delta, dict) else None
        reasons = [choice.get("status"), *map(choice.get, _REASONS), reason_in_delta]
        # vLLM adds the matched stop sequence as `stop_reason`, so only the first reason counts.
        if reason := next(filter(None, reasons), None):
            if str(reason).lower() not in _FINISHED:
                raise _NotAnAnswerError(Skipped.UNFINISHED)
            self._finished_choices.add(index)
        self._collect(choice, self._content_by_choice[index])

    def _collect(self, value: object, content: list[str]) -> None:
        """Add the text and the tool calls below a value to `content`. The model's reasoning does not count as content.

        Raises:
            _NotAnAnswerError: The model has refused, or the provider has searched or run a tool. Such a result can
                change while the request stays the same.
        """
        if isinstance(value, list):
            for item in value:
                self._collect(item, content)
        if not isinstance(value, dict) or value.get("thought"):  # Google marks the model's reasoning with `thought`
            return
        kind = str(value.get("type") or "text")
        names_sources = any(map(value.get, _SOURCES))
        is_from_model_alone = kind in _PARTS or kind == "function" or kind.endswith("_delta")
        if names_sources or not is_from_model_alone:
            raise _NotAnAnswerError(Skipped.EMPTY if kind == "refusal" else Skipped.EXTERNAL)
        if kind == "reasoning":
            return
        if "name" in value or any(map(value.get, _CALLS)):  # `name` is that of the tool
            self._calls_tools = True
        content.extend(text for name in _TEXTS if isinstance(text := value.get(name), str))
        content.extend(json.dumps(call) for name in _CALLS if (call := value.get(name)) and isinstance(call, dict))
        for name in _CONTAINERS:
            self._collect(value.get(name), content)
