"""The scenarios' fake provider implements the OpenAI API: a tool call, then a response, optionally streamed."""

from __future__ import annotations

import json
from typing import Any

from e2e.agents import chat

ASKED = {"role": "user", "content": "?"}
TOOL = {"type": "function", "function": {"name": "look", "parameters": {"required": ["city"]}}}


def test_tool_is_called_with_required_arguments_before_the_final_response() -> None:
    (choice,) = chat.completion({"messages": [ASKED], "tools": [TOOL]})["choices"]
    (call,) = choice["message"]["tool_calls"]
    assert (choice["finish_reason"], call["function"]["name"]) == ("tool_calls", "look")
    assert json.loads(call["function"]["arguments"]).keys() == {"city"}
    (choice,) = chat.completion({"messages": [ASKED, {"role": "tool"}], "tools": [TOOL]})["choices"]
    assert (choice["finish_reason"], choice["message"]["content"]) == ("stop", chat.TEXT)


def test_stream_has_the_same_content_and_reports_usage_on_request() -> None:
    def stream(**more: Any) -> list[dict[str, Any]]:
        *events, last = chat.chunks({"messages": [ASKED], "stream": True, **more})
        assert last == "data: [DONE]\n\n"
        return [json.loads(event.removeprefix("data: ")) for event in events]

    pieces = [each["choices"][0]["delta"].get("content") or "" for each in stream()]
    assert "".join(pieces).strip() == chat.TEXT
    assert stream(stream_options={"include_usage": True})[-1]["usage"] == chat.USAGE
