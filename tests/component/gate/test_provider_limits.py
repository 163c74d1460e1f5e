"""Rate limits, the wait of new runs for a provider, and timeouts, in a real gate."""

import asyncio
import json
from collections import Counter

import pytest
from aiohttp import ClientConnectionError, ClientError, ClientSession, web

from agentscaler_gate.command import gate as gate_command
from harness.process import WAIT_TIMEOUT_SECONDS
from tests.support.gate.egress import EgressGate, provider, status, well
from tests.support.gate.egress_stage import BREAKER, EgressCalls
from tests.support.gate.stage import Server, always_runs, eventually, metric, metrics, until

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

__all__ = ["provider"]

QUEUE = "agent_queue_depth"


@pytest.fixture
async def stage(tmp_path, provider, request):
    """A gate with one run in flight. A test's parameter contains further arguments."""
    (tmp_path / "tuning.json").write_text(json.dumps({"generation": 1, "circuitBreaker": {"minimumNumberOfCalls": 1}}))
    gate, agent = EgressGate(tmp_path, provider.port, *always_runs("fails"), *getattr(request, "param", ())), Server()
    await agent.start(gate.agent_port)
    gate.process.start()
    try:
        async with ClientSession() as session:
            await until(session, f"{gate.admin_url}/readyz", 200)
            run = asyncio.create_task(session.post(f"{gate.url}/waits"))
            await eventually(lambda: agent.seen, "the run reaches the agent")
            yield EgressCalls(gate, provider, session)
            agent.go_on.set()
            (await run).close()
    finally:
        gate.process.kill()
        await agent.stop()
    assert "Traceback" not in (tmp_path / "gate.log").read_text()


async def call(stage, **members):
    url = f"{stage.gate.egress_url}/openai/v1/chat/completions"
    async with stage.session.post(url, json={"model": "a", **members}) as response:
        await response.read()
        return response.status


async def reaches(stage, name, value):
    await metric(stage.session, stage.gate, name, value)


async def test_a_repeated_call_is_held_and_new_runs_wait_for_it(stage):
    """The provider throttles one attempt of a call, and all attempts of two others until `go_on`."""
    attempts = Counter()

    async def limit(request):
        attempts[prompt := (await request.json())["prompt"]] += 1
        passes = stage.provider.go_on.is_set() or (prompt == "slow" and attempts[prompt] > 1)
        return await (well if passes else status(429))(request)

    stage.provider.answers = [limit] * 1000
    assert [await call(stage, prompt=each) for each in "ab"] == [429] * 2, "a client that falls back gets the chance"
    while await call(stage, prompt="slow") != 200:
        assert attempts["slow"] == 1
    repeated, runs = asyncio.gather(*(call(stage, prompt=each) for each in "ab")), []
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while not (await metrics(stage.session, stage.gate))["agent_provider_wait_seconds_total"]:
            runs.append(asyncio.create_task(stage.run("fails")))
            await asyncio.sleep(0.1)
    assert not repeated.done()
    stage.provider.go_on.set()
    assert (await repeated, set(await asyncio.gather(*runs))) == ([200] * 2, {500})
    assert (await metrics(stage.session, stage.gate))[BREAKER] == 0


async def test_an_unusable_retry_after_causes_no_storm_and_a_long_one_no_wait(stage):
    for delay in ("0", "-43", "nan", "soon", "Wed, 21 Oct 2015 07:28:00 GMT", "86400"):
        stage.provider.seen.clear()
        stage.provider.answers = [status(429, Retry_After=delay)] * 100
        assert await call(stage, prompt=delay) == 429
        assert len(stage.provider.seen) <= (1 if delay == "86400" else 3)


async def test_the_first_429_of_a_client_without_retries_is_held(stage):
    stage.provider.answers = [status(429, Retry_After="2.1")]
    url = f"{stage.gate.egress_url}/own/models/a:generateContent"
    async with stage.session.post(url, json={}, headers={"X-Goog-Api-Client": "google-genai-sdk/1"}) as response:
        assert (response.status, len(stage.provider.seen)) == (200, 2)


async def test_a_limit_on_one_tier_passes_through(stage):
    assert await call(stage, service_tier="flex") == 200
    stage.respond(a=status(429))
    assert [await call(stage, service_tier="flex") for _ in range(20)] == [429] * 20
    assert (len(stage.provider.seen), await stage.run()) == (21, 200)
    stage.respond()
    assert await call(stage) == 200


async def open_the_breaker(stage, *, starts_run=True):
    """Open it, and let the one run through that still starts for its route."""
    stage.respond(a=status(500))
    assert await stage.call("a") == 500
    await reaches(stage, BREAKER, 2)
    if starts_run:
        assert await stage.run("fails") == 500


async def test_a_run_waits_for_an_open_breaker(stage):
    await open_the_breaker(stage)
    run = asyncio.create_task(stage.run("fails"))
    await reaches(stage, QUEUE, 1)
    stage.respond()
    assert (await stage.call("a"), await run) == (200, 500)
    await reaches(stage, BREAKER, 0)


@pytest.mark.parametrize("stage", [["--never-hold=openai/embeddings", "--never-hold=anthropic"]], indirect=True)
async def test_errors_that_the_agent_handles_hold_no_call_and_no_run(stage):
    stage.respond(a=status(503))
    assert [await stage.call("a", path="embeddings") for _ in range(5)] == [503] * 5
    async with stage.session.post(f"{stage.gate.egress_url}/anthropic/v1/messages", json={"model": "a"}) as response:
        assert (response.status, stage.sent()) == (503, {"a": 6})
    assert await asyncio.gather(*(stage.run("fails") for _ in range(5))) == [500] * 5
    found = await metrics(stage.session, stage.gate)
    assert (found[BREAKER], found["agent_queue_wait_seconds_sum"]) == (2, 0)
    stage.provider.answers = [status(503)]
    assert await stage.call("a") == 200, "generation is still held"


@pytest.mark.parametrize("stage", [["--never-hold=openai"], ["--never-hold=openai", "--cache"]], indirect=True)
async def test_a_connection_error_that_the_agent_handles_stays_one(stage):
    async def hangs_up(request):
        request.transport.abort()
        return web.Response()

    stage.provider.answers = [hangs_up]
    with pytest.raises(ClientConnectionError):
        await call(stage, messages=[], temperature=0)
    await stage.provider.stop()
    with pytest.raises(ClientConnectionError):
        await call(stage, messages=[], temperature=0)


@pytest.mark.parametrize(
    ("stage", "waits"),
    [(["--max-run-wait-seconds=0"], False), (["--max-run-wait-seconds=1"], True), (["--max-hold-seconds=1"], True)],
    indirect=["stage"],
)
async def test_the_wait_for_an_open_breaker_is_bounded(stage, waits):
    await open_the_breaker(stage, starts_run=waits)
    async with stage.session.post(f"{stage.gate.url}/fails") as refused:
        assert (refused.status, "breaker" in await refused.text(), "Retry-After" in refused.headers) == (
            503,
            True,
            True,
        )
    found = await metrics(stage.session, stage.gate)
    assert (found['agent_rejected_total{reason="breaker"}'], found["agent_queue_wait_seconds_sum"] >= 1) == (1, waits)


@pytest.mark.parametrize("stage", [["--max-hold-seconds=0"]], indirect=True)
async def test_the_longest_hold_applies_to_calls(stage):
    stage.respond(a=status(503), b=status(429))
    assert (await stage.call("b"), await stage.call("a"), stage.sent()) == (429, 503, {"a": 1, "b": 1})


@pytest.mark.parametrize("stage", [["--run-timeout-seconds=1"]], indirect=True)
async def test_a_hung_run_frees_its_worker_and_counts_as_an_error(stage):
    async with stage.session.post(f"{stage.gate.url}/waits") as response:
        assert (response.status, "runTimeoutSeconds" in await response.text()) == (504, True)
    async with stage.session.post(f"{stage.gate.url}/events") as stream:
        with pytest.raises(ClientError):
            await stream.read()
    await reaches(stage, 'agent_requests_total{status="error"}', 3)
    await reaches(stage, "agent_inflight_requests", 0)


@pytest.mark.parametrize(
    "stage", [["--call-timeout-seconds=1"], ["--call-timeout-seconds=1", "--cache"]], indirect=True
)
async def test_a_hung_call_ends_and_counts_as_a_timeout(stage):
    async def stalls(request):
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b"{")
        await stage.provider.go_on.wait()
        return response

    stage.respond(a=stage.provider.waits, b=stalls)
    assert await stage.call("a", path="embeddings") == 504
    with pytest.raises(ClientError):
        await stage.call("b", path="embeddings")
    await reaches(stage, 'agent_provider_calls_total{outcome="timeout",provider="openai"}', 2)
    assert stage.sent() == {"a": 1, "b": 1}


@pytest.mark.parametrize(
    ("option", "message"),
    [
        ("--run-timeout-seconds=0", "more than 0"),
        ("--run-timeout-seconds=nan", "between 0 and"),
        ("--max-hold-seconds=-1", "between 0 and"),
        ("--call-timeout-seconds=5", "requires --egress-listen"),
    ],
)
def test_invalid_times_are_named(option, message, capsys):
    with pytest.raises(SystemExit):
        gate_command([option])
    last_line = capsys.readouterr().err.splitlines()[-1]
    assert (option.partition("=")[0] in last_line, message in last_line) == (True, True)
