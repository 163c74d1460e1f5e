"""Guards that keep pods from being OOMKilled.

The operator predicts a pod's memory as a base plus an amount per run. These guards cap the workers at the runs that fit
by that prediction, and also react if the measured memory is too high.

Example: the objective allows 819 MiB, and an idle pod uses 490 MiB. If runs grow from 40 to 70 MiB each, the workers
are capped at 4 instead of 8. If the largest pod is 30 MiB above the objective, its cache also shrinks by 30 MiB.

Terms:

- A *guard* is a function that yields *constraints*: lower or upper bounds on a setting, each with a cause that the user
  is shown. Constraints apply after the settings have been sized for the load.
- The *memory objective* is the share of its memory limit that the user allows a pod to use.
- The *kept pod* is a leaking pod that stays after its replacement has started, to show whether its memory levels off.
"""

from __future__ import annotations

from collections.abc import Iterator

from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.constraint import Constraint
from agentscaler.core.estimators.memory import crowding
from agentscaler.core.estimators.memory.fit import fit, is_memory_fixed
from agentscaler.core.estimators.memory.leak.kept_pod import fit_of_kept_pod
from agentscaler.core.estimators.memory.leak.recovery import restorable_workers
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.settings import SettingName, whole_size


def killed_pods(ctx: DecisionContext) -> Iterator[Constraint]:
    """Keep or add pods after OOM kills that fewer workers cannot prevent, so that each pod has fewer runs."""
    replicas = crowding.replicas_after_kills(ctx)
    if replicas:
        yield Constraint(Cause.KILLED_PODS, min=replicas)


def memory_limits(ctx: DecisionContext) -> Iterator[Constraint]:
    """Bound the workers and the cache by the predicted memory, and by the measured one if it is above the objective.

    This guard overrides most others, and lowers the workers even while metrics are missing. Three things override it: a
    pause of both directions, the minimum time between two restarts of the pods, and the user's minimum.
    """
    if ctx.policy.workers.mode is not Mode.OFF:
        yield from _workers_that_fit(ctx)
    excess_bytes = ctx.bytes_above_objective
    if excess_bytes:
        yield from _constraints_above_objective(ctx, excess_bytes)


def _workers_that_fit(ctx: DecisionContext) -> Iterator[Constraint]:
    """Cap the workers at the runs that fit into a usual pod, and into a leaking pod that is being kept."""
    estimates = [runs for runs in (fit(ctx), fit_of_kept_pod(ctx)) if runs is not None]
    if not estimates:
        return
    runs_that_fit = min(estimates)
    # `fit` includes a cap that OOM kills have set. If the result equals that cap, the user is told about the kills.
    cap_after_kills = int(ctx.state.pod_limit.max_workers)
    is_capped_by_kills = runs_that_fit >= cap_after_kills
    cause = Cause.KILLS if is_capped_by_kills else Cause.MEMORY
    minimum = max(ctx.policy.workers.min, 1)
    yield Constraint(
        cause, max=runs_that_fit, setting=SettingName.WORKERS, numbers={"runs": max(runs_that_fit, minimum)}
    )
    # If fewer runs fit than the user's minimum of workers, the minimum wins. A later guard would enforce that anyway,
    # but this constraint also tells the user that the pod has too little memory.
    yield Constraint(Cause.LEAST_WORKERS, min=minimum, setting=SettingName.WORKERS, reported=True)


def _constraints_above_objective(ctx: DecisionContext, excess_bytes: float) -> Iterator[Constraint]:
    """Add no workers, and shrink the agent's cache by the amount by which the largest pod exceeds the objective."""
    # If memory is high regardless of the runs, a cap on the workers would not help.
    if not is_memory_fixed(ctx):
        workers = ctx.current.workers
        if workers:
            # Workers that were lowered because of a leak may return, even if one large pod is still above the
            # objective.
            workers = max(workers, restorable_workers(ctx))
        yield Constraint(Cause.MEMORY_PRESSURE, max=workers, setting=SettingName.WORKERS)
    cache_bytes = ctx.value(SignalName.CACHE_BYTES)
    # A cache in the gate has its own container, so shrinking it would free none of the agent's memory.
    if cache_bytes is not None and not ctx.policy.cache.in_sidecar:
        smaller_size = whole_size(max(int(cache_bytes - excess_bytes), 0))
        yield Constraint(Cause.MEMORY_PRESSURE, max=smaller_size, setting=SettingName.CACHE)
