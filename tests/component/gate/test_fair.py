"""Real gates with `--caller-header`: the queue, the shared queue, sessions, WebSockets and the standby."""

# ruff: noqa: F811 - test parameters have the names of the imported fixtures
from __future__ import annotations

import asyncio

import pytest

from agentscaler_gate.command import gate as command
from tests.support.gate.peers_stage import MCP, PeerGates, eventually, stage  # noqa: F401
from tests.support.gate.stage import always_runs, gate, http_client, metric, metrics, server  # noqa: F401
from tests.support.gate.standby_stage import asleep, pod, standby  # noqa: F401

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

FLAG = "--caller-header=X-User"
BATCH, USER = {"X-User": "secret-batch"}, {"X-User": "secret-user"}


@pytest.mark.parametrize(
    "gate", [(FLAG, "--workers=3", "--queue-size=4", *always_runs("plain"))], indirect=True, ids=["fair"]
)
async def test_a_user_displaces_and_passes_a_batch_and_no_id_is_exposed(gate, server, http_client) -> None:
    async def run(path: str, headers: dict[str, str]) -> int:
        async with http_client.post(f"{gate.url}/{path}", headers=headers) as response:
            return response.status

    async with http_client.ws_connect(f"{gate.url}/chat", headers=BATCH):
        await metric(http_client, gate, "agent_inflight_requests", 0)  # the WebSocket has become idle
    first = asyncio.create_task(run("waits", BATCH))
    await metric(http_client, gate, "agent_inflight_requests", 1)
    batch = [asyncio.create_task(run("waits", BATCH)) for _ in range(6)]
    await metric(http_client, gate, "agent_queue_depth", 4)
    await metric(http_client, gate, "agent_top_caller_queue_depth", 4)
    user = asyncio.create_task(run("plain", USER))
    await metric(http_client, gate, 'agent_rejected_total{reason="queue_full"}', 1)
    await eventually(lambda: len(server.seen) == 4)
    first.cancel()
    assert await user == 200
    await metric(http_client, gate, "agent_spare_workers", 1)
    found = await metrics(http_client, gate)
    assert (found["agent_inflight_requests"], found["agent_queue_depth"]) == (2, 3)
    server.go_on.set()
    assert sorted(await asyncio.gather(*batch)) == [200, 200, 200, 200, 200, 503]
    assert server.seen[0].headers["X-User"] == "secret-batch"
    assert "secret" not in str(found) + (gate.directory / "gate.log").read_text()


async def test_a_peer_gives_its_spare_worker_to_a_user_and_not_to_the_batch(stage: PeerGates) -> None:
    a, b = await stage.group("ab", FLAG, "--workers=3")
    stays = {"Cookie": "a=1"}
    runs = [a.later("/busy", headers=BATCH | stays) for _ in range(3)]
    assert (await b.request("/who", headers=USER)).text == "b"
    runs += [b.later("/busy", headers=BATCH | stays) for _ in range(2)]
    await a.reaches("agent_inflight_requests", 3)
    await b.reaches("agent_inflight_requests", 2)
    runs += [a.later("/busy", headers=BATCH | stays) for _ in range(2)]
    await a.reaches("agent_queue_depth", 2)
    runs.append(a.later("/busy", headers=BATCH))
    await a.reaches("agent_queue_depth", 3)
    await b.reaches("agent_spare_workers", 1)
    assert (await a.request("/who", headers=USER)).text == "b"
    assert (await a.value("agent_queue_depth"), await b.value("agent_queue_depth")) == (3, 0)
    for each in (a, b):
        each.agent.release.set()
    assert {each.status for each in await asyncio.gather(*runs)} == {200}


async def test_a_peer_gives_its_last_worker_to_the_only_queued_run_of_a_busy_client(stage: PeerGates) -> None:
    a, b = await stage.group("ab", FLAG, "--workers=3")
    stays = BATCH | {"Cookie": "a=1"}
    assert (await b.request("/who", headers=USER)).text == "b"
    runs = [each.later("/busy", headers=stays) for each in (a, a, a, b, b)]
    await a.reaches("agent_inflight_requests", 3)
    await b.reaches("agent_inflight_requests", 2)
    assert (await a.request("/who", headers=BATCH)).text == "b"
    for each in (a, b):
        each.agent.release.set()
    assert {each.status for each in await asyncio.gather(*runs)} == {200}


async def test_a_user_passes_a_batch_in_the_pod_of_their_sessions(stage: PeerGates) -> None:
    a, b = await stage.group("ab", FLAG, "--workers=2")
    session = {MCP: (await a.request("/mcp", json={"jsonrpc": "2.0", "id": 0, "method": "initialize"})).headers[MCP]}
    first = a.later("/busy", headers=BATCH | session)
    await eventually(lambda: a.agent.count("/busy") == 1)
    batch = [b.later("/busy", headers=BATCH | session) for _ in range(4)]
    await a.reaches("agent_queue_depth", 3)
    user = b.later("/who", headers=USER | session)
    await a.reaches("agent_queue_depth", 4)
    first.cancel()
    assert (await user).text == "a"
    a.agent.release.set()
    assert {each.text for each in await asyncio.gather(*batch)} == {"a"}


@pytest.mark.parametrize("standby", [(FLAG, "--queue-size=5")], indirect=True, ids=["fair"])
async def test_a_batch_that_wakes_the_service_leaves_room_for_a_user(standby, pod) -> None:
    await asleep(standby)
    batch = [asyncio.create_task(standby.request("/busy", headers=BATCH)) for _ in range(5)]
    await standby.reports(lambda report: report.runs == 5)
    user = asyncio.create_task(standby.request("/who", headers=USER))
    await eventually(lambda: any(each.done() for each in batch))
    standby.name(pod, workers=2)
    assert (await user)[0] == 200
    pod.agent.release.set()
    assert sorted(each[0] for each in await asyncio.gather(*batch)) == [200, 200, 200, 200, 503]


def test_a_header_that_cannot_name_a_client_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        command(["--caller-header=Content-Type"])
    assert "Use a header such as X-User-Id" in capsys.readouterr().err
