"""The working set of a pod, and the samples of it that Prometheus scrapes."""

from __future__ import annotations

import numpy as np

from agentscaler_cli.simulate.engine import state as c
from agentscaler_cli.simulate.engine.compiled import compiled, inlined
from agentscaler_cli.simulate.engine.draws import next_draw
from agentscaler_cli.simulate.engine.state import State

SAMPLE_JITTER = 1 / 3
"""Relative jitter of the sampling interval: cAdvisor samples every 10 to 20 s."""
CROWDED_SHARE = 0.8
"""A pod counts as crowded above this share of its memory limit, which is the default memory objective."""


@compiled
def reset_memory(s: State, p: int, t: float) -> None:
    """Start a container without page cache or retained memory."""
    s.pods[p, c.PAGE_CACHE_MB], s.pods[p, c.RETAINED_MB] = 0.0, 0.0
    s.pods[p, c.SAMPLE_AT] = t if s.constants[c.SAMPLE_EVERY] > 0 else np.inf


@inlined
def _anonymous(s: State, p: int) -> float:
    """Return the megabytes that Linux cannot reclaim."""
    return float(max(s.pods[p, c.MEM], s.pods[p, c.RETAINED_MB]) + s.pods[p, c.CACHE_MB])


@inlined
def update_memory(s: State, p: int) -> bool:
    """Account for a change in the memory of the pod's runs. Return whether the container is OOMKilled."""
    if s.constants[c.RETAINS_MEMORY] > 0:
        s.pods[p, c.RETAINED_MB] = max(s.pods[p, c.RETAINED_MB], s.pods[p, c.MEM])
    used = _anonymous(s, p)
    if s.pods[p, c.PAGE_CACHE_MB] > 0:
        s.pods[p, c.PAGE_CACHE_MB] = min(s.pods[p, c.PAGE_CACHE_MB], max(s.constants[c.RECLAIM_ABOVE] - used, 0.0))
    return bool(used > s.constants[c.MEM_LIMIT])


@inlined
def is_crowded(s: State, p: int) -> bool:
    """Return whether the pod is close to its memory limit."""
    return bool(_anonymous(s, p) > CROWDED_SHARE * s.constants[c.MEM_LIMIT])


@compiled
def _working_set(s: State, p: int) -> float:
    noise = s.constants[c.MEM_NOISE] * (2.0 * next_draw(s) - 1.0) if s.constants[c.MEM_NOISE] > 0 else 0.0
    return float(_anonymous(s, p) + s.pods[p, c.PAGE_CACHE_MB] + noise)


@compiled
def take_samples(s: State, p: int, t: float) -> None:
    """Take the samples that were due up to `t`. Call this before the pod's memory changes."""
    while s.pods[p, c.SAMPLE_AT] <= t:
        s.pods[p, c.SAMPLED_MB] = _working_set(s, p)
        s.pods[p, c.SAMPLE_AT] += s.constants[c.SAMPLE_EVERY] * (1.0 + SAMPLE_JITTER * (2.0 * next_draw(s) - 1.0))


@compiled
def reported_memory(s: State, p: int) -> float:
    """Return the megabytes that a scrape reads: the latest sample if samples lag, otherwise the current value."""
    return float(s.pods[p, c.SAMPLED_MB]) if s.constants[c.SAMPLE_EVERY] > 0 else _working_set(s, p)
