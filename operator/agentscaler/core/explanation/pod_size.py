"""The recommended resources of the agent container. The command line computes them; the operator never resizes a pod.

    memory request = the most that a pod has used, or would use at its concurrency ceiling
    memory limit   = enough for all workers within the memory objective, and for the largest run seen
    CPU request    = the highest sustained use of an average pod

The limit keeps the current workers. Workers grow into whatever limit they get, so a limit that was sized for more or
fewer of them would lead to another recommendation.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import ceil

from agentscaler.core.estimators.concurrency.capacity import lowest_ceiling
from agentscaler.core.estimators.memory.footprint import Line, fitted_line
from agentscaler.core.estimators.memory.usage import trends_upward
from agentscaler.core.model.policy import Policy
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target
from agentscaler.core.model.wording import counted, duration

MIN_USAGE_SECONDS, MIN_USAGE_RUNS = 3600.0, 100.0
"""A pod size is recommended only after this much measured time and this many completed runs with the current image."""
SIZE_MARGIN, KILLED_MARGIN = 1.15, 1.25
"""A recommended CPU request or memory limit is at least the first multiple of the measured peak. After an OOM kill, the
memory limit is at least the second multiple of the limit at that time."""
THROTTLED_SHARE = 0.85
"""Above this share of the CPU limit, the measured use may show the limit and not the need."""
_BYTES_STEP, _STEPS_PER_CORE, _DAY_SECONDS = 16 * 2**20, 100, 86_400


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

    @property
    def saved_cores(self) -> float | None:
        """The requested CPU that all replicas would give up. It is negative if they need more."""
        now, then = self.current.cpu_request_cores, self.recommended.cpu_request_cores
        return None if now is None or then is None else round((now - then) * self.replicas, 3)

    @property
    def saved_bytes(self) -> int | None:
        """The same for requested memory."""
        now, then = self.current.memory_request_bytes, self.recommended.memory_request_bytes
        return None if now is None or then is None else (now - then) * self.replicas


def recommend_size(policy: Policy, target: Target, state: ControllerState) -> PodSize:
    """Return the size that the learned state supports."""
    current = Resources(target.cpu_request_cores, target.memory_request_bytes, target.memory_limit_bytes)
    usage = state.usage
    measured = f"{duration(usage.seconds)} and {counted(int(usage.runs), 'completed run')}"
    killed = (f"A pod was OOMKilled at a limit of {_size(usage.killed_bytes)}.",) if usage.killed_bytes else ()
    if usage.seconds < MIN_USAGE_SECONDS or usage.runs < MIN_USAGE_RUNS:
        why = (
            f"Not enough data: the memory of this image was measured for {measured}. "
            f"A recommendation needs {duration(MIN_USAGE_SECONDS)} and {MIN_USAGE_RUNS:.0f} runs."
        )
        return PodSize(current, Resources(), target.replicas, (why, *killed))
    partial = " That is less than a day, so it may not include the peak load." if usage.seconds < _DAY_SECONDS else ""
    cores, of_cpu = _cpu(target, state)
    request, limit, of_memory = _memory(policy, target, state)
    evidence = (f"Measured for {measured}.{partial}", of_cpu, of_memory, *killed)
    return PodSize(current, Resources(cores, request, limit), target.replicas, evidence)


def _cpu(target: Target, state: ControllerState) -> tuple[float | None, str]:
    peak, limit = state.usage.peak_cores, target.cpu_limit_cores
    if not peak:
        return None, "Not enough data for CPU: Prometheus has no CPU metric for the pods."
    cores = ceil(SIZE_MARGIN * peak * _STEPS_PER_CORE) / _STEPS_PER_CORE
    why = f"An average pod used up to {ceil(1000 * peak)}m CPU over 5 minutes."
    if limit and peak > THROTTLED_SHARE * limit:
        why += " That is close to its CPU limit, so it may need more."
    return min(cores, limit or cores), why  # Kubernetes rejects a request above the limit


def _memory(policy: Policy, target: Target, state: ControllerState) -> tuple[int | None, int | None, str]:
    usage, line = state.usage, fitted_line(state.footprint)
    if state.leak is not None:
        return None, None, "No memory size is recommended, because a leak fills any limit."
    peak = f"The largest pod used up to {_size(usage.peak_bytes)}."
    request = max(usage.peak_bytes, usage.killed_bytes)
    limit = max(SIZE_MARGIN * usage.peak_bytes, KILLED_MARGIN * usage.killed_bytes)
    workers = (state.settings.workers if state.settings else None) or policy.workers.initial
    if line is None or not workers:
        why = "The memory of a pod with all workers busy is not known yet, so the limit is not lowered."
        return *_without_lowering(target, request, limit), f"{peak} {why}"
    line = Line(line.base + _cache_bytes(policy, state), line.run)
    full = line.base + workers * line.run
    limit = max(limit, full / (policy.objectives.memory_ratio or 1.0), full + state.footprint.excess_bytes)
    why = f"A pod uses {_size(line.base)} plus {_size(line.run)} per run, "
    why += f"or {_size(full)} with {counted(workers, 'worker')}."
    if (ceiling := lowest_ceiling(state.capacity)) is not None:
        request = max(request, line.base + min(ceiling.runs, workers) * line.run)
        why += f" Its concurrency ceiling is {counted(ceiling.runs, 'run')}."
    # A leak is only reported near the limit, so an oversized pod hides one.
    if usage.seconds - usage.grown_seconds < min(usage.seconds / 2, _DAY_SECONDS) or trends_upward(usage):
        why += " Its memory is still growing, so the limit is not lowered."
        return *_without_lowering(target, request, limit), f"{peak} {why}"
    return _rounded_up(request), _rounded_up(limit), f"{peak} {why}"


def _without_lowering(target: Target, request: float, limit: float) -> tuple[int, int | None]:
    """Return the request, and the current limit unless it is too low. Kubernetes rejects a request above the limit."""
    kept = target.memory_limit_bytes
    if kept and kept >= limit:
        return min(_rounded_up(request), kept), kept
    return _rounded_up(request), kept and _rounded_up(limit)


def _cache_bytes(policy: Policy, state: ControllerState) -> int:
    """Return the size that the agent's cache may reach, which the memory model leaves out."""
    if policy.cache.in_sidecar or state.settings is None:
        return 0
    return state.settings.cache.max_bytes or 0


def _rounded_up(size: float) -> int:
    return ceil(size / _BYTES_STEP) * _BYTES_STEP


def _size(size: float) -> str:
    return f"{size / 2**20:.{0 if size >= 10 * 2**20 else 1}f}Mi"
