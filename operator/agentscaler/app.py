"""The operator process: builds the components, runs them, and exits on a signal or when one of them fails."""

from __future__ import annotations

import asyncio
import gc
import logging
import signal
import socket
import sys
import time
from collections import Counter
from collections.abc import Awaitable, Coroutine
from contextlib import AsyncExitStack
from functools import partial
from typing import Any

from aiohttp import web
from kubernetes import client
from kubernetes.config import ConfigException

from agentscaler.controller.loop import Loop
from agentscaler.frameworks.registry import PRESETS
from agentscaler.kopf_watch import Watch
from agentscaler.kube.client import crd_check
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.connection import load_configuration, own_namespace
from agentscaler.kube.client.election import Election
from agentscaler.kube.client.errors import Unavailable
from agentscaler.kube.client.leadership import Leadership
from agentscaler.kube.client.lease import Candidate, Lease, Timings
from agentscaler.kube.client.permissions import Permissions
from agentscaler.kube.read.targets import Targets
from agentscaler.kube.shards.election import Shards
from agentscaler.kube.watch.resync import MISSING_CRD, CannotStart, Resync
from agentscaler.kube.watch.store import Store
from agentscaler.operator_settings import OperatorSettings
from agentscaler.signals import recording
from agentscaler.signals.collector import Collector
from agentscaler.signals.survey import Survey, SurveyError
from agentscaler.stored.decision_records import Records
from agentscaler.telemetry import http_server, logs
from agentscaler.telemetry.metrics import Telemetry

logger = logging.getLogger(__name__)

NESTING = 12_000
"""The recursion limit.

The API server accepts JSON nested 10,000 levels deep, and such an object must not break a LIST.
"""
GC_THRESHOLDS = (200_000, 5, 5)
"""The arguments of `gc.set_threshold`.

One pass over thousands of objects replaces about 100,000 containers, and almost none of them is in a cycle. With a
lower threshold, the collector would traverse all of them twice.
"""


class ComponentStoppedError(Exception):
    """A component that must run for the lifetime of the process has stopped."""


async def run(settings: OperatorSettings) -> int:
    """Run the operator until SIGTERM, SIGINT or the failure of a component.

    Args:
        settings: From `operator_settings.load`.

    Returns:
        The exit code: 0 after a signal, 1 if the operator cannot start or a component has failed. The log gives the
            cause and the remedy.
    """
    logs.configure(settings.log_format, settings.log_level)
    sys.setrecursionlimit(NESTING)
    gc.set_threshold(*GC_THRESHOLDS)
    stop = asyncio.Event()
    _listen(stop)
    try:
        async with AsyncExitStack() as stack:
            await Operator(settings, stack).run(stop)
    except (CannotStart, ConfigException) as error:
        logger.error("cannot start", extra={"error": str(error)})  # noqa: TRY400 (a configuration error needs no traceback)
        return 1
    except ComponentStoppedError as error:
        logger.error("exiting after a fatal error", extra={"error": str(error)})  # noqa: TRY400 (as above)
        return 1
    except Exception:
        logger.exception("exiting because a component crashed")
        return 1
    logger.info("stopped")
    return 0


class Operator:
    """All components of one operator.

    Args:
        settings: From `operator_settings.load`.
        stack: Closes the components.

    Raises:
        ConfigException: No configuration for the API server was found.
    """

    def __init__(self, settings: OperatorSettings, stack: AsyncExitStack) -> None:
        self._settings = settings
        self._stack = stack
        configuration = load_configuration(settings.kubeconfig)
        self._lease = _lease(settings)
        self._leadership = Leadership.without_end() if self._lease is None else Leadership()
        self._election: Election | None = None
        self._shards: Shards | None = None
        self._election_failures = Counter({"request": 0, "deadline": 0})
        candidate = self._prepare_election(configuration)
        self._api = KubeApi(
            configuration,
            writes_per_second=settings.writes_per_second,
            write_burst=settings.write_burst,
            leadership=None if self._lease is None else self._shards or self._leadership,
        )
        if candidate is not None:  # Requests for Leases are counted and checked together with all others.
            self._api.requests, self._api.denied = candidate.requests, candidate.denied
        stack.callback(self._api.close)
        self._telemetry = Telemetry(object_metrics=settings.object_metrics)
        self._telemetry.follow_requests(self._api.requests, self._api.failures)
        self._telemetry.follow_election(self._election_failures)
        self._store = Store(settings.generated)
        self._resync = Resync(
            self._api,
            self._store,
            settings.namespaces,
            settings.resync_seconds,
            self._telemetry.resynced,
            outages=self._outages,
        )
        self._permissions = Permissions(self._api, settings.namespaces, self._lease, settings.shards)
        self._watch = Watch(self._store, configuration, settings.namespaces)
        self._collector = Collector(settings.servers, PRESETS, on_progress=self._telemetry.progressed)
        stack.push_async_callback(self._collector.close)
        self._records = Records()
        self._term: tuple[Loop, Targets] | None = None

    async def run(self, stop: asyncio.Event) -> None:
        """Run until `stop` is set.

        Raises:
            CannotStart: The CRD or an RBAC permission is missing.
            ComponentStoppedError: The CRD was deleted.
            ExceptionGroup: A component has failed.
        """
        server = await self._serve()
        if not await _unless(stop, self._begin()):
            return
        try:
            await self._work(stop, server)
        except ExceptionGroup as error:
            if await self._resync.finds_no_crd():
                raise ComponentStoppedError(
                    f"The CRD was deleted while the operator was running. {MISSING_CRD}"
                ) from error
            raise

    async def _work(self, stop: asyncio.Event, server: web.AppRunner) -> None:
        stop_watch = asyncio.Event()
        # The loop starts first, because on exit kopf cancels every task that was created after it started.
        async with asyncio.TaskGroup() as group:
            loop = group.create_task(_essential("control loop", self._act(stop), stop))
            resync = group.create_task(_essential("resync", self._resync.run(), stop))
            permissions = group.create_task(_essential("permission check", self._permissions.run(), stop))
            await asyncio.sleep(0)
            group.create_task(_essential("watch", self._watch.run(stop_watch, partial(_listen, stop)), stop))
            await loop
            resync.cancel()
            permissions.cancel()
            # Open connections are tasks that kopf would wait for.
            await server.cleanup()
            stop_watch.set()

    async def _begin(self) -> None:
        """Check the preconditions of the first reconcile pass."""
        if lacking := self._collector.lacking():
            logger.error("not ready", extra={"remedy": lacking})
        await self._resync.first()
        if denied := await self._permissions.check():
            raise CannotStart(denied)
        if outdated := await crd_check.require(self._api):
            raise CannotStart(outdated)

    def _prepare_election(self, configuration: client.Configuration) -> Candidate | None:
        if self._lease is None:
            return None
        namespace, name = self._lease
        settings = self._settings
        timings = Timings(
            settings.lease_duration_seconds, settings.renew_deadline_seconds, settings.retry_period_seconds
        )
        candidate = Candidate(configuration, namespace, timings=timings, failures=self._election_failures)
        if self._settings.shards > 1:
            self._shards = Shards(candidate, name, self._settings.shards)
            self._stack.callback(self._shards.close)
        else:
            lease = Lease(candidate, name)
            self._stack.callback(lease.close)
            self._election = Election(lease, self._leadership)
        return candidate

    async def _act(self, stop: asyncio.Event) -> None:
        """Run the control loop whenever this process is the leader, or one of the replicas that share the shards."""
        lead = partial(self._lead, stop)
        if self._shards is not None:
            await self._shards.run(stop, lead, self._shards_changed)
        elif self._election is not None:
            await self._election.run(stop, lead)
        else:
            await lead()

    async def _lead(self, stop: asyncio.Event) -> None:
        """Run one term as the leader.

        It starts without state, because another leader may have acted since the last term.
        """
        targets = Targets(self._api, self._store, self._settings.namespaces, self._owns)
        loop = Loop(
            store=self._store,
            targets=targets,
            collector=self._collector,
            api=self._api,
            records=self._records,
            telemetry=self._telemetry,
            gate_image=self._settings.gate_image,
            tick_seconds=self._settings.tick_seconds,
            owns=self._owns,
            operator_name=_installation(self._settings),
        )
        self._term = loop, targets
        self._telemetry.leads(is_leader=True)
        self._export_shards()
        try:
            await _essential("control loop", loop.run(stop), stop)
        finally:
            targets.close()
            self._term = None
            self._telemetry.leads(is_leader=False)

    def _outages(self) -> int:
        """Return a count that rises while the API server is unreachable. A follower notices that only by the Lease."""
        return self._api.failures[Unavailable.__name__] + self._election_failures["request"]

    def _owns(self, namespace: str) -> bool:
        return self._shards is None or self._shards.owns(namespace)

    async def _shards_changed(self) -> None:
        """Make the components follow the held shards, and wait until the work on lost shards has ended."""
        if self._term is not None:
            loop, targets = self._term
            self._export_shards()
            targets.ownership_changed()
            loop.ownership_changed()
            await loop.released()

    def _export_shards(self) -> None:
        if self._shards is not None:
            self._telemetry.holds([shard in self._shards.held for shard in range(self._settings.shards)])

    def _unready(self) -> str:
        """Return the reason why the operator is not ready, or "" if it is ready."""
        return self._resync.unready or self._watch.missing or self._permissions.lacking or self._collector.lacking()

    def _other_replicas(self) -> set[str]:
        """Return their addresses. A mesh proxy may connect from this pod's own address, on behalf of any client."""
        membership = None if self._shards is None else self._shards.membership
        return set() if membership is None else set(membership.members.values()) - {membership.address, ""}

    async def _survey(self, namespace: str, name: str) -> Survey:
        if self._term is None:
            raise SurveyError("the operator has not started its control loop yet")
        loop, _ = self._term
        return await loop.survey(namespace, name, time.time())

    async def _serve(self) -> web.AppRunner:
        probes = http_server.Probes(
            self._telemetry,
            tick_seconds=self._settings.tick_seconds,
            resync_seconds=self._settings.resync_seconds,
            tried_at=lambda: self._resync.tried_at,
            unready=self._unready,
            is_follower=lambda: not (self._leadership.is_held if self._shards is None else self._shards.held),
        )
        holder_address = (lambda _namespace: None) if self._shards is None else self._shards.holder_address
        readers = self._other_replicas if self._settings.private_records else None
        is_recorded = partial(recording.is_recorded, self._settings.servers)
        application = http_server.application(
            self._telemetry,
            probes,
            self._records,
            holder_address,
            readers,
            is_recorded=is_recorded,
            survey=self._survey,
        )
        server = web.AppRunner(application, access_log=None)
        await server.setup()
        self._stack.push_async_callback(server.cleanup)
        try:
            await _site(server, self._settings.health_address or "::", self._settings.health_port).start()
        except OSError as error:
            raise CannotStart(
                f"Cannot listen on healthPort {self._settings.health_port}: {error.strerror or error}."
            ) from error
        host, port = server.addresses[0][:2]
        if self._shards is not None:
            self._shards.membership.address = _address(self._settings.peer_address or host, port)
        logger.info("serving", extra={"port": port})
        return server


def _lease(settings: OperatorSettings) -> tuple[str, str] | None:
    """Return the namespace and name of the Lease, or None if leader election is off."""
    if not settings.leader_election:
        return None
    namespace = settings.lease_namespace or own_namespace()
    if not namespace:
        raise CannotStart("Leader election needs a namespace for its Lease. Outside a cluster, set leaseNamespace.")
    return namespace, settings.lease_name


def _installation(settings: OperatorSettings) -> str:
    """Return the name that all pods of one installation share, also across upgrades and without leader election."""
    namespace = settings.lease_namespace or own_namespace() or socket.gethostname()
    return f"{namespace}/{settings.lease_name}"


def _site(server: web.AppRunner, host: str, port: int) -> web.BaseSite:
    """Return the listener. For `::`, asyncio alone would accept no IPv4 client, and fail on a node without IPv6."""
    if host != "::":
        return web.TCPSite(server, host, port)
    both = socket.has_dualstack_ipv6()
    family = socket.AF_INET6 if both else socket.AF_INET
    return web.SockSite(server, socket.create_server(("", port), family=family, dualstack_ipv6=both))


def _address(host: str, port: int) -> str:
    """Return `host:port` for a URL, or "" for a wildcard address, at which no other pod can reach this one."""
    if host in {"0.0.0.0", "::"}:  # noqa: S104 (compared, not bound)
        return ""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _listen(stop: asyncio.Event) -> None:
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)


async def _essential(name: str, work: Awaitable[None], stop: asyncio.Event) -> None:
    """Run a component that must not return before `stop` is set."""
    await work
    if not stop.is_set():
        raise ComponentStoppedError(f"The {name} task stopped unexpectedly.")


async def _unless(stop: asyncio.Event, work: Coroutine[Any, Any, None]) -> bool:
    """Run `work`, cancel it if `stop` is set first, and return whether it finished."""
    working, stopping = asyncio.create_task(work), asyncio.create_task(stop.wait())
    await asyncio.wait((working, stopping), return_when=asyncio.FIRST_COMPLETED)
    stopping.cancel()
    if working.done():
        await working
        return True
    working.cancel()
    await asyncio.gather(working, return_exceptions=True)
    return False
