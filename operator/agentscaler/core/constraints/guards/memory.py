"""Guards that keep pods from being OOMKilled."""

from __future__ import annotations

from collections.abc import Iterator

from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.limits import Limit
from agentscaler.core.estimators.memory import crowding
from agentscaler.core.estimators.memory.fit import fit, is_memory_fixed
from agentscaler.core.estimators.memory.leak import fit_of_kept_pod, restorable_workers
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.settings import SettingName, whole_size


def killed_pods(ctx: DecisionContext) -> Iterator[Limit]:
    """Keep or add pods after OOM kills that fewer workers cannot prevent."""
    replicas = crowding.replicas_after_kills(ctx)
    if replicas:
        yield Limit(Cause.KILLED_PODS, min=replicas)


def memory_limits(ctx: DecisionContext) -> Iterator[Limit]:
    """Bound the workers and the cache by the predicted memory, and by the measured one if it is above the objective.

    This overrides the guards that keep the workers, except for a full pause, a restart interval and the user's minimum.
    """
    if ctx.policy.workers.mode is not Mode.OFF:
        yield from _workers_that_fit(ctx)
    excess_bytes = ctx.bytes_above_objective
    if excess_bytes:
        yield from _limits_above_objective(ctx, excess_bytes)


def _workers_that_fit(ctx: DecisionContext) -> Iterator[Limit]:
    """Cap the workers at the runs that fit into a usual pod, and into a leaking pod that is being kept."""
    estimates = [runs for runs in (fit(ctx), fit_of_kept_pod(ctx)) if runs is not None]
    if not estimates:
        return
    runs_that_fit = min(estimates)
    is_capped_by_kills = runs_that_fit >= int(ctx.state.pod_limit.max_workers)
    cause = Cause.KILLS if is_capped_by_kills else Cause.MEMORY
    minimum = max(ctx.policy.workers.min, 1)
    yield Limit(cause, max=runs_that_fit, setting=SettingName.WORKERS, numbers={"runs": max(runs_that_fit, minimum)})
    # The user's bounds would restore the minimum too, but this limit tells the user that it does not fit.
    yield Limit(Cause.LEAST_WORKERS, min=minimum, setting=SettingName.WORKERS, reported=True)


def _limits_above_objective(ctx: DecisionContext, excess_bytes: float) -> Iterator[Limit]:
    """Add no workers, and shrink the agent's cache by the amount by which the largest pod exceeds the objective."""
    if not is_memory_fixed(ctx):
        workers = ctx.current.workers
        if workers:  # Workers that a leak has cost may still return.
            workers = max(workers, restorable_workers(ctx))
        yield Limit(Cause.MEMORY_PRESSURE, max=workers, setting=SettingName.WORKERS)
    cache_bytes = ctx.value(SignalName.CACHE_BYTES)
    if cache_bytes is not None and not ctx.policy.cache.in_sidecar:
        smaller_size = whole_size(max(int(cache_bytes - excess_bytes), 0))
        yield Limit(Cause.MEMORY_PRESSURE, max=smaller_size, setting=SettingName.CACHE)
