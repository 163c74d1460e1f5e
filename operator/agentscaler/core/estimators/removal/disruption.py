"""Finds the pods whose eviction would interrupt a run."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from agentscaler.core.estimators.removal.drain import has_background_work, outlasting_share
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.target import PodLoad

MIN_CUT_RUNS = 0.1
"""A pod is protected from node autoscalers if its eviction is expected to interrupt at least this many runs."""


def pods_at_risk(
    ctx: DecisionContext, pods: Sequence[PodLoad], oldest_run_seconds: Mapping[str, float]
) -> frozenset[str]:
    """Return the names of the pods whose runs are likely to outlast the grace period.

    A run that has already lasted that long is likely to do so again, however short the finished runs were. Their
    durations matter only for younger runs, which would otherwise be unprotected at first.
    """
    share = 1.0 if has_background_work(ctx, pods) else outlasting_share(ctx)
    return frozenset(
        pod.name
        for pod in pods
        if share * pod.runs >= MIN_CUT_RUNS or oldest_run_seconds.get(pod.name, 0.0) > ctx.target.grace_seconds
    )
