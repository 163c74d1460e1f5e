"""Writes the status of an object, if there is something to say."""

from __future__ import annotations

from dataclasses import replace

from agentscaler.api.conditions import ConditionType, Reason
from agentscaler.kube.client.api import JSON, KubeApi
from agentscaler.kube.client.errors import Conflict, KubeError, NotFound, Problem, problem_of
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS
from agentscaler.kube.manifests.owned_objects import STATUS_MANAGER, Body
from agentscaler.kube.stored import stored_memory
from agentscaler.kube.watch.store import Store
from agentscaler.kube.write import status_conditions, status_document
from agentscaler.kube.write.reconciliation import Event, Inputs, Outcome
from agentscaler.kube.write.write_progress import WriteProgress

# Conditions whose flip a person should see among the events, and the value that is the bad one.
_TOLD = {
    ConditionType.STALLED: "True",
    ConditionType.CONFLICT: "True",
    ConditionType.METRICS_AVAILABLE: "False",
    ConditionType.OBJECTIVE_UNREACHABLE: "True",
    ConditionType.UNEVEN_LOAD: "True",
}


class StatusWriter:
    """The one writer of status. A write replaces the whole status of the very version that it was made from."""

    def __init__(self, api: KubeApi, store: Store) -> None:
        self._api = api
        self._store = store

    async def write(
        self, inputs: Inputs, outcome: Outcome, progress: WriteProgress, *, must: bool = False
    ) -> tuple[bool, Problem | None, tuple[Event, ...]]:
        """Write the status where it differs in more than drifting numbers; never raises a `KubeError`.

        Args:
            inputs: The object in this tick.
            outcome: What was done.
            progress: Notes on it.
            must: It may not be put off, even where other writes wait for their turn.

        Returns:
            Whether it was written, why it could not be, and the transitions that are worth an event.
        """
        record = self._store.get(inputs.record.uid)
        if record is None or record.generation != inputs.record.generation:
            return False, None, ()  # gone, or changed by its user: the next tick speaks for the new one
        told = progress.to_tell(outcome.problem or status_conditions.unread(inputs), inputs.now)
        if told is None and not inputs.live.known:
            return False, None, ()  # nothing is known, which is no news yet
        outcome = replace(outcome, problem=told)
        if progress.has_just_gone_blind(outcome.memory.blind_observations, inputs.now) and _stands(inputs, outcome):
            inputs = replace(inputs, decision=None)  # it has changed nothing, and what it says may be over at once
        old = dict(record.status)
        shown = status_document.shown(inputs, outcome, progress.fingerprint)
        if not status_document.is_worth_a_write(shown, old):
            return False, None, ()
        new = status_document.whole(shown, inputs, outcome)
        if not status_document.is_worth_a_write(new, old):
            return False, None, ()
        if self._api.is_congested and not must and not status_document.is_urgent(new, old):
            return False, None, ()  # a later tick says it, together with what happens until then
        path = AGENT_DEPLOYMENTS.path(record.namespace, record.name, "status")
        # Replacing the two preconditions by themselves makes the API server check them.
        body = [
            {"op": "replace", "path": "/metadata/uid", "value": record.uid},
            {"op": "replace", "path": "/metadata/resourceVersion", "value": record.resource_version},
            {"op": "add", "path": "/status", "value": new},
        ]
        try:
            answer = await self._api.patch(path, body, content_type=JSON, field_manager=STATUS_MANAGER)
        except (Conflict, NotFound):
            return False, None, ()
        except KubeError as error:
            return False, problem_of(error), ()
        self._store.patched(record.uid, answer)
        return True, None, tuple(_transitions(new, old))


def _stands(inputs: Inputs, outcome: Outcome) -> bool:
    """Whether status may go on to say that all signals are known."""
    metrics = status_conditions.metrics_as_told(inputs)
    moved = inputs.decision is not None and outcome.moved(inputs.decision)
    ordered = stored_memory.orders(outcome.memory) != stored_memory.stored_orders(inputs.record.status)
    return metrics is not None and bool(metrics.status) and not (moved or ordered) and outcome.problem is None


def _transitions(new: Body, old: Body) -> list[Event]:
    before = {each["type"]: each["status"] for each in old.get("conditions") or ()}
    events = []
    for each in new["conditions"]:
        bad = _TOLD.get(each["type"])
        if each["type"] == ConditionType.METRICS_AVAILABLE and before.get(ConditionType.READY) != "True":
            continue  # pods that have just been made are not scraped yet
        known = before.get(each["type"])
        if bad is None or each["status"] == known or (known is None and each["status"] != bad):
            continue
        warning = each["status"] == bad
        if warning or known == bad:
            events.append(Event(Reason(each["reason"]), each["message"], warning=warning, action=each["type"]))
    return events
