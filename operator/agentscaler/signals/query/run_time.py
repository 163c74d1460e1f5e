"""The query for the mean time that a run takes once it has a worker.

The gate and the Python runtime count that time. Other pods may export only the durations, which include the wait, and
the waits. They record a wait when its run starts, and a duration when it ends, so the two sums cover different runs.
Behind a long queue, their difference can even be negative. The time that runs have spent in flight has no such lag. It
comes from few samples in a young pod, so it only raises the result.
"""

from __future__ import annotations

from typing import Final

from agentscaler.catalog.metrics import Metric, Metrics
from agentscaler.catalog.signals import CATALOGUE, MAX_WAIT_SHARE
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.query.item import Item
from agentscaler.signals.query.promql import Dialect

SAMPLE_SECONDS: Final = 15
"""The step at which the runs in flight are added up. It makes the sum independent of the scrape interval."""


def mean(m: Metrics, d: Dialect, name: S) -> list[Item]:
    """Build the row of a run time, if the pods export any duration."""
    return mean_over(m, d, name, d.server.window(CATALOGUE[name].window))


def mean_over(m: Metrics, d: Dialect, name: S, window: int) -> list[Item]:
    """Build that row over any window."""
    fields = frozenset({"duration"})
    if not m.duration:
        if not m.mean_duration:
            return []
        return [Item(name, fields, d.per_object("avg", d.per_pod(d.rate(m.mean_duration, window), within="avg")))]
    seconds = _seconds_by_pod(m, m.duration, d, window)
    runs = d.per_object("sum", d.per_pod(d.histogram_part(m.duration, "count", window)))
    waits = frozenset({"queue_wait"} if m.queue_wait else ())
    return [Item(name, fields | waits, f"({d.per_object('sum', seconds)} / ({runs} > 0))", waits)]


def _seconds_by_pod(m: Metrics, duration: Metric, d: Dialect, window: int) -> str:
    """Return the seconds of runs that each pod completes per second, from the best source that the pod has."""
    total = d.per_pod(d.histogram_part(duration, "sum", window))
    sources = [d.per_pod(d.rate(m.run_seconds, window))] if m.run_seconds else []
    if m.queue_wait:
        waits = d.per_pod(d.histogram_part(m.queue_wait, "sum", window))
        if m.in_flight and not m.in_flight.shared:
            samples = f"sum_over_time(({d.value(m.in_flight)})[{window}s:{SAMPLE_SECONDS}s])"
            in_flight = f"{d.per_pod(samples)} * {SAMPLE_SECONDS} / {window}"
            sources.append(f"(({in_flight} > {total} - {waits}) and ({waits} > {MAX_WAIT_SHARE} * {total}))")
        sources.append(f"({total} - {waits})")
    return f"({' or '.join([*sources, total])})"
