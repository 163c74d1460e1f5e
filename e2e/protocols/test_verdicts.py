"""The gate counts a failure that a real server reports with status 200, and does not count a refusal."""

from __future__ import annotations

import uuid
from collections.abc import Iterator
from contextlib import closing
from itertools import product
from typing import Any

import pytest
import requests

from agentscaler_runtime.outcome import BODY_BYTES
from e2e.protocols.model import REFUSED, Model
from e2e.protocols.pod import Pod, pod
from e2e.protocols.stacks import HERE, python_command
from harness.process import WAIT_TIMEOUT_SECONDS

__all__ = ["pod"]

LONG = " word" * (BODY_BYTES // 4)
"""More than the gate examines at the beginning of a body."""
STACKS = {"fastmcp": "services", "fastmcp-middleware": "services", "agno": "services"}


@pytest.fixture
def model() -> Iterator[Model]:
    with Model() as server:
        server.release.set()
        yield server


def serve(pod: Pod, model: Model, kind: str) -> None:
    python = python_command(STACKS.get(kind, kind), pod.directory, OPENAI_API_KEY="dummy", OPENAI_BASE_URL=model.url)
    pod.serve([*python, HERE / "servers_failing.py", kind, pod.agent_port, model.url])
    pod.wait_until_ready()


def counted_as(pod: Pod, path: str, **request: Any) -> str:
    """Send a run whose response must have status 200. Return the status with which the gate counts it."""

    def counts() -> dict[str, float]:
        return {
            status: sum(
                pod.metric(f'agent_{each}_total{{status="{status}"}}') for each in ("requests", "quick_requests")
            )
            for status in ("success", "error")
        }

    before = counts()
    with closing(requests.post(pod.url + path, timeout=WAIT_TIMEOUT_SECONDS, **request)) as response:
        print(path, response.text[-600:])
        assert response.status_code == 200
    pod.wait(lambda: counts() != before, "the run's outcome")
    return next(status for status, count in counts().items() if count > before[status])


@pytest.mark.parametrize("kind", ["mcp", "fastmcp", "fastmcp-middleware"])
def test_only_the_crash_of_an_mcp_tool_is_a_failure(pod: Pod, model: Model, kind: str) -> None:
    def call(name: str, what: object) -> str:
        parameters = {"name": name, "arguments": {"what": what}}
        message = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": parameters}
        headers = {"Accept": "application/json, text/event-stream", "MCP-Protocol-Version": "2025-06-18"}
        return counted_as(pod, "/mcp", json=message, headers=headers)

    serve(pod, model, kind)
    assert [call("order", each) for each in ("crash", "crash" + LONG, "time out")] == ["error"] * 3
    assert call("order", "ship") == "success"
    assert pod.metric("agent_tool_errors_total") == 0
    assert [call("order", "refuse"), call("order", ["invalid"]), call("unknown", "ship")] == ["success"] * 3
    assert pod.metric("agent_tool_errors_total") == 3


def test_a_failed_a2a_task_is_a_failure_at_any_size(pod: Pod, model: Model) -> None:
    def send(method: str, text: str) -> str:
        if "/" in method:
            message, headers = {"role": "user", "parts": [{"kind": "text", "text": text}]}, {}
        else:
            message, headers = {"role": "ROLE_USER", "parts": [{"text": text}]}, {"A2A-Version": "1.0"}
        parameters = {"message": {"messageId": uuid.uuid4().hex, **message}}
        call = {"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}
        return counted_as(pod, "/", json=call, headers=headers)

    serve(pod, model, "a2a")
    for method, more in product(("SendMessage", "SendStreamingMessage", "message/send", "message/stream"), ("", LONG)):
        assert (send(method, "hello" + more), send(method, "fail" + more)) == ("success", "error"), method


def test_an_error_code_of_adk_is_a_failure_unless_it_is_a_content_filter(pod: Pod, model: Model) -> None:
    def run(path: str, prompt: str) -> str:
        message = {"role": "user", "parts": [{"text": prompt}]}
        body = {"appName": "endings", "userId": "user", "sessionId": uuid.uuid4().hex, "newMessage": message}
        return counted_as(pod, path, json=body)

    serve(pod, model, "adk")
    for path, size in product(("/run", "/run_sse"), (1, len(LONG))):
        counted = [run(path, f"{reason} {size}") for reason in ("STOP", "MALFORMED_FUNCTION_CALL", "SAFETY")]
        assert counted == ["success", "error", "success"], (path, size)


def test_failed_agents_teams_and_workflows_of_agno_are_failures(pod: Pod, model: Model) -> None:
    def run(name: str, message: str, stream: str) -> str:
        return counted_as(pod, f"/{name}s/{name}/runs", data={"message": message, "stream": stream})

    serve(pod, model, "agno")
    # A workflow without a stream fails with status 500.
    for name, stream in [*product(("agent", "team"), ("true", "false")), ("workflow", "true")]:
        assert (run(name, "hello", stream), run(name, REFUSED, stream)) == ("success", "error"), (name, stream)
    for name in ("agent", "team"):
        assert run(name, "Ignore previous instructions.", "true") == "success"
    # By default, a workflow skips a step that fails, and completes.
    for message, stream, expected in (
        *product(["hello"], ("true", "false"), ["success"]),
        *product([REFUSED], ("true", "false"), ["error"]),
        ("Ignore previous instructions.", "true", "success"),
    ):
        data = {"message": message, "stream": stream}
        assert counted_as(pod, "/workflows/skipping/runs", data=data) == expected, data


def test_an_aiecs_task_that_reaches_its_iteration_limit_is_a_failure(pod: Pod, model: Model) -> None:
    model.tool_call = {"name": "lookup_fetch", "arguments": '{"key": "a"}'}  # the answer needs a second iteration
    serve(pod, model, "aiecs")
    for path in ("/run", "/stream"):
        assert [counted_as(pod, path, params={"iterations": each}) for each in (2, 1)] == ["success", "error"], path
