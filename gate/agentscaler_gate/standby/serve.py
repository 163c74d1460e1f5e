"""Runs the standby process, and shuts it down without losing requests.

The *standby* is a gate without an agent. It receives the requests of a service that has been scaled to zero, and
*parks* them (keeps them waiting) until the operator has started a pod. That start is the *wake*.

The process has two listeners. The client port passes each request to `StandbyProxy`, and the admin port passes it to
`Admin`. In the background, the tasks of `discovery.py` find the agent's pods.

After SIGTERM, the standby takes these steps:

1. It stays ready until the agent has a pod, or another standby has had time to start.
2. It becomes unready, and still accepts connections for `drain_seconds`.
3. It closes the client port, and exits when the last request has ended.

An eviction wakes the service only if the next standby cannot start, or is not ready within about 30 s.
"""

from __future__ import annotations

import asyncio
import logging
import signal
import time
from contextlib import AsyncExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from prometheus_client import CollectorRegistry

from agentscaler_gate.listener_limits import ADMIN, INBOUND, enforced_budgets
from agentscaler_gate.protocols.quiet import QuietRequests
from agentscaler_gate.standby import discovery
from agentscaler_gate.standby.admin import Admin
from agentscaler_gate.standby.parking import Parking
from agentscaler_gate.standby.proxy import StandbyProxy
from agentscaler_gate.transport.address import Address
from agentscaler_gate.transport.http import SERVICE_HEADER, keep_header_bytes, keep_requests_out_of_logs, session
from agentscaler_gate.transport.port import Port
from agentscaler_runtime import Runs

_SUCCESSOR_SECONDS: Final = 30.0
"""How long a terminating standby without parked requests stays ready, so that its replacement can start."""
_EXIT_POLL_SECONDS: Final = 0.2
"""How often a standby that has closed its client port checks whether its last request has ended."""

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
    max_park_seconds: float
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
    trusted_proxies: str = ""
    """The addresses that may set `X-Forwarded-*` headers, or empty if they are unknown."""


async def serve(options: Options) -> None:
    """Serve until SIGTERM or SIGINT, and then until the last parked or forwarded request has ended.

    Raises:
        OSError: A port is in use.
    """
    keep_requests_out_of_logs()
    keep_header_bytes()
    parking = Parking(options.max_requests)
    terminating = asyncio.Event()
    draining = asyncio.Event()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(signal_number, terminating.set)
    async with AsyncExitStack() as stack:
        client_budget, admin_budget = await stack.enter_async_context(
            enforced_budgets(CollectorRegistry(), options.memory_limit_bytes)
        )
        # Each request gets a new connection. A pod could close a reused one just as a request is sent, and the standby
        # would not know whether the pod had started that request.
        client = await stack.enter_async_context(session(kept_seconds=None, connect_seconds=discovery.CONNECT_SECONDS))
        if options.service:
            client.headers[SERVICE_HEADER] = options.service
        proxy = StandbyProxy(
            parking,
            client,
            options.runs,
            options.quiet,
            options.max_park_seconds,
            caller_header=options.caller_header,
            trusted_proxies=options.trusted_proxies,
        )
        stack.callback(asyncio.create_task(discovery.follow_list(options.backends_file, parking)).cancel)
        if options.pods is not None:
            stack.callback(asyncio.create_task(discovery.follow_dns(options.pods, client, parking)).cancel)
        path_check = asyncio.create_task(discovery.check_path_to_pods(client, parking))
        stack.callback(path_check.cancel)
        listener = await stack.enter_async_context(Port(proxy.handle, options.listen, client_budget, INBOUND))
        admin = Admin(parking, path_check, terminating, draining, options.uid)
        await stack.enter_async_context(Port(admin.handle, options.admin, admin_budget, ADMIN))
        log.info("The standby is listening on %s.", options.listen)
        log.info("This pod is not the agent. To leave it out, select pods with '!agentscaler.dev/standby'.")
        await terminating.wait()
        # The kubelet no longer updates the file of a terminating pod, so from now on only DNS can show a new pod.
        can_find_new_pods = options.pods is not None
        if can_find_new_pods:
            await _wait_for_successor(parking)
        draining.set()
        await asyncio.sleep(options.drain_seconds)
        await listener.shut()
        # Parked requests normally keep waiting for a pod. But after a failed wake, this standby may itself occupy the
        # quota that the agent's pod needs, so it rejects them and exits.
        if not can_find_new_pods or parking.is_in_vain:
            parking.close()
        while proxy.open_requests:  # noqa: ASYNC110 (only at the end)
            await asyncio.sleep(_EXIT_POLL_SECONDS)


async def _wait_for_successor(parking: Parking) -> None:
    """Keep a terminating standby ready until the agent has a pod, or another standby has had time to start.

    If a Service has no other endpoint, kube-proxy still sends connections to a terminating pod that passes its
    readiness probe. The Service therefore stays reachable while an evicted standby is replaced.
    """
    until = time.monotonic() + _SUCCESSOR_SECONDS
    while not parking.pods.usable() and not parking.failure:
        # While requests are parked, the process cannot exit anyway, so it stays ready beyond `until`. That wait is
        # bounded too: the first request that times out sets `parking.failure`.
        if time.monotonic() >= until and parking.is_empty:
            return
        await parking.changed()
