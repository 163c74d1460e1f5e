"""Runs the standby process: finds the agent's pods, answers the operator, and shuts down without losing requests.

The *standby* is a gate without an agent. It receives the requests of a service that has been scaled to zero, and
*holds* them (keeps them waiting) until the operator has started a pod. That start is the *wake*.

The process has two listeners and three background tasks:

- The client port passes each request to `StandbyProxy`.
- The admin port serves the readiness probe and the *report*, from which the operator learns that requests wait.
- `_follow` reads the operator's list of pods. The operator writes the list to an annotation of the standby's pod, and
  the kubelet copies the annotation to a file.
- `_look_up` finds pods in DNS if that list is not enough.
- `_check_path_to_pods` keeps a new standby unready until it has shown that it can reach the agent's pods.
"""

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
"""The timeout for connecting to a pod. The address of a deleted pod may not respond at all, not even with a refusal.

The time is long enough for TCP to retransmit one lost packet.
"""
_BUSY_POLL_SECONDS, _POLL_SECONDS = 0.02, 0.2
"""How often the file with the pods is read while requests wait, and otherwise."""
_LOOKUP_SECONDS: Final = 1.0
"""The time between two DNS queries, while the standby needs them."""
_SUCCESSOR_SECONDS: Final = 30.0
"""How long a terminating standby without held requests stays ready, so that the standby that replaces it can start."""
_CHECKS_BEFORE_REPORT: Final = 5
"""The number of failed checks after which the standby reports that it cannot reach the agent's pods.

The first checks can fail harmlessly, because a network plugin may apply the policies of a new pod with a delay.
"""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Options:
    """The configuration of a standby."""

    backends_file: Path
    """The file with the operator's list of the agent's pods."""
    listen: Address
    admin: Address
    runs: Runs
    quiet: QuietRequests
    """Recognizes the requests that must not wake the service, such as health checks."""
    max_requests: int
    """The most requests that can wait for a pod at the same time."""
    max_hold_seconds: float
    drain_seconds: float
    """How long the standby still accepts connections after it has become unready."""
    memory_limit_bytes: int | None
    caller_header: str | None = None
    service: str = ""
    """The identity of the service, or empty if it is unknown."""
    pods: Address | None = None
    """The DNS name that lists the agent's ready pods, and the port of their gates. None if there is no such name."""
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
        # Each request gets a new connection. A pod could close a reused one just as a request is sent, and the standby
        # would not know whether the pod had started that request.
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
        # Held requests normally keep waiting, because DNS can still find a pod for them. Two cases end their wait now.
        # Without DNS, the standby cannot learn of a new pod, because the kubelet no longer updates the file of a
        # terminating pod. And after a failed wake, this pod may occupy the quota that the agent's pod needs.
        if options.pods is None or hold.is_in_vain:
            hold.close()
        while proxy.open_requests:  # noqa: ASYNC110 (only at the end)
            await asyncio.sleep(_POLL_SECONDS)


async def _wait_for_successor(hold: Hold) -> None:
    """Keep a terminating standby ready until the agent has a pod, or another standby has had time to start.

    If a Service has no other endpoint, kube-proxy still sends connections to a terminating pod that passes its
    readiness probe. The Service therefore stays reachable while an evicted standby is replaced.
    """
    until = time.monotonic() + _SUCCESSOR_SECONDS
    # While requests are held, the process cannot exit anyway, so it stays ready beyond `until`. That wait is bounded
    # too: the first request that times out sets `hold.failure`.
    while hold.free_pod(is_run=False) is None and not hold.failure and (time.monotonic() < until or not hold.is_empty):
        await hold.changed()


async def _follow(file: Path, hold: Hold) -> None:
    """Keep reading the operator's list of pods from its file, and let the held requests look for a pod."""
    while True:
        with suppress(OSError, UnicodeError):
            text = file.read_text()  # noqa: ASYNC240 (the volume is in memory)
            if (backends := standby_messages.Backends.decode(text)) is not None:
                hold.follow(backends)
        hold.refresh()
        await asyncio.sleep(_POLL_SECONDS if hold.is_empty else _BUSY_POLL_SECONDS)


async def _look_up(pods: Address, client: ClientSession, hold: Hold) -> None:
    """Keep finding ready pods in DNS, which works without the operator.

    An idle standby sends no queries. A DNS server would cache their empty answer, and so hide the first pod for a time.
    """
    while True:
        await asyncio.sleep(_LOOKUP_SECONDS)
        if hold.needs_lookup():
            named = [Address(each, pods.port) for each in sorted(await resolve(pods.host))]
            reached = await asyncio.gather(*(_reaches(client, each) for each in named))
            hold.found = tuple(compress(named, reached))


async def _check_path_to_pods(client: ClientSession, hold: Hold) -> None:
    """Return once the standby may become ready: it has reached a ready pod, or the service has none.

    The operator starts the standby before it stops the last pod. If a NetworkPolicy blocks the path between them, the
    standby could never forward a request. It then reports `is_cut_off`, and the operator keeps that pod.
    """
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
    """Return whether the gate of a pod answers a request of this standby.

    Opening a connection would not prove that. The proxy of a service mesh accepts every connection, even if its
    policies then deny the request.
    """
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
    """Serves the admin port: the report for the operator, the operator's dismissal, and the readiness probe."""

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
        """Accept the operator's message that this terminating standby occupies the room that the first pod needs.

        The standby then stops waiting for that pod. The message must contain the uid of the standby's pod, which shows
        that its sender can read the pod from the Kubernetes API.
        """
        named = request.headers.get(standby_messages.UID_HEADER, "")
        if not self.uid or not named.isascii() or not secrets.compare_digest(named, self.uid):
            return web.Response(status=403, text=f"The header {standby_messages.UID_HEADER} must name this pod.\n")
        if not self.terminating.is_set():
            return web.Response(status=409, text="This pod is not terminating.\n")
        self.hold.is_dismissed = True
        self.hold.refresh()
        return web.Response(text="ok\n")

    async def _report(self, seen: str | None) -> web.Response:
        """Answer a long poll of the operator as soon as the report differs from `seen`, the last one that it got."""
        known, self.hold.polled_at = standby_messages.Report.decode(seen or ""), time.monotonic()
        with suppress(TimeoutError):
            async with asyncio.timeout(standby_messages.REPORT_SECONDS):
                while self.hold.report == known and not self.draining.is_set():
                    await self.hold.changed()
        return web.Response(text=self.hold.report.encode(), content_type="application/json")
