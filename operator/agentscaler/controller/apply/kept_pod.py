"""Leaves the deadline of a kept pod with its gate, so that the pod loses no run if the operator is down or paused."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from agentscaler.controller.write_progress import WriteProgress
from agentscaler.core.sizing.replacement import retirement_of
from agentscaler.gate import retirement
from agentscaler.kube.client.api import KubeApi
from agentscaler.kube.client.errors import KubeError, NotFound
from agentscaler.kube.client.paths import CONFIG_MAPS, PODS
from agentscaler.kube.manifests.owned_objects import DELETION_COST, MANAGER, TOUCHED, settings_name
from agentscaler.kube.read.pods import pods_of
from agentscaler.kube.read.workload import Workload
from agentscaler.status.facts import Inputs

_COST: Final = -1
"""A scale-in by hand then removes the kept pod first. It must not be the one that stays, because it stops serving."""
_TOLERANCE, _MIN_TOLERANCE_SECONDS = 0.1, 20.0
"""The deadline moves with every sample. It is rewritten if it is off by this share of the time that is left."""


async def write(api: KubeApi, inputs: Inputs, progress: WriteProgress) -> bool:
    """Write or remove the deadline, and return whether that was done. Never raises a `KubeError`."""
    facts, workload, decision = inputs.live.configmap, inputs.live.workload, inputs.decision
    if facts is None or not facts.ours or workload is None or decision is None or not inputs.is_new_decision:
        return False
    leak = decision.state.leak
    if leak is not None and leak.kept_pod and inputs.pod_memory is None:
        return False  # The pods could not be read.
    policy = inputs.policy if inputs.gate is not None else None
    wanted = retirement_of(policy, leak, inputs.pod_memory or ()) if policy is not None else None
    live = retirement.decode(facts.data.get(retirement.FILE, ""))
    if _is_close(live, wanted, inputs.now):
        return False
    body = {"metadata": {"uid": facts.uid}, "data": {retirement.FILE: wanted and retirement.encode(*wanted)}}
    path = CONFIG_MAPS.path(workload.namespace, settings_name(inputs.record))
    kept, former = wanted[0] if wanted else "", live[0] if live else ""
    try:
        await _mark(api, workload, kept, former)
        progress.wrote_config_map(await api.patch(path, body, field_manager=MANAGER), inputs.now)
        for name in {kept, former} - {""}:  # This makes the kubelet refresh the file.
            await _annotate(api, workload, name, {TOUCHED: f"{inputs.now:.0f}"})
    except KubeError:
        return False  # The next decision tries again.
    return True


def _is_close(live: tuple[str, float] | None, wanted: tuple[str, float] | None, now: float) -> bool:
    if live is None or wanted is None or live[0] != wanted[0]:
        return live == wanted
    return abs(live[1] - wanted[1]) <= max(_TOLERANCE * (wanted[1] - now), _MIN_TOLERANCE_SECONDS)


async def _mark(api: KubeApi, workload: Workload, kept: str, former: str) -> None:
    for pod in await pods_of(api, workload):
        if pod.name == kept and pod.deletion_cost is None:
            await _annotate(api, workload, pod.name, {DELETION_COST: str(_COST)})
        elif pod.name == former != kept and pod.deletion_cost == _COST:
            await _annotate(api, workload, pod.name, {DELETION_COST: None})


async def _annotate(api: KubeApi, workload: Workload, pod: str, annotations: dict[str, str | None]) -> None:
    with suppress(NotFound):
        body = {"metadata": {"annotations": annotations}}
        await api.patch(PODS.path(workload.namespace, pod), body, field_manager=MANAGER)
