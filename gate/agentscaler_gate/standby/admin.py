"""Serves the admin port of the standby: its readiness probe, and two requests of the operator.

The *standby* is a gate without an agent. It receives the requests of a service that has been scaled to zero, and keeps
them waiting until the operator has started a pod.

- The operator polls the *report*, from which it learns that requests wait. The standby delays its response until the
  report changes, so the operator hears of a request at once.
- The operator can *dismiss* a terminating standby, which then stops waiting for a pod.
"""

from __future__ import annotations

import asyncio
import secrets
import time
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from aiohttp import web

from agentscaler_gate import standby_messages
from agentscaler_gate.long_polls import LongPolls
from agentscaler_gate.standby.parking import Parking


@dataclass(frozen=True, slots=True)
class Admin:
    """Answers the requests on the admin port."""

    parking: Parking
    path_check: asyncio.Task[None]
    """Ends once the standby has reached a pod of the agent, or knows that there is none."""
    terminating: asyncio.Event
    """Set at SIGTERM. The standby can stay ready for some time after that."""
    draining: asyncio.Event
    """Set when the terminating standby becomes unready."""
    uid: str
    """The uid of the standby's pod, or empty if it is unknown."""
    polls: LongPolls = field(default_factory=LongPolls)
    """Limits the polls that wait at the same time."""

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Answer a request according to its path."""
        if request.path == standby_messages.REPORT_PATH:
            return await self.polls.serve(request, partial(self._report, request.query.get("seen")))
        if (request.method, request.path) == ("POST", standby_messages.DISMISS_PATH):
            return self._dismiss(request)
        if request.path != "/readyz":
            return web.Response(
                status=404, text=f"Not found. The paths are /readyz and {standby_messages.REPORT_PATH}.\n"
            )
        return self._readiness()

    def _readiness(self) -> web.Response:
        if self.draining.is_set():
            return web.Response(status=503, text="draining\n")
        if not self.path_check.done():
            return web.Response(status=503, text="The standby has not reached a pod of the service yet.\n")
        return web.Response(text="ok\n")

    def _dismiss(self, request: web.BaseRequest) -> web.Response:
        """Accept the operator's message that this terminating standby occupies the room that the first pod needs.

        The standby then stops waiting for that pod. The message must contain the uid of the standby's pod, which shows
        that its sender can read the pod from the Kubernetes API.
        """
        claimed_uid = request.headers.get(standby_messages.UID_HEADER, "")
        # `compare_digest` raises an error for text that is not ASCII.
        names_this_pod = self.uid and claimed_uid.isascii() and secrets.compare_digest(claimed_uid, self.uid)
        if not names_this_pod:
            return web.Response(status=403, text=f"The header {standby_messages.UID_HEADER} must name this pod.\n")
        if not self.terminating.is_set():
            return web.Response(status=409, text="This pod is not terminating.\n")
        self.parking.is_dismissed = True
        self.parking.refresh()
        return web.Response(text="ok\n")

    async def _report(self, seen: str | None) -> web.Response:
        """Answer a long poll of the operator as soon as the report differs from `seen`, the last one that it got.

        Without a change, answer after `REPORT_SECONDS`, or as soon as the standby drains.
        """
        last_report = standby_messages.Report.decode(seen or "")
        self.parking.polled_at = time.monotonic()
        with suppress(TimeoutError):
            async with asyncio.timeout(standby_messages.REPORT_SECONDS):
                while self.parking.report == last_report and not self.draining.is_set():
                    await self.parking.changed()
        return web.Response(text=self.parking.report.encode(), content_type="application/json")
