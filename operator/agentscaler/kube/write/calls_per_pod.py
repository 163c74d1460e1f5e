"""How many calls to a provider one pod may make at a time: its share of what the service may. Pure.

A provider limits an account, whatever the number of pods. So all pods count that may be calling when the settings are
read: those that exist, those that go and finish their runs, and those that are on their way.
"""

from __future__ import annotations

from math import ceil

from agentscaler.api.conditions import Condition, ConditionType, Reason
from agentscaler.core.observation import SignalName
from agentscaler.kube.manifests.owned_objects import template_hash
from agentscaler.kube.read.live_state import DeploymentFacts
from agentscaler.kube.write.reconciliation import Inputs


def calls_of_a_pod(inputs: Inputs, replicas: int) -> int | None:
    """What one pod gets; at least one call, or it could not work at all. None: nothing is to be divided.

    Args:
        inputs: The object in this tick.
        replicas: Pods that are wanted.
    """
    total = _total(inputs)
    return None if total is None else max(1, total // max(1, _pods(inputs, replicas)))


def too_many_pods(inputs: Inputs, replicas: int | None) -> Condition | None:
    """That even one call for each pod is more than there may be; None where it is not."""
    total = _total(inputs)
    if total is None or (replicas or 0) <= total:
        return None
    return Condition(
        ConditionType.SCALING_LIMITED,
        True,
        Reason.MORE_PODS_THAN_CALLS,
        f"The limit of {total} in gate.maxConcurrentCalls can be exceeded, because there are more pods than that and "
        f"each pod may make one call. Set tuning.replicas.max to {total}, or raise the limit.",
    )


def _total(inputs: Inputs) -> int | None:
    gate = inputs.record.spec.gate if inputs.record.spec is not None else None
    return gate.max_concurrent_calls if gate is not None else None


def _pods(inputs: Inputs, replicas: int) -> int:
    deployment = inputs.live.deployment
    if deployment is None:
        return replicas
    most = max(replicas, deployment.replicas)
    if deployment.rolling_out or _will_roll(inputs, deployment):
        most += _surge(deployment.max_surge, most)
    # Pods that go are in no count of the Deployment; their gates are still asked by Prometheus.
    reporting = int(inputs.observation.value(SignalName.PODS_REPORTING) or 0)
    return max(most, deployment.status_replicas, len(inputs.live.pods), reporting)


def _will_roll(inputs: Inputs, deployment: DeploymentFacts) -> bool:
    """Whether a changed template is about to be written: settings go first."""
    if inputs.record.adopts:
        return False
    return deployment.applied_hash != template_hash(inputs.record, deployment.restarted_for)


def _surge(most: str, replicas: int) -> int:
    """Pods that a rollout may have beyond those that are wanted."""
    return ceil(replicas * int(most[:-1]) / 100) if most.endswith("%") else int(most)
