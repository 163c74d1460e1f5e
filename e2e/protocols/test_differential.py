"""Real servers give every client the same response directly and through the gate, which counts the same failures."""

from __future__ import annotations

import asyncio
import random
import re
import socket
from collections.abc import Callable, Mapping, Sequence
from ipaddress import ip_address
from pathlib import Path
from typing import NamedTuple

import psutil
import pytest
from aiohttp import ClientPayloadError, ClientSession, TCPConnector
from yarl import URL

from agentscaler_gate.defaults import AGENT_IPS_VARIABLE, PROXIES_VARIABLE
from e2e.protocols.pod import Pod, pod
from e2e.protocols.stacks import HERE, install_node_project, isolated, python_command
from harness import tools
from tests.support.effort import SEED

__all__ = ["pod"]

CLIENTS, REPEATS = 12, 8
"""More clients than workers, so that a queued run starts just as another one fails."""
HEADERS = {"Host": "assistant.default.svc", "Accept": "application/json, text/event-stream"}
POD_IP, INGRESS_IP, STRANGER_IP = "127.0.0.2", "127.0.0.3", "127.0.0.4"
QUOTE = 'It said:\n\nevent: error\ndata: {"type": "error", "error": {}, "__error__": {}, "isError": true}\n\n'
VARYING = re.compile(rb"[0-9a-f]{8}(-[0-9a-f]+){4}|^id: .*\n|^: heartbeat\s+|\A\s+", re.MULTILINE)
"""IDs and heartbeats."""


class Request(NamedTuple):
    path: str
    body: Mapping[str, object]
    leaves: bool = False
    """Whether the client disconnects after the first line of the response."""


class Seen(NamedTuple):
    status: int
    body: bytes
    is_torn: bool = False


async def send(client: ClientSession, request: Request) -> Seen:
    async with client.post(request.path, json=request.body) as response:
        try:
            body = await (response.content.readline() if request.leaves else response.read())
        except ClientPayloadError:
            return Seen(response.status, b"", is_torn=True)
        return Seen(response.status, VARYING.sub(b"", body))


async def play(url: str, requests: Sequence[Request], handshake: Sequence[Request]) -> list[Seen]:
    async def one_client(own: Sequence[Request]) -> list[Seen]:
        # With keep-alive, a direct client's own exception could fail its next request.
        async with ClientSession(url, headers=HEADERS, connector=TCPConnector(force_close=True)) as client:
            for each in handshake:
                async with client.post(each.path, json=each.body, raise_for_status=True) as response:
                    await response.read()
                    client.headers.setdefault("Mcp-Session-Id", response.headers.get("Mcp-Session-Id", ""))
            return [await send(client, each) for each in own]

    results = await asyncio.gather(*(one_client(requests[number::CLIENTS]) for number in range(CLIENTS)))
    return [each for own in results for each in own]


def compare(pod: Pod, host: str, kinds: list[Request], marker: bytes, handshake: Sequence[Request] = ()) -> float:
    """Send a mix on both paths, and return how many of its kinds fail. `marker` matches the protocol's error."""

    def counted(status: str) -> float:
        return sum(pod.metric(f'agent_{each}_total{{status="{status}"}}') for each in ("requests", "quick_requests"))

    requests = kinds * REPEATS
    random.Random(SEED).shuffle(requests)
    pod.wait_until_ready()
    direct = asyncio.run(play(str(URL(pod.agent_url).with_host(host)), requests, handshake))
    assert asyncio.run(play(pod.url, requests, handshake)) == direct
    failures = sum(each.status >= 500 or each.is_torn or bool(re.search(marker, each.body)) for each in direct)
    pod.wait(lambda: counted("success") + counted("error") == len(requests), "an outcome for each run")
    assert counted("error") == failures
    return failures / REPEATS


def chats(*prompts: str) -> list[Request]:
    usual = ("hello", "thanks", QUOTE, None, "slow", "raise", "fail")
    return [Request("/chat", {"prompt": each}, leaves=each == "slow") for each in (*usual, *prompts)]


def serve_fastapi(pod: Pod, **variables: str) -> None:
    python = python_command("fastapi", pod.directory, **variables)
    pod.gate_variables = {AGENT_IPS_VARIABLE: POD_IP, **variables}
    pod.serve([*python, HERE / "apps/fastapi_chat.py", POD_IP, pod.agent_port])


def serve_express(pod: Pod, **variables: str) -> None:
    node = isolated(install_node_project("express", pod.directory / "express"), pod.directory)
    pod.gate_variables = {AGENT_IPS_VARIABLE: POD_IP, **variables}
    pod.serve([*node, Path("express/server.mjs"), POD_IP, pod.agent_port])


def test_fastapi(pod: Pod) -> None:
    serve_fastapi(pod)
    assert compare(pod, POD_IP, chats("tear", "raise later"), rb'\ndata: \{"error"') == 3


def test_express(pod: Pod) -> None:
    serve_express(pod)
    marker = rb'\ndata: \{"type":"error"|"delta":"cut"\}\s*\Z'
    assert compare(pod, POD_IP, chats("wrong key", "cut"), marker) == 4


def test_langgraph(pod: Pod) -> None:
    pod.serve([*python_command("langgraph", pod.directory), HERE / "servers.py", "langgraph", pod.agent_port])
    kinds = [
        Request(path, {"assistant_id": "chat", "input": {"text": text}})
        for path in ("/runs/stream", "/runs/wait")
        for text in ("hello", QUOTE, "raise")
    ]
    kinds += [kinds[0]._replace(leaves=True), Request("/runs/wait", {})]
    assert compare(pod, "127.0.0.1", kinds, rb'\nevent: error|^\{"__error__"') == 2


@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6], ids=["IPv4", "IPv6"])
def test_go_mcp_server(pod: Pod, family: socket.AddressFamily) -> None:
    def message(method: str, **members: object) -> Request:
        return Request("/mcp", {"jsonrpc": "2.0", "method": method, **members})

    own = (ip_address(x.address) for each in psutil.net_if_addrs().values() for x in each if x.family == family)
    host = next((str(each) for each in own if not each.is_loopback and not each.is_link_local), "")
    if not host and family == socket.AF_INET6:
        pytest.skip("this machine has no IPv6 address")
    pod.gate_variables = {AGENT_IPS_VARIABLE: host}
    pod.serve(isolated(tools.ensure("mcp-go-agent")["mcp-go-agent"], pod.directory, PORT=str(pod.agent_port)))
    hello = {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}
    handshake = [message("initialize", id=0, params=hello), message("notifications/initialized")]
    calls = [("chat", "hello"), ("chat", QUOTE), ("chat", "raise"), ("chat", 7), ("unknown", "hello")]
    kinds = [message("tools/call", id=1, params={"name": name, "arguments": {"prompt": text}}) for name, text in calls]
    # The SDK does not mark a crash, so only an internal error of JSON-RPC would be a failure.
    assert compare(pod, host, [*kinds, kinds[0]._replace(leaves=True)], rb'"code":-32603', handshake) == 0
    assert pod.metric("agent_tool_errors_total") == 2 * REPEATS  # the tool's error and the invalid argument
    assert pod.metric("agent_bypassing_connections") == 0


@pytest.mark.parametrize("serve", [serve_fastapi, serve_express])
def test_only_the_ingress_can_name_the_client_and_its_scheme(pod: Pod, serve: Callable[..., None]) -> None:
    async def seen_from(source: str) -> object:
        claims = {"X-Forwarded-For": "198.51.100.1, 203.0.113.7", "X-Forwarded-Proto": "https"}
        async with ClientSession(connector=TCPConnector(local_addr=(source, 0)), headers=claims) as client:
            return await (await client.get(f"{pod.url}/client")).json()

    serve(pod, **{PROXIES_VARIABLE: f"{INGRESS_IP},127.0.0.1"})  # here, the gate connects from the latter
    pod.wait_until_ready()
    assert asyncio.run(seen_from(INGRESS_IP)) == ["203.0.113.7", "https"]
    assert asyncio.run(seen_from(STRANGER_IP)) == [STRANGER_IP, "http"]
