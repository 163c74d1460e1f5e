"""The working set of a pod, and the samples of it that Prometheus scrapes."""

from __future__ import annotations

import numpy as np

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.compiled import compiled
from agentscaler_cli.simulate.engine.draws import next_draw
from agentscaler_cli.simulate.engine.state import State

SAMPLE_JITTER = 1 / 3
"""Relative jitter of the sampling interval: cAdvisor samples every 10 to 20 s."""
CROWDED_SHARE = 0.8
"""A pod counts as crowded above this share of its memory limit, which is the default memory objective."""


@compiled
def reset_memory(state: State, pod: int, now: float) -> None:
    """Start a container without page cache or retained memory."""
    state.pods[pod, layout.PAGE_CACHE_MB] = 0.0
    state.pods[pod, layout.RETAINED_MB] = 0.0
    state.pods[pod, layout.SAMPLE_AT] = now if state.constants[layout.SAMPLE_EVERY] > 0 else np.inf


@compiled
def _anonymous(state: State, pod: int) -> float:
    """Return the megabytes that Linux cannot reclaim."""
    return float(
        max(state.pods[pod, layout.MEM], state.pods[pod, layout.RETAINED_MB]) + state.pods[pod, layout.CACHE_MB]
    )


@compiled
def update_memory(state: State, pod: int) -> bool:
    """Account for a change in the memory of the pod's runs. Return whether the container is OOMKilled."""
    if state.constants[layout.RETAINS_MEMORY] > 0:
        state.pods[pod, layout.RETAINED_MB] = max(state.pods[pod, layout.RETAINED_MB], state.pods[pod, layout.MEM])
    used = _anonymous(state, pod)
    if state.pods[pod, layout.PAGE_CACHE_MB] > 0:
        state.pods[pod, layout.PAGE_CACHE_MB] = min(
            state.pods[pod, layout.PAGE_CACHE_MB], max(state.constants[layout.RECLAIM_ABOVE] - used, 0.0)
        )
    return bool(used > state.constants[layout.MEM_LIMIT])


@compiled
def is_crowded(state: State, pod: int) -> bool:
    """Return whether the pod is close to its memory limit."""
    return bool(_anonymous(state, pod) > CROWDED_SHARE * state.constants[layout.MEM_LIMIT])


@compiled
def _working_set(state: State, pod: int) -> float:
    noise = (
        state.constants[layout.MEM_NOISE] * (2.0 * next_draw(state) - 1.0)
        if state.constants[layout.MEM_NOISE] > 0
        else 0.0
    )
    return float(_anonymous(state, pod) + state.pods[pod, layout.PAGE_CACHE_MB] + noise)


@compiled
def take_samples(state: State, pod: int, now: float) -> None:
    """Take the samples that were due up to `now`. Call this before the pod's memory changes."""
    while state.pods[pod, layout.SAMPLE_AT] <= now:
        state.pods[pod, layout.SAMPLED_MB] = _working_set(state, pod)
        state.pods[pod, layout.SAMPLE_AT] += state.constants[layout.SAMPLE_EVERY] * (
            1.0 + SAMPLE_JITTER * (2.0 * next_draw(state) - 1.0)
        )


@compiled
def reported_memory(state: State, pod: int) -> float:
    """Return the megabytes that a scrape reads: the latest sample if samples lag, otherwise the current value."""
    return (
        float(state.pods[pod, layout.SAMPLED_MB])
        if state.constants[layout.SAMPLE_EVERY] > 0
        else _working_set(state, pod)
    )
