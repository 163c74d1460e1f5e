"""The admin ports of simulated gates and standbys, at the addresses of their pods. All of them are unused."""

from __future__ import annotations

import asyncio
from typing import Any

from aiohttp import web

from agentscaler.sidecar.args import ADMIN_PORT
from agentscaler_gate.standby_messages import IDLE_METRIC, REPORT_PATH, REPORT_SECONDS, Report

IDLE_SECONDS = 3600


class Gates:
    """Listens for each pod that has an address."""

    def __init__(self, tasks: asyncio.TaskGroup) -> None:
        self._tasks = tasks
        self._server = web.Server(_respond, access_log=None)
        self._addresses: set[str] = set()

    def pod(self, body: dict[str, Any]) -> None:
        """Process a pod event."""
        if (address := body.get("status", {}).get("podIP")) and address not in self._addresses:
            self._addresses.add(address)
            self._tasks.create_task(asyncio.get_running_loop().create_server(self._server, address, ADMIN_PORT))


async def _respond(request: web.BaseRequest) -> web.Response:
    if request.path != REPORT_PATH:
        return web.Response(text=f"{IDLE_METRIC} {IDLE_SECONDS}\n")
    if "seen" in request.query:
        await asyncio.sleep(REPORT_SECONDS)
    return web.Response(text=Report().encode())
