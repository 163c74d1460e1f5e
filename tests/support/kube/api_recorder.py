"""A proxy for the API server that records every request and can inject faults."""

from __future__ import annotations

import asyncio
import re
import ssl
import threading
import time
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Self

import aiohttp
import yaml
from aiohttp import web

from harness.cluster import ControlPlane
from tests.event_loop import EventLoop

LATE_SECONDS = 3.0
REVIEWS = ("selfsubjectaccessreviews", "selfsubjectreviews")


@dataclass(frozen=True)
class Asked:
    """A recorded request."""

    at: float
    """Monotonic seconds."""
    method: str
    path: str

    @property
    def is_write(self) -> bool:
        """Whether it changes an object other than a Lease."""
        return self.method != "GET" and "/leases" not in self.path and not self.path.endswith(REVIEWS)


class Kind(StrEnum):
    """The ways in which a response can fail."""

    THROTTLED = "throttled"
    FAILING = "failing"
    CUT_SHORT = "cut short"
    LATE = "late"


@dataclass
class Fault:
    """A fault that is injected into matching requests."""

    kind: Kind
    pattern: str
    """GET requests fail if this regular expression is found in their path and query. Open watches break."""
    played: int = 0

    def concerns(self, request: web.Request) -> bool:
        return request.method == "GET" and re.search(self.pattern, request.path_qs) is not None

    async def answer(self) -> web.Response:
        self.played += 1
        match self.kind:
            case Kind.THROTTLED:
                return web.json_response({"message": "try later"}, status=429, headers={"Retry-After": "0"})
            case Kind.FAILING:
                return web.json_response({"message": "not now"}, status=503, headers={"Retry-After": "0"})
            case Kind.CUT_SHORT:
                return web.Response(text='{"kind":"List","items":[{"meta', content_type="application/json")
            case Kind.LATE:
                await asyncio.sleep(LATE_SECONDS)
                return web.json_response({}, status=504)


class Recorder:
    """A context manager that forwards requests to a control plane.

    Attributes:
        asked: All requests so far.
        delay_seconds: The delay before the response to a write.
        latency_seconds: The delay before every request.
        fault: The fault to inject, if any.
        stalled: Whether watches silently lose everything that the API server sends, even their end.
        kubeconfig: A kubeconfig that points to this proxy.
    """

    def __init__(self, cluster: ControlPlane, directory: Path) -> None:
        self.asked: list[Asked] = []
        self.delay_seconds = 0.0
        self.latency_seconds = 0.0
        self.stalled = False
        self._fault: Fault | None = None
        self._watches: dict[object, web.Request] = {}
        self.kubeconfig = directory / "recorded.kubeconfig"
        self._cluster = cluster
        self._loop = EventLoop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)

    @property
    def fault(self) -> Fault | None:
        return self._fault

    @fault.setter
    def fault(self, fault: Fault | None) -> None:
        self._fault = fault
        if fault is not None:
            asyncio.run_coroutine_threadsafe(self._break_watches(fault), self._loop).result(10)

    async def _break_watches(self, fault: Fault) -> None:
        for request in self._watches.values():
            if fault.concerns(request) and request.transport is not None:
                request.transport.abort()

    @property
    def writes(self) -> list[Asked]:
        return [each for each in self.asked if each.is_write]

    def __enter__(self) -> Self:
        self.kubeconfig.parent.mkdir(exist_ok=True)
        self._thread.start()
        port = asyncio.run_coroutine_threadsafe(self._start(), self._loop).result(10)
        config = yaml.safe_load(self._cluster.kubeconfig.read_text())
        config["clusters"][0]["cluster"] = {"server": f"http://127.0.0.1:{port}"}
        self.kubeconfig.write_text(yaml.safe_dump(config))
        return self

    def __exit__(self, *_: object) -> None:
        asyncio.run_coroutine_threadsafe(self._stop(), self._loop).result(10)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    async def _start(self) -> int:
        trust = ssl.create_default_context(cafile=str(self._cluster.ca))
        connector = aiohttp.TCPConnector(ssl=trust, limit=0)
        self._http = aiohttp.ClientSession(connector=connector, auto_decompress=False)
        app = web.Application(client_max_size=16 * 1024 * 1024)
        app.router.add_route("*", "/{tail:.*}", self._forward)
        self._runner = web.AppRunner(app, shutdown_timeout=0.1)
        await self._runner.setup()
        await web.TCPSite(self._runner, "127.0.0.1", 0).start()
        return int(self._runner.addresses[0][1])

    async def _stop(self) -> None:
        await self._runner.cleanup()
        await self._http.close()
        rest = asyncio.all_tasks() - {asyncio.current_task()}
        for task in rest:
            task.cancel()
        await asyncio.gather(*rest, return_exceptions=True)

    async def _forward(self, request: web.Request) -> web.StreamResponse:
        body = await request.read()
        asked = Asked(time.monotonic(), request.method, request.path)
        self.asked.append(asked)
        await asyncio.sleep(self.latency_seconds)
        if self.fault is not None and self.fault.concerns(request):
            return await self.fault.answer()
        kept = {key: value for key, value in request.headers.items() if key in {"Accept", "Content-Type"}}
        headers = {**kept, "Authorization": f"Bearer {self._cluster.token}"}
        token, is_watch, lost = object(), "watch" in request.query, False
        if is_watch:
            self._watches[token] = request
        try:
            async with self._http.request(
                request.method, f"{self._cluster.url}{request.path_qs}", data=body or None, headers=headers
            ) as reply:
                if asked.is_write:
                    await asyncio.sleep(self.delay_seconds)
                response = web.StreamResponse(status=reply.status)
                response.content_type = reply.content_type
                await response.prepare(request)
                async for chunk in reply.content.iter_any():
                    if not (lost := lost or (is_watch and self.stalled)):
                        await response.write(chunk)
                if lost:
                    await asyncio.Event().wait()
                return response
        except (aiohttp.ClientError, ConnectionError):
            return web.Response(status=502)
        finally:
            self._watches.pop(token, None)
