"""The gate process: startup of its listeners, and shutdown."""

from __future__ import annotations

import asyncio
import logging
import signal
import traceback
from collections.abc import Mapping
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path

from aiohttp import http_writer
from yarl import URL

from agentscaler.gate import bypass
from agentscaler.gate.address import Address
from agentscaler.gate.admin import Admin
from agentscaler.gate.agent import Agent
from agentscaler.gate.cache.request import Scope
from agentscaler.gate.egress import PROVIDERS, EgressProxy
from agentscaler.gate.http import head
from agentscaler.gate.inbound import InboundProxy
from agentscaler.gate.listener_limits import ADMIN, EGRESS, INBOUND, enforced_budgets
from agentscaler.gate.peers.drain import SESSION_DRAIN_SECONDS
from agentscaler.gate.peers.group import Group
from agentscaler.gate.peers.sessions import IDLE_SECONDS, Sessions
from agentscaler.gate.port import Port
from agentscaler.gate.work import Work
from agentscaler_runtime import Runs, Runtime, Settings, WorkerSettings

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Options:
    """The configuration of a gate."""

    agent: URL
    listen: Address
    admin: Address
    settings_dir: Path | None = None
    workers: int = 8
    """Limit on concurrent runs, unless `tuning.json` sets one."""
    queue_size: int = 100
    drain_seconds: float = 3.0
    """Minimum duration of a drain. A terminating pod still receives new connections for about this long."""
    runs: Runs = field(default_factory=Runs)
    egress_listen: Address | None = None
    """Address of the egress proxy, or None to disable it."""
    providers: Mapping[str, URL] = field(default_factory=lambda: PROVIDERS)
    memory_limit_bytes: int | None = None
    """The memory that the gate may use, or None for the limit of its container."""
    peers: tuple[Address, ...] = ()
    """The gates that share their queues and sessions. Empty if this gate works alone."""
    session_headers: tuple[str, ...] = ()
    """Session headers in addition to `Mcp-Session-Id`."""
    session_idle_seconds: float = IDLE_SECONDS
    session_drain_seconds: float = SESSION_DRAIN_SECONDS
    cache: Scope | None = None
    """The calls whose responses the egress proxy caches, or None for no cache."""


async def serve(options: Options) -> None:
    """Serve until SIGTERM or SIGINT, and then until the last run has finished.

    Raises:
        OSError: A port is in use.
    """
    logging.getLogger("aiohttp.server").addFilter(_quotes_nothing)
    http_writer._serialize_headers = head  # noqa: SLF001 (aiohttp's own leaves out bytes that are no UTF-8)
    agent = Agent(options.agent)
    runtime = Runtime(
        settings_directory=options.settings_dir,
        defaults=Settings(workers=WorkerSettings(max_concurrent=options.workers)),
        queue_size=options.queue_size,
        drain_delay_seconds=options.drain_seconds,
        serve_while_draining=True,
        runs_elsewhere=True,
        may_start=lambda: not agent.worth_waiting,
    )
    work = Work(runtime.metrics.registry, lambda: runtime.running)
    terminating = asyncio.Event()
    for each in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(each, terminating.set)
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(agent)
        await stack.enter_async_context(runtime)
        await stack.enter_async_context(bypass.watched(options.agent, runtime.metrics.registry))
        budget, admin_budget = await stack.enter_async_context(
            enforced_budgets(
                runtime.metrics.registry, options.memory_limit_bytes, runtime.cache if options.cache else None
            )
        )
        sessions = Sessions(runtime.metrics.registry, options.session_headers, options.session_idle_seconds)
        group = None
        if options.peers:
            group = Group(
                options.peers,
                options.listen.port,
                runtime,
                agent,
                sessions,
                session_drain_seconds=options.session_drain_seconds,
            )
            await stack.enter_async_context(group)  # before the listener, so that it outlives the last request
            stack.enter_context(work.tracking(group.obligations))
        inbound = InboundProxy(runtime, agent, options.runs, work, sessions, group=group)
        listener = await stack.enter_async_context(Port(inbound.handle, options.listen, budget, INBOUND))
        if group is not None:
            group.start()
        if options.egress_listen is not None:
            egress = await stack.enter_async_context(EgressProxy(runtime, options.providers, options.cache))
            budget.include(lambda: egress.buffered_bytes)
            await stack.enter_async_context(
                Port(work.counting_calls(egress.handle), options.egress_listen, budget, EGRESS)
            )
            log.info("The egress proxy for %s is listening on %s.", ", ".join(options.providers), options.egress_listen)
        # The admin port opens last, because the agent's container starts as soon as it does.
        admin = Admin(runtime, agent, listener, work, lambda: group is None or group.discovery.introduced)
        await stack.enter_async_context(Port(admin.handle, options.admin, admin_budget, ADMIN))
        log.info("Listening on %s and forwarding to %s.", options.listen, options.agent)
        await terminating.wait()
        agent.give_up()  # in a pod, the agent has exited before its sidecar gets SIGTERM
        runtime.drain()
        await (group or runtime).wait_drained()
        work.close_idle()  # the listeners wait for the other open responses when they close


def _quotes_nothing(record: logging.LogRecord) -> bool:
    """Log an exception's traceback and type, but not its message. aiohttp's messages quote requests with API keys."""
    if record.exc_info and record.exc_info[1] is not None:
        error = record.exc_info[1]
        record.exc_text = "".join([*traceback.format_tb(error.__traceback__), type(error).__name__])
        record.exc_info = None
    return True
