"""Records on a Deployment that the operator has put it to sleep, and with which pod template."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

from agentscaler.controller.sleep.state import SleepState
from agentscaler.controller.status.facts import Inputs
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.errors import KubeError, problem_of, sentence
from agentscaler.kube.client.paths import DEPLOYMENTS
from agentscaler.kube.manifests.owned_objects import ASLEEP, MANAGER
from agentscaler.kube.read.workload import Workload


def is_due(inputs: Inputs, facts: Workload) -> bool:
    """Return whether the service is to sleep, and the label does not say so yet."""
    return _sleeps(inputs) and facts.slept_with != facts.template.fingerprint


async def add(api: KubeApi, inputs: Inputs, facts: Workload, state: SleepState) -> Workload | None:
    """Write the label and return the new state. After a failure, return None: the last pod must stay."""
    metadata = {"resourceVersion": facts.resource_version, "labels": {ASLEEP: facts.template.fingerprint}}
    try:
        response = await api.patch(_path(facts), {"metadata": metadata}, field_manager=MANAGER)
    except KubeError as error:
        if problem_of(error).stalled:
            state.standby_problem = f"The operator cannot add the label {ASLEEP}. {sentence(str(error))}"
            state.standby_failed_at = inputs.now
        return None
    state.own.wrote_deployment(response, inputs.now)
    return replace(facts, resource_version=response["metadata"]["resourceVersion"])


async def remove_if_over(api: KubeApi, inputs: Inputs, state: SleepState) -> bool:
    """Remove the label once a pod is ready or the user has stopped the service. Return whether it was removed."""
    facts, decision = inputs.live.workload, inputs.decision
    if facts is None or not facts.slept_with or decision is None or not inputs.is_new_decision or _sleeps(inputs):
        return False
    serves = inputs.live.ready_replicas or any(pod.ready and not pod.terminating for pod in inputs.live.pods)
    if decision.settings.replicas and not (facts.replicas and serves):
        return False
    metadata = {"resourceVersion": facts.resource_version, "labels": {ASLEEP: None}}
    with suppress(KubeError):  # The next decision tries again.
        state.own.wrote_deployment(
            await api.patch(_path(facts), {"metadata": metadata}, field_manager=MANAGER), inputs.now
        )
        return True
    return False


def _sleeps(inputs: Inputs) -> bool:
    decision = inputs.decision
    return decision is not None and bool(decision.standby) and not decision.settings.replicas


def _path(facts: Workload) -> str:
    return DEPLOYMENTS.path(facts.namespace, facts.name)
