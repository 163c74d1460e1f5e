"""Writes the status of an object when it has changed."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from agentscaler.api.conditions import WARNING_STATUS, ConditionType, Reason
from agentscaler.controller.status import conditions, document
from agentscaler.controller.status.facts import Event, Inputs, Outcome
from agentscaler.controller.write_progress import StatusProgress
from agentscaler.core.model.values import replace
from agentscaler.kube.client.api import JSON, KubeApi
from agentscaler.kube.client.errors import Conflict, KubeError, NotFound, Problem, problem_of
from agentscaler.kube.client.paths import AGENT_DEPLOYMENTS
from agentscaler.kube.manifests.owned_objects import STATUS_MANAGER, Body
from agentscaler.kube.watch.store import Store
from agentscaler.signals.evaluation.continuity import lacks_response
from agentscaler.stored import stored_state

SAVE_SECONDS = 3600.0
"""Learned state alone causes a write only this often."""
_OUTDATED = Problem(Reason.WRITE_FAILED, "The AgentDeployment changed after it was read. The operator will retry.")


class StatusWriter:
    """A write replaces the whole status, on the resourceVersion it was built from. Only `claims` also writes status."""

    def __init__(self, api: KubeApi, store: Store, operator_name: str) -> None:
        self._operator = operator_name
        self._api = api
        self._store = store

    async def write(
        self, inputs: Inputs, outcome: Outcome, progress: StatusProgress, fingerprint: str, *, must: bool = False
    ) -> tuple[bool, Problem | None, tuple[Event, ...]]:
        """Write the status if it differs in more than drifting numbers, or to save learning.

        Never raises a `KubeError`.

        Args:
            inputs: The object in this reconcile pass.
            outcome: What was done.
            progress: Write state from earlier passes.
            fingerprint: That of the pod template after the operator's last write.
            must: Do not postpone the write, even under congestion, and report a problem if the object has changed.

        Returns:
            Whether it was written, the problem if that failed, and the events for condition transitions.
        """
        progress.is_up_to_date = False
        record = self._store.get(inputs.record.uid)
        if record is None or record.generation != inputs.record.generation or not record.is_open_to(self._operator):
            # It was deleted, edited or claimed by another operator. After an edit, the next pass reports.
            return False, _OUTDATED if must else None, ()
        problem = progress.problem_to_report(outcome.problem or conditions.unread(inputs), inputs.now)
        if problem is None and not inputs.live.known:
            return False, None, ()  # a short read failure is not reported
        outcome = replace(outcome, problem=problem)
        # The first pass after a restart has no previous values to bridge a failed query with.
        missing = outcome.state.blind_observations > 0 or lacks_response(inputs.observation)
        brief_outage = progress.is_metrics_outage_brief(missing, inputs.now)
        if brief_outage and _may_keep_metrics_available(inputs, outcome):
            inputs = replace(inputs, decision=None)  # it changed nothing, and the outage may be brief
        old = record.status  # It is newer than that of `inputs` if a scale-in was announced.
        basis = (old, *document.basis(inputs, outcome, fingerprint))
        saves = _is_save_due(inputs, outcome, progress)
        if basis == progress.status_basis and not saves:
            progress.is_up_to_date = not brief_outage
            return False, None, ()
        shown = document.shown(inputs, outcome, fingerprint)
        # A missing claim alone causes no write, so an upgrade does not rewrite the status of every object at once.
        shown["operator"] = {**record.claim, "name": self._operator}
        # The complete status is truncated, so it can equal the stored one although `shown` does not.
        new = document.whole(shown, inputs, outcome) if saves or document.needs_write(shown, old) else None
        if new is None or not (saves or document.needs_write(new, old)):
            progress.status_basis = basis
            progress.is_up_to_date = not brief_outage
            return False, None, ()
        if not must and self._api.is_congested(record.namespace) and not document.is_urgent(new, old):
            return False, None, ()  # a later pass writes it, with whatever changes until then
        path = AGENT_DEPLOYMENTS.path(record.namespace, record.name, "status")
        # Replacing uid and resourceVersion with themselves makes them preconditions.
        body = [
            {"op": "replace", "path": "/metadata/uid", "value": record.uid},
            {"op": "replace", "path": "/metadata/resourceVersion", "value": record.resource_version},
            {"op": "add", "path": "/status", "value": new},
        ]
        try:
            response = await self._api.patch(path, body, content_type=JSON, field_manager=STATUS_MANAGER)
        except (Conflict, NotFound):
            return False, _OUTDATED if must else None, ()
        except KubeError as error:
            return False, problem_of(error), ()
        self._store.patched(record.uid, response)
        if new.get("memory") != old.get("memory"):
            progress.saved_at = inputs.now
        return True, None, tuple(_transitions(new, old))


def _is_save_due(inputs: Inputs, outcome: Outcome, progress: StatusProgress) -> bool:
    """Return whether status must be written for the learned state alone. If nothing is new, the wait starts again."""
    if abs(inputs.now - progress.saved_at) < SAVE_SECONDS or inputs.decision is None or outcome.is_unapplied(inputs):
        return False
    if stored_state.has_unsaved_learning(outcome.state, inputs.record.status):
        return True
    progress.saved_at = inputs.now
    return False


def _may_keep_metrics_available(inputs: Inputs, outcome: Outcome) -> bool:
    """Return whether status may keep reporting that metrics are available."""
    metrics = conditions.stored_metrics_condition(inputs)
    moved = inputs.decision is not None and outcome.moved(inputs.decision)
    ordered = stored_state.replica_requests(outcome.state) != stored_state.stored_replica_requests(inputs.record.status)
    return metrics is not None and bool(metrics.status) and not (moved or ordered) and outcome.problem is None


def _transitions(new: Body, old: Mapping[str, Any]) -> list[Event]:
    before = {each["type"]: each["status"] for each in old.get("conditions") or ()}
    reasons = {each["type"]: each.get("reason") for each in old.get("conditions") or ()}
    was_serving = before.get(ConditionType.READY) == "True" and reasons[ConditionType.READY] != Reason.SCALED_TO_ZERO
    events = []
    for each in new["conditions"]:
        bad = WARNING_STATUS.get(each["type"])
        if each["type"] == ConditionType.METRICS_AVAILABLE and (
            not was_serving or each["reason"] == Reason.NO_RUNS_YET
        ):
            continue  # new pods are not scraped yet, or have had no run
        known = before.get(each["type"])
        if (
            each["type"] == ConditionType.STALLED
            and each["status"] == bad
            and each["reason"] != reasons.get(each["type"])
        ):
            known = None  # Another cause needs another action, as when a failed rollout is rolled back.
        if bad is None or each["status"] == known or (known is None and each["status"] != bad):
            continue
        warning = each["status"] == bad
        if warning or known == bad:
            events.append(
                Event(Reason(each["reason"]), each["message"], warning=warning, action=each["type"], is_transition=True)
            )
    return events
