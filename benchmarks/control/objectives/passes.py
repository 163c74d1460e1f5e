"""The course of one agent without a gate, pass by pass. It helps to tune the core."""

from __future__ import annotations

from collections.abc import Iterator

from agentscaler.core.model.observation import Health, Observation
from agentscaler.core.model.observation import SignalName as S
from benchmarks.control.objectives.agents import PlainAgent
from benchmarks.control.objectives.arms import measure
from benchmarks.control.objectives.clients import ClientTimeline, clear_misses
from benchmarks.control.objectives.scalers import PlainOperator

LEGEND = (
    "Clients: the runs of the last two minutes, and ! for a clear miss. Kills are cumulative. ~ marks a Partial signal."
)


def passes(agent: PlainAgent) -> Iterator[str]:
    """Yield a line for each pass: what the clients saw, the signals, the pods and the decision."""
    operator, timeline = PlainOperator(agent, agent.policy), ClientTimeline()
    measure(agent, operator, timeline)
    columns = {
        "inFlight": (S.IN_FLIGHT, 1.0),
        "busiest": (S.BUSIEST_POD_LOAD_60, 1.0),
        "rate": (S.REQUEST_RATE_60, 1.0),
        "latency": (S.LATENCY, 1.0),
        "errors%": (S.ERROR_RATIO, 100.0),
        "memory%": (S.MEMORY_MAX_BYTES, 100 / agent.variant.memory_limit_bytes),
        "scrape": (S.SCRAPE_WAIT, 1.0),
        "timedOut": (S.TARGETS_TIMED_OUT, 1.0),
    }
    yield LEGEND
    yield f"second  runs kills failed%    p95   | {' '.join(f'{name:>8}' for name in columns)} | ready wanted   met"
    windows, misses = timeline.windows(), clear_misses(timeline, agent.latency_seconds)
    statuses = operator.objectives_met
    for index, (seen, decision) in enumerate(zip(operator.observations, operator.decisions, strict=True)):
        ended = windows[index]
        truth = f"{timeline.seconds[index]:6.0f} {timeline.running[index]:5} {timeline.oom_kills[index]:5}"
        clients = f"{100 * ended.failed_ratio:7.1f} {ended.p95_seconds:6.1f} {'!' if misses[index] else ' '}"
        signals = " ".join(f"{_shown(seen, name, unit):>8}" for name, unit in columns.values())
        pods = f"{timeline.ready[index]:5} {decision.settings.replicas:6}"
        yield f"{truth} {clients} | {signals} | {pods} {statuses[index]!s:>5}  {decision.summary}"


def _shown(seen: Observation, name: S, unit: float) -> str:
    health, value = seen.signal(name).health, seen.at_least(name)
    if value is None:
        return health
    return f"{'~' if health is Health.PARTIAL else ''}{value * unit:.2f}"
