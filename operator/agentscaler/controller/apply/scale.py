"""Writes replicas through `/scale`. Where deletion costs work, a scale-in removes the idlest pods, or none."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, replace

from agentscaler.controller.apply.pod_loads import removal_of
from agentscaler.controller.write_progress import WriteProgress
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.target import Removal
from agentscaler.kube.client.api import MERGE, KubeApi
from agentscaler.kube.client.errors import Conflict, Forbidden, KubeError, NotFound, Problem, problem_of
from agentscaler.kube.client.paths import PODS
from agentscaler.kube.manifests.owned_objects import DELETION_COST, MANAGER, SCALE_MANAGER
from agentscaler.kube.read.live_state import PodFacts
from agentscaler.kube.read.pods import pods_of
from agentscaler.kube.read.target_problems import forbidden_kind
from agentscaler.kube.read.workload import RemovalOrder, Workload
from agentscaler.status.facts import Inputs

OUR_COST = -1_000_000
_OURS = range(3 * OUR_COST, OUR_COST + 1)
"""The operator's deletion costs, below the small values that users set. An even lower cost is a user's again."""
_ATTEMPTS = 3

RunsByPod = Callable[[], Awaitable[Mapping[str, float]]]
"""Queries the in-flight runs by pod name; infinite for a pod to be removed last. Pods without data are absent."""


@dataclass(frozen=True, slots=True)
class Scaled:
    """The result of a request to scale."""

    replicas: int
    """The workload's replica count afterwards."""
    written: bool = False
    problem: Problem | None = None
    hold: Cause | None = None
    removal: Removal | None = None
    """The pods that the workload's controller would remove. The core must decide again with them."""


class Scaler:
    """Scales one workload."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api

    async def choose(
        self, inputs: Inputs, facts: Workload, wanted: int, progress: WriteProgress, runs_by_pod: RunsByPod
    ) -> Scaled | None:
        """Mark the pods to remove. Return why none may be removed, or None. Never raises a `KubeError`.

        Automatic scale-in needs the in-flight runs of every ready pod. A user's request (a count, a bound or zero) is
        always applied, idlest pods first as far as that is known.
        """
        try:
            if facts.removal_order is not RemovalOrder.DELETION_COST:
                return await self._inspect(inputs, facts, wanted, runs_by_pod)
            hold = await self._mark(inputs, facts, wanted, progress, runs_by_pod)
        except KubeError as error:
            return Scaled(facts.replicas, problem=problem_of(error))
        return None if hold is None else Scaled(facts.replicas, hold=hold)

    async def scale(self, inputs: Inputs, facts: Workload, wanted: int, progress: WriteProgress) -> Scaled:
        """Scale to `wanted` replicas. Call `choose` before a scale-in. Never raises a `KubeError`."""
        try:
            written = await self._write(facts, wanted, progress, inputs.now)
            return Scaled(wanted, written=True) if written else Scaled(facts.replicas)
        except KubeError as error:
            if isinstance(error, Forbidden) and not facts.ref.is_deployment:
                return Scaled(
                    facts.replicas, problem=replace(problem_of(error), message=forbidden_kind(facts.ref, error))
                )
            return Scaled(facts.replicas, problem=problem_of(error))

    async def clear(self, inputs: Inputs, facts: Workload, progress: WriteProgress) -> bool:
        """Remove the operator's deletion costs after a scale-in, and return whether anything was written."""
        if not progress.marked:
            return False
        marked = set(progress.marked)
        try:
            pods = await pods_of(self._api, facts)
            stay = [pod for pod in pods if _is_ours(pod) and not pod.terminating]
            await self._set_costs(inputs, [(pod, None) for pod in stay])
        except KubeError:
            return False  # the next pass tries again
        progress.marked -= marked
        return bool(stay)

    async def _inspect(self, inputs: Inputs, facts: Workload, wanted: int, runs_by_pod: RunsByPod) -> Scaled | None:
        """Find the pods that the workload's controller would remove, unless the scale-in does not depend on them."""
        is_checked = inputs.target is not None and inputs.target.removal is not None
        from_queue = inputs.decision is not None and inputs.decision.from_queue
        if is_checked or from_queue or is_user_requested(inputs, facts, wanted):
            return None
        removal = removal_of(facts, await pods_of(self._api, facts), await runs_by_pod(), wanted)
        return Scaled(facts.replicas, hold=Cause.UNKNOWN_POD_RUNS if removal is None else None, removal=removal)

    async def _mark(
        self, inputs: Inputs, facts: Workload, wanted: int, progress: WriteProgress, runs_by_pod: RunsByPod
    ) -> Cause | None:
        """Give the idlest pods the lowest deletion costs, or return a hold if they cannot be identified."""
        pods = [pod for pod in await pods_of(self._api, facts) if not pod.terminating]
        ready = [pod for pod in pods if pod.ready]
        # Kubernetes removes pods that are not ready first, whatever their cost.
        leaving = len(ready) - max(0, wanted)
        if leaving <= 0:
            return None
        busy = await runs_by_pod()
        unknown = [pod for pod in ready if pod.name not in busy]
        from_queue = inputs.decision is not None and inputs.decision.from_queue  # the core has checked the totals
        if unknown and not from_queue and not is_user_requested(inputs, facts, wanted):
            return Cause.UNKNOWN_POD_RUNS
        # A pod that the user ranks below our range goes first and keeps its cost: 32 bits leave no room below it.
        leaving = max(0, leaving - sum(_goes_first(pod) for pod in ready))
        # Unknown pods go last: they may be the busiest.
        ranked = sorted(
            (pod for pod in ready if not _goes_first(pod)),
            key=lambda pod: (pod.name not in busy, busy.get(pod.name, 0.0), -pod.created_at),
        )
        lowest = min([0, *(pod.deletion_cost or 0 for pod in ranked if not _is_ours(pod))])
        chosen = [(pod, lowest + OUR_COST - leaving + rank) for rank, pod in enumerate(ranked[:leaving])]
        stale = [(pod, None) for pod in ranked[leaving:] if _is_ours(pod)]
        progress.marked |= {pod.name for pod, _ in chosen}
        await self._set_costs(inputs, [*chosen, *stale])
        return None

    async def _set_costs(self, inputs: Inputs, costs: Iterable[tuple[PodFacts, int | None]]) -> None:
        changes = [(pod, cost) for pod, cost in costs if pod.deletion_cost != cost]
        await asyncio.gather(*(self._set_cost(inputs, pod, cost) for pod, cost in changes))

    async def _set_cost(self, inputs: Inputs, pod: PodFacts, cost: int | None) -> None:
        annotations = {DELETION_COST: None if cost is None else str(cost)}
        body = {"metadata": {"uid": pod.uid, "annotations": annotations}}
        try:
            await self._api.patch(
                PODS.path(inputs.record.namespace, pod.name), body, content_type=MERGE, field_manager=MANAGER
            )
        except (NotFound, Conflict):
            return  # the pod is already gone

    async def _write(self, facts: Workload, wanted: int, progress: WriteProgress, now: float) -> bool:
        """Write the replica count, unless another writer has changed it since it was read."""
        path = facts.resource.path(facts.namespace, facts.name, "scale")
        version = facts.resource_version
        for _ in range(_ATTEMPTS):
            body = {"metadata": {"resourceVersion": version, "uid": facts.uid}, "spec": {"replicas": wanted}}
            try:
                response = await self._api.patch(path, body, content_type=MERGE, field_manager=SCALE_MANAGER)
            except NotFound:
                return False
            except Conflict:
                # Usually only the workload's status has changed.
                live = await self._api.get(path)
                if live["metadata"]["uid"] == facts.uid and live["spec"].get("replicas") == wanted:
                    progress.wrote_deployment(live, now)  # an earlier attempt succeeded
                    return True
                if live["metadata"]["uid"] != facts.uid or (live["spec"].get("replicas") or 0) != facts.replicas:
                    return False
                version = live["metadata"]["resourceVersion"]
            else:
                progress.wrote_deployment(response, now)
                return True
        return False


def _is_ours(pod: PodFacts) -> bool:
    return pod.deletion_cost is not None and pod.deletion_cost in _OURS  # `None in range` visits every element.


def _goes_first(pod: PodFacts) -> bool:
    return pod.deletion_cost is not None and pod.deletion_cost < _OURS.start


def is_user_requested(inputs: Inputs, facts: Workload, wanted: int) -> bool:
    """Return whether the user requested this count, as opposed to the autoscaler."""
    policy, decision = inputs.policy, inputs.decision
    if policy is None or decision is None or policy.replicas.mode is not Mode.AUTO:
        return True
    return bool(decision.ordered) or (facts.replicas > policy.replicas.max and wanted == policy.replicas.max)
