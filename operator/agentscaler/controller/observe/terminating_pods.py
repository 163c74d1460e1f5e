"""Describes the terminating pods, and reads the work of those that take long."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from math import isfinite
from typing import Final

from agentscaler.controller.status.facts import Inputs
from agentscaler.core.model.target import TerminatingPod
from agentscaler.signals.evaluation.derived import SESSION_RUNS

LONG_DRAIN_SECONDS: Final = 30.0
"""The work of terminating pods is read once one of them has taken this long. Most drains thus cost no query."""

ByPod = Callable[[], Awaitable[Mapping[str, float]]]


async def terminating_pods(inputs: Inputs, read_runs: ByPod, read_ages: ByPod) -> tuple[TerminatingPod, ...]:
    """Return the terminating pods. Only a gate that receives the agent's requests shows all their work."""
    found = tuple(
        TerminatingPod(pod.name, pod.deleted_at, pod.deletion_grace_seconds)
        for pod in inputs.live.pods
        if pod.terminating
    )
    if inputs.gate_args.agent is None or all(inputs.now - pod.deleted_at < LONG_DRAIN_SECONDS for pod in found):
        return found
    work, ages = await asyncio.gather(read_runs(), read_ages())
    runs = {name: value % SESSION_RUNS for name, value in work.items() if isfinite(value)}
    return tuple(replace(pod, runs=runs.get(pod.name), oldest_run_seconds=ages.get(pod.name)) for pod in found)
