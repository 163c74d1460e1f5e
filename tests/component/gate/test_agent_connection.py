"""The agent sees the gate's connections as it would see those of a Service."""

# ruff: noqa: F811 - test parameters have the names of the imported fixtures
from __future__ import annotations

import asyncio

import psutil
import pytest
from aiohttp import web

from agentscaler_gate.defaults import AGENT_IPS_VARIABLE, PROXIES_VARIABLE
from agentscaler_gate.protocols.socket_activity import IDLE_SECONDS
from tests.support.gate.peers_stage import READY, PeerGates, Pod, stage  # noqa: F401 - fixture

pytestmark = [pytest.mark.clock("virtual"), pytest.mark.sends_requests]

POD_IP, CLIENT = "127.0.0.2", "203.0.113.7"


async def start(stage: PeerGates, names: str, hosts: list[str], proxies: str = "") -> list[Pod]:
    async def address(request: web.Request) -> web.Response:
        return web.Response(text=request.get_extra_info("sockname")[0])

    pods = stage.create(names)
    for pod in pods:
        pod.agent.hosts, pod.agent.address = hosts, address
        pod.process.env |= {AGENT_IPS_VARIABLE: f"::1,{POD_IP}", PROXIES_VARIABLE: proxies}
    await stage.start(pods, pods)
    for pod in pods:
        await pod.reaches(READY, len(pods) - 1)
    return pods


@pytest.mark.parametrize("hosts", [[POD_IP, "127.0.0.1"], [POD_IP], ["127.0.0.1"]])
async def test_loopback_is_only_for_an_agent_that_listens_nowhere_else(stage: PeerGates, hosts: list[str]) -> None:
    [pod] = await start(stage, "a", hosts)
    assert (await pod.request("/address")).text == hosts[0]


@pytest.mark.parametrize(
    ("proxies", "seen"),
    [
        ("", (f"{CLIENT}, 127.0.0.1", "https")),
        ("*", (CLIENT, "https")),
        ("$(POD_IP), 127.0.0.0/24", (CLIENT, "https")),
        (f"{CLIENT},{POD_IP}", (f"{CLIENT}, 127.0.0.1", "http")),
    ],
)
async def test_only_a_trusted_proxy_names_the_client_also_through_a_peer(stage: PeerGates, proxies: str, seen) -> None:
    pods = await start(stage, "ab", [POD_IP], proxies)
    for pod in pods:
        if pod is not pods[0]:
            await pods[0].occupy()
        await pods[0].request(
            "/who", headers={"X-Forwarded-For": CLIENT, "X-Forwarded-Proto": "https", "X-Forwarded-Host": "a"}
        )
        headers = pod.agent.seen[-1].headers
        assert (headers["X-Forwarded-For"], headers["X-Forwarded-Proto"]) == seen
        assert ("X-Forwarded-Host" in headers) == ("https" in seen)


async def test_each_request_has_its_own_connection_which_leaves_no_port_in_use(stage: PeerGates) -> None:
    [pod] = await start(stage, "a", [POD_IP])
    for number in range(40):
        await pod.request("/who", json={} if number % 2 else None)
    assert len({each.protocol for each in pod.agent.seen}) == 40
    left = [each for each in psutil.net_connections("tcp4") if each.raddr == (POD_IP, pod.agent_port)]
    assert len(left) < 10, "only the checks that the agent listens may remain"


async def test_all_tabs_reconnect_to_a_new_pod(stage: PeerGates) -> None:
    [pod] = await stage.group("a", "--workers=8")
    pod.agent.tab = pod.agent.chat
    tabs = await asyncio.gather(*(stage.client.ws_connect(f"{pod.url}/tab") for _ in range(200)))
    assert pod.agent.running == len(tabs)
    await asyncio.gather(*(each.close() for each in tabs))


async def test_tabs_whose_login_gets_no_reply_connect_until_their_path_replies_late(stage: PeerGates) -> None:
    async def tab(request: web.Request) -> web.StreamResponse:
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        served.append(socket)
        async for _ in socket:
            pass
        return socket

    async def log_in():
        socket = await stage.client.ws_connect(f"{pod.url}/tab")
        await socket.send_str("token" * 40)
        return socket

    [pod], served = await stage.group("a", "--workers=8"), []
    pod.agent.tab = tab
    tabs = [await log_in(), *await asyncio.gather(*(log_in() for _ in range(99)))]
    await pod.reaches("agent_inflight_requests", 0)

    await served[0].send_str("answer" * 40)
    await tabs[0].receive_str()
    tabs.append(await log_in())
    await asyncio.sleep(3 * IDLE_SECONDS)
    await pod.reaches("agent_inflight_requests", 1)
    await asyncio.gather(*(each.close() for each in tabs))
