"""A process that answers the scrapes of all pods. It learns pods and settings from the API server, as kubelets do.

Pods are spread over several ports, so that their samples have different ages, as those of real pods have.
"""

from __future__ import annotations

import argparse
import asyncio
import base64
import json
import ssl
import time
import zlib
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import aiohttp
import yaml
from aiohttp import web

from benchmarks.scale.agents import Containers, Gate, Pod, Service
from benchmarks.scale.gates import Gates
from benchmarks.scale.series import Series

NAME_LABEL = "agentscaler.dev/name"
STANDBY_LABEL = "agentscaler.dev/standby"
OURS = "app.kubernetes.io/managed-by=agentscaler"
SETTINGS_SUFFIX = "-settings"
WATCH_SECONDS = 3600
CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"

Body = dict[str, Any]


class Exporter:
    """All services and their pods.

    Args:
        series: The series of each gate.
        runs: The load of each service, by `namespace/name`.
        ports: The ports that Prometheus scrapes.
    """

    def __init__(self, series: Series, runs: Mapping[str, float], ports: Sequence[int]) -> None:
        self._gate = Gate(series)
        self.gates: Gates | None = None
        self._ports = tuple(ports)
        self._services = {key: Service(value) for key, value in runs.items()}

    def pod(self, kind: str, body: Body) -> None:
        """Process a pod event. A pod reports metrics while it is ready."""
        metadata = body["metadata"]
        service = self._services.get(f"{metadata['namespace']}/{metadata['labels'][NAME_LABEL]}")
        if service is not None and not service.runs and self.gates is not None:
            self.gates.pod(body)
        if service is None:
            return
        conditions = body.get("status", {}).get("conditions", ())
        ready = any(each["type"] == "Ready" and each["status"] == "True" for each in conditions)
        namespace, name = metadata["namespace"], metadata["name"]
        if kind == "DELETED" or "deletionTimestamp" in metadata or not ready:
            service.pods.pop(name, None)
            service.standbys.pop(name, None)
        elif STANDBY_LABEL in metadata["labels"]:
            service.standbys.setdefault(name, Containers(namespace, name, time.time(), ("gate", "pause")))
        elif name not in service.pods:
            service.pods[name] = Pod(self._gate, namespace, name, time.time())

    def config_map(self, kind: str, body: Body) -> None:
        """Process a ConfigMap event. Its settings apply at once."""
        metadata = body["metadata"]
        service = self._services.get(f"{metadata['namespace']}/{metadata['name'].removesuffix(SETTINGS_SUFFIX)}")
        if service is not None and kind != "DELETED":
            service.apply(body["data"]["tuning.json"])

    async def metrics(self, request: web.Request) -> web.Response:
        """Answer a scrape with the pods that belong to its port."""
        assert request.transport is not None
        share = self._ports.index(request.transport.get_extra_info("sockname")[1])
        now = time.time()

        def belongs(name: str) -> bool:
            return zlib.crc32(name.encode()) % len(self._ports) == share

        texts: list[str] = []
        for service in self._services.values():
            texts += (pod.text(service, now) for name, pod in service.pods.items() if belongs(name))
            texts += (standby.text(now) for name, standby in service.standbys.items() if belongs(name))
        if names := request.query.getall("name[]", None):
            starts = tuple(f"{name}{{" for name in (*names, "up"))
            texts = [line for text in texts for line in text.splitlines(keepends=True) if line.startswith(starts)]
        return web.Response(text="".join(texts), headers={"Content-Type": CONTENT_TYPE})

    async def set_runs(self, request: web.Request) -> web.Response:
        """Change the load of one service, and respond with the time of the change."""
        form = await request.json()
        self._services[form["service"]].runs = form["runs"]
        return web.json_response({"at": time.time()})


async def follow(session: aiohttp.ClientSession, path: str, selector: str, take: Callable[[str, Body], None]) -> None:
    """Deliver a whole collection and then each change. Start again when the server ends the watch."""
    while True:
        async with session.get(path, params={"labelSelector": selector}) as response:
            response.raise_for_status()
            listing = await response.json()
        for body in listing["items"]:
            take("ADDED", body)
        watch = {"watch": "1", "labelSelector": selector, "timeoutSeconds": str(WATCH_SECONDS)}
        version = listing["metadata"]["resourceVersion"]
        async with session.get(path, params={**watch, "resourceVersion": version}) as response:
            async for line in lines(response):
                event = json.loads(line)
                if event["type"] == "ERROR":
                    break
                take(event["type"], event["object"])


async def lines(answer: aiohttp.ClientResponse) -> AsyncIterator[bytes]:
    """Read lines of any length. aiohttp's own reader rejects long ones."""
    rest = b""
    async for chunk in answer.content.iter_any():
        *whole, rest = (rest + chunk).split(b"\n")
        for line in whole:
            yield line


def connect(kubeconfig: Path) -> aiohttp.ClientSession:
    """Open a session with the harness's API server."""
    config = yaml.safe_load(kubeconfig.read_text())
    cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
    certificate = base64.b64decode(cluster["certificate-authority-data"]).decode()
    return aiohttp.ClientSession(
        cluster["server"],
        headers={"Authorization": f"Bearer {user['token']}"},
        connector=aiohttp.TCPConnector(ssl=ssl.create_default_context(cadata=certificate)),
        timeout=aiohttp.ClientTimeout(total=None, sock_connect=5),
    )


async def serve(kubeconfig: Path, series: Series, runs: Mapping[str, float], ports: Sequence[int]) -> None:
    """Serve until the process is ended."""
    exporter = Exporter(series, runs, ports)
    application = web.Application()
    application.router.add_get("/metrics", exporter.metrics)
    application.router.add_post("/runs", exporter.set_runs)
    server = web.AppRunner(application, access_log=None)
    await server.setup()
    async with connect(kubeconfig) as session, asyncio.TaskGroup() as group:
        exporter.gates = Gates(group)
        group.create_task(follow(session, "/api/v1/pods", NAME_LABEL, exporter.pod))
        group.create_task(follow(session, "/api/v1/configmaps", OURS, exporter.config_map))
        for port in ports:
            await web.TCPSite(server, "127.0.0.1", port).start()


def main() -> None:
    """Run the exporter."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kubeconfig", type=Path, required=True)
    parser.add_argument("--scrape", type=Path, required=True, help="the text of a real gate's scrape")
    parser.add_argument("--runs", type=Path, required=True, help="JSON: work by namespace/name")
    parser.add_argument("--port", type=int, action="append", required=True)
    arguments = parser.parse_args()
    series = Series(arguments.scrape.read_text())
    asyncio.run(serve(arguments.kubeconfig, series, json.loads(arguments.runs.read_text()), arguments.port))


if __name__ == "__main__":
    main()
