"""How agent protocols report an error in a response with status 200. No I/O.

A marker is a member at a fixed place, so neither a text that quotes an error nor the result of a tool matches.
"""

import re
from typing import Final

SUCCEEDED, CLIENT_ERROR, FAILED = 200, 400, 500

_CLIENT_CODES: Final = frozenset(
    {
        *(-32700, -32600, -32601, -32602, -32800),  # JSON-RPC: an invalid or canceled request
        *(-32001, -32002, -32003, -32004, -32005, -32007, -32008, -32009),  # A2A and MCP: unknown or unsupported
        -32042,  # MCP: the user must open a URL first
        *(400, 422, "400", "422", "context_length_exceeded"),  # OpenAI-style
    }
)
_INVALID_CALL: Final = re.compile(
    r'Unknown tool|Input validation error|MCP error -3260[12](?!: Output)|validating "arguments"'
    r"|(Error executing tool \S+ )?\d+ validation errors? for (\w+Arguments|call\[)"
)
"""How the SDKs of MCP begin the result of a call that never reached its tool."""
_CLOSING: Final = re.compile(
    r"(.*[-_])?(end|finish|finished|done|stop|close|usage|metadata|ping|heartbeat)|finish-step|data-.*|\[done\]",
    re.IGNORECASE,
)
"""The names of the events that a server still sends after an error."""
FAILED_TOOL_END: Final = re.compile(rb'\],\s*"isError":\s*true[^{}]*\}[^{}]*\}\s*\Z')
"""The end of an MCP result that is too long to parse. Its marker follows its text."""
HINT: Final = re.compile(rb'rror(?:__)?"|failed"|FAILED"')
"""A JSON body without this has no marker, and need not be parsed."""


def verdict(value: object, event: str | None) -> int | None:
    """Return the outcome of a run that ends in a message, or None if the message before it decides.

    Args:
        value: The parsed message, or its text if it is not JSON.
        event: The name of its event, which can be empty. None if the message is a whole body.
    """
    match event, value:
        case _, {"error": {"code": int(code) | str(code)}} if code in _CLIENT_CODES:
            return CLIENT_ERROR
        case _, {"result": {"isError": True, "content": [{"text": str(text)}]}} if _INVALID_CALL.match(text):
            return CLIENT_ERROR
        case (
            (_, {"jsonrpc": _, "error": {}})
            # MCP. The tool call is the run, and the SDKs report every exception of a tool in this way.
            | (_, {"jsonrpc": _, "result": {"isError": True}})
            | (_, {"__error__": _})  # LangGraph
            | (_, {"contextId": _, "status": {"state": "failed" | "TASK_STATE_FAILED"}})  # A2A
            | (_, {"object": "response", "status": "failed"})  # OpenAI
            | ("error", _)  # LangGraph, Anthropic
            | ("" | "message", {"type": "error"})  # Vercel AI
            | (str(), {"type": "RUN_ERROR" | "response.failed"})  # AG-UI, OpenAI
            | (str(), {"type": "finish", "finishReason": "error"})  # Vercel AI
            | (str(), {"event": "error" | "RunError"})  # Langflow, Agno
        ):
            return FAILED
        case str(), {"type": "abort", "reason": str(reason)} if "timeout" in reason.lower():
            return FAILED  # Vercel AI. Any other abort is a user's stop.
        case "" | "message", {"error": error, **others} if error and others.keys().isdisjoint({"type", "event"}):
            return FAILED  # OpenAI-style. A named event can report the error of a tool.
        case _, {"jsonrpc": _, "result": {} as inner} | {"task": {} as inner} | {"statusUpdate": {} as inner}:
            return verdict(inner, None)
        case str(), {"type": str(name)} | {"event": str(name)} | str(name) if _CLOSING.fullmatch(name):
            return None
        case str(), {"done": True} | {"choices": []}:
            return None
    return None if event and _CLOSING.fullmatch(event) else SUCCEEDED
