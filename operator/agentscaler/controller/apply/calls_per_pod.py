"""Divides the service's limit on concurrent model provider calls among its pods. Pure.

A provider limits an account regardless of the number of pods. So every pod counts that may be making calls when the
settings are read: running, terminating and starting pods. A pod that has been terminating for a while takes no new
runs, and can stay for hours. It therefore counts with one call for each of its runs, up to a full share.

The extra pods that a rollout's `maxSurge` allows count too, and the operator writes the smaller shares before it adds
pods. The service can still exceed the limit briefly, because a pod needs a moment to read its new share, and its open
calls continue. If the user starts the rollout of an adopted Deployment, or another autoscaler adds pods, the shares
fall only after the operator has seen that change.
"""

from __future__ import annotations

from math import ceil

from agentscaler.controller.status.facts import Inputs
from agentscaler.core.model.observation import SignalName
from agentscaler.kube.read.workload import Workload


def calls_of_a_pod(inputs: Inputs, replicas: int) -> int | None:
    """Return one pod's share, at least 1 so that it can work at all; None if there is no limit.

    Args:
        inputs: The object in this reconcile pass.
        replicas: The desired replica count.
    """
    total = inputs.max_concurrent_calls
    if total is None:
        return None
    remaining_runs = [pod.runs for pod in inputs.terminating_pods if pod.runs is not None]
    pods = max(1, _pods(inputs, replicas, len(remaining_runs)))
    full_share = ceil(total / (pods + len(remaining_runs)))
    reserved = sum(min(ceil(runs), full_share) for runs in remaining_runs)
    return max(1, (total - reserved) // pods)


def _pods(inputs: Inputs, replicas: int, finishing_pods: int) -> int:
    """Return the pods that get a full share."""
    workload = inputs.live.workload
    if workload is None:
        return replicas
    most = max(replicas, workload.replicas)
    if workload.rolling_out or _will_roll(inputs, workload):
        most += _surge(workload.max_surge, most)
    # The Deployment does not count terminating pods, but Prometheus still scrapes their gates.
    reporting = int(inputs.observation.value(SignalName.PODS_REPORTING) or 0)
    return max(most, workload.status_replicas, max(len(inputs.live.pods), reporting) - finishing_pods)


def _will_roll(inputs: Inputs, workload: Workload) -> bool:
    """Return whether a changed pod template is about to be written. Settings are written before it."""
    if inputs.record.adopts or inputs.is_rolled_back:
        return False
    return not workload.is_current(inputs.record)


def _surge(most: str, replicas: int) -> int:
    """Return how many extra pods a rollout may create (`maxSurge`)."""
    return ceil(replicas * int(most[:-1]) / 100) if most.endswith("%") else int(most)
