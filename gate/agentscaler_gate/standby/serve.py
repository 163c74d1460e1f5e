"""The standby process: its view of the agent's pods, its admin port, and its shutdown."""

from __future__ import annotations

import asyncio
import logging
import secrets
import signal
import time
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import compress
from pathlib import Path
from typing import Final

from aiohttp import ClientError, ClientSession, web
from prometheus_client import CollectorRegistry

from agentscaler_gate import standby_messages
from agentscaler_gate.listener_limits import ADMIN, INBOUND, enforced_budgets
from agentscaler_gate.long_polls import LongPolls
from agentscaler_gate.peers.discovery import resolve
from agentscaler_gate.protocols.quiet import QuietRequests
from agentscaler_gate.standby.hold import Hold
from agentscaler_gate.standby.proxy import StandbyProxy
from agentscaler_gate.transport.address import Address
from agentscaler_gate.transport.http import SERVICE_HEADER, keep_header_bytes, keep_requests_out_of_logs, session
from agentscaler_gate.transport.port import Port
from agentscaler_runtime import Runs

_CONNECT_SECONDS: Final = 1.5
"""A deleted pod may not even refuse connections. This allows one retransmission."""
_BUSY_POLL_SECONDS, _POLL_SECONDS = 0.02, 0.2
"""How often the file with the pods is read while requests wait, and otherwise."""
_LOOKUP_SECONDS: Final = 1.0
_SUCCESSOR_SECONDS: Final = 30.0
"""How long an evicted standby that holds nothing keeps accepting requests. Its successor starts meanwhile."""
_CHECKS_BEFORE_REPORT: Final = 5
"""A network plugin may apply the policies of a new pod with a delay."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Options:
    """The configuration of a standby."""

    backends_file: Path
    listen: Address
    admin: Address
    runs: Runs
    quiet: QuietRequests
    max_requests: int
    max_hold_seconds: float
    drain_seconds: float
    memory_limit_bytes: int | None
    caller_header: str | None = None
    service: str = ""
    """The identity of the service, or empty if it is unknown."""
    pods: Address | None = None
    """The name of the ready pods in DNS, and the port of their gates."""
    uid: str = ""
    """The uid of its pod, or empty if it is unknown."""


async def serve(options: Options) -> None:
    """Serve until SIGTERM or SIGINT, and then until the last held or forwarded request has ended.

    Raises:
        OSError: A port is in use.
    """
    keep_requests_out_of_logs()
    keep_header_bytes()
    hold, terminating, draining = Hold(options.max_requests), asyncio.Event(), asyncio.Event()
    for each in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(each, terminating.set)
    async with AsyncExitStack() as stack:
        budgets = await stack.enter_async_context(enforced_budgets(CollectorRegistry(), options.memory_limit_bytes))
        # A reused connection could be closed just as a request is sent, which would leave its fate unknown.
        client = await stack.enter_async_context(session(kept_seconds=None, connect_seconds=_CONNECT_SECONDS))
        if options.service:
            client.headers[SERVICE_HEADER] = options.service
        proxy = StandbyProxy(
            hold, client, options.runs, options.quiet, options.max_hold_seconds, caller_header=options.caller_header
        )
        stack.callback(asyncio.create_task(_follow(options.backends_file, hold)).cancel)
        if options.pods is not None:
            stack.callback(asyncio.create_task(_look_up(options.pods, client, hold)).cancel)
        checked = asyncio.create_task(_check_path_to_pods(client, hold))
        stack.callback(checked.cancel)
        listener = await stack.enter_async_context(Port(proxy.handle, options.listen, budgets[0], INBOUND))
        admin = _Admin(hold, checked, terminating, draining, options.uid)
        await stack.enter_async_context(Port(admin.handle, options.admin, budgets[1], ADMIN))
        log.info("The standby is listening on %s.", options.listen)
        log.info("This pod is not the agent. To leave it out, select pods with '!agentscaler.dev/standby'.")
        await terminating.wait()
        if options.pods is not None:
            await _wait_for_successor(hold)
        draining.set()
        await asyncio.sleep(options.drain_seconds)
        await listener.shut()
        # The kubelet no longer updates the file of a terminating pod. After a failed wake, this pod may be in the way.
        if options.pods is None or hold.is_in_vain:
            hold.close()
        while proxy.open_requests:  # noqa: ASYNC110 (only at the end)
            await asyncio.sleep(_POLL_SECONDS)


async def _wait_for_successor(hold: Hold) -> None:
    """Stay ready, because kube-proxy uses such a terminating pod while a Service has no other endpoint."""
    until = time.monotonic() + _SUCCESSOR_SECONDS
    # Held requests keep this process running anyway. The first of them that expires is a failure.
    while hold.free_pod(is_run=False) is None and not hold.failure and (time.monotonic() < until or not hold.is_empty):
        await hold.changed()


async def _follow(file: Path, hold: Hold) -> None:
    while True:
        with suppress(OSError, UnicodeError):
            text = file.read_text()  # noqa: ASYNC240 (the volume is in memory)
            if (backends := standby_messages.Backends.decode(text)) is not None:
                hold.follow(backends)
        hold.refresh()
        await asyncio.sleep(_POLL_SECONDS if hold.is_empty else _BUSY_POLL_SECONDS)


async def _look_up(pods: Address, client: ClientSession, hold: Hold) -> None:
    """Find ready pods without the operator. An idle standby sends no queries, so DNS caches no empty answer."""
    while True:
        await asyncio.sleep(_LOOKUP_SECONDS)
        if hold.needs_lookup():
            named = [Address(each, pods.port) for each in sorted(await resolve(pods.host))]
            reached = await asyncio.gather(*(_reaches(client, each) for each in named))
            hold.found = tuple(compress(named, reached))


async def _check_path_to_pods(client: ClientSession, hold: Hold) -> None:
    """Return once the standby may get traffic: it has reached a ready pod, or there is none."""
    failures = 0
    while hold.backends is None or hold.backends.ready:
        if hold.backends is not None:
            if any(await asyncio.gather(*(_reaches(client, each) for each in hold.backends.ready))):
                break
            failures += 1
            hold.is_cut_off = failures >= _CHECKS_BEFORE_REPORT
        await asyncio.sleep(min(failures, 1) or _POLL_SECONDS)
    hold.is_cut_off = False


async def _reaches(client: ClientSession, pod: Address) -> bool:
    """Ask the gate itself. The proxy of a service mesh accepts every connection, whatever its policies say."""
    url = f"http://{pod}{standby_messages.CHECK_PATH}"
    try:
        async with (
            asyncio.timeout(2 * _CONNECT_SECONDS),
            client.request(standby_messages.CHECK_METHOD, url, allow_redirects=False) as response,
        ):
            return standby_messages.CHECK_HEADER in response.headers
    except (ClientError, OSError):
        return False


@dataclass(frozen=True, slots=True)
class _Admin:
    hold: Hold
    checked: asyncio.Task[None]
    terminating: asyncio.Event
    draining: asyncio.Event
    uid: str
    polls: LongPolls = field(default_factory=LongPolls)

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        if request.path == standby_messages.REPORT_PATH:
            return await self.polls.serve(request, partial(self._report, request.query.get("seen")))
        if (request.method, request.path) == ("POST", standby_messages.DISMISS_PATH):
            return self._dismiss(request)
        if request.path != "/readyz":
            return web.Response(
                status=404, text=f"Not found. The paths are /readyz and {standby_messages.REPORT_PATH}.\n"
            )
        if self.draining.is_set():
            return web.Response(status=503, text="draining\n")
        if not self.checked.done():
            return web.Response(status=503, text="The standby has not reached a pod of the service yet.\n")
        return web.Response(text="ok\n")

    def _dismiss(self, request: web.BaseRequest) -> web.Response:
        named = request.headers.get(standby_messages.UID_HEADER, "")
        if not self.uid or not named.isascii() or not secrets.compare_digest(named, self.uid):
            return web.Response(status=403, text=f"The header {standby_messages.UID_HEADER} must name this pod.\n")
        if not self.terminating.is_set():
            return web.Response(status=409, text="This pod is not terminating.\n")
        self.hold.is_dismissed = True
        self.hold.refresh()
        return web.Response(text="ok\n")

    async def _report(self, seen: str | None) -> web.Response:
        known, self.hold.polled_at = standby_messages.Report.decode(seen or ""), time.monotonic()
        with suppress(TimeoutError):
            async with asyncio.timeout(standby_messages.REPORT_SECONDS):
                while self.hold.report == known and not self.draining.is_set():
                    await self.hold.changed()
        return web.Response(text=self.hold.report.encode(), content_type="application/json")
