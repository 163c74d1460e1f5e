"""Emits Kubernetes events on AgentDeployments for changes and condition transitions, without duplicates."""

from __future__ import annotations

import logging
import os
import socket
from collections import OrderedDict
from typing import Final
from uuid import uuid4

from agentscaler.controller.status.facts import Event
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.errors import KubeError
from agentscaler.kube.client.micro_time import micro_time
from agentscaler.kube.client.paths import Resource
from agentscaler.kube.manifests.owned_objects import MANAGER, Body
from agentscaler.kube.watch.store import AgentDeploymentRecord

QUIET_SECONDS: Final = 600.0
"""Minimum time between two events with the same object, reason and note, except for transitions."""
_EVENTS: Final = Resource("events.k8s.io", "v1", "events")
_MAX_REMEMBERED: Final = 10_000
_MAX_NOTE_BYTES: Final = 1000  # the API server's limit is 1024 bytes

log = logging.getLogger(__name__)


class Events:
    """Emits events on a best-effort basis: a rejected event affects nothing else."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api
        self._emitted_at: OrderedDict[tuple[str, str, str], float] = OrderedDict()
        self._instance = f"{socket.gethostname()}-{os.getpid()}"[:128]

    async def emit(
        self, record: AgentDeploymentRecord, event: Event, now: float, *, regarding: Body | None = None
    ) -> bool:
        """Emit the event unless it is a recent duplicate, and return whether it was written.

        Args:
            record: The object that it is about.
            event: The event to emit.
            now: Unix seconds.
            regarding: A reference to another object in its namespace that gets the event instead.
        """
        key = (record.uid, str(event.reason), event.note)
        if not event.is_transition and 0 <= now - self._emitted_at.get(key, -QUIET_SECONDS) < QUIET_SECONDS:
            return False
        self._emitted_at[key] = now
        self._emitted_at.move_to_end(key)
        while len(self._emitted_at) > _MAX_REMEMBERED:
            self._emitted_at.popitem(last=False)
        try:
            path = _EVENTS.path(record.namespace)
            await self._api.create(path, self._body(record, event, now, regarding), field_manager=MANAGER)
        except KubeError as error:
            log.warning(
                "failed to create an event: %s", error, extra={"namespace": record.namespace, "object": record.name}
            )
            return False
        return True

    def _body(self, record: AgentDeploymentRecord, event: Event, now: float, regarding: Body | None) -> Body:
        return {
            "apiVersion": "events.k8s.io/v1",
            "kind": "Event",
            "metadata": {"name": f"{record.name}.{uuid4().hex[:16]}", "namespace": record.namespace},
            "eventTime": micro_time(now),
            "reportingController": "agentscaler.dev/operator",
            "reportingInstance": self._instance,
            "action": event.action,
            "reason": str(event.reason),
            "note": event.note.encode()[:_MAX_NOTE_BYTES].decode(errors="ignore"),
            "type": "Warning" if event.warning else "Normal",
            "regarding": regarding
            or {
                "apiVersion": "agentscaler.dev/v1alpha1",
                "kind": "AgentDeployment",
                "name": record.name,
                "namespace": record.namespace,
                "uid": record.uid,
                "resourceVersion": record.resource_version,
            },
        }
