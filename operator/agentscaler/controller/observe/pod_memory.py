"""Reads the memory of each pod, which only an object with `replaceLeakingPods` needs."""

from __future__ import annotations

import asyncio

from agentscaler.controller.status.facts import Inputs
from agentscaler.core.model.leak import PodMemory
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.replacement import pod_memory_lookback
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.errors import KubeError
from agentscaler.kube.read.pods import pods_of
from agentscaler.signals.collector import Collector
from agentscaler.signals.query.request import SignalRequest


async def with_pod_memory(inputs: Inputs, request: SignalRequest, api: KubeApi, collector: Collector) -> Inputs:
    """Add the pods and their memory while a replacement is near or in progress, or while a pod could hide a leak."""
    policy, workload = inputs.policy, inputs.live.workload
    lookback = pod_memory_lookback(policy, inputs.previous_state) if policy is not None else None
    if lookback is None or workload is None or inputs.blocker is not None:
        return inputs
    if not lookback:  # This can last for months, so it takes one query and no request to the API server.
        used = await collector.memory_by_pod(request, inputs.now)
        seen = (PodMemory(name, ready=False, terminating=False, held_bytes=each) for name, each in sorted(used.items()))
        return replace(inputs, pod_memory=tuple(seen))
    try:
        pods = await pods_of(api, workload)
    except KubeError:
        return inputs  # The core neither begins nor continues a replacement without the pods.
    used, earlier = await asyncio.gather(
        collector.memory_by_pod(request, inputs.now), collector.memory_by_pod(request, inputs.now - lookback)
    )
    found = (PodMemory(pod.name, pod.ready, pod.terminating, used.get(pod.name), earlier.get(pod.name)) for pod in pods)
    return replace(inputs, pod_memory=tuple(found))
