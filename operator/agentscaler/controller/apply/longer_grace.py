"""Deletes the pods of a scale-in before their ReplicaSet does, to grant them a longer grace period.

Each gate first confirms the period, and then its pod is deleted. The ReplicaSet creates a replacement, which is not
ready yet, so the new replica count removes exactly that.

Invariant: the operator may stop after any step. An offer without a deletion expires, and a deletion without the new
count only replaces a pod that finishes its work.

The Cluster Autoscaler also evicts terminating pods, and its 600 s then count from the pod's deletion. With
`spec.disruptionProtection`, a deleted pod therefore gets the annotation `safe-to-evict: "false"` until it is gone.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress

from agentscaler.api.conditions import Reason
from agentscaler.controller.sleep.gate_client import OfferGrace
from agentscaler.controller.status.facts import Inputs
from agentscaler.core.estimators.removal.disruption import AUTOSCALER_GRACE_SECONDS
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.errors import Conflict, KubeError, NotFound, Problem, problem_of
from agentscaler.kube.client.paths import PODS
from agentscaler.kube.manifests.disruption_marks import DO_NOT_DISRUPT, SAFE_TO_EVICT
from agentscaler.kube.manifests.owned_objects import PROTECTION_MANAGER
from agentscaler.kube.read.live_state import PodFacts


def may_need_time(pod: PodFacts, inputs: Inputs) -> bool:
    """Return whether a pod of a scale-in is to get the longer period. Otherwise its ReplicaSet removes it.

    An idle pod can still receive a long run just before its deletion, so it usually gets the period too. But an agent
    that ignores SIGTERM would then stay for hours without any work. The first idle pod shows whether the agent exits.
    """
    check = inputs.inspection.grace
    has_no_runs = check is not None and pod.name in check.pods_without_runs
    may_have_jobs = inputs.policy is None or bool(inputs.policy.jobs.max_seconds)
    is_idle = has_no_runs and inputs.inspection.runs.get(pod.name) == 0 and not may_have_jobs
    return not is_idle or bool(inputs.previous_state.exiting_revision)


class LongerGrace:
    """Grants pods a longer grace period. Its methods never raise a `KubeError`."""

    def __init__(self, api: KubeApi, offer: OfferGrace) -> None:
        self._api = api
        self._offer = offer

    async def delete(self, namespace: str, pods: Sequence[PodFacts], seconds: int) -> Problem | None:
        """Delete the pods with this period. Return a problem if any stays, so that the count must stay too."""
        problems = await asyncio.gather(*(self._delete(namespace, pod, seconds) for pod in pods))
        return next(filter(None, problems), None)

    async def protect(self, namespace: str, pods: Sequence[PodFacts], seconds: int) -> None:
        """Keep the Cluster Autoscaler from evicting deleted pods, which would shorten their period.

        The mark ends with its pod, so it needs no record.
        """
        if seconds > AUTOSCALER_GRACE_SECONDS:
            unmarked = (pod for pod in pods if SAFE_TO_EVICT not in pod.marks.present)
            await asyncio.gather(*(self._mark(namespace, pod) for pod in unmarked))

    async def _delete(self, namespace: str, pod: PodFacts, seconds: int) -> Problem | None:
        report = await self._offer(pod.address, seconds)
        if report is None or report.grace_seconds < seconds:
            message = f"The gate of pod {pod.name} did not confirm its grace period. The operator will retry."
            return Problem(Reason.WRITE_FAILED, message)
        # The gate may still hold a longer offer of an interrupted scale-in, and must not rely on more than it gets.
        granted_seconds = min(report.grace_seconds, 2 * seconds)
        try:
            with suppress(NotFound, Conflict):  # the pod is already gone
                await self._api.delete(PODS.path(namespace, pod.name), uid=pod.uid, grace_seconds=granted_seconds)
        except KubeError as error:
            return problem_of(error)
        return None

    async def _mark(self, namespace: str, pod: PodFacts) -> None:
        body = {"metadata": {"uid": pod.uid, "annotations": {SAFE_TO_EVICT: DO_NOT_DISRUPT[SAFE_TO_EVICT]}}}
        with suppress(KubeError):  # like any disruption mark, it must not block scaling
            await self._api.patch(PODS.path(namespace, pod.name), body, field_manager=PROTECTION_MANAGER)
