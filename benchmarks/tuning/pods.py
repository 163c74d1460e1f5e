"""The replicas and the workers of one random agent, in the simulator."""

from __future__ import annotations

from dataclasses import replace
from typing import NamedTuple

from agentscaler.core.model.policy import Mode
from agentscaler_cli.simulate.engine.model import Variant
from benchmarks.control.cells import PRODUCT, Entry, Group, rows_of
from benchmarks.control.population import Agent


class Result(NamedTuple):
    """A failed run counts in the p95 with its client's timeout."""

    failed_percent: float
    p95_seconds: float
    pods: float


def with_replicas(agent: Agent, fixed: int | None) -> Result:
    """Run an agent with a fixed replica count, or else with tuning. Its workers are fixed at a value that fits it."""
    variant, _ = agent.operator(told=True)
    if fixed is None:
        return with_workers(agent, variant.model.workers)
    return _simulate(agent, variant, Entry("fixed", "static", (("replicas", fixed),)))


def with_workers(agent: Agent, fixed: int | None) -> Result:
    """Run an agent with fixed workers, or else with tuning. Its replicas are always tuned."""
    variant, policy = agent.operator(told=False)
    if fixed is not None:
        variant = variant.with_workers(fixed)
        policy = replace(policy, workers=replace(policy.workers, mode=Mode.OFF, initial=fixed, max=fixed))
    return _simulate(agent, variant, Entry(PRODUCT, PRODUCT, (("policy", policy),)))


def _simulate(agent: Agent, variant: Variant, entry: Entry) -> Result:
    [row] = rows_of(Group(agent.load, variant, 0, (entry,), clairvoyant=False))
    return Result(row.long_failed_percent, row.long_p95_seconds, row.mean_pods)
