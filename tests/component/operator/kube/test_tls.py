"""Requests, watches, port-forwards and queries accept the certificates that kubectl accepts, and no others."""

from __future__ import annotations

import asyncio
import ssl
import subprocess
from contextlib import closing
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from kubernetes import client

from agentscaler.kube.client.connection import Connection, Request
from agentscaler.kube.client.errors import Unavailable
from agentscaler.kube.watch.login import login
from agentscaler.signals.client.errors import Unreachable
from agentscaler.signals.client.prometheus import PrometheusClient
from agentscaler.signals.client.servers import Server
from agentscaler.tls import verify_like_kubectl
from agentscaler_cli.access import port_forward

AUTHORITY = "basicConstraints=critical,CA:TRUE"
CERTIFICATES = {
    "root": ("", AUTHORITY),
    "stranger": ("", AUTHORITY),
    "intermediate": ("root", AUTHORITY),
    "old": ("root", "subjectAltName=IP:127.0.0.1"),
    "chained": ("intermediate", "subjectAltName=IP:127.0.0.1"),
    "misnamed": ("root", "subjectAltName=DNS:other.invalid"),
}
"""The issuer and an extension of each. None has key identifiers, which Python requires from 3.13."""


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("certificates")
    for name, (issuer, extension) in CERTIFICATES.items():
        (directory / "ext").write_text(f"{extension}\nsubjectKeyIdentifier=none\nauthorityKeyIdentifier=none\n")
        signer = f"-CA {issuer}.crt -CAkey {issuer}.key" if issuer else f"-key {name}.key"
        for command in (
            f"req -new -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN={name} -keyout {name}.key -out csr",
            f"x509 -req -in csr {signer} -extfile ext -out {name}.crt",
        ):
            subprocess.run(["openssl", *command.split()], cwd=directory, check=True, capture_output=True)
    return directory


async def as_request(configuration: client.Configuration) -> object:
    with closing(Connection(configuration, connections=1, timeout_seconds=(30, 30))) as connection:
        return await asyncio.to_thread(connection.call, Request("GET", "/version"))


async def as_watch(configuration: client.Configuration) -> object:
    context = login(configuration).as_ssl_context()
    async with aiohttp.ClientSession() as session, session.get(configuration.host, ssl=context) as response:
        return await response.json()


async def as_port_forward(configuration: client.Configuration) -> None:
    with client.ApiClient(configuration) as connected:
        await asyncio.to_thread(port_forward.get, connected, "default", "operator", 8080, "/")


async def as_query(configuration: client.Configuration) -> object:
    with closing(PrometheusClient(Server("main", configuration.host, ca_file=configuration.ssl_ca_cert))) as prometheus:
        return (await asyncio.to_thread(prometheus.instant, "up", 0)).result


@pytest.mark.parametrize(
    ("served", "trusted", "is_accepted"),
    [
        ("old", "root", True),
        ("chained", "intermediate", True),
        ("old", "stranger", False),
        ("old", None, False),
        ("misnamed", "root", False),
    ],
)
async def test_certificate(files: Path, served: str, trusted: str | None, is_accepted: bool) -> None:
    async def respond(request: web.BaseRequest) -> web.Response:
        if request.path.endswith("/portforward"):
            return web.json_response({"message": "the pod is gone"}, status=404)
        if request.path.endswith("/query"):
            return web.json_response({"status": "success", "data": {"resultType": "vector", "result": []}})
        return web.json_response({"major": "1"})

    context, server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), RawTestServer(respond)
    context.load_cert_chain(files / f"{served}.crt", files / f"{served}.key")
    await server.start_server(ssl=context)
    configuration = client.Configuration(host=f"https://127.0.0.1:{server.port}", proxy="")
    configuration.ssl_ca_cert = trusted and str(files / f"{trusted}.crt")
    async with server:
        for read, result in ((as_request, {"major": "1"}), (as_watch, {"major": "1"}), (as_query, [])):
            if is_accepted:
                assert await read(configuration) == result
            else:
                with pytest.raises((Unavailable, aiohttp.ClientError, Unreachable), match="CERTIFICATE_VERIFY_FAILED"):
                    await read(configuration)
        why = "the pod is gone" if is_accepted else "CERTIFICATE_VERIFY_FAILED"
        with pytest.raises(port_forward.NotForwardedError, match=why):
            await as_port_forward(configuration)


def test_strict_default_of_newer_pythons_is_cleared() -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    assert ssl.VERIFY_X509_STRICT not in verify_like_kubectl(context).verify_flags
