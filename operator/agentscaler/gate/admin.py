"""What the pod and Prometheus ask the gate: metrics, health, and the two sides of a drain."""

from __future__ import annotations

import asyncio
from typing import Final

from aiohttp import web

from agentscaler.gate.agent import Agent
from agentscaler.gate.port import Port
from agentscaler_runtime import CONTENT_TYPE, Runtime

_DRAIN_BEGINS_WITHIN_SECONDS: Final = 15.0
"""The hooks of two containers start together when a pod ends, in no order, and the gate's has to start a process:
seconds, on a busy node. Too short a wait loses the runs in the queue; a long one only delays a liveness restart."""
_OF_THE_POD: Final = ("127.0.0.1", "::1")
"""Not all of 127.0.0.0/8: the proxy of a mesh passes other pods' calls on from 127.0.0.6."""


class Admin:
    """Handles the requests to the admin port, which is open to whoever reaches the pod.

    `/drain` begins the end of the pod, `/resume` takes that back, and only a process of the pod may say so.
    `/drained` answers when the last run has ended: as the agent's `preStop` hook it keeps SIGTERM from it until then.
    That hook runs also when a liveness probe restarts the agent alone: it answers when no drain has followed.
    """

    def __init__(self, runtime: Runtime, agent: Agent, door: Port) -> None:
        self._runtime = runtime
        self._agent = agent
        self._door = door

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Answer one of the paths."""
        match request.path:
            case "/metrics":
                return web.Response(body=self._runtime.render_metrics(), headers={"Content-Type": CONTENT_TYPE})
            case "/livez":
                return web.Response(text="ok\n")
            case "/readyz":
                return self._ready()
            case "/drain" | "/resume":
                return await self._drain(request, begins=request.path == "/drain")
            case "/drained":
                return await self._drained()
        return web.Response(
            status=404, text="Not found. The paths are /metrics, /readyz, /livez, /drain, /resume and /drained.\n"
        )

    async def _drain(self, request: web.BaseRequest, *, begins: bool) -> web.Response:
        if request.remote not in _OF_THE_POD:
            return web.Response(status=403, text="Only a process in the same pod can start or cancel a drain.\n")
        if begins:
            self._runtime.drain()
        else:
            self._runtime.resume()
            await self._door.open()
        return web.Response(text="draining\n" if begins else "serving\n")

    def _ready(self) -> web.Response:
        if not self._runtime.ready:
            return web.Response(status=503, text="draining\n")
        if not self._agent.listens:
            return web.Response(status=503, text="The agent is not accepting connections.\n")
        return web.Response(text="ok\n")

    async def _drained(self) -> web.Response:
        drained = asyncio.create_task(self._let_the_agent_go())
        try:
            await asyncio.wait([drained], timeout=_DRAIN_BEGINS_WITHIN_SECONDS)
            if not self._runtime.ready:
                await drained
        finally:
            drained.cancel()
        return web.Response(text="drained\n" if not self._runtime.ready else "not draining\n")

    async def _let_the_agent_go(self) -> None:
        """The door shuts first: a run that got in later would find no agent, and who is refused tries another pod."""
        await self._runtime.wait_drained()
        while self._door.is_open:  # again where the drain was taken back meanwhile
            await self._door.shut()
            await self._runtime.wait_drained()
