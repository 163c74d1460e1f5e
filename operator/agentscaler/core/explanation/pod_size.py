"""The recommended resources of the agent container. The command line computes them; the operator never resizes a pod.

    memory request = the most that a pod has used, or would use at its concurrency ceiling
    memory limit   = enough for all workers within the memory objective, and for the largest run seen
    CPU request    = the highest sustained use of an average pod

The *concurrency ceiling* is the number of concurrent runs above which a pod only gets slower. The *memory objective* is
the share of its memory limit that a pod may use. The *memory model* is the operator's estimate of a pod's memory as a
base plus an amount per run.

The recommended limit is sized for the workers that a pod has now. The operator adapts the workers to whatever limit a
pod has. If the limit were sized for another number of workers, applying it would change the workers, and the next
recommendation would differ again.

Example: a pod uses 400 MiB plus 20 MiB per run, or 800 MiB with its 20 workers. With a memory objective of 80 %, it
needs a limit of 1000 MiB, which is rounded up to 1008 MiB.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import ceil
from typing import NamedTuple

from agentscaler.core.estimators.concurrency.capacity import lowest_ceiling
from agentscaler.core.estimators.memory.footprint import Line, fitted_line
from agentscaler.core.estimators.memory.usage import trends_upward
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target
from agentscaler.core.model.usage import Usage
from agentscaler.core.model.wording import MEBIBYTE, counted, duration, size

MIN_USAGE_SECONDS = 3600.0
"""The time, in seconds, for which the current image must be measured. A shorter time would miss more peaks."""
MIN_USAGE_RUNS = 100.0
"""The runs that the current image must have completed. An idle service shows nothing about the needs of its runs."""
SIZE_MARGIN = 1.15
"""The lowest CPU request and memory limit, as a multiple of the measured peak. Scrapes miss short spikes."""
KILLED_MARGIN = 1.25
"""The lowest memory limit after an OOM kill, as a multiple of the limit at that time. The true need is unknown."""
THROTTLED_SHARE = 0.85
"""The share of the CPU limit above which a pod may have been throttled. It may then need more than it has used."""
_MEMORY_STEP_BYTES = 16 * MEBIBYTE
"""Memory is rounded up to a multiple of this size, which gives round numbers for a manifest."""
_STEPS_PER_CORE = 100
"""CPU is rounded up to a hundredth of a core, which is 10m."""
_DAY_SECONDS = 86_400
"""The length of a day, in seconds."""


@dataclass(frozen=True, slots=True)
class Resources:
    """The resources of one container. None is not set, or not recommended."""

    cpu_request_cores: float | None = None
    memory_request_bytes: int | None = None
    memory_limit_bytes: int | None = None


@dataclass(frozen=True, slots=True)
class PodSize:
    """A recommendation, with the evidence for it or the reason why a value is missing."""

    current: Resources
    recommended: Resources
    replicas: int
    evidence: tuple[str, ...]
    """Sentences for the user."""

    @property
    def saved_cores(self) -> float | None:
        """The requested CPU that all replicas would give up. It is negative if they need more."""
        current = self.current.cpu_request_cores
        recommended = self.recommended.cpu_request_cores
        if current is None or recommended is None:
            return None
        return round((current - recommended) * self.replicas, 3)

    @property
    def saved_bytes(self) -> int | None:
        """The requested memory that all replicas would give up. It is negative if they need more."""
        current = self.current.memory_request_bytes
        recommended = self.recommended.memory_request_bytes
        if current is None or recommended is None:
            return None
        return (current - recommended) * self.replicas


class _MemorySize(NamedTuple):
    """The recommended memory, and the sentences that justify it."""

    request_bytes: int | None
    limit_bytes: int | None
    evidence: str


def recommend_size(policy: Policy, target: Target, state: ControllerState) -> PodSize:
    """Return the size that the learned state supports."""
    current = Resources(target.cpu_request_cores, target.memory_request_bytes, target.memory_limit_bytes)
    usage = state.usage
    extent = f"{duration(usage.seconds)} and {counted(int(usage.runs), 'completed run')}"
    kill_evidence: tuple[str, ...] = ()
    if usage.killed_bytes:
        kill_evidence = (f"A pod was OOMKilled at a limit of {_format_size(usage.killed_bytes)}.",)
    if usage.seconds < MIN_USAGE_SECONDS or usage.runs < MIN_USAGE_RUNS:
        why = (
            f"Not enough data: the memory of this image was measured for {extent}. "
            f"A recommendation needs {duration(MIN_USAGE_SECONDS)} and {MIN_USAGE_RUNS:.0f} runs."
        )
        return PodSize(current, Resources(), target.replicas, (why, *kill_evidence))

    extent_evidence = f"Measured for {extent}."
    if usage.seconds < _DAY_SECONDS:
        extent_evidence += " That is less than a day, so it may not include the peak load."
    cores, cpu_evidence = _recommend_cpu(target, usage)
    memory = _recommend_memory(policy, target, state)
    recommended = Resources(cores, memory.request_bytes, memory.limit_bytes)
    evidence = (extent_evidence, cpu_evidence, memory.evidence, *kill_evidence)
    return PodSize(current, recommended, target.replicas, evidence)


def _recommend_cpu(target: Target, usage: Usage) -> tuple[float | None, str]:
    """Return the CPU request in cores, and its evidence."""
    peak_cores = usage.peak_cores
    if not peak_cores:
        return None, "Not enough data for CPU: Prometheus has no CPU metric for the pods."
    limit_cores = target.cpu_limit_cores
    request_cores = ceil(SIZE_MARGIN * peak_cores * _STEPS_PER_CORE) / _STEPS_PER_CORE
    evidence = f"An average pod used up to {ceil(1000 * peak_cores)}m CPU over 5 minutes."
    if limit_cores:
        request_cores = min(request_cores, limit_cores)  # Kubernetes rejects a request above the limit.
        if peak_cores > THROTTLED_SHARE * limit_cores:
            evidence += " That is close to its CPU limit, so it may need more."
    return request_cores, evidence


def _recommend_memory(policy: Policy, target: Target, state: ControllerState) -> _MemorySize:
    """Return the memory for the measured peak, raised to what the memory model predicts for a full pod."""
    if state.leak is not None:
        return _MemorySize(None, None, "No memory size is recommended, because a leak fills any limit.")
    usage = state.usage
    # Scrapes rarely catch the peak that kills a pod. But a killed pod has used all of its limit, `killed_bytes`.
    request_bytes = max(usage.peak_bytes, usage.killed_bytes)
    limit_bytes = max(SIZE_MARGIN * usage.peak_bytes, KILLED_MARGIN * usage.killed_bytes)
    evidence = f"The largest pod used up to {_format_size(usage.peak_bytes)}."

    model = _model_with_cache(policy, state)
    tuned_workers = state.settings.workers if state.settings else None
    workers = tuned_workers or policy.workers.initial
    if model is None or not workers:
        evidence += " The memory of a pod with all workers busy is not known yet, so the limit is not lowered."
        return _without_lowering_limit(target, request_bytes, limit_bytes, evidence)

    full_pod_bytes = model.base + workers * model.run
    for_objective = full_pod_bytes / (policy.objectives.memory_ratio or 1.0)
    # `excess_bytes` is the most by which a pod has recently exceeded the model, for example during one large run.
    for_largest_run = full_pod_bytes + state.footprint.excess_bytes
    limit_bytes = max(limit_bytes, for_objective, for_largest_run)
    evidence += (
        f" A pod uses {_format_size(model.base)} plus {_format_size(model.run)} per run,"
        f" or {_format_size(full_pod_bytes)} with {counted(workers, 'worker')}."
    )
    ceiling = lowest_ceiling(state.capacity)
    if ceiling is not None:
        # The operator plans a pod for the runs at its ceiling, so the request has to cover those that the pod admits.
        planned_runs = min(ceiling.runs, workers)
        request_bytes = max(request_bytes, model.base + planned_runs * model.run)
        evidence += f" Its concurrency ceiling is {counted(ceiling.runs, 'run')}."
    if _is_still_growing(usage):
        evidence += " Its memory is still growing, so the limit is not lowered."
        return _without_lowering_limit(target, request_bytes, limit_bytes, evidence)
    return _MemorySize(_rounded_up(request_bytes), _rounded_up(limit_bytes), evidence)


def _model_with_cache(policy: Policy, state: ControllerState) -> Line | None:
    """Return the memory model with the size that the agent's cache may reach, which the learned model leaves out."""
    line = fitted_line(state.footprint)
    if line is None:
        return None
    cache_bytes = 0
    if state.settings is not None and not policy.cache.in_sidecar:
        cache_bytes = state.settings.cache.max_bytes or 0
    return Line(line.base + cache_bytes, line.run)


def _is_still_growing(usage: Usage) -> bool:
    """Return whether the memory of the pods may be leaking, in which case their limit must not be lowered.

    Leak detection reports a leak only when a pod nears its limit, so it misses one under a generous limit. This check
    is more suspicious. It is enough that the peak has risen in the second half of the measured time, and within the
    last day, or that the lowest memory keeps rising.
    """
    seconds_without_growth = usage.seconds - usage.grown_seconds
    has_grown_recently = seconds_without_growth < min(usage.seconds / 2, _DAY_SECONDS)
    return has_grown_recently or trends_upward(usage)


def _without_lowering_limit(target: Target, request_bytes: float, limit_bytes: float, evidence: str) -> _MemorySize:
    """Recommend the current limit unless it is too low. A container without a limit gets none."""
    current_limit = target.memory_limit_bytes
    request = _rounded_up(request_bytes)
    if not current_limit:
        return _MemorySize(request, current_limit, evidence)
    if current_limit >= limit_bytes:
        # Kubernetes rejects a request above the limit.
        return _MemorySize(min(request, current_limit), current_limit, evidence)
    return _MemorySize(request, _rounded_up(limit_bytes), evidence)


def _rounded_up(size_bytes: float) -> int:
    return ceil(size_bytes / _MEMORY_STEP_BYTES) * _MEMORY_STEP_BYTES


def _format_size(size_bytes: float) -> str:
    """Format a size such as `512Mi`, with one decimal below 10 MiB."""
    return size(size_bytes, decimals=0 if size_bytes >= 10 * MEBIBYTE else 1)
