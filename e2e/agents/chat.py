"""The subset of OpenAI's chat completions and embeddings APIs that its SDKs and the scenarios' agents use.

The model calls the first tool that it is offered, and then replies with a fixed text.
"""

from __future__ import annotations

import base64
import json
import random
import struct
import time
from itertools import count
from typing import Any

TEXT = "It is sunny in Lisbon, 25 °C."
USAGE = {"prompt_tokens": 80, "completion_tokens": 20, "total_tokens": 100}
DIMENSIONS = 256
_numbers = count(1)


def completion(request: dict[str, Any]) -> dict[str, Any]:
    """Return the response to a request without streaming."""
    message, reason = _message(request)
    choice = {"index": 0, "message": message, "finish_reason": reason, "logprobs": None}
    return {**_head(request, "chat.completion"), "choices": [choice], "usage": USAGE}


def chunks(request: dict[str, Any]) -> list[str]:
    """Return the server-sent events for a streaming request."""
    message, reason = _message(request)
    head = _head(request, "chat.completion.chunk")
    calls = [{"index": number, **call} for number, call in enumerate(message.get("tool_calls", ()))]
    words = (message["content"] or "").split(" ")
    deltas: list[dict[str, Any]] = [{"role": "assistant", "content": ""}]
    deltas += [{"tool_calls": calls}] if calls else [{"content": f"{word} "} for word in words]
    choices = [{"index": 0, "delta": delta, "finish_reason": None} for delta in deltas]
    bodies = [{**head, "choices": [each]} for each in (*choices, {"index": 0, "delta": {}, "finish_reason": reason})]
    if (request.get("stream_options") or {}).get("include_usage"):
        bodies.append({**head, "choices": [], "usage": USAGE})
    return [f"data: {text}\n\n" for text in (*map(json.dumps, bodies), "[DONE]")]


def embedding(request: dict[str, Any]) -> dict[str, Any]:
    """Return the response to an embeddings request with one input. The vector depends only on that input."""
    numbers = random.Random(str(request["input"]))
    vector = [numbers.uniform(-1, 1) for _ in range(DIMENSIONS)]
    packed = base64.b64encode(struct.pack(f"<{DIMENSIONS}f", *vector)).decode()
    item = {
        "object": "embedding",
        "index": 0,
        "embedding": packed if request.get("encoding_format") == "base64" else vector,
    }
    return {
        "object": "list",
        "model": request.get("model", ""),
        "data": [item],
        "usage": {"prompt_tokens": 4, "total_tokens": 4},
    }


def _head(request: dict[str, Any], kind: str) -> dict[str, Any]:
    model = request.get("model", "")
    return {"id": f"chatcmpl-{next(_numbers)}", "object": kind, "created": int(time.time()), "model": model}


def _message(request: dict[str, Any]) -> tuple[dict[str, Any], str]:
    tools, last = request.get("tools"), request["messages"][-1]
    if not tools or last["role"] == "tool":
        return {"role": "assistant", "content": TEXT, "refusal": None}, "stop"
    function = tools[0]["function"]
    schema = function.get("parameters", {})
    allowed = {name: each["enum"] for name, each in schema.get("properties", {}).items() if "enum" in each}
    arguments = json.dumps({name: allowed.get(name, ["Lisbon"])[0] for name in schema.get("required", ())})
    call = {"name": function["name"], "arguments": arguments}
    calls = [{"id": f"call_{next(_numbers)}", "type": "function", "function": call}]
    return {"role": "assistant", "content": None, "refusal": None, "tool_calls": calls}, "tool_calls"
