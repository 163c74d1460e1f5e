"""Runs kopf as one component of the operator process."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from typing import Any, cast

import kopf
from kopf._cogs.structs.references import Insights  # kopf takes one as a public argument, and exports no name for it
from kubernetes import client

from agentscaler import handlers
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS
from agentscaler.kube.watch import kopf_settings
from agentscaler.kube.watch.store import Store


class WatchFailed(Exception):  # noqa: N818 (names the event)
    """The watch could not start, and kopf would not retry."""


class Watch:
    """The watch of AgentDeployments.

    Attributes:
        missing: Why the watch is not running; empty once kopf has discovered the resource.
    """

    def __init__(self, store: Store, configuration: client.Configuration, namespaces: Collection[str] = ()) -> None:
        """Create the watch without starting it.

        Args:
            store: Receives the watch events.
            configuration: From `load_configuration`.
            namespaces: The watched namespaces; empty for all.
        """
        self._store = store
        self._configuration = configuration
        self._namespaces = tuple(namespaces)
        self.missing = "the watch has not started yet"

    async def run(self, stop: asyncio.Event, spawned: Callable[[], None]) -> None:
        """Watch until `stop` is set.

        Args:
            stop: Shuts the watch down gracefully.
            spawned: Called after kopf has installed its signal handlers, so that the caller can replace them.

        Raises:
            ExceptionGroup: The watch has failed permanently.
        """
        older = asyncio.all_tasks()
        insights = Insights()
        tasks = await kopf.spawn_tasks(
            registry=handlers.registry(self._store, self._configuration),
            settings=kopf_settings.settings(),
            insights=insights,
            stop_flag=stop,
            # Otherwise kopf looks up the user name, which a container's numeric user does not have.
            identity=cast("Any", "agentscaler"),
            clusterwide=not self._namespaces,
            namespaces=self._namespaces,
        )
        spawned()
        async with asyncio.TaskGroup() as group:
            checking = group.create_task(self._check(insights))
            # On shutdown, kopf waits for tasks that were created after it.
            await group.create_task(kopf.run_tasks(tasks, ignored={*older, checking}))
            checking.cancel()

    async def _check(self, insights: Insights) -> None:
        """Fail if discovery lacked the resource: kopf tries once, and a starting API server may not list it yet."""
        await insights.ready_resources.wait()
        if not insights.watched_resources:
            raise WatchFailed(f"the API server's discovery does not list {AGENT_DEPLOYMENTS.plural}")
        self.missing = ""
