"""Gates with `--peers` share one queue."""

# ruff: noqa: F811 - test parameters have the names of the imported fixtures
from __future__ import annotations

import asyncio
import signal
import time
from collections.abc import AsyncIterator

import pytest
from aiohttp import ClientError, web

from agentscaler_gate.command import gate
from agentscaler_gate.peers import protocol
from agentscaler_gate.peers.health import MAX_FAILURES
from agentscaler_gate.peers.protocol import Call
from tests.support.gate.peers_stage import READY, PeerGates, eventually, stage  # noqa: F401 - fixture

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

SUCCESSES = 'agent_requests_total{status="success"}'
DECLINED = 'agent_peer_offers_total{outcome="declined"}'
UNREACHABLE = 'agent_peers{state="unreachable"}'


async def test_a_queued_run_moves_to_a_free_peer_unchanged_and_counts_once(stage: PeerGates) -> None:
    a, b = await stage.group("ab")
    assert (await a.request("/who")).text == "a"
    assert await a.value(DECLINED) + await a.value('agent_peer_offers_total{outcome="accepted"}') == 0
    await b.occupy()
    await a.occupy()
    headers = {"Host": "agent.example", "X-Forwarded-For": "203.0.113.7", protocol.WAITED: "1000"}
    run = a.later("/who?q=1", data=b"body", headers=headers)
    await a.reaches("agent_queue_depth", 1)
    await asyncio.sleep(0.3)
    b.agent.release.set()
    result = await run
    assert (result.status, result.text) == (200, "b")
    assert 0.3 <= float(result.headers["X-Queue-Wait-Seconds"]) < 1000
    seen = b.agent.seen[-1]
    assert (seen.path_qs, seen.host, await seen.read()) == ("/who?q=1", "agent.example", b"body")
    assert seen.headers["X-Forwarded-For"] == "203.0.113.7"
    assert not [name for name in seen.headers if "agentscaler" in name.lower()]
    await b.reaches(SUCCESSES, 2)
    assert (await a.value(SUCCESSES), await a.value('agent_requests_total{status="error"}')) == (1, 0)
    assert (await a.value("agent_queue_wait_seconds_count"), await b.value("agent_queue_wait_seconds_count")) == (2, 2)
    assert await b.value("agent_queue_wait_seconds_sum") >= 0.3
    assert (await a.value("agent_arrivals_total"), await b.value("agent_arrivals_total")) == (3, 1)
    durations = await b.value('agent_request_duration_seconds_sum{status="success"}')
    waits = await b.value("agent_queue_wait_seconds_sum")
    assert await b.value("agent_run_seconds_total") == pytest.approx(durations - waits, abs=0.05)
    await a.reaches('agent_peer_runs_total{direction="sent"}', 1)
    assert await b.value('agent_peer_runs_total{direction="received"}') == 1
    assert {each.method for each in a.agent.seen + b.agent.seen} == {"POST"}  # no call has reached an agent


async def test_a_scrape_can_ask_for_the_load_alone(stage: PeerGates) -> None:
    a, _ = await stage.group("ab")
    await a.occupy()
    names = [("name[]", name) for name in ("agent_arrivals_total", "agent_inflight_requests", "agent_queue_depth")]
    async with stage.client.get(f"{a.admin_url}/metrics", params=names) as response:
        series = [line for line in (await response.text()).splitlines() if not line.startswith("#")]
    assert sorted(series) == ["agent_arrivals_total 1.0", "agent_inflight_requests 1.0", "agent_queue_depth 0.0"]


async def test_a_burst_at_one_gate_uses_all_pods_within_their_limits(stage: PeerGates) -> None:
    pods = await stage.group("abc")
    runs = [pods[0].later(f"/busy?{number}") for number in range(40)]
    await eventually(lambda: all(each.agent.running for each in pods))
    for pod in pods:
        pod.agent.release.set()
    assert {each.status for each in await asyncio.gather(*runs)} == {200}
    assert sorted(int(each.query_string) for pod in pods for each in pod.agent.seen) == list(range(40))
    for pod in pods:
        assert pod.agent.most == 1
        await pod.reaches("agent_inflight_requests", 0)  # no reservation is left over


async def test_bodies_stream_and_disconnects_propagate(stage: PeerGates) -> None:
    a, b = await stage.group("ab")
    await a.occupy()

    async def body() -> AsyncIterator[bytes]:
        yield b"first"
        await eventually(lambda: b.agent.received == 5)
        yield bytes(1 << 20)

    assert (await a.request("/upload", data=body(), expect100=True)).text == str(5 + (1 << 20))
    async with stage.client.post(f"{a.url}/events") as response:
        assert await response.content.readuntil(b"\n\n") == b"data: 0\n\n"
        assert await a.value("agent_peer_forwarded_runs") == 1
        response.close()
    await eventually(lambda: b.agent.gone == 1)
    await a.reaches("agent_peer_forwarded_runs", 0)
    with pytest.raises(ClientError):
        await a.request("/cut")


@pytest.mark.clock("real")
async def test_a_run_on_a_killed_peer_fails_and_is_not_repeated(stage: PeerGates) -> None:
    a, b = await stage.group("ab")
    await a.occupy()
    run = a.later("/waits")
    await eventually(lambda: b.agent.running)
    b.process.kill()
    assert (await run).status == 502
    assert await a.value('agent_requests_total{status="error"}') == 1
    run = a.later("/who")
    await a.reaches(UNREACHABLE, 1)
    await a.reaches("agent_queue_depth", 1)
    b.process.start()  # with a new key
    assert (await run).text == "b"
    assert (a.agent.count("/waits"), b.agent.count("/waits")) == (0, 1)


async def test_a_run_keeps_its_place_if_the_peer_is_gone_after_accepting(stage: PeerGates) -> None:
    a, b = pods = stage.create("ab")
    may_accept, offers = asyncio.Event(), []

    async def peer(request: web.BaseRequest) -> web.Response:
        ticket = ""
        if request.path == Call.OFFER:
            offers.append(request)
            if may_accept.is_set():
                await site.stop()
                ticket = "ticket"
        response = web.Response(body=protocol.Reply("b", ticket=ticket).encode())
        response.force_close()
        return response

    runner = web.ServerRunner(web.Server(peer))
    await runner.setup()
    try:
        await (site := web.TCPSite(runner, "127.0.0.1", b.listen_port)).start()
        await stage.start([a], pods)
        await a.occupy_with("/plain", call := {"jsonrpc": "2.0", "id": 1, "method": "run", "params": {}})
        runs = []
        for name in ("first", "second"):
            runs.append(a.later(f"/plain?{name}", json=call | {"id": name}))
            await a.reaches("agent_queue_depth", len(runs))
        may_accept.set()
        await a.reaches('agent_peer_offers_total{outcome="accepted"}', 1)
        await a.reaches(UNREACHABLE, 1)
        await a.reaches("agent_queue_depth", 2)
    finally:
        await runner.cleanup()
    a.agent.release.set()
    first, _ = await asyncio.gather(*runs)
    assert first.text == 'POST {"jsonrpc": "2.0", "id": "first", "method": "run", "params": {}}'
    assert [each.query_string for each in a.agent.seen[1:]] == ["first", "second"]
    assert not any(each.body_exists for each in offers)
    assert await a.value("agent_queue_wait_seconds_count") == 3
    assert await a.value('agent_peer_runs_total{direction="sent"}') == 0


async def test_a_reservation_is_released_if_the_client_leaves_on_the_way(stage: PeerGates) -> None:
    a, b = pods = stage.create("ab")
    requests: list[tuple[str, str]] = []

    async def peer(request: web.BaseRequest) -> web.Response:
        requests.append((request.path, request.headers[protocol.SUBJECT]))
        if request.method == "POST":
            await asyncio.Event().wait()
        return web.Response(body=protocol.Reply("b", ticket="ticket" if request.path == Call.OFFER else "").encode())

    runner = web.ServerRunner(web.Server(peer, handler_cancellation=True))
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", b.listen_port).start()
        await stage.start([a], pods)
        await a.occupy()
        run = a.later("/who")
        await eventually(lambda: ("/who", "ticket") in requests)
        run.cancel()
        await eventually(lambda: (Call.RELEASE, "ticket") in requests)
    finally:
        await runner.cleanup()


async def test_a_pod_that_fails_its_readiness_probe_gets_no_run(stage: PeerGates) -> None:
    a, b = await stage.group("ab")
    kubelet = {"User-Agent": "kube-probe/1.31"}
    await a.occupy()
    assert (await b.request("/health?status=503", "GET", headers=kubelet)).status == 503
    await b.request("/health?status=200", "GET")  # not a probe
    run = a.later("/who")
    await a.exceeds(DECLINED, 1)
    assert not b.agent.count("/who")
    await b.request("/health?status=200", "GET", headers=kubelet)
    assert (await run).text == "b"


@pytest.mark.clock("real")
async def test_a_frozen_peer_delays_no_run(stage: PeerGates) -> None:
    a, b, c = await stage.group("abc")
    await a.occupy()
    b.signal(signal.SIGSTOP)
    assert [(await a.request("/who")).text for _ in range(4)] == ["c"] * 4
    await a.reaches(UNREACHABLE, 1)
    b.signal(signal.SIGCONT)
    await a.reaches(READY, 2)
    await b.reaches("agent_inflight_requests", 0)
    assert (b.agent.count("/who"), c.agent.count("/who")) == (0, 4)


async def test_gates_that_do_not_share_with_this_one_get_no_run(stage: PeerGates) -> None:
    """Without `--peers`, a gate treats the protocol as older versions do. The third gate belongs to another service."""
    a, older, foreign = pods = stage.create("abc")
    await stage.start([older], [])
    await stage.start([foreign], [foreign])
    await stage.start([a], pods)
    await a.reaches('agent_peers{state="incompatible"}', 1)
    await a.reaches('agent_peers{state="pending"}', 1)
    await a.occupy()
    run = a.later("/who")
    await a.reaches("agent_queue_depth", 1)
    await asyncio.sleep(0.3)
    a.agent.release.set()
    assert (await run).text == "a"
    assert not foreign.agent.seen
    assert {(each.method, each.path, each.body_exists) for each in older.agent.seen} == {("OPTIONS", Call.HELLO, False)}
    assert not any(protocol.KEY in each.headers for each in older.agent.seen)
    assert await older.value("agent_queue_wait_seconds_count") == 0


async def test_a_client_cannot_use_the_protocol(stage: PeerGates) -> None:
    a, b = await stage.group("ab")
    public_id = protocol.Reply.decode((await b.request(Call.HELLO, "OPTIONS")).text.encode())
    assert public_id is not None
    await a.request(Call.HELLO, "OPTIONS", headers={protocol.SUBJECT: f"{protocol.digest('mine')} {b.listen_port}"})
    for headers in ({}, {protocol.KEY: "mine"}, {protocol.KEY: public_id.id}, {protocol.KEY: ""}):
        assert (await a.request(Call.OFFER, "OPTIONS", headers=headers)).status == 403
        if headers:
            assert (await a.request("/who", headers=headers)).status == 403
    assert (await a.value("agent_inflight_requests"), a.agent.seen) == (0, [])
    await a.occupy()
    await b.occupy()
    a.later("/who", headers={protocol.SUBJECT: "ticket", protocol.WAITED: "99"})
    await a.reaches("agent_queue_depth", 1)


@pytest.mark.parametrize("how", ["hook", "sigterm"])
async def test_a_draining_gate_hands_over_its_queue_and_stays_for_it(stage: PeerGates, how: str) -> None:
    a, b = await stage.group("ab")
    own = await a.occupy()
    await b.occupy()
    handed = a.later("/waits")
    await a.reaches("agent_queue_depth", 1)
    if how == "hook":
        await a.admin_request("/drain", "POST")
        ended: asyncio.Task[object] = asyncio.create_task(a.admin_request("/drained"))
    else:
        a.signal(signal.SIGTERM)
        ended = asyncio.create_task(eventually(lambda: not a.process.alive))
    b.agent.release.set()
    await eventually(lambda: b.agent.count("/waits"))
    a.agent.release.set()
    await own
    stays = b.later("/who")  # the draining gate has a free worker now
    await b.exceeds(DECLINED, 1)
    await asyncio.sleep(2)  # longer than a drain that has nothing to wait for
    assert not ended.done()
    b.agent.go_on.set()
    assert ((await handed).text, (await stays).text) == ("done", "b")
    await ended


async def test_runs_move_away_from_an_agent_that_is_down(stage: PeerGates) -> None:
    a, b = await stage.group("ab")
    await a.agent.stop()
    waiting = a.later("/who", method="GET")  # shows the gate that its agent is gone
    await eventually(lambda: "not accepting connections" in a.process.log.read_text())
    assert (await a.request("/who")).text == "b"
    assert not waiting.done()
    await b.occupy()
    b.later("/who")
    await b.exceeds(DECLINED, 0)


async def test_an_idle_peer_whose_agent_has_exited_gets_no_run(stage: PeerGates) -> None:
    a, b = await stage.group("ab")
    await b.agent.stop()
    await a.occupy()
    run = a.later("/who")
    await a.exceeds('agent_peer_offers_total{outcome="declined"}', 0)
    a.agent.release.set()
    assert (await run).text == "a"


async def test_a_peer_that_fails_its_runs_is_ejected(stage: PeerGates) -> None:
    a, b = await stage.group("ab")
    await a.occupy()
    assert [(await a.request("/flaky")).status for _ in range(MAX_FAILURES)] == [500] * MAX_FAILURES
    runs = [a.later("/flaky") for _ in range(4)]
    await a.reaches("agent_queue_depth", len(runs))
    await asyncio.sleep(0.5)
    a.agent.release.set()
    assert {each.text for each in await asyncio.gather(*runs)} == {"a"}
    assert (await a.value("agent_peer_ejections_total"), b.agent.count("/flaky")) == (1, MAX_FAILURES)


async def test_clients_cannot_eject_a_healthy_peer(stage: PeerGates) -> None:
    a, b = await stage.group("ab")
    await a.occupy()
    for number in range(MAX_FAILURES):
        assert (await a.request("/no_chat")).status == 403
        impatient = a.later("/busy")
        await eventually(lambda sent=number: b.agent.count("/busy") > sent)
        impatient.cancel()
    assert ((await a.request("/who")).text, await a.value("agent_peer_ejections_total")) == ("b", 0)


async def test_a_peer_whose_run_hangs_gets_no_further_run(stage: PeerGates) -> None:
    a, b = await stage.group("ab")
    await b.tune(workers={"maxConcurrent": 8})
    b.agent.hangs = True
    began = time.monotonic()
    await a.request("/flaky")
    usual_seconds = time.monotonic() - began
    await a.occupy()
    a.later("/flaky")
    await eventually(lambda: b.agent.count("/flaky"))
    await asyncio.sleep(2 + 2 * usual_seconds)
    run = a.later("/flaky")
    await a.reaches("agent_queue_depth", 1)
    await asyncio.sleep(0.5)
    a.agent.release.set()
    assert (await run).text == "a"


async def test_names_are_resolved_and_a_missing_one_is_reported(stage: PeerGates) -> None:
    a, b = stage.create("ab")
    # The last name is invalid, so it fails without a query to any DNS server.
    await stage.start([a, b], [], f"--peers=localhost:{a.listen_port}, localhost:{b.listen_port}", "--peers=no..name:1")
    await a.reaches(READY, 1)
    assert (await a.value("agent_peer_discovery_failing"), await a.value(UNREACHABLE)) == (1, 0)


@pytest.mark.parametrize(
    "option",
    [
        *("--peers=", "--peers=a", "--peers=:80", "--peers=a:0", "--peers=http://a:80", "--peers=a:80,,b:80"),
        *("--session-header=", "--session-header=a b", "--session-header=Host", "--session-drain-seconds=-1"),
    ],
)
def test_invalid_options_are_named(option: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        gate([option])
    assert option.partition("=")[0] in capsys.readouterr().err.splitlines()[-1]
