import gzip
import json
import tracemalloc

import pytest
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import StreamingResponse
from starlette.routing import Route
from starlette.testclient import TestClient

from agentscaler_runtime import Runtime
from agentscaler_runtime.asgi import Middleware
from agentscaler_runtime.outcome import BODY_BYTES, Outcome

LONG = 'a "long", {text} ' * 3000
TOKEN, ERROR = {"type": "text-delta", "delta": "a"}, {"type": "error", "errorText": "wrong key"}
ADK_TEXT = {"content": {"parts": [{"text": "a"}, {"text": "b"}]}, "invocationId": "e-1"}
ADK_ERROR = {"errorCode": "MALFORMED_FUNCTION_CALL", "invocationId": "e-1"}
AIECS_END = {"type": "completed", "success": False}
VERCEL = {"content-type": "text/event-stream", "x-vercel-ai-ui-message-stream": "v1"}


def stream(*events: object) -> tuple[str, str]:
    """Each event is its data, or a pair of its name and its data."""
    pairs = [each if isinstance(each, tuple) else ("", each) for each in events]
    return "text/event-stream", "".join(
        f"event: {name}\n" * bool(name) + f"data: {data if isinstance(data, str) else json.dumps(data)}\n\n: ping\n\n"
        for name, data in pairs
    )


def body(value: object) -> tuple[str, str]:
    return "application/json; charset=utf-8", "\n\n" + json.dumps(value)


def rpc(**members: object) -> object:
    return {"jsonrpc": "2.0", "id": 1, **members}


def tool(text: str, *, is_error: bool = True) -> object:
    return rpc(result={"content": [{"type": "text", "text": text}], "isError": is_error})


def task(state: str) -> object:
    return {"contextId": "c", "status": {"state": state}, "history": [LONG]}


CASES = {
    "Vercel AI": (500, stream(*[TOKEN] * 200, ERROR, {"type": "finish-step"}, {"type": "finish"}, "[DONE]")),
    "AG-UI": (500, stream({"type": "RUN_ERROR", "message": LONG})),
    "LangGraph stream": (500, stream(("values", {"text": LONG}), ("error", {"error": "ValueError"}), ("end", ""))),
    "LangGraph result": (500, body({"__error__": {"error": "ValueError", "message": LONG}})),
    "A2A 0.3": (500, body(rpc(result=task("failed")))),
    "A2A 1.0": (500, stream(rpc(result={"statusUpdate": task("TASK_STATE_FAILED")}))),
    "A2A over REST": (500, body({"task": task("TASK_STATE_FAILED")})),
    "JSON-RPC": (500, body(rpc(error={"code": -32603, "message": "down"}))),
    "MCP crash": (500, stream(("message", tool("Error executing tool research")))),
    "nested MCP crash": (500, body(tool("Error executing tool research: Error executing tool search"))),
    "FastMCP crash": (500, body(tool("Error calling tool 'research': the database is down"))),
    "long FastMCP crash": (500, stream(tool(f"Error calling tool 'research': {LONG}"))),
    "long FastMCP crash in a body": (500, body(tool(f"Error calling tool 'research': {LONG}"))),
    "MCP refusal": (400, stream(("message", tool("Error executing tool order: No order has the number 1.")))),
    "long MCP refusal": (400, stream(tool(LONG))),
    "long MCP result in a body": (200, body(tool(LONG + json.dumps(tool("down")), is_error=False))),
    "long MCP result": (200, stream(tool(LONG + json.dumps(tool("down")), is_error=False))),
    "long A2A 1.0": (500, body({"result": {"task": task("TASK_STATE_FAILED")}, "id": 1, "jsonrpc": "2.0"})),
    "long A2A 0.3": (500, body(rpc(result=dict(sorted(task("failed").items()))))),
    "long completed A2A 0.3": (200, body(rpc(result=dict(sorted(task("completed").items()))))),
    "Agno team": (500, stream(("TeamRunError", {"event": "TeamRunError", "content": "down"}))),
    "Agno workflow": (500, stream(("WorkflowError", {"event": "WorkflowError", "error": "down"}))),
    "Agno's last step": (500, body({"workflow_id": "w", "status": "COMPLETED", "step_results": [{"success": False}]})),
    "Agno's earlier step": (200, body({"workflow_id": "w", "step_results": [{"success": False}, {"success": True}]})),
    "Agno result": (500, body({"run_id": "r", "status": "ERROR", "messages": [LONG]})),
    "Agno guardrail": (400, stream({"event": "TeamRunError", "error_type": "input_check_error"})),
    "ADK stream": (500, stream(ADK_TEXT, ADK_ERROR)),
    "ADK stream with a callback": (500, stream(ADK_ERROR, {"invocationId": "i", "actions": {"stateDelta": {"a": 1}}})),
    "ADK result": (500, body([ADK_TEXT, ADK_ERROR])),
    "long ADK result": (500, body([ADK_TEXT | {"content": LONG}, ADK_TEXT, ADK_ERROR])),
    "long ADK recovery": (200, body([ADK_ERROR, ADK_TEXT | {"content": LONG}])),
    "ADK text with an error code": (200, stream(ADK_TEXT | {"errorCode": "MAX_TOKENS"})),
    "ADK content filter": (400, stream(ADK_ERROR | {"errorCode": "SAFETY"})),
    "ADK stop": (400, stream(ADK_ERROR | {"errorCode": "INVOCATION_ABORTED"})),
    "AIECS stream": (500, stream(TOKEN, AIECS_END)),
    "AIECS result": (500, body({"success": False, "reason": "max_iterations_reached", "reasoning_steps": [LONG]})),
    "AIECS guardrail": (400, stream({"type": "result", "success": False, "reason": "hook_task_rejected"}, AIECS_END)),
    "AIECS success": (200, stream(TOKEN, AIECS_END | {"success": True})),
    "refusal of any service": (200, body({"success": False, "reason": "no such order"})),
    "timeout": (500, stream({"type": "abort", "reason": "The operation was aborted due to timeout"}, "[DONE]")),
    "stop": (200, stream({"type": "abort", "reason": "This operation was aborted"}, "[DONE]")),
    "OpenAI chat": (500, stream({"error": {"type": "invalid_request_error", "code": "invalid_api_key"}}, "[DONE]")),
    "OpenAI responses": (500, stream(("response.failed", {"type": "response.failed", "response": {"a": LONG}}))),
    "JSON lines": (500, ("application/x-ndjson", '{"response": "a"}\n{"error": "down"}\n')),
    "invalid parameters": (400, stream(("error", rpc(error={"code": -32602})))),
    "unknown task": (400, body(rpc(error={"code": -32001}))),
    "invalid arguments": (400, body(tool("Error executing tool add: 1 validation error for addArguments"))),
    "prompt too long": (400, stream({"error": {"code": "context_length_exceeded"}})),
    "quoted event": (200, stream({"type": "text-delta", "delta": stream(("error", ERROR))[1]}, "[DONE]")),
    "quoted result": (200, body(tool(json.dumps(tool("down")), is_error=False))),
    "nested marker": (200, stream({"type": "tool-output-available", "output": ERROR}, {"type": "finish"})),
    "tool error": (200, stream({"type": "tool-error", "error": "down"}, {"type": "finish"})),
    "recovery": (200, stream(ERROR, TOKEN, "[DONE]")),
    "state of a graph": (200, stream(("values", {"error": "no results", "type": "error"}))),
    "no error": (200, stream({"text": "a", "error": None})),
    "no protocol": (200, body({"type": "error", "error": "wrong password"})),
    "completed task": (200, body(rpc(result=task("completed")))),
    "deep nesting": (200, ("application/json", '{"error":' + "[" * 50_000)),
    "plain text": (200, ("text/plain", stream(ERROR)[1])),
}


@pytest.mark.parametrize("case", CASES)
def test_the_end_of_a_response_decides_however_it_is_split(case: str) -> None:
    expected, (kind, text) = CASES[case]
    for data in (text.encode(), text.replace("\n", "\r\n").encode()):
        for size in (1 if len(data) < 20_000 else 211, 1000, len(data)):
            outcome = Outcome(200, {"content-type": kind}.get)
            for at in range(0, len(data), size):
                outcome.feed(data[at : at + size])
            assert (outcome.conclude(), outcome.conclude()) == (expected, expected), size


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (gzip.compress(stream(TOKEN, ERROR)[1].encode()), 500),
        (gzip.compress(stream(*[ERROR] * 2000, TOKEN)[1].encode()), 200),
        (b"not gzip", 200),
    ],
    ids=["short", "long", "invalid"],
)
def test_a_compressed_response_counts_only_if_its_end_is_in_reach(data: bytes, expected: int) -> None:
    outcome = Outcome(200, {"content-type": "text/event-stream", "content-encoding": "gzip"}.get)
    outcome.feed(data[:5])
    outcome.feed(data[5:])
    assert outcome.conclude() == expected


@pytest.mark.parametrize(
    ("end", "expected"),
    [
        ([], 500),
        ([{"type": "finish-step"}], 500),
        ([{"type": "text-delta", "delta": stream({"type": "finish"}, "[DONE]")[1]}], 500),
        (["[DONE]"], 200),
        ([{"type": "finish"}, {"type": "data-title"}], 200),
        ([{"type": "abort"}], 200),
    ],
)
def test_a_stream_of_vercel_ai_that_its_server_ends_early_has_failed(end: list[object], expected: int) -> None:
    data = stream(*[TOKEN] * 200, *end)[1].encode()
    for size in (1, 1000, len(data)):
        outcome = Outcome(200, VERCEL.get)
        for at in range(0, len(data), size):
            outcome.feed(data[at : at + size])
        outcome.completed()
        assert outcome.conclude() == expected, size


def test_a_missing_end_is_no_failure_if_the_client_has_left_or_the_stream_is_unreadable() -> None:
    left = Outcome(200, VERCEL.get)
    left.feed(stream(TOKEN)[1].encode())
    assert left.conclude() == 200
    for encoding in ("br", "gzip"):
        unreadable = Outcome(200, (VERCEL | {"content-encoding": encoding}).get)
        unreadable.feed(gzip.compress(stream(*[TOKEN] * 2000, "[DONE]")[1].encode()))
        unreadable.completed()
        assert unreadable.conclude() == 200


@pytest.mark.parametrize("kind", ["text/event-stream", "application/json"])
def test_an_endless_message_takes_bounded_memory(kind: str) -> None:
    outcome = Outcome(200, {"content-type": kind}.get)
    tracemalloc.start()
    for _ in range(1000):
        outcome.feed(b"x" * 10_000)
    held_bytes, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert held_bytes < 30 * BODY_BYTES


def test_the_middleware_counts_a_stream_that_ends_in_an_error() -> None:
    async def chat(request: Request) -> StreamingResponse:
        kind, text = CASES[request.query_params["case"]][1]
        is_cut = request.query_params["case"] == "no error"
        return StreamingResponse([text], media_type=kind, headers=VERCEL if is_cut else None)

    app = Starlette(routes=[Route("/", chat, methods=["POST"])])
    with TestClient(Middleware(app, Runtime(memory_limit_bytes=2**40))) as client:
        for case in ("Vercel AI", "no error", "MCP crash", "recovery", "unknown task", "MCP refusal"):
            assert client.post("/", params={"case": case}).text == CASES[case][1][1]
        metrics = client.get("/metrics").text
    assert 'agent_requests_total{status="error"} 3.0' in metrics
    assert 'agent_requests_total{status="success"} 3.0' in metrics
    assert "agent_tool_errors_total 1.0" in metrics
