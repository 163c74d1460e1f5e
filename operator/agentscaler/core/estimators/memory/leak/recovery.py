"""How many workers may return after leaking pods have been replaced?

A leak fills the pods, so the operator lowers their *workers*, the runs that a pod admits at a time. Those workers
should return once the leaking pods are gone. The usual rules would not raise them, for two reasons:

- Pods of different ages have used very different memory for the same runs. The *conservative* estimate of `fit`, which
  workers may grow to, therefore stays low for hours.
- One pod that stays large keeps the largest memory above the memory objective.

This module checks directly how many runs the largest pod has room for.

Invariant: workers return only up to their initial number, and only while pods meet the memory objective on average.

Example: the limit is 1,000 MiB, the largest pod uses 750 MiB, and a run needs 20 MiB. (950 - 750) / 20 = 10 runs fit.
If the best estimate of `fit` is no lower, 10 / 1.25 = 8 workers may return.
"""

from __future__ import annotations

from agentscaler.core.estimators.concurrency.capacity import DEFAULT_WORKERS
from agentscaler.core.estimators.memory.fit import fit
from agentscaler.core.estimators.memory.response import run_bytes_despite_leak
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName

FILLABLE_SHARE = 0.95
"""The runs of the returning workers may fill the largest pod up to this share of its memory limit. A higher share would
return more workers, but raise the risk of an OOM kill."""
MARGIN_FACTOR = 1.25
"""The runs that fit are divided by this factor, because the size of a run is only a rough estimate after a leak."""


def restorable_workers(ctx: DecisionContext) -> int:
    """Return how many of the initial workers even the largest pod has room for, or 0 if that is unknown."""
    # The leaking pods are not gone if the operator may not replace them, or if it keeps one to watch its growth.
    has_kept_pod = ctx.state.leak is not None and ctx.state.leak.kept_pod
    if not ctx.policy.replaces_leaking_pods or has_kept_pod:
        return 0

    # There are two estimates of the size of a run. Adding workers is safer with the larger one.
    run_bytes = max(run_bytes_despite_leak(ctx), ctx.state.footprint.run_bytes or 0.0)
    mean_bytes = ctx.value(SignalName.MEMORY_MEAN_BYTES)
    objective_bytes = ctx.memory_budget_bytes or 0.0
    if not run_bytes or mean_bytes is None or mean_bytes > objective_bytes:
        return 0

    free_bytes = FILLABLE_SHARE * (ctx.target.memory_limit_bytes or 0) - ctx.amount(SignalName.MEMORY_MAX_BYTES)
    # Workers above the best estimate of `fit` would be removed again.
    runs_that_fit = min(max(free_bytes, 0.0) / run_bytes, fit(ctx) or 0)
    return min(int(runs_that_fit / MARGIN_FACTOR), initial_workers(ctx))


def initial_workers(ctx: DecisionContext) -> int:
    """Return the initial workers that the user has set, or else the default."""
    return ctx.policy.workers.initial or DEFAULT_WORKERS
