"""The first burst of a three-minute-old service with a shared queue, beside an HPA that knows its capacity."""

from __future__ import annotations

from dataclasses import replace
from math import inf

from agentscaler_cli.simulate.engine.model import Calls, Routing
from benchmarks.control import overrides
from benchmarks.control.bars import Line
from benchmarks.control.cells import Entry, Group, rows_of
from benchmarks.control.contest import Arm, Figures, group
from benchmarks.control.population import CHAT, GATE_QUEUE_SIZE, Agent, Kind, Shape
from benchmarks.control.profiles import Profile
from benchmarks.control.scenarios import AGENT, service

BEGIN, END = 180, 300
P95_RATIO = {Kind.POOL: 1.25, Kind.ASYNC: 1.05}


def _agent(pool: int | None, base: float, peak: float, calls: Calls | None = CHAT, run_seconds: float = 19) -> Agent:
    variant = replace(
        service(replace(AGENT.with_cpu(0.0005), pool_size=pool, timeout_seconds=300, queue_size=GATE_QUEUE_SIZE)),
        routing=Routing.SHARED,
        peers=True,
        calls=calls,
        first_replicas=1,
        start_up_seconds=15.0,
        warm_up_seconds=BEGIN,
    )
    points = ((0, base), (BEGIN - 1, base), (BEGIN, peak), (END - 1, peak), (END, base), (END + 60, base))
    load = Profile(points, run_seconds, sigma=0.45)
    return Agent(0, Kind.POOL if pool else Kind.ASYNC, (pool or inf,), Shape.BURSTY, load, variant)


AGENTS = {
    "pool of 4": _agent(4, 0.1, 1.5),
    "pool of 4, calls unseen": _agent(4, 0.1, 1.5, None),
    "pool of 5": _agent(5, 0.2, 1.5),
    "pool of 8": _agent(8, 0.3, 1.5),
    "asynchronous": _agent(None, 0.1, 3),
    "asynchronous, calls unseen": _agent(None, 0.1, 1.5, None),
    "slow tool": _agent(None, 0.1, 1.5, Calls(tool_seconds=20, set_up_seconds=10), 30),
}


def _admitting_all(cell: Group) -> Group:
    parameters = (*cell.entries[0].parameters, ("estimators.demand.admission.MAX_CAPACITY", 0))
    return replace(cell, entries=(Entry("admits all", overrides.POLICY, parameters),))


def figures(agent: Agent, seeds: range) -> list[Figures]:
    """Return the results of the operator, of the operator without the constraint `new-pods`, and of the HPA."""
    ours, hpa = ([group(agent, arm, seed) for seed in seeds] for arm in (Arm.UNTOLD, Arm.HPA))
    arms = (ours, [_admitting_all(cell) for cell in ours], hpa)
    return [Figures.of([row for cell in cells for row in rows_of(cell)]) for cells in arms]


def judge(name: str, seeds: range) -> Line:
    """Check the target of one agent."""
    found, most = figures(AGENTS[name], seeds), P95_RATIO[AGENTS[name].kind]
    ours, without, hpa = (f"{x.p95_seconds:.0f} s, {x.failed_percent:.1f} % failed, {x.pods:.1f} pods" for x in found)
    return Line(
        text=f"First burst, {name}: p95 at most {most} x the HPA's",
        measured=f"{ours}; without `new-pods` {without}; HPA {hpa}",
        met=found[0].p95_seconds <= most * found[-1].p95_seconds,
    )
