"""The queries for the rate at which runs arrive."""

from __future__ import annotations

from agentscaler.catalog.metrics import OF_RUNS, Metric, Metrics
from agentscaler.catalog.signals import CATALOGUE
from agentscaler.core.estimators.demand.arrivals import RECENT_WINDOW_SECONDS
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.query.item import Item
from agentscaler.signals.query.promql import Dialect


def rates(m: Metrics, d: Dialect) -> list[Item]:
    """Build the rows of both rates.

    An object has no recent rate while some pod reports its runs without the counter, as in an upgrade of the gate. The
    sum would be too low.
    """
    if not m.arrivals or not m.in_flight:
        return []
    without_counter = f"({d.per_pod(d.value(m.in_flight))} unless {d.per_pod(d.value(m.arrivals))})"
    complete = f"({recent_rate(m.arrivals, d)} unless {d.per_object('count', without_counter)})"
    minute_rate = d.per_object("sum", d.per_pod(d.rate(m.arrivals, _minute(d))))
    return [Item(S.ARRIVAL_RATE, OF_RUNS, complete), Item(S.ARRIVAL_RATE_60, OF_RUNS, minute_rate)]


def recent_rate(arrivals: Metric, d: Dialect) -> str:
    """Return each object's rate over the last seconds, or between the last two scrapes if those are further apart."""
    in_window = d.rate(arrivals, RECENT_WINDOW_SECONDS)
    # `irate` would repeat the last rate of a pod that is gone.
    between_scrapes = f"({d.over('irate', arrivals, _minute(d))} and {d.value(arrivals)})"
    return d.per_object("sum", d.per_pod(f"({in_window} or {between_scrapes})"))


def _minute(d: Dialect) -> int:
    return d.server.window(CATALOGUE[S.ARRIVAL_RATE_60].window)
