"""Decision records are read through the API server's proxy, with retries on a standby and a port-forward fallback."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread
from typing import Any

import pytest
import yaml
from aiohttp import WSMsgType, web
from typer.testing import CliRunner

from agentscaler_cli.access.cluster import Cluster
from agentscaler_cli.access.operator_records import records
from agentscaler_cli.commands import app
from agentscaler_cli.terminal.options import SERVICE

RECORD = {"decision": {"current": 1, "settings": 2}}


class ApiServer(HTTPServer):
    """Responds with 503 a set number of times, then with one record. Records the request paths."""

    standbys = 0
    status = 503

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.asked: list[str] = []


class Handler(BaseHTTPRequestHandler):
    server: ApiServer

    def do_GET(self) -> None:
        self.server.asked.append(self.path)
        status = self.server.status if len(self.server.asked) <= self.server.standbys else 200
        body = json.dumps({"records": [RECORD]} if status == 200 else {"error": "stands by"}).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002  (as above)
        """Suppress the access log."""


@pytest.fixture
def server() -> Iterator[ApiServer]:
    with ApiServer() as running:
        thread = Thread(target=running.serve_forever)
        thread.start()
        yield running
        running.shutdown()
        thread.join()


@pytest.fixture
def cluster(server: ApiServer, tmp_path: Path) -> Iterator[Cluster]:
    with Cluster(str(kubeconfig_of(server.server_port, tmp_path))) as made:
        yield made


def kubeconfig_of(port: int, directory: Path) -> Path:
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "c", "cluster": {"server": f"http://127.0.0.1:{port}"}}],
        "users": [{"name": "u", "user": {"token": "t"}}],
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
        "current-context": "x",
    }
    kubeconfig = directory / "kubeconfig"
    kubeconfig.write_text(yaml.safe_dump(config))
    return kubeconfig


def test_standby_response_is_retried(server: ApiServer, cluster: Cluster) -> None:
    server.standbys = 3
    found = records(cluster, "agents", "researcher", url=None, service=SERVICE)
    assert found.newest == RECORD
    assert len(server.asked) == 4
    path = (
        "/api/v1/namespaces/agentscaler-system/services/agentscaler:8080/proxy/records?namespace=agents&name=researcher"
    )
    assert set(server.asked) == {path}


@pytest.mark.parametrize(("status", "times"), [(503, 8), (403, 2)])
def test_unresponsive_service_is_named(server: ApiServer, cluster: Cluster, status: int, times: int) -> None:
    server.standbys, server.status = 99, status
    found = records(cluster, "agents", "researcher", url=None, service=SERVICE)
    assert found.newest is None
    assert SERVICE in found.problem
    assert found.may_be_down is (status != 403)
    assert len(server.asked) == times


class FirewalledCluster:
    """An API server that can reach kubelets but not pod ports, so that its proxy never responds.

    Its port-forward reaches two operators, of which the first is a standby.
    """

    def __init__(self) -> None:
        self.proxied = 0
        self.forwarded: list[str] = []
        self.let_through = True
        self.proxy_status: int | None = None
        """The status with which the proxy responds at once, if it is not behind the firewall."""

    def application(self) -> web.Application:
        made = web.Application()
        core = "/api/v1/namespaces/agentscaler-system"
        made.add_routes(
            [
                web.get(f"{core}/services/agentscaler:8080/proxy/records", self.proxy),
                web.get(f"{core}/services/agentscaler", self.service),
                web.get(f"{core}/pods", self.pods),
                web.get(f"{core}/pods/{{name}}/portforward", self.forward),
                web.get("/apis/agentscaler.dev/v1alpha1/namespaces/default/agentdeployments/one", self.one),
            ]
        )
        return made

    async def proxy(self, _: web.Request) -> web.Response:
        self.proxied += 1
        if self.proxy_status is not None:
            return web.json_response({"error": "refused"}, status=self.proxy_status)
        await asyncio.sleep(60)
        return web.Response()

    async def service(self, _: web.Request) -> web.Response:
        ports = [{"name": "http", "port": 8080, "targetPort": "http"}]
        return web.json_response({"spec": {"selector": {"app": "agentscaler"}, "ports": ports}})

    async def pods(self, request: web.Request) -> web.Response:
        assert request.query["labelSelector"] == "app=agentscaler"
        spec = {"containers": [{"name": "operator", "ports": [{"name": "http", "containerPort": 8081}]}]}
        phases = {"pending": "Pending", "standby": "Running", "leader": "Running"}
        items = [{"metadata": {"name": name}, "spec": spec, "status": {"phase": phases[name]}} for name in phases]
        return web.json_response({"items": items})

    async def one(self, _: web.Request) -> web.Response:
        last = {"at": "2026-01-01T00:00:00Z", "reason": "Burst", "summary": "workers 4 -> 7"}
        return web.json_response(
            {"metadata": {"name": "one", "namespace": "default"}, "status": {"lastDecision": last}}
        )

    async def forward(self, request: web.Request) -> web.StreamResponse:
        """Imitate the kubelet: channel 0 carries data and channel 1 errors. Each starts with the port number."""
        if not self.let_through:
            return web.json_response({"kind": "Status", "message": "no"}, status=403)
        assert request.query["ports"] == "8081"
        socket = web.WebSocketResponse(protocols=("v4.channel.k8s.io",))
        await socket.prepare(request)
        for channel in (0, 1):
            await socket.send_bytes(bytes([channel]) + (8081).to_bytes(2, "little"))
        asked = b""
        async for message in socket:
            assert message.type is WSMsgType.BINARY
            asked += message.data[1:]
            if b"\r\n\r\n" in asked:
                break
        name = request.match_info["name"]
        self.forwarded.append(f"{name} {asked.split()[1].decode()}")
        body, status = (json.dumps({"records": [RECORD]}), 200) if name == "leader" else ('{"error": "by"}', 503)
        response = f"HTTP/1.1 {status} X\r\nContent-Length: {len(body)}\r\nConnection: close\r\n\r\n{body}"
        await socket.send_bytes(b"\0" + response.encode())
        async for _ in socket:
            pass  # until the client disconnects
        return socket


@asynccontextmanager
async def firewalled(directory: Path) -> AsyncIterator[tuple[FirewalledCluster, Path]]:
    made = FirewalledCluster()
    runner = web.AppRunner(made.application(), handler_cancellation=True, shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    try:
        yield made, kubeconfig_of(runner.addresses[0][1], directory)
    finally:
        await runner.cleanup()


@pytest.mark.slow
async def test_firewalled_operator_is_reached_by_port_forward(tmp_path: Path) -> None:
    def ask(kubeconfig: Path) -> Any:
        with Cluster(str(kubeconfig)) as cluster:
            return records(cluster, "agents", "researcher", url=None, service=SERVICE)

    async with firewalled(tmp_path) as (api, kubeconfig):
        found = await asyncio.to_thread(ask, kubeconfig)
        assert found.newest == RECORD
        assert api.proxied == 1
        path = "/records?namespace=agents&name=researcher"
        assert api.forwarded == [f"standby {path}", f"leader {path}"]


async def test_explain_prints_the_status_while_waiting_for_the_operator(tmp_path: Path) -> None:
    async with firewalled(tmp_path) as (api, kubeconfig):
        api.let_through = False
        arguments = ["one", "-n", "default", "--kubeconfig", str(kubeconfig)]
        began = time.monotonic()
        result = await asyncio.to_thread(CliRunner().invoke, app, ["explain", *arguments])
        assert time.monotonic() - began < 30  # it must not wait for the proxy's timeouts
        first, _, rest = result.stdout.partition("has not answered yet")
        assert "From status only" in first
        assert rest.count("workers 4 -> 7") == 1
        assert "pods/portforward" in rest
        assert "--operator-url" in rest
        assert api.proxied == 1


@pytest.mark.parametrize("proxy_status", [404, 403], ids=["private records", "no access to the proxy"])
@pytest.mark.parametrize("may_forward", [True, False])
async def test_private_records_need_only_a_port_forward(tmp_path: Path, proxy_status: int, may_forward: bool) -> None:
    def ask(kubeconfig: Path) -> Any:
        with Cluster(str(kubeconfig)) as cluster:
            return records(cluster, "agents", "researcher", url=None, service=SERVICE)

    async with firewalled(tmp_path) as (api, kubeconfig):
        api.proxy_status = proxy_status
        api.let_through = may_forward
        found = await asyncio.to_thread(ask, kubeconfig)
    assert found.newest == (RECORD if may_forward else None)
    assert ("you are not allowed to create pods/portforward" in found.problem) is not may_forward
    assert not found.may_be_down
