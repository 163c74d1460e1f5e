"""Python clients of Gemini, Bedrock and OpenAI call a mock through an egress proxy that allows two concurrent calls."""

from __future__ import annotations

import asyncio
import json
import struct
import subprocess
import zlib
from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import quote

import pytest
from aiohttp import ClientSession, web

from e2e.protocols.stacks import HERE, python_command
from harness.process import WAIT_TIMEOUT_SECONDS
from tests.support.gate.egress import EgressGate, Provider, Responder, provider, status
from tests.support.gate.egress_stage import EgressCalls
from tests.support.gate.stage import metric, until

__all__ = ["provider"]

BEDROCK = "bedrock"
STACKS = {"gemini": "adk", "bedrock": "providers", "sockets": "services"}
USAGE = {"usage": {"inputTokens": 3, "cacheReadInputTokens": 10, "outputTokens": 2, "totalTokens": 15}}


@pytest.fixture
async def stage(tmp_path: Path, provider: Provider) -> AsyncIterator[EgressCalls]:
    (tmp_path / "tuning.json").write_text(json.dumps({"generation": 1, "providers": {"maxConcurrentCalls": 2}}))
    names = (f"--provider={name}=http://127.0.0.1:{provider.port}" for name in ("google", BEDROCK))
    gate = EgressGate(tmp_path, provider.port, *names)
    gate.process.start()
    try:
        async with ClientSession() as session:
            await until(session, f"{gate.admin_url}/livez", 200)
            yield EgressCalls(gate, provider, session)
    finally:
        gate.process.kill()
    assert "Traceback" not in (tmp_path / "gate.log").read_text()


async def client(stage: EgressCalls, scenario: str, *arguments: str) -> str:
    keys = (
        "GEMINI_API_KEY",
        "OPENAI_API_KEY",
        "AWS_ACCESS_KEY_ID",
        "AWS_SECRET_ACCESS_KEY",
        "AWS_BEARER_TOKEN_BEDROCK",
    )
    variables = dict.fromkeys(keys, "dummy") | {
        "AWS_REGION": "us-east-1",
        "ANTHROPIC_BEDROCK_BASE_URL": f"{stage.gate.egress_url}/{BEDROCK}",
        "AWS_BEDROCK_RUNTIME_ENDPOINT": f"{stage.gate.egress_url}/{BEDROCK}",
        "GOOGLE_GEMINI_BASE_URL": f"{stage.gate.egress_url}/google",
        "OPENAI_BASE_URL": f"{stage.gate.egress_url}/openai/v1",
    }
    python = await asyncio.to_thread(python_command, STACKS[scenario], stage.gate.directory, **variables)
    argv = (*python, str(HERE / "clients_clouds.py"), scenario, *arguments)
    process = await asyncio.create_subprocess_exec(*argv, stdout=subprocess.PIPE)
    try:
        output, _ = await asyncio.wait_for(process.communicate(), 2 * WAIT_TIMEOUT_SECONDS)
    finally:
        if process.returncode is None:
            process.kill()
    assert process.returncode == 0
    return output.decode().strip()


def reply(body: object, code: int = 200, headers: dict[str, str] | None = None) -> Responder:
    async def respond(_: web.Request) -> web.StreamResponse:
        return web.json_response(body, status=code, headers=headers)

    return respond


def aws_event(kind: str, payload: object) -> bytes:
    """Encode one message of AWS's binary event stream."""
    pairs = ((b":message-type", b"event"), (b":event-type", kind.encode()))
    head = b"".join(bytes([len(name)]) + name + struct.pack("!BH", 7, len(value)) + value for name, value in pairs)
    body = json.dumps(payload).encode()
    sizes = struct.pack("!II", 16 + len(head) + len(body), len(head))
    message = sizes + zlib.crc32(sizes).to_bytes(4) + head + body
    return message + zlib.crc32(message).to_bytes(4)


async def test_gemini_outlasts_a_rate_limit_without_a_retry_of_its_own(stage: EgressCalls) -> None:
    limit = {"code": 429, "status": "RESOURCE_EXHAUSTED"}
    stage.provider.answers = [
        reply({"error": {**limit, "details": [{"retryDelay": "3s"}]}}, 429),
        reply({"error": limit}, 429),
        reply({"candidates": [{"content": {"parts": [{"text": "ok"}]}}]}),
    ]
    assert await client(stage, "gemini") == "ok"


async def test_gemini_learns_of_depleted_credit_at_once(stage: EgressCalls) -> None:
    stage.provider.answers = [reply({"error": {"code": 429, "message": "Your prepayment credits are depleted."}}, 429)]
    assert (await client(stage, "gemini"), len(stage.provider.seen)) == ("429", 1)


async def test_bedrock_calls_with_a_bearer_token_are_held_and_counted(stage: EgressCalls) -> None:
    async def stream(_: web.Request) -> web.StreamResponse:
        events = aws_event("contentBlockDelta", {"contentBlockIndex": 0, "delta": {"text": "two"}})
        events += aws_event("messageStop", {"stopReason": "end_turn"}) + aws_event("metadata", USAGE)
        return web.Response(body=events, content_type="application/vnd.amazon.eventstream")

    model = "arn:aws:bedrock:us-east-1:123456789012:inference-profile/us.amazon.nova-pro-v1:0"
    whole = reply(
        {"output": {"message": {"role": "assistant", "content": [{"text": "one"}]}}, "stopReason": "end_turn", **USAGE}
    )
    throttled = reply({"message": "Too many requests"}, 429, {"x-amzn-ErrorType": "ThrottlingException"})
    own = reply({"content": [{"type": "text", "text": "three"}]})
    stage.provider.answers = [throttled, whole, status(503), stream, *[status(503)] * 3, own]
    assert await client(stage, "bedrock", model) == "one two three"
    requests = [request for request, _ in stage.provider.seen]
    assert requests[0].raw_path == f"/model/{quote(model, safe='')}/converse"
    assert {each.headers["Authorization"] for each in requests} == {"Bearer dummy"}
    for direction, tokens in (("in", 26), ("out", 4)):
        name = f'agent_provider_tokens_total{{direction="{direction}",provider="{BEDROCK}"}}'
        await metric(stage.session, stage.gate, name, tokens)


async def test_responses_socket_counts_only_while_it_works(stage: EgressCalls) -> None:
    async def respond(request: web.Request) -> web.StreamResponse:
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        async for _ in socket:
            await socket.send_json({"type": "response.created", "response": {}})
            await stage.provider.go_on.wait()
            await socket.send_json({"type": "response.completed", "response": {}})
        return socket

    stage.provider.answers = [respond] * 3
    result = asyncio.create_task(client(stage, "sockets", "3"))
    for name in ("agent_background_work", "agent_background_runs"):
        await metric(stage.session, stage.gate, name, 3)
    other = asyncio.create_task(stage.call("m"))
    await metric(stage.session, stage.gate, 'agent_provider_held_calls{provider="openai"}', 1)
    stage.provider.go_on.set()
    assert (await result, await other) == ("200", 200)
    await metric(stage.session, stage.gate, "agent_background_work", 0)


async def test_refused_handshake_reaches_the_client_before_its_timeout(stage: EgressCalls) -> None:
    stage.provider.answers = [status(503)] * 100
    assert await client(stage, "sockets", "1") == "503"
