"""Reads, writes and the watch honor proxy settings and the TLS server name, as kubectl does."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
import yaml
from kubernetes.config import ConfigException

from agentscaler.handlers import registry
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.connection import load_configuration
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS
from agentscaler.kube.watch.cache import Cache, WatchSpec
from agentscaler.kube.watch.queries import Query
from agentscaler.kube.watch.store import Store
from agentscaler.kube.watch.stream import Watcher
from harness.cluster import ControlPlane
from tests.support.kube.watch_stage import abort_closing_connections
from tests.support.kube.watching import agent, in_thread, names, until, watching

UNKNOWN = "https://kubernetes.example:6443"
"""A name that only the proxy can resolve."""


class Proxy:
    """Tunnels every CONNECT request to one loopback port, and records the requested hosts."""

    def __init__(self, target: int) -> None:
        self._target = target
        self.requests: list[str] = []
        self.users: set[str] = set()
        self.port = 0
        self._tunnels: dict[asyncio.Task[None], list[asyncio.StreamWriter]] = {}

    async def end(self) -> None:
        for writers in self._tunnels.values():
            for writer in writers:
                writer.transport.abort()
        await asyncio.gather(*self._tunnels, return_exceptions=True)

    async def tunnel(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = (await reader.readuntil(b"\r\n\r\n")).decode().split("\r\n")
        self.requests.append(head[0].removesuffix(" HTTP/1.1").removesuffix(" HTTP/1.0"))
        self.users |= {line.partition(": ")[2] for line in head if line.lower().startswith("proxy-authorization")}
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", self._target)
        task = asyncio.current_task()
        assert task is not None
        self._tunnels[task] = [writer, far_writer]
        writer.write(b"HTTP/1.1 200 Connection established\r\n\r\n")

        async def pump(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
            with suppress(OSError):
                while data := await source.read(65536):
                    sink.write(data)
                    await sink.drain()
            sink.transport.abort()

        await asyncio.gather(pump(reader, far_writer), pump(far_reader, writer))


@asynccontextmanager
async def proxy_to(cluster: ControlPlane) -> AsyncIterator[Proxy]:
    made = Proxy(urlsplit(yaml.safe_load(cluster.kubeconfig.read_text())["clusters"][0]["cluster"]["server"]).port or 0)
    server = await asyncio.start_server(made.tunnel, "127.0.0.1", 0)
    made.port = server.sockets[0].getsockname()[1]
    try:
        yield made
    finally:
        server.close()
        await made.end()


def kubeconfig(cluster: ControlPlane, directory: Path, **fields: str) -> str:
    config = yaml.safe_load(cluster.kubeconfig.read_text())
    config["clusters"][0]["cluster"] |= fields
    path = directory / "kubeconfig"
    path.write_text(yaml.safe_dump(config))
    return str(path)


async def check_list_and_watch(cluster: ControlPlane, namespace: str, path: str) -> None:
    """Check that a list finds an existing object and that the watch finds a new one."""
    api, store = KubeApi(load_configuration(path)), Store()
    cache = Cache(Watcher(api), WatchSpec(AGENT_DEPLOYMENTS, lambda body: body["kind"]), lambda _user: None)
    query = Query(namespace, "watched")
    try:
        cluster.apply(agent(namespace, "listed"))
        found: Any = await api.get(AGENT_DEPLOYMENTS.path(namespace))
        assert [each["metadata"]["name"] for each in found["items"]] == ["listed"]
        async with watching(store, api, namespace):
            await until(lambda: names(store) == {"listed"}, "the object that was there")
            await in_thread(lambda: cluster.apply(agent(namespace, "watched")))
            await until(lambda: names(store) == {"listed", "watched"}, "the new object")
        cache.want(query, "user")
        await cache.sync()
        assert cache.get(query) == (("AgentDeployment",), True, None), "the cache's own watch is open"
    finally:
        cache.close()
        api.close()
        await abort_closing_connections()


async def test_kubeconfig_proxy_url_and_tls_server_name_are_used(
    cluster: ControlPlane, namespace: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NO_PROXY", "kubernetes.example")  # does not apply to the kubeconfig's proxy
    async with proxy_to(cluster) as proxy:
        path = kubeconfig(
            cluster,
            tmp_path,
            server=UNKNOWN,
            **{"proxy-url": f"http://me:secret@127.0.0.1:{proxy.port}", "tls-server-name": "kubernetes.default.svc"},
        )
        await check_list_and_watch(cluster, namespace, path)
        assert set(proxy.requests) == {"CONNECT kubernetes.example:6443"}
        assert proxy.users == {"Basic bWU6c2VjcmV0"}


async def test_https_proxy_and_no_proxy_variables_are_used(
    cluster: ControlPlane, namespace: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("http_proxy", "no_proxy", "NO_PROXY", "all_proxy", "ALL_PROXY", "https_proxy"):
        monkeypatch.delenv(name, raising=False)
    async with proxy_to(cluster) as proxy:
        monkeypatch.setenv("HTTPS_PROXY", f"http://127.0.0.1:{proxy.port}")
        await check_list_and_watch(cluster, namespace, kubeconfig(cluster, tmp_path))
        assert not proxy.requests  # as with kubectl, a local cluster such as kind bypasses the proxy
        path = kubeconfig(cluster, tmp_path, server="https://kubernetes.default.svc:443")
        monkeypatch.setenv("NO_PROXY", ".svc")
        assert load_configuration(path).proxy is None
        monkeypatch.setenv("NO_PROXY", ".example")
        assert load_configuration(path).proxy == f"http://127.0.0.1:{proxy.port}"
        assert cluster.request("DELETE", AGENT_DEPLOYMENTS.path(namespace)).ok
        await check_list_and_watch(cluster, namespace, path)
        assert set(proxy.requests) == {"CONNECT kubernetes.default.svc:443"}


def test_unsupported_proxy_is_reported_at_startup(cluster: ControlPlane, tmp_path: Path) -> None:
    path = kubeconfig(cluster, tmp_path, **{"proxy-url": "socks5://me:secret@127.0.0.1:1080"})
    with pytest.raises(ConfigException, match=r"socks5://127\.0\.0\.1:1080.*PySocks.*HTTP proxy"):
        load_configuration(path)
    configuration = load_configuration(str(cluster.kubeconfig))
    configuration.proxy = "socks5://127.0.0.1:1080"
    with pytest.raises(ConfigException, match="HTTP proxy"):
        registry(Store(), configuration)
