"""The Anthropic SDK and LiteLLM call a mock of Anthropic's API through an egress proxy with default options."""

from __future__ import annotations

import asyncio
import itertools
import json
import subprocess
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from aiohttp import ClientSession, web

from e2e.protocols.stacks import HERE, python_command
from harness.process import WAIT_TIMEOUT_SECONDS
from tests.support.gate.egress import EgressGate, Provider, Responder, provider
from tests.support.gate.egress_stage import for_seconds
from tests.support.gate.stage import metrics, until

__all__ = ["provider"]

USAGE = {"input_tokens": 4, "cache_creation_input_tokens": 10_000, "cache_read_input_tokens": 20_000}
BREAKER = 'agent_provider_breaker_state{provider="anthropic"}'
ATTEMPTS = 3
"""How often the SDK and LiteLLM's router send a call by default."""


def stream(*events: dict[str, object]) -> web.Response:
    text = "".join(f"event: {each['type']}\ndata: {json.dumps(each)}\n\n" for each in events)
    return web.Response(text=text, content_type="text/event-stream")


async def message(request: web.Request) -> web.StreamResponse:
    """Respond with the name of the model. A stream reports its input tokens twice, as Anthropic's do."""
    asked = await request.json()
    if request.path.endswith("/count_tokens"):
        return web.json_response({"input_tokens": 500})
    head = {"id": "msg_1", "type": "message", "role": "assistant", "model": asked["model"]}
    end, usage = {"stop_reason": "end_turn", "stop_sequence": None}, {**USAGE, "output_tokens": 7}
    if not asked.get("stream"):
        return web.json_response({**head, "content": [{"type": "text", "text": asked["model"]}], **end, "usage": usage})
    return stream(
        {"type": "message_start", "message": {**head, "content": [], "usage": {**USAGE, "output_tokens": 1}}},
        {"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}},
        {"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": asked["model"]}},
        {"type": "content_block_stop", "index": 0},
        {"type": "message_delta", "delta": end, "usage": usage},
        {"type": "message_stop"},
    )


def error(status: int, kind: str, headers: dict[str, str] | None = None) -> Responder:
    """Respond with an error. With status 200, it is the first event of a stream."""
    body: dict[str, object] = {"type": "error", "error": {"type": kind, "message": kind}}

    async def respond(_: web.Request) -> web.StreamResponse:
        return stream(body) if status == 200 else web.json_response(body, status=status, headers=headers)

    return respond


@dataclass
class AnthropicCalls:
    gate: EgressGate
    provider: Provider
    session: ClientSession

    async def client(self, *arguments: object) -> list[str]:
        """Run a scenario of `model_clients.py`, and return its results."""
        variables = {"ANTHROPIC_BASE_URL": f"{self.gate.egress_url}/anthropic", "ANTHROPIC_API_KEY": "key"}
        python = await asyncio.to_thread(python_command, "providers", self.gate.directory, **variables)
        argv = map(str, (*python, HERE / "model_clients.py", *arguments))
        process = await asyncio.create_subprocess_exec(*argv, stdout=subprocess.PIPE)
        try:
            output, _ = await asyncio.wait_for(process.communicate(), 2 * WAIT_TIMEOUT_SECONDS)
        finally:
            if process.returncode is None:
                process.kill()
        assert process.returncode == 0
        return output.decode().splitlines()[-1].split()  # LiteLLM prints hints after errors

    async def counts(self, name: str, label: str, *values: str) -> list[float]:
        found = await metrics(self.session, self.gate)
        return [
            found.get(f'agent_provider_{name}_total{{{label}="{each}",provider="anthropic"}}', 0) for each in values
        ]

    def models(self) -> list[str]:
        return [json.loads(body)["model"] for _, body in self.provider.seen]


@pytest.fixture
async def stage(tmp_path: Path, provider: Provider, request: pytest.FixtureRequest) -> AsyncIterator[AnthropicCalls]:
    gate = EgressGate(tmp_path, provider.port, *getattr(request, "param", ()))
    gate.process.start()
    try:
        async with ClientSession() as session:
            await until(session, f"{gate.admin_url}/livez", 200)
            yield AnthropicCalls(gate, provider, session)
    finally:
        gate.process.stop()


async def test_an_error_as_the_first_event_is_a_failure(stage: AnthropicCalls) -> None:
    """The SDK retries neither error. The proxy retries the overload, because that call was not processed."""
    stage.provider.answers = [error(200, "overloaded_error"), message, error(200, "api_error")]
    assert await stage.client("anthropic", "stream", "stream") == ["large", "APIStatusError"]
    assert await stage.counts("calls", "outcome", "success", "5xx") == [1, 2]


async def test_cached_tokens_are_counted_once(stage: AnthropicCalls) -> None:
    stage.provider.answers = [message] * 3
    assert await stage.client("anthropic", "create", "stream", "count") == ["large", "large", "500"]
    assert await stage.counts("tokens", "direction", "in", "out") == [2 * 30_004, 2 * 7]


async def test_an_overload_that_outlasts_the_sdks_retries_is_retried_as_it_asks(stage: AnthropicCalls) -> None:
    times = []

    async def respond(request: web.Request) -> web.StreamResponse:
        times.append(time.monotonic())
        overloaded = error(529, "overloaded_error", {"Retry-After": "3"})
        return await (overloaded if len(times) <= ATTEMPTS else message)(request)

    stage.provider.answers = [respond] * 10
    assert await stage.client("anthropic", "create") == ["large"]
    assert min(later - earlier for earlier, later in itertools.pairwise(times)) >= 3


async def test_a_client_without_a_fallback_survives_an_overload_of_25_seconds(stage: AnthropicCalls) -> None:
    """The proxy sees the same calls as from a client with a fallback, so a faster first fallback would fail this."""
    stage.provider.answers = [for_seconds(25, error(529, "overloaded_error"), then=message)] * 100
    assert await stage.client("anthropic", "create") == ["large"]


async def test_authentication_errors_are_not_retried_and_open_no_breaker(stage: AnthropicCalls) -> None:
    calls = 12
    stage.provider.answers = [error(401, "authentication_error")] * 100
    assert await stage.client("anthropic", *["create"] * calls) == ["AuthenticationError"] * calls
    assert (len(stage.provider.seen), (await metrics(stage.session, stage.gate))[BREAKER]) == (calls, 0)


def large_is_down(status: int, kind: str) -> list[Responder]:
    async def respond(request: web.Request) -> web.StreamResponse:
        return await (error(status, kind) if (await request.json())["model"] == "large" else message)(request)

    return [respond] * 1000


async def test_litellm_falls_back_and_is_not_held_once_the_fallback_has_worked(stage: AnthropicCalls) -> None:
    stage.provider.answers = large_is_down(529, "overloaded_error")
    assert await stage.client("litellm", 2) == ["small", "small"]
    models = stage.models()
    assert models[models.index("small") + 1 :] == ["large"] * ATTEMPTS + ["small"]


async def test_litellm_falls_back_at_once_if_its_first_model_limits_the_hold(stage: AnthropicCalls) -> None:
    """Without the header, a plain 503 looks like an outage of the provider."""
    stage.provider.answers = large_is_down(503, "api_error")
    assert await stage.client("litellm", 1, 0) == ["small"]
    assert stage.models() == ["large"] * ATTEMPTS + ["small"]


@pytest.mark.parametrize("max_hold", ["", "0"], ids=["default", "limited_hold"])
async def test_litellm_survives_an_outage_of_both_models(stage: AnthropicCalls, max_hold: str) -> None:
    """The outage outlasts LiteLLM's own attempts on both models."""
    stage.provider.answers = [*[error(529, "overloaded_error")] * (2 * ATTEMPTS + 1), message]
    assert await stage.client("litellm", 1, max_hold) in (["large"], ["small"])


@pytest.mark.parametrize("stage", [("--cache", "--cache-calls=all")], indirect=True)
@pytest.mark.parametrize(
    "scenario", [("anthropic", "create", "create"), ("anthropic", "stream", "stream"), ("litellm", 2)]
)
async def test_the_cache_stores_the_answer_and_lets_a_retry_through(
    stage: AnthropicCalls, scenario: tuple[object, ...]
) -> None:
    stage.provider.answers = [message] * 2
    assert await stage.client(*scenario) == stage.models() == ["large"] * 2
    found = await metrics(stage.session, stage.gate)
    skipped = {name: value for name, value in found.items() if name.startswith("agent_cache_skipped_total") and value}
    assert skipped == {'agent_cache_skipped_total{reason="retry"}': 1}


async def test_litellm_falls_back_from_a_rate_limit_and_is_then_not_held(stage: AnthropicCalls) -> None:
    stage.provider.answers = large_is_down(429, "rate_limit_error")
    assert await stage.client("litellm", 1) == ["small"]
    stage.provider.seen.clear()
    assert await stage.client("litellm", 1) == ["small"]
    assert stage.models() == [*["large"] * ATTEMPTS, "small"]
