"""A fake API server with one Lease, an election on it and the leadership check, with a fake clock."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import Any

from aiohttp import web
from kubernetes import client

from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.election import Election
from agentscaler.kube.client.leadership import Leadership
from agentscaler.kube.client.lease import Candidate, Lease, Timings
from agentscaler.kube.client.paths import CONFIG_MAPS
from harness.process import WAIT_TIMEOUT_SECONDS

LEASE_SECONDS = 8
TIMINGS = Timings(LEASE_SECONDS, renew_deadline_seconds=5, retry_seconds=0.02)
OTHER = {
    "holderIdentity": "other",
    "leaseDurationSeconds": LEASE_SECONDS,
    "renewTime": "2001-01-01T00:00:00.000000Z",
    "leaseTransitions": 3,
}
PATH = CONFIG_MAPS.path("here", "one")


@dataclass
class Clock:
    now: float = 1000.0

    def __call__(self) -> float:
        return self.now


@dataclass
class Server:
    """Stores one Lease with optimistic locking, and records all other requests."""

    spec: dict[str, Any] | None = None
    version: int = 1
    broken: bool = False
    refused: int = 0
    """The number of requests received while `broken` was set."""
    lost_responses: int = 0
    """The number of coming writes to the Lease that are applied, but whose response is a timeout."""
    written: list[tuple[str, dict[str, str]]] = field(default_factory=list)
    gate: asyncio.Event = field(default_factory=asyncio.Event)
    """Responses wait until this event is set."""

    def renewed_by_other(self, **changes: Any) -> None:
        self.spec = {**(self.spec or OTHER), **changes}
        self.version += 1

    async def handle(self, request: web.Request) -> web.Response:
        text = await request.text()  # a request without its body does not count
        if self.broken:
            self.refused += 1
            return web.json_response({}, status=500)
        if "/leases" not in request.path:
            self.written.append((request.method, dict(request.query)))
            await self.gate.wait()
            return web.json_response({})
        if request.method == "GET":
            return self._response() if self.spec is not None else web.json_response({}, status=404)
        body = json.loads(text)
        if request.method == "PUT" and body["metadata"]["resourceVersion"] != str(self.version):
            return web.json_response({"reason": "Conflict"}, status=409)
        if request.method == "POST" and self.spec is not None:
            return web.json_response({"reason": "AlreadyExists"}, status=409)
        self.spec = body["spec"]
        self.version += 1
        if self.lost_responses:
            self.lost_responses -= 1
            return web.json_response({}, status=504)
        return self._response()

    def _response(self) -> web.Response:
        return web.json_response({"metadata": {"resourceVersion": str(self.version)}, "spec": self.spec})


async def until(condition: Callable[[], bool], what: str) -> None:
    deadline = time.monotonic() + WAIT_TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"never saw {what}"
        await asyncio.sleep(0.01)


@dataclass
class World:
    server: Server
    clock: Clock
    leadership: Leadership
    lease: Lease
    api: KubeApi
    wanted: bool = True
    stop: asyncio.Event = field(default_factory=asyncio.Event)
    terms: int = 0

    @property
    def election(self) -> Election:
        return Election(self.lease, self.leadership, lambda: self.wanted)

    async def lead(self) -> None:
        self.terms += 1
        await self.stop.wait()

    async def until(self, terms: int) -> None:
        await until(lambda: self.terms >= terms and self.leadership.is_held, f"term {terms}")

    async def until_standby(self) -> None:
        await until(lambda: not self.leadership.is_held, "standby mode")

    async def reads(self, count: int = 2) -> None:
        """Wait for this many more reads of the Lease. The election has then evaluated all but the last."""
        key = ("get", "leases.coordination.k8s.io")
        wanted = self.api.requests[key] + count
        await until(lambda: self.api.requests[key] >= wanted, "reads of the Lease")

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        task = asyncio.create_task(self.election.run(self.stop, self.lead))
        try:
            yield
        finally:
            self.stop.set()
            await task


@asynccontextmanager
async def lease_world() -> AsyncIterator[World]:
    server, clock = Server(), Clock()
    server.gate.set()
    app = web.Application()
    app.router.add_route("*", "/{tail:.*}", server.handle)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    host, port = runner.addresses[0][:2]
    configuration = client.Configuration(host=f"http://{host}:{port}")
    leadership = Leadership(clock)
    api = KubeApi(configuration, leadership=leadership)
    lease = Lease(Candidate(configuration, "here", requests=api.requests, clock=clock, timings=TIMINGS), "it")
    yield World(server, clock, leadership, lease, api)
    await asyncio.to_thread(lease.close)
    await asyncio.to_thread(api.close)
    await runner.cleanup()


async def write(world: World) -> None:
    await world.api.patch(PATH, {}, field_manager="test")
