"""In a real gate, only runs wait for a worker, and only work uses one."""

# ruff: noqa: F811 - test parameters have the names of the imported fixtures
from __future__ import annotations

import asyncio

import pytest
from aiohttp import web

from agentscaler_gate.inbound.upload import Upload
from agentscaler_gate.peers.affinity import LOCAL_RUNS
from agentscaler_runtime.kinds import QUICK_SECONDS
from agentscaler_runtime.limiter import WorkerLimiter
from agentscaler_runtime.metrics import Metrics
from agentscaler_runtime.run_queue import Admission
from agentscaler_runtime.signature import Signature
from tests.support.gate.peers_stage import PeerGates, Pod, eventually, stage  # noqa: F401 - fixture
from tests.support.gate.stage import metrics

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

IN_FLIGHT, QUEUED = "agent_inflight_requests", "agent_queue_depth"


async def slow_body(rest: asyncio.Event):
    yield b"half"
    await rest.wait()
    yield b"rest"


async def test_the_first_stop_reaches_its_full_pod_although_a_peer_is_free(stage: PeerGates) -> None:
    a, b = await stage.group("ab")
    a.agent.run = a.agent.busy
    a.later("/run")
    await a.reaches(IN_FLIGHT, 1)
    while not await a.value('agent_quick_requests_total{status="success"}'):  # a busy machine can make one slow
        stopped = await a.request("/who", json={"action": "secret"})
        assert stopped.text == "a"
    assert (stopped.headers.get("Connection"), b.agent.count("/who")) == (None, 0)
    assert not [name for name in await metrics(stage.client, a) if "secret" in name or "who" in name]


async def three_uploads_and_a_run(pod: Pod, headers=None):
    """Complete more uploads than can get a place, while a run of their kind has the only worker."""

    async def work(request: web.Request) -> web.Response:
        bodies.append(body := await request.read())
        if len(bodies) <= 3:
            await pod.agent.release.wait()
        return web.Response(body=body)

    pod.agent.work, bodies, rest = work, [], asyncio.Event()
    uploads = [pod.later("/work", data=slow_body(rest), headers=headers) for _ in range(3)]
    await eventually(lambda: pod.agent.running == 3)
    await pod.reaches(IN_FLIGHT, 0)
    run = pod.later("/work")
    await eventually(lambda: bodies)
    rest.set()
    return [run, *uploads], bodies


@pytest.mark.parametrize("headers", [{}, {"Content-Length": "8"}], ids=["chunked", "sized"])
async def test_a_slow_upload_gives_up_its_worker_and_its_end_keeps_to_the_bound(stage: PeerGates, headers) -> None:
    [pod] = await stage.group("a")
    requests, bodies = await three_uploads_and_a_run(pod, headers)
    await pod.reaches(IN_FLIGHT, 3)
    await eventually(lambda: len(bodies) == 3)
    assert await pod.value(QUEUED) == 1
    pod.agent.release.set()
    assert [each.text for each in await asyncio.gather(*requests)] == ["", *["halfrest"] * 3]
    await pod.reaches('agent_requests_total{status="success"}', 4)
    assert (await pod.value("agent_queue_wait_seconds_count"), await pod.value(IN_FLIGHT)) == (4, 0)


async def test_a_drain_waits_for_an_upload_without_a_worker_but_not_for_an_abandoned_one(stage: PeerGates) -> None:
    [pod] = await stage.group("a")
    rest = asyncio.Event()
    upload, abandoned = (pod.later("/echo", data=slow_body(each)) for each in (rest, asyncio.Event()))
    await eventually(lambda: pod.agent.running == 2)
    await pod.reaches(IN_FLIGHT, 0)
    abandoned.cancel()
    await pod.admin_request("/drain", "POST")
    drained = asyncio.create_task(pod.admin_request("/drained"))
    assert not (await asyncio.wait([drained], timeout=1.5))[0]
    rest.set()
    assert ((await upload).text, await drained) == ("POST halfrest", "drained\n")


async def test_a_subscription_uses_a_worker_only_while_it_sends_results(stage: PeerGates) -> None:
    async def graphql(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "multipart/mixed; boundary=graphql"})
        await response.prepare(request)
        while True:
            part = b'{"payload": {"data": {"inbox": 1}}}' if pod.agent.go_on.is_set() else b"{}"
            await response.write(b"\r\n--graphql\r\nContent-Type: application/json; charset=utf-8\r\n\r\n" + part)
            await asyncio.sleep(0.2)

    [pod] = await stage.group("a")
    pod.agent.graphql = graphql
    async with stage.client.post(f"{pod.url}/graphql", json={"query": "subscription { inbox }"}):
        await pod.reaches(IN_FLIGHT, 0)
        pod.agent.go_on.set()
        await pod.reaches(IN_FLIGHT, 1)
    await pod.reaches(IN_FLIGHT, 0)


async def test_a_kind_of_subscription_that_the_agent_finishes_is_a_run(stage: PeerGates) -> None:
    [pod] = await stage.group("a", "--run-timeout-seconds=3")
    chat = {"query": "subscription { chat }", "data": "the result, which the agent echoes"}
    assert (await pod.request("/echo", json=chat)).status == 200
    pod.agent.echo = pod.agent.busy
    assert (await pod.request("/echo", json=chat)).status == 504  # an idle connection has no timeout


async def test_the_run_timeout_pauses_while_an_upload_waits_for_a_worker() -> None:
    limiter = WorkerLimiter(0, 0, Metrics(of_process=False), may_start=lambda _: limiter.limit > 0)
    timed = limiter.lane.request(Signature(1))
    upload = Upload(limiter, Admission(timed=timed), timed)
    upload.slowed()
    asyncio.get_running_loop().call_later(0.3, limiter.resize, 1)
    async with asyncio.timeout(0.1) as upload.timeout:
        await upload.completed()
        assert (limiter.running, upload.timeout.when() is None) == (1, False)


async def test_a_pod_with_room_moves_only_known_long_runs_and_none_after_a_request_names_state(
    stage: PeerGates,
) -> None:
    a, b = await stage.group("ab")
    for pod in (a, b):
        pod.agent.slow = lambda _, name=pod.agent.name: asyncio.sleep(1.2 * QUICK_SECONDS, web.Response(text=name))
        await pod.tune(workers={"maxConcurrent": 8, "preferredConcurrent": 1})
    await a.occupy()
    assert {each.text for each in await asyncio.gather(*(a.request("/slow") for _ in range(LOCAL_RUNS)))} == {"a"}
    while (await a.request("/slow")).text != "b":  # on a busy machine, a reply can come too late
        assert a.agent.count("/slow") < 30
    await a.request("/tasks/7", "GET")
    assert [(await a.request("/slow")).text for _ in range(2)] == ["a", "a"]
