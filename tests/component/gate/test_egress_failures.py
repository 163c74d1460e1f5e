"""The egress proxy with default options: the failure of one call, model or credential is not an outage."""

from __future__ import annotations

import asyncio
import time
from email.utils import formatdate

import pytest
from aiohttp import web

from tests.support.gate.egress import status, well
from tests.support.gate.egress_stage import BREAKER, EgressCalls, body, for_seconds, stage
from tests.support.gate.stage import metric, metrics

__all__ = ["stage"]  # fixtures

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

OVERLOADED = b'event: error\ndata: {"type":"error","error":{"type":"overloaded_error","message":"Overloaded"}}\n\n'
NO_QUOTA = b'{"error":{"type":"insufficient_quota","code":"insufficient_quota"}}'
SDK_HEADERS = {"X-Stainless-Retry-Count": "0", "X-Stainless-Read-Timeout": "600"}
PROMPT = {"model": "a", "input": "?"}
CHUNK = b'data: {"choices":[{"index":0,"delta":{"content":"hi"}}]}\n\ndata: [DONE]\n\n'


@pytest.mark.full
@pytest.mark.clock("real")
async def test_a_call_that_always_gets_504_is_sent_as_often_as_the_sdk_sends_it(stage: EgressCalls) -> None:
    stage.respond(a=status(504), b=status(504))
    assert await stage.sdk("await chat('a'), await chat('b', client.with_options(max_retries=0))") == "504 504"
    assert stage.sent() == {"a": 3, "b": 1}
    assert ((await metrics(stage.session, stage.gate))[BREAKER], await stage.run()) == (0, 200)


@pytest.mark.full
@pytest.mark.clock("real")
async def test_six_seconds_of_502_fail_no_call_of_the_sdk(stage: EgressCalls) -> None:
    stage.respond(a=for_seconds(6, status(502)))
    assert await stage.sdk("await asyncio.gather(*(chat('a') for _ in range(8)))") == str([200] * 8)
    assert stage.sent()["a"] <= 3 * 8


async def test_a_retry_after_a_502_waits_only_until_a_later_call_succeeds(stage: EgressCalls) -> None:
    stage.provider.answers = [status(502), well, well]
    assert await stage.call("a") == 502
    url = f"{stage.gate.egress_url}/openai/v1/chat/completions"
    headers = {"Authorization": "Bearer key", "X-Stainless-Retry-Count": "2"}
    retry = asyncio.ensure_future(stage.session.post(url, json={"model": "a"}, headers=headers))
    assert not (await asyncio.wait([retry], timeout=1))[0]
    assert await stage.call("a") == 200
    async with await asyncio.wait_for(retry, 5) as response:  # the whole delay is 8 seconds
        assert response.status == 200


@pytest.mark.parametrize(
    ("code", "error", "result"),
    [
        (504, "logical service 10.96.0.9:80: route default.http: Service.app.vllm:80: service in fail-fast", (200, 2)),
        (502, "endpoint 10.244.0.58:8000: client error (Connect)", (200, 2)),
        (502, "endpoint 10.244.0.58:8000: client error (SendRequest)", (502, 1)),
    ],
)
async def test_call_is_retried_if_linkerd_reached_no_server(
    stage: EgressCalls, code: int, error: str, result: tuple[int, int]
) -> None:
    async def linkerd(_: web.Request) -> web.StreamResponse:
        return web.Response(status=code, headers={"l5d-proxy-error": error})

    stage.provider.answers = [linkerd, well]
    assert (await stage.call("a"), stage.sent()["a"]) == result


@pytest.mark.parametrize("code", [429, 503, 529])
async def test_a_call_that_creates_something_is_sent_once(stage: EgressCalls, code: int) -> None:
    stage.provider.answers = [status(code)] * 10
    url = f"{stage.gate.egress_url}/openai/v1/responses"
    async with stage.session.post(url, json={"model": "job", "input": "", "background": True}) as response:
        assert (response.status, await stage.call("batch", path="batches")) == (code, code)
    assert stage.sent() == {"job": 1, "batch": 1}


async def test_the_failed_calls_of_few_runs_do_not_open_the_breaker(stage: EgressCalls) -> None:
    stage.respond(a=status(500))
    assert await asyncio.gather(*(stage.call("a") for _ in range(16))) == [500] * 16
    assert ((await metrics(stage.session, stage.gate))[BREAKER], stage.sent()) == (0, {"a": 16})


async def test_the_stream_of_a_session_gets_its_headers_before_its_first_event(stage: EgressCalls) -> None:
    async def session(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await response.prepare(request)
        await stage.provider.go_on.wait()
        return response

    stage.provider.answers = [session]
    async with asyncio.timeout(4.9), stage.session.get(f"{stage.gate.egress_url}/anthropic/v1/sessions/1/stream"):
        stage.provider.go_on.set()  # withheld headers would have taken 5 s


async def test_a_stream_is_not_withheld_while_the_model_reasons(stage: EgressCalls) -> None:
    async def reasons(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await response.prepare(request)
        await response.write(b'data: {"type":"response.created"}\n\n')
        await stage.provider.go_on.wait()
        return response

    stage.provider.answers = [reasons]
    async with asyncio.timeout(4.9), stage.session.post(f"{stage.gate.egress_url}/openai/v1/responses", json=PROMPT):
        stage.provider.go_on.set()  # withheld headers would have taken 5 s


async def test_a_retry_that_succeeds_after_reasoning_shows_that_a_500_is_worth_retrying(stage: EgressCalls) -> None:
    async def reasons(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await response.prepare(request)
        await response.write(b'data: {"type":"response.created"}\n\n')
        await stage.provider.go_on.wait()
        await response.write(b'data: {"type":"response.output_text.delta","delta":"hi"}\n\n')
        return response

    url = f"{stage.gate.egress_url}/openai/v1/responses"
    stage.provider.answers = [status(500), reasons, status(500), well]
    async with stage.session.post(url, json=PROMPT) as response:
        assert response.status == 500
    async with stage.session.post(url, json=PROMPT) as response:
        stage.provider.go_on.set()
        assert b"hi" in await response.read()
    async with stage.session.post(url, json=PROMPT | {"input": "!"}) as response:
        assert response.status == 200


async def test_only_the_top_level_of_a_call_can_start_a_job(stage: EgressCalls) -> None:
    async def send(**members: object) -> int:
        stage.provider.answers = [status(503), well]
        async with stage.session.post(
            f"{stage.gate.egress_url}/openai/v1/responses", json=PROMPT | members
        ) as response:
            return response.status

    nested = [{"text": '"}]', "input": {"background": True, "conversation": {"id": "conv_1"}}}]
    assert await send(input=nested, background=False, conversation=None) == 200
    assert await send(input=nested, background=True) == 503
    assert await send(conversation={"id": "conv_1"}) == 503


async def test_a_call_whose_remote_tools_may_have_acted_is_not_repeated(stage: EgressCalls) -> None:
    async def send(path: str, **members: object) -> int:
        stage.provider.answers = [status(529), well]
        async with stage.session.post(f"{stage.gate.egress_url}/{path}", json=PROMPT | members) as response:
            return response.status

    assert await send("openai/v1/responses", tools=[{"type": "function", "name": "mcp"}], input='"type":"mcp"') == 200
    assert await send("anthropic/v1/messages", mcp_servers=[]) == 200
    assert await send("openai/v1/responses", tools=[{"type": "mcp", "server_label": "mail"}]) == 529
    assert await send("anthropic/v1/messages", mcp_servers=[{"type": "url", "name": "mail"}]) == 529
    assert await send("openai/v1beta/interactions", tools=[{"type": "mcp_server", "name": "mail"}]) == 529


async def test_one_refused_call_does_not_open_the_breaker(stage: EgressCalls) -> None:
    stage.provider.answers = [status(503)] * 3
    (stage.gate.directory / "tuning.json").write_text('{"generation":2,"circuitBreaker":{"minimumNumberOfCalls":3}}')
    await metric(stage.session, stage.gate, "agent_tuning_applied_generation", 2)
    assert await stage.call("a") == 200
    assert ((await metrics(stage.session, stage.gate))[BREAKER], await stage.run()) == (0, 200)


async def test_three_refused_calls_open_the_breaker_and_new_runs_wait(stage: EgressCalls) -> None:
    for _ in range(30):
        await stage.call("a")
    stage.respond(a=status(503))
    calls = [asyncio.create_task(stage.call("a")) for _ in range(3)]
    await metric(stage.session, stage.gate, BREAKER, 2)
    runs = [asyncio.create_task(stage.run("fails")) for _ in range(2)]
    await metric(stage.session, stage.gate, "agent_queue_depth", 1)
    assert [await stage.run() for _ in range(5)] == [200] * 5, "a route that needs no provider keeps moving"
    stage.respond()
    assert await asyncio.gather(*calls, *runs) == [200, 200, 200, 500, 500]
    await metric(stage.session, stage.gate, BREAKER, 0)


@pytest.mark.full
@pytest.mark.clock("real")
async def test_a_client_falls_back_from_an_overloaded_model(stage: EgressCalls) -> None:
    stage.respond(large=status(529))
    first = "client.with_options(max_retries=0)"
    calls = f"await asyncio.gather(*(chat('large', {first}) for _ in range(4))), await chat('small')"
    assert await stage.sdk(calls) == "[529, 529, 529, 529] 200"


async def test_an_overloaded_model_delays_neither_the_fallback_nor_its_own_recovery(stage: EgressCalls) -> None:
    stage.respond(large=status(529))
    async with asyncio.timeout(25):  # the SDK's timeout allows a hold of 300 s
        assert await asyncio.gather(*(stage.call("large", headers=SDK_HEADERS) for _ in range(4))) == [529] * 4
        assert await stage.call("small", headers=SDK_HEADERS) == 200
    assert ((await metrics(stage.session, stage.gate))[BREAKER], await stage.run()) == (2, 200)
    began = time.monotonic()
    assert (await stage.call("large"), await stage.call("small")) == (529, 200)
    stage.respond()
    assert [await stage.call("large") for _ in range(3)] == [200] * 3
    assert time.monotonic() - began < 5  # the breaker's open period has not ended
    assert (await metrics(stage.session, stage.gate))[BREAKER] == 0


async def test_a_rate_limit_affects_one_model_and_one_credential(stage: EgressCalls) -> None:
    stage.respond(large=status(429))
    async with asyncio.timeout(15):
        for _ in range(12):
            assert (await stage.call("large"), await stage.call("small")) == (429, 200)
        assert ((await metrics(stage.session, stage.gate))[BREAKER], await stage.run()) == (0, 200)
        stage.respond()
        assert await stage.call("large", key="another") == 200


async def test_working_embeddings_do_not_shorten_the_hold(stage: EgressCalls) -> None:
    stage.respond(a=for_seconds(4, status(503)))
    call = asyncio.create_task(stage.call("a"))
    await metric(stage.session, stage.gate, 'agent_provider_held_calls{provider="openai"}', 1)
    assert (await stage.call("b", path="embeddings"), await call) == (200, 200)


@pytest.mark.full
@pytest.mark.clock("real")
async def test_only_the_sdk_retries_quota_and_authentication_errors(stage: EgressCalls) -> None:
    stage.respond(a=body(429, NO_QUOTA), b=status(401))
    calls = "set(await asyncio.gather(*(chat(each) for each in 'ab' * 12))) == {429, 401}"
    assert await stage.sdk(calls) == "True"
    found = await metrics(stage.session, stage.gate)
    assert (found[BREAKER], found['agent_upstream_errors_total{kind="429"}'], await stage.run()) == (0, 0, 200)
    assert found['agent_provider_calls_total{outcome="429",provider="openai"}'] == stage.sent()["a"] == 3 * 12
    assert stage.sent()["b"] == 12


async def test_quota_and_authentication_errors_are_returned_at_once(stage: EgressCalls) -> None:
    stage.respond(a=body(429, NO_QUOTA), b=status(401))
    for attempt in range(3):
        headers = SDK_HEADERS | {"X-Stainless-Retry-Count": str(attempt)}
        async with asyncio.timeout(1):
            assert await asyncio.gather(*(stage.call(each, headers=headers) for each in "ab" * 12)) == [429, 401] * 12


async def test_every_form_of_retry_after_is_honored(stage: EgressCalls) -> None:
    async def seconds(model: str) -> float:
        began = time.monotonic()
        assert await stage.call(model) == 200
        return time.monotonic() - began

    async def in_four_seconds(request: web.Request) -> web.StreamResponse:
        return await status(503, Retry_After=formatdate(time.time() + 4, usegmt=True))(request)

    stage.respond(
        ms=for_seconds(0.1, status(503, retry_after_ms="2000")),
        decimal=for_seconds(0.1, status(503, Retry_After="2.0")),
        date=for_seconds(0.1, in_four_seconds),
    )
    assert min(await asyncio.gather(*map(seconds, ("ms", "decimal", "date")))) >= 2


@pytest.mark.full
@pytest.mark.clock("real")
async def test_an_error_as_the_first_event_is_retried(stage: EgressCalls) -> None:
    stream = "text/event-stream"
    stage.respond(a=for_seconds(3, body(200, OVERLOADED, stream), then=body(200, CHUNK, stream)))
    assert await stage.sdk("await chat('a', stream=True)") == "['hi']"
    found = await metrics(stage.session, stage.gate)
    assert found['agent_provider_calls_total{outcome="5xx",provider="openai"}'] == stage.sent()["a"] - 1 > 0
    assert found['agent_provider_calls_total{outcome="success",provider="openai"}'] == 1


async def test_a_late_first_event_passes_unchanged_and_counts_as_a_failure(stage: EgressCalls) -> None:
    async def late(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await response.prepare(request)
        await response.write(OVERLOADED[:20])
        await stage.provider.go_on.wait()
        await response.write(OVERLOADED[20:])
        return response

    stage.provider.answers = [late]
    async with stage.session.post(f"{stage.gate.egress_url}/openai/v1/responses", json=PROMPT) as response:
        stage.provider.go_on.set()
        assert await response.read() == OVERLOADED
    await metric(stage.session, stage.gate, 'agent_provider_calls_total{outcome="5xx",provider="openai"}', 1)


@pytest.mark.full
@pytest.mark.clock("real")
async def test_a_background_response_counts_its_tokens_once(stage: EgressCalls) -> None:
    done = body(200, b'{"id":"resp_1","output":[],"usage":{"input_tokens":1000,"output_tokens":5}}')
    stage.provider.answers = [body(200, b'{"id":"resp_1","status":"queued","usage":null}'), done, done, done]
    create = "(await client.responses.create(model='a', input='?', background=True)).id"
    fetch = "[(await client.responses.retrieve('resp_1')).usage.input_tokens for _ in range(3)]"
    assert await stage.sdk(f"{create}, {fetch}") == "resp_1 [1000, 1000, 1000]"
    found = await metrics(stage.session, stage.gate)
    assert found['agent_provider_tokens_total{direction="in",provider="openai"}'] == 1000
