"""Warns on an adopted workload that keeps its gate after its AgentDeployment is deleted.

The gate's limit is not lifted: it may be all that keeps the pods from being OOMKilled.
"""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.controller.report.events import Events
from agentscaler.controller.status.facts import Event, Inputs
from agentscaler.kube.manifests.owned_objects import Body, adopted_owner
from agentscaler.kube.watch.store import AgentDeploymentRecord, Store


class LeftoverGates:
    """Remembers the adopted workloads that have a gate, because nothing watches them after the deletion."""

    def __init__(self, events: Events, store: Store) -> None:
        self._events = events
        self._store = store
        self._gated: dict[str, Body] = {}
        """References to the workloads, by the uid of their AgentDeployment."""
        self._left: list[tuple[AgentDeploymentRecord, Body]] = []

    @property
    def is_due(self) -> bool:
        """Whether `warn` should run."""
        return bool(self._left)

    def note(self, inputs: Inputs) -> None:
        """Note whether the workload has a gate."""
        record, workload = inputs.record, inputs.live.workload
        if record.adopts and workload is not None and workload.template.gate_image:
            self._gated[record.uid] = adopted_owner(workload.ref, workload.uid) | {"namespace": record.namespace}
        elif inputs.live.known:
            self._gated.pop(record.uid, None)

    def forget(self, record: AgentDeploymentRecord) -> None:
        """Drop an object that was deleted, or whose namespace has moved to another shard."""
        if workload := self._gated.pop(record.uid, None):
            self._left.append((record, workload))

    async def warn(self, now: float) -> None:
        """Emit a warning on each of those workloads that no AgentDeployment targets."""
        left, self._left = self._left, []
        targets = {(each.namespace, each.target) for each in self._store.snapshot() if each.spec and not each.deleting}
        for record, workload in left:
            if (record.namespace, record.target) not in targets:
                note = (
                    f"AgentDeployment {record.name} was deleted, but the gate still limits each pod to its last worker "
                    "count and queues further runs. Deploy the workload without `agentscaler inject`, or recreate the "
                    "AgentDeployment."
                )
                event = Event(Reason.GATE_UNMANAGED, note, warning=True, action="Release")
                await self._events.emit(record, event, now, regarding=workload)
