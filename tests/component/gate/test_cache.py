"""The response cache of a real gate, between the OpenAI SDK or a plain client and a mock provider."""

from __future__ import annotations

import asyncio
import json
import random
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from aiohttp import ClientError, ClientResponse, ClientSession, TCPConnector, web
from aiohttp.test_utils import RawTestServer

from agentscaler_gate.cache_size import reserved_bytes
from agentscaler_gate.egress.cache.entry import RETRY_SECONDS, SETTLED_ANSWERS
from agentscaler_gate.egress.cache.response_cache import IN_TRANSIT_BYTES, RESULT_HEADER
from agentscaler_gate.egress.cache.shared import MAX_RESPONSE_BYTES
from agentscaler_gate.egress.cache.skipped import Skipped
from e2e.agents import chat
from harness.process import WAIT_TIMEOUT_SECONDS, wait_until
from tests.support import ROOT
from tests.support.forked import ForkedProcess
from tests.support.gate.egress import EgressGate, Provider, Responder, provider, status, until_metrics
from tests.support.gate.egress_stage import EgressCalls, body
from tests.support.gate.memory import peak_resident_bytes
from tests.support.gate.stage import eventually, metric, metrics, until

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

__all__ = ["provider"]

MIB = 2**20
HITS, MISSES = "agent_cache_hits_total", "agent_cache_misses_total"
SAVED = 'agent_cache_tokens_saved_total{{direction="{}",provider="openai"}}'
FIRST = b'data: {"choices":[{"delta":{"content":"a"}}],"usage":{"prompt_tokens":3}}\n\n'
LAST = b'data: {"choices":[{"finish_reason":"stop"}]}\n\ndata: [DONE]\n\n'
SKIPPED = 'agent_cache_skipped_total{{reason="{}"}}'


def answer(text, reason="stop"):
    return body(200, json.dumps({"choices": [{"message": {"content": text}, "finish_reason": reason}]}).encode())


def vector(value=1, **headers):
    async def respond(_):
        return web.json_response({"data": [{"embedding": [value]}]}, headers=headers)

    return respond


async def skipped(stage):
    found = await metrics(stage.session, stage.gate)
    return {each.value: found[SKIPPED.format(each)] for each in Skipped if found[SKIPPED.format(each)]}


@pytest.fixture
async def stage(tmp_path: Path, provider: Provider, request: pytest.FixtureRequest) -> AsyncIterator[EgressCalls]:
    """A gate with a cache. A test's parameter contains further arguments."""
    gate = EgressGate(tmp_path, provider.port, "--cache", *getattr(request, "param", ()))
    gate.process.start()
    try:
        async with ClientSession(connector=TCPConnector(limit=0)) as session:
            await until(session, f"{gate.admin_url}/livez", 200)
            yield EgressCalls(gate, provider, session)
    finally:
        provider.go_on.set()
        gate.process.stop()
    assert "Traceback" not in (tmp_path / "gate.log").read_text()


async def stored_bytes(stage):
    return (await metrics(stage.session, stage.gate))["agent_cache_bytes"]


async def post(stage: EgressCalls, headers: dict[str, str] | None = None, **fields: Any) -> ClientResponse:
    """Ask for embeddings if there is an input, and else for a chat completion."""
    path, more = ("embeddings", {}) if "input" in fields else ("chat/completions", {"temperature": 0})
    url = f"{stage.gate.egress_url}/openai/v1/{path}"
    return await stage.session.post(url, json={"model": "a", **more, **fields}, headers=headers)


async def result(stage: EgressCalls, headers: dict[str, str] | None = None, **fields: Any) -> str | None:
    """Make a call, and return the cache's response header."""
    async with await post(stage, headers, **fields) as response:
        await response.read()
        return response.headers.get(RESULT_HEADER)


async def tune(stage: EgressCalls, generation: int, **cache: int) -> None:
    (stage.gate.directory / "tuning.json").write_text(json.dumps({"generation": generation, "cache": cache}))
    await metric(stage.session, stage.gate, "agent_tuning_applied_generation", generation)


def paused_stream(provider: Provider, rest: bytes | None = LAST) -> Responder:
    """Send one event, wait for `go_on`, and then send the rest or break the connection."""

    async def respond(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await response.prepare(request)
        await response.write(FIRST)
        await provider.go_on.wait()
        if rest is None:
            assert request.transport is not None
            request.transport.abort()
        else:
            await response.write(rest)
        return response

    return respond


def after(provider, respond):
    """Wait for `go_on`, and then respond."""

    async def wait_and_respond(request):
        await provider.go_on.wait()
        return await respond(request)

    return wait_and_respond


@pytest.mark.full
@pytest.mark.clock("real")
async def test_openai_sdk(stage: EgressCalls) -> None:
    """The provider never ends its streams, so each is stored when the SDK disconnects after the last event.

    The client repeats each call at once, so a generated answer is served only when asking again has proved futile.
    """

    async def openai(request: web.Request) -> web.StreamResponse:
        document = await request.json()
        if not document.get("stream"):
            return web.json_response((chat.embedding if "input" in document else chat.completion)(document))
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream", "Cache-Control": "no-cache"})
        await response.prepare(request)
        for event in chat.chunks(document):
            await response.write(event.encode())
        await stage.provider.go_on.wait()
        return response

    stage.provider.answers = [openai] * 100
    create = "await client.chat.completions.create(model='%s', messages=[{'role': 'user', 'content': '?'}], %s)"
    stream = create % ("stream", "temperature=0, stream=True, stream_options={'include_usage': True}")
    calls = (
        f"({create % ('cold', 'temperature=0')}).to_json()",
        f"str([each.to_json() async for each in {stream}])",
        "(await client.embeddings.create(model='embed', input='?')).to_json()",
        f"({create % ('warm', 'temperature=1')}).to_json()",
        f"({create % ('fresh', '''temperature=0, extra_headers={'Cache-Control': 'no-cache'}''')}).to_json()",
    )
    settled, times = SETTLED_ANSWERS, SETTLED_ANSWERS + 2
    different = await stage.sdk(", ".join(f"len({{{each} for _ in range({times})}})" for each in calls))
    assert stage.sent() == {"cold": settled, "stream": settled, "embed": 1, "warm": times, "fresh": times}
    assert different.split() == list(map(str, stage.sent().values()))
    assert await skipped(stage) == {"retry": 2 * (settled - 1), "sampling": times}
    found = await metrics(stage.session, stage.gate)
    assert (found[HITS], found[MISSES]) == (2 + 2 + times - 1, 2 * settled + 1 + times)
    assert (found[SAVED.format("in")], found[SAVED.format("out")]) == (2 * (80 + 80) + (times - 1) * 4, 2 * (20 + 20))
    assert found['agent_provider_tokens_total{direction="in",provider="openai"}'] == 2 * (settled + times) * 80 + 4


async def test_hit_replays_the_response_without_the_headers_of_the_moment(stage: EgressCalls) -> None:
    async def respond(_: web.Request) -> web.StreamResponse:
        headers = {"x-request-id": "1", "Set-Cookie": "a=b", "x-ratelimit-remaining-tokens": "5"}
        return web.json_response({"embedding": [1], "text": "é" * 100_000}, headers=headers)

    stage.provider.answers = [respond]
    async with await post(stage, input="a") as miss:
        content = await miss.read()
    await stage.provider.stop()
    async with await post(stage, input="a") as hit:
        assert await hit.read() == content
    assert (miss.headers[RESULT_HEADER], miss.headers["Set-Cookie"]) == ("miss", "a=b")
    assert (hit.headers[RESULT_HEADER], hit.headers["x-request-id"]) == ("hit", "1")
    kept = {"age", "date", "x-request-id", "content-type", "content-length", "server", RESULT_HEADER.lower()}
    assert {name.lower() for name in hit.headers} == kept


async def test_credentials_share_nothing(stage: EgressCalls) -> None:
    one, other = {"Authorization": "Bearer one"}, {"Authorization": "Bearer other"}
    stage.provider.answers = [after(stage.provider, vector())] * 2
    calls = [asyncio.create_task(result(stage, each, input="a")) for each in (one, other)]
    await eventually(lambda: stage.provider.running == 2, "both calls reach the provider")
    stage.provider.go_on.set()
    assert await asyncio.gather(*calls) == ["miss", "miss"]
    assert [await result(stage, each, input="a") for each in (one, other, None)] == ["hit", "hit", "miss"]


async def test_no_cache_refreshes_the_entry_and_no_store_bypasses_it(stage: EgressCalls) -> None:
    stage.provider.answers = [vector(number) for number in range(3)]
    directives = ("", "no-cache", "no-store", "max-age=600")
    results = [await result(stage, {"Cache-Control": each}, input="a") for each in directives]
    assert results == ["miss", "miss", None, "hit"]
    async with await post(stage, input="a") as response:
        assert await response.json() == {"data": [{"embedding": [1]}]}


async def test_an_older_call_does_not_overwrite_a_refreshed_entry(stage):
    stage.provider.answers = [after(stage.provider, vector(1)), vector(2)]
    older = asyncio.create_task(result(stage, input="a"))
    await eventually(lambda: stage.provider.running == 1, "the call reaches the provider")
    assert await result(stage, {"Cache-Control": "no-cache"}, input="a") == "miss"
    stage.provider.go_on.set()
    await older
    async with await post(stage, input="a") as response:
        assert (response.headers[RESULT_HEADER], await response.json()) == ("hit", {"data": [{"embedding": [2]}]})


async def test_the_age_of_a_response_includes_its_time_in_other_caches(stage):
    stage.provider.answers = [vector(Age="500")] * 2
    await result(stage, input="a")
    async with await post(stage, input="a") as hit:
        assert int(hit.headers["Age"]) >= 500
    assert await result(stage, {"Cache-Control": "max-age=60"}, input="a") == "miss"


async def test_a_rejected_answer_stays_blocked_after_a_slow_retry_that_fails(stage):
    stage.provider.answers = [answer("bad"), after(stage.provider, answer("cut", "length")), answer("good")]
    await result(stage)
    retry = asyncio.create_task(result(stage))
    await eventually(lambda: stage.provider.running == 1, "the retry reaches the provider")
    await asyncio.sleep(RETRY_SECONDS)
    stage.provider.go_on.set()
    assert [await retry, await result(stage)] == ["miss", "miss"]


async def test_each_idempotency_key_reaches_the_provider(stage):
    stage.provider.answers = [vector()] * 2
    assert [await result(stage, {"Idempotency-Key": each}, input="a") for each in "12"] == [None, None]
    assert await skipped(stage) == {"state": 2}


async def test_a_private_response_is_not_shared(stage):
    stage.provider.answers = [after(stage.provider, vector(**{"Cache-Control": "private"}))] * 2
    calls = [asyncio.create_task(result(stage, input="a")) for _ in range(2)]
    await metric(stage.session, stage.gate, "agent_background_work", 2)
    stage.provider.go_on.set()
    assert await asyncio.gather(*calls) == ["miss", "miss"]


async def test_a_retry_reaches_the_provider_and_a_later_run_gets_a_hit(stage):
    """The agent accepts only "good". A run asks as often as its path says, and fails if no answer was good."""

    async def run(request):
        for _ in range(int(request.path[1:])):
            async with await post(stage, seed=request.query["seed"]) as response:
                if (await response.json())["choices"][0]["message"]["content"] == "good":
                    return web.Response()
        return web.Response(status=500)

    async def runs(seed, *attempts):
        responses = [await stage.session.post(f"{stage.gate.url}/{each}?seed={seed}") for each in attempts]
        return [each.status for each in responses]

    async with RawTestServer(run, port=stage.gate.agent_port):
        stage.provider.answers = [answer("bad")] * 4 + [answer("good")]
        assert (await runs(1, 5, 1, 1), len(stage.provider.seen)) == ([200] * 3, 5)
        stage.provider.answers = [answer("bad"), answer("good")]
        assert (await runs(2, 1, 1, 1), len(stage.provider.seen)) == ([500, 200, 200], 7), "the client retries the run"


@pytest.mark.parametrize("stage", [("--cache-calls=all",)], indirect=True)
async def test_all_calls_can_be_cached(stage: EgressCalls) -> None:
    stage.provider.answers = [answer("a")] * SETTLED_ANSWERS
    results = [await result(stage, temperature=1, tools=[{"type": "function"}]) for _ in range(SETTLED_ANSWERS + 1)]
    assert results == [*["miss"] * SETTLED_ANSWERS, "hit"]


async def test_failed_and_incomplete_responses_are_not_stored(stage: EgressCalls) -> None:
    async def private(_: web.Request) -> web.StreamResponse:
        return web.json_response({}, headers={"Cache-Control": "no-store"})

    error = b'data: {"error":{"type":"server_error"}}\n\n'
    streams = [body(200, each, "text/event-stream") for each in (FIRST, FIRST + error + LAST)]
    stage.provider.answers = [status(400), body(500, b"{}"), body(200, b'{"error":{}}'), *streams, private]
    stage.provider.answers += [answer("a", "length"), answer("")]
    assert [await result(stage) for _ in range(8)] == ["miss"] * 8
    assert (await skipped(stage), await stored_bytes(stage)) == ({"unfinished": 6, "directive": 1, "empty": 1}, 0)


async def test_the_gates_own_error_reaches_the_client(stage: EgressCalls) -> None:
    await stage.provider.stop()
    async with await post(stage, {"X-Agentscaler-Max-Hold": "0"}) as response:
        assert (response.status, (await response.json())["error"]["type"]) == (502, "agentscaler_gate")


async def test_identical_streams_share_one_request_even_if_the_first_client_leaves(stage: EgressCalls) -> None:
    stage.provider.answers = [paused_stream(stage.provider)]
    first, *others = [await post(stage) for _ in range(5)]
    for each in (first, *others):
        assert await each.content.readexactly(len(FIRST)) == FIRST, "events arrive before the stream ends"
    first.close()
    await metric(stage.session, stage.gate, "agent_background_work", len(others))
    stage.provider.go_on.set()
    assert [(each.headers[RESULT_HEADER], await each.content.read()) for each in others] == [("hit", LAST)] * 4
    assert (await stored_bytes(stage) > 0, len(stage.provider.seen)) == (True, 1)
    await metric(stage.session, stage.gate, SAVED.format("in"), 4 * 3)


async def test_the_request_ends_when_its_last_client_leaves(stage: EgressCalls) -> None:
    stage.provider.answers = [paused_stream(stage.provider)]
    for each in [await post(stage) for _ in range(2)]:
        each.close()
    await eventually(lambda: stage.provider.running == 0, "the provider sees the disconnect")
    assert (await skipped(stage), await stored_bytes(stage)) == ({"unfinished": 1}, 0)


async def test_the_first_line_of_an_abandoned_ndjson_stream_is_not_stored(stage: EgressCalls) -> None:
    line = b'{"response":"Hel","done":false}\n'

    async def ollama(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "application/x-ndjson"})
        await response.prepare(request)
        await response.write(line)
        await stage.provider.go_on.wait()
        return response

    stage.provider.answers = [ollama]
    first = await post(stage)
    assert await first.content.readline() == line
    first.close()
    await eventually(lambda: stage.provider.running == 0, "the provider sees the disconnect")
    assert (await skipped(stage), await stored_bytes(stage)) == ({"unfinished": 1}, 0)


async def test_a_retry_does_not_join_the_call_on_which_it_timed_out(stage: EgressCalls) -> None:
    """Otherwise clients that retry in turn would keep a hung call alive forever."""
    stage.provider.answers = [stage.provider.waits]
    first = asyncio.create_task(result(stage))
    await eventually(lambda: stage.provider.running == 1, "the call reaches the provider")
    second = asyncio.create_task(result(stage))
    await metric(stage.session, stage.gate, "agent_background_work", 2)
    first.cancel()
    await metric(stage.session, stage.gate, "agent_background_work", 1)
    assert await asyncio.wait_for(result(stage), WAIT_TIMEOUT_SECONDS) == "miss"
    stage.provider.go_on.set()
    assert await second == "hit"


async def test_a_broken_stream_breaks_for_every_client(stage: EgressCalls) -> None:
    stage.provider.answers = [paused_stream(stage.provider, rest=None)]
    responses = [await post(stage) for _ in range(2)]
    stage.provider.go_on.set()
    for each in responses:
        with pytest.raises(ClientError):
            await each.read()
    assert (await skipped(stage), await stored_bytes(stage)) == ({"unfinished": 1}, 0)


async def test_a_failure_is_not_shared(stage: EgressCalls) -> None:
    async def fail(_: web.Request) -> web.StreamResponse:
        await stage.provider.go_on.wait()
        return web.Response(status=500)

    async def call() -> int:
        async with await post(stage) as response:
            await response.read()
            return response.status

    stage.provider.answers = [fail]
    calls = [asyncio.create_task(call()) for _ in range(3)]
    await metric(stage.session, stage.gate, "agent_background_work", len(calls))
    stage.provider.go_on.set()
    assert sorted(await asyncio.gather(*calls)) == [200, 200, 500]


async def test_a_shared_call_is_retried_after_its_first_client_has_left(stage: EgressCalls) -> None:
    await stage.provider.stop()
    first = asyncio.create_task(post(stage))
    await metric(stage.session, stage.gate, MISSES, 1)
    second = asyncio.create_task(result(stage))
    await metric(stage.session, stage.gate, "agent_background_work", 2)
    first.cancel()
    await metric(stage.session, stage.gate, "agent_background_work", 1)
    await stage.provider.start()
    assert await second == "hit"
    assert [json.loads(content) for _, content in stage.provider.seen] == [{"model": "a", "temperature": 0}]


async def test_an_oversized_response_is_shared_but_not_stored(stage: EgressCalls) -> None:
    rest = b"data: " + b"x" * (2 * MAX_RESPONSE_BYTES) + b"\n\n" + LAST
    stage.provider.answers = [paused_stream(stage.provider, rest)]
    responses = [await post(stage) for _ in range(3)]
    stage.provider.go_on.set()
    assert [each == FIRST + rest for each in await asyncio.gather(*(each.read() for each in responses))] == [True] * 3
    assert (await skipped(stage), await stored_bytes(stage)) == ({"size": 1}, 0)


async def test_tuning_sets_the_size_and_the_ttl(stage: EgressCalls) -> None:
    await tune(stage, 2, maxBytes=25_000)
    stage.provider.answers = [body(200, json.dumps({"embedding": "x" * 10_000}).encode())] * 10
    assert [await result(stage, input=seed) for seed in (1, 2, 1, 3, 1, 2)] == "miss miss hit miss hit miss".split()  # noqa: SIM905
    found = await metrics(stage.session, stage.gate)
    assert (found["agent_cache_evictions_total"], found["agent_cache_limit_bytes"]) == (2, 25_000)
    assert 20_000 < found["agent_cache_bytes"] <= 25_000
    await tune(stage, 3, ttlSeconds=1)
    await until_metrics(stage.session, stage.gate, lambda found: found["agent_cache_expired_total"] == 2)
    assert await result(stage, input=1) == "miss"
    await tune(stage, 4, maxBytes=0)
    assert await result(stage, input=1) is None


@pytest.mark.parametrize("stage", [("--memory-limit=192",)], indirect=True)
@pytest.mark.full
@pytest.mark.clock("real")
async def test_the_cache_stays_within_its_share_of_the_memory_limit(stage: EgressCalls) -> None:
    """Responses of mixed sizes replace the content of the cache several times, which fragments the heap."""
    rng, size_bytes = random.Random(1), 48 * MIB
    await tune(stage, 2, maxBytes=2**30)
    at_rest = peak_resident_bytes(stage.gate.process.pid)

    async def respond(request: web.Request) -> web.StreamResponse:
        return web.Response(
            body=b'{"embedding":"%s"}' % (b"x" * (await request.json())["dimensions"]), content_type="application/json"
        )

    async def client() -> None:
        while sizes:
            assert await result(stage, dimensions=sizes.pop(), input=len(sizes)) == "miss"

    sizes = [int(MAX_RESPONSE_BYTES * 0.5 ** rng.uniform(0.1, 10)) for _ in range(350)]
    assert sum(sizes) > 3.5 * size_bytes
    stage.provider.answers = [respond] * len(sizes)
    await asyncio.gather(*(client() for _ in range(4)))
    found = await metrics(stage.session, stage.gate)
    assert (
        size_bytes - MAX_RESPONSE_BYTES < found["agent_cache_bytes"] <= found["agent_cache_limit_bytes"] == size_bytes
    )
    assert peak_resident_bytes(stage.gate.process.pid) - at_rest < reserved_bytes(size_bytes) + IN_TRANSIT_BYTES


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--cache"], "--cache requires the egress proxy"),
        (["--cache-calls=all"], "--cache-calls requires --cache"),
        (["--cache", "--cache-calls=some"], "invalid choice"),
    ],
)
def test_invalid_options(tmp_path: Path, options: list[str], message: str) -> None:
    process = ForkedProcess(
        [sys.executable, "-m", "agentscaler", "gate", *options], log=tmp_path / "gate.log", cwd=ROOT
    )
    process.start()
    wait_until(lambda: not process.alive, WAIT_TIMEOUT_SECONDS, "the gate exits")
    assert (process.returncode, message in (tmp_path / "gate.log").read_text()) == (2, True)


async def test_text_is_not_stored_as_the_answer_to_a_request_for_json(stage):
    stage.provider.answers = [answer("Here you are"), answer("{}")]
    assert await result(stage, response_format={"type": "json_object"}) == "miss"
    assert (await skipped(stage), await stored_bytes(stage)) == ({"unfinished": 1}, 0)
    assert await result(stage, response_format={"type": "json_object"}) == "miss"
    assert await stored_bytes(stage) > 0
