"""Run one simulation: a trace, a policy, a variant and a seed give one result row."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from math import inf, isfinite

from agentscaler.core.estimators.concurrency.capacity import lowest_ceiling
from agentscaler.core.model.settings import Breaker
from agentscaler_cli.simulate import policies
from agentscaler_cli.simulate.baselines.clairvoyant import clairvoyant_hours
from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.model import RESILIENCE4J, Variant, Workers
from agentscaler_cli.simulate.engine.state import Floats
from agentscaler_cli.simulate.engine.workload import Workload, draw
from agentscaler_cli.simulate.engine.world import World
from agentscaler_cli.simulate.operator_policy import Agentscaler
from agentscaler_cli.simulate.policies import Policy
from agentscaler_cli.simulate.score import Actions, Row, score
from agentscaler_cli.simulate.traces.recording import Trace

LAST_WAITS_SECONDS = 60.0
"""The simulation continues this long after the trace, without billing, so that queued requests can end."""


@dataclass(slots=True)
class Timeline:
    """The course of a simulation. Each list has one entry per decision."""

    seconds: list[float] = field(default_factory=list)
    running: list[int] = field(default_factory=list)
    queued: list[int] = field(default_factory=list)
    wanted: list[int] = field(default_factory=list)
    ready: list[int] = field(default_factory=list)
    workers: list[int] = field(default_factory=list)
    arrived: list[int] = field(default_factory=list)
    """This field and the following ones are cumulative."""
    late: list[int] = field(default_factory=list)
    timed_out: list[int] = field(default_factory=list)
    failed: list[int] = field(default_factory=list)
    lost: list[int] = field(default_factory=list)
    refused: list[int] = field(default_factory=list)
    oom_kills: list[int] = field(default_factory=list)
    violations: list[int] = field(default_factory=list)
    pod_seconds: list[float] = field(default_factory=list)

    def note(self, world: World, ready: int) -> None:
        """Record the current state."""
        ints = world.state.ints
        self.seconds.append(world.now)
        self.ready.append(ready)
        self.pod_seconds.append(world.billed_seconds())
        for name, index in _NOTED.items():
            getattr(self, name).append(int(ints[index]))


_NOTED = {
    "running": layout.RUNNING_N,
    "queued": layout.QUEUED_N,
    "wanted": layout.WANTED,
    "workers": layout.WORKERS,
    "arrived": layout.ARRIVED,
    "late": layout.LATE,
    "timed_out": layout.TIMED_OUT_N,
    "failed": layout.FAILED_N,
    "lost": layout.KILLED_N,
    "refused": layout.REFUSED_N,
    "oom_kills": layout.OOM_KILLS,
    "violations": layout.VIOLATIONS,
}


@dataclass(frozen=True, slots=True)
class Case:
    """A workload on which policies are compared, with its reference costs."""

    workload: Workload
    variant: Variant
    clairvoyant_hours: float | None = None
    hindsight_hours: float | None = None
    interpreted: bool = False
    """Whether Python interprets the kernel, which saves its compilation."""


def prepare(trace: Trace, variant: Variant, seed: int, calls: Floats | None = None, *, reference: bool = True) -> Case:
    """Draw the workload and, unless `reference` is False, compute its clairvoyant cost."""
    workload = draw(trace, variant, seed, calls)
    hours = clairvoyant_hours(workload, variant.model) if reference else inf
    return Case(workload, variant, hours if isfinite(hours) else None)


def simulate(case: Case, policy: str | Policy, timeline: Timeline | None = None, **parameters: float) -> Row:
    """Run a policy on a case.

    Args:
        case: the result of `prepare`.
        policy: a name from `policies.names()`, or a new policy object.
        timeline: filled in if given.
        parameters: arguments for a policy that is given by name.
    """
    chosen = policies.make(policy, **parameters) if isinstance(policy, str) else policy
    world, actions, hours = play(case, chosen, timeline)
    row = score(
        world,
        actions,
        policy=chosen.name,
        replica_hours=hours,
        clairvoyant_hours=case.clairvoyant_hours,
        hindsight_hours=case.hindsight_hours,
    )
    if isinstance(chosen, Agentscaler):
        found = lowest_ceiling(chosen.state.capacity)
        return replace(row, first_ceiling_seconds=chosen.first_ceiling_seconds, last_ceiling=found and found.runs)
    return row


def play(
    case: Case, policy: Policy, timeline: Timeline | None = None, progress: Callable[[float], None] | None = None
) -> tuple[World, Actions, float]:
    """Run a policy on a case. Return the final world, the policy's actions and the replica-hours.

    Args:
        case: the result of `prepare`.
        policy: a new policy object.
        timeline: filled in if given.
        progress: called before each decision with the share of the trace that is simulated.
    """
    workload, variant = case.workload, case.variant
    scale_in, live, breaker = policies.traits(policy)
    world = World(workload, variant, breaker=breaker, scale_in=scale_in, live=live, interpreted=case.interpreted)
    begin = getattr(policy, "begin", None)
    if begin is not None:
        begin(variant, world.first_replicas)
    end, now = workload.duration_seconds, world.decision_phase
    replicas, workers = world.first_replicas, variant.model.workers
    changes: list[tuple[float, int]] = []
    worker_changes = 0
    due = now
    while now < end:
        world.advance(now)
        if progress is not None:
            progress(now / end)
        view = world.view()
        if timeline is not None:
            timeline.note(world, view.ready_replicas)
        orders = policy.act(view, now)
        if variant.workers is Workers.FROZEN and not getattr(policy, "fixed_pair", False):
            orders = replace(orders, workers=None)
        world.order(orders)
        if orders.replicas != replicas:
            changes.append((now, orders.replicas - replicas))
            replicas = orders.replicas
        if orders.workers is not None and orders.workers != workers:
            worker_changes += 1
            workers = orders.workers
        if now >= due:
            due += policy.interval_seconds
        now = _next_decision(world, policy, min(due, end))
    world.advance(end)
    hours = world.billed_seconds() / 3600
    world.state.world[layout.NEXT_SCRAPE] = inf
    world.advance(end + max(LAST_WAITS_SECONDS, variant.model.queue_timeout_seconds))
    return world, Actions(changes, worker_changes), hours


def _next_decision(world: World, policy: Policy, due: float) -> float:
    """Return `due`, or the earlier time at which a policy that reads the gates' load sees a burst."""
    if not isinstance(policy, Agentscaler) or not policy.reads_arrivals:
        return due
    step = world.variant.load_scrape_seconds
    for steps_left in reversed(range(round((due - world.now) / step))):
        # Prometheus scrapes each pod at another moment, so the data is half an interval old on average.
        at = due - steps_left * step
        world.advance(at - step / 2)
        if policy.sees_burst(world.scrape_load()):
            return at
    return due


__all__ = ["RESILIENCE4J", "Breaker", "Case", "Timeline", "play", "prepare", "simulate"]
