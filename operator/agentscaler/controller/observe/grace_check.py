"""Asks the gates and the API server whether the pods of a due scale-in can get a longer grace period."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from agentscaler.controller.sleep.gate_client import OfferGrace
from agentscaler.controller.status.facts import GraceCheck
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.errors import KubeError, problem_of
from agentscaler.kube.client.paths import PODS, Access
from agentscaler.kube.client.permissions import is_allowed
from agentscaler.kube.read.live_state import PodFacts
from agentscaler.sidecar.args import ADMIN_PORT


async def check_grace(api: KubeApi, offer: OfferGrace, namespace: str, pods: Sequence[PodFacts]) -> GraceCheck:
    """Check the ready pods. It changes nothing.

    Raises:
        KubeError: The API server is unavailable.
    """
    ready = [pod for pod in pods if pod.ready and not pod.terminating]
    if len({pod.template_hash for pod in pods if not pod.terminating}) > 1:
        return GraceCheck("the pods belong to several revisions")
    if any(pod.mesh is not None for pod in ready):
        return GraceCheck("a pod has a mesh proxy, whose own timeout would abort the runs")
    if any(pod.has_readiness_gate for pod in ready):
        return GraceCheck("the pods have a readiness gate, and a load balancer's own timeout would abort the runs")
    reports = await asyncio.gather(*(offer(pod.address, 0) for pod in ready))
    for pod, report in zip(ready, reports, strict=True):
        if report is None:
            return GraceCheck(
                f"the gate of pod {pod.name} did not confirm a longer period. Update the gate, and let the operator "
                f"reach port {ADMIN_PORT}"
            )
    obstacle = await _deletion_obstacle(api, namespace, ready[0]) if ready else ""
    ages = {pod.name: each.oldest_run_seconds for pod, each in zip(ready, reports, strict=True) if each is not None}
    without_runs = frozenset(name for name, seconds in ages.items() if not seconds)
    return GraceCheck(obstacle, max(ages.values(), default=0.0), without_runs)


async def _deletion_obstacle(api: KubeApi, namespace: str, pod: PodFacts) -> str:
    """Find a refusal now, because a gate that has accepted an offer relies on the deletion."""
    # An administrator may withhold the permission on purpose, so that must not count as a failed request.
    if not await is_allowed(api, Access("delete", "", "pods", namespace)):
        return "the operator may not delete pods. Set rbac.deletePods=true in the Helm chart"
    try:
        await api.delete(PODS.path(namespace, pod.name), uid=pod.uid, dry_run=True)
    except KubeError as error:
        if not problem_of(error).stalled:
            raise
        return "an admission policy does not let the operator delete pods"
    return ""
