"""A watch on a real API server, and a connection to it that the test can cut."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import yaml

from agentscaler.kopf_watch import Watch
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.watch.store import Store
from harness.cluster import ControlPlane
from harness.process import WAIT_TIMEOUT_SECONDS, free_port

TEMPLATE = {"spec": {"containers": [{"name": "agent", "image": "agent:1"}]}}


class Link:
    """A TCP proxy for the API server whose connections can be cut."""

    def __init__(self, port: int) -> None:
        self._target = port
        self._writers: set[asyncio.StreamWriter] = set()
        self._server: asyncio.Server | None = None
        self.port = free_port()  # below the ephemeral range, so it is still free after a cut

    async def join(self) -> None:
        self._server = await asyncio.start_server(self._forward, "127.0.0.1", self.port)

    async def cut(self) -> None:
        assert self._server is not None
        self._server.close()
        for writer in self._writers:
            writer.transport.abort()

    async def _forward(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", self._target)
        self._writers |= {writer, far_writer}

        async def pump(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
            with contextlib.suppress(OSError):
                while data := await source.read(65536):
                    sink.write(data)
                    await sink.drain()
            sink.transport.abort()

        await asyncio.gather(pump(reader, far_writer), pump(far_reader, writer))
        self._writers -= {writer, far_writer}


def through(link: Link, cluster: ControlPlane, directory: Path) -> str:
    config = yaml.safe_load(cluster.kubeconfig.read_text())
    config["clusters"][0]["cluster"]["server"] = f"https://127.0.0.1:{link.port}"
    path = directory / "kubeconfig"
    path.write_text(yaml.safe_dump(config))
    return str(path)


@asynccontextmanager
async def watching(store: Store, api: KubeApi, namespace: str) -> AsyncIterator[None]:
    stop = asyncio.Event()

    def keep_signals() -> None:
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().remove_signal_handler(number)

    running = asyncio.create_task(Watch(store, api.configuration, [namespace]).run(stop, keep_signals))
    try:
        yield
    finally:
        stop.set()
        await running


def agent(namespace: str, name: str) -> dict[str, Any]:
    metadata = {"name": name, "namespace": namespace}
    return {
        "apiVersion": "agentscaler.dev/v1alpha1",
        "kind": "AgentDeployment",
        "metadata": metadata,
        "spec": {"template": TEMPLATE},
    }


def names(store: Store) -> set[str]:
    return {record.name for record in store.snapshot()}


async def until(condition: Callable[[], bool], what: str, seconds: float = WAIT_TIMEOUT_SECONDS) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"never saw {what}"
        await asyncio.sleep(0.05)


async def in_thread(work: Callable[[], Any]) -> Any:
    return await asyncio.to_thread(work)
