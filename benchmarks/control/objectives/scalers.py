"""The operator and an HPA, for pods that export only a duration histogram by status, and perhaps an in-flight gauge."""

from __future__ import annotations

from dataclasses import replace
from math import isnan, nan

import numpy as np

from agentscaler.api.conditions import ConditionType
from agentscaler.core.model.observation import RATE_SECONDS, Observation
from agentscaler.core.model.observation import SignalName as S
from agentscaler.core.model.policy import Policy
from agentscaler.frameworks.opentelemetry import PRESET
from agentscaler.signals.client.servers import Server
from agentscaler.signals.evaluation import health
from agentscaler.signals.evaluation.readings import readings_of
from agentscaler.signals.query.containers import MEASURED_PODS
from agentscaler.signals.query.item import quantile_row, window_row
from agentscaler.signals.query.plan import plan
from agentscaler.signals.query.request import SignalRequest
from agentscaler.signals.query.templates import REQUEST_RATES
from agentscaler_cli.simulate.baselines.hpa import SYNC_SECONDS, Controller
from agentscaler_cli.simulate.baselines.hpa_rule import combined, value_replicas
from agentscaler_cli.simulate.engine import state
from agentscaler_cli.simulate.engine.model import MEGABYTE
from agentscaler_cli.simulate.engine.scrape import View, histogram_quantile
from agentscaler_cli.simulate.engine.state import Floats
from agentscaler_cli.simulate.engine.world import Orders
from agentscaler_cli.simulate.operator_policy import BUCKETS_SECONDS, WINDOW_SECONDS, Agentscaler
from benchmarks.control.objectives.agents import (
    BUCKETS,
    ERROR_RATIO,
    FIRST_TOKEN_SECONDS,
    MAX_REPLICAS,
    MEMORY_RATIO,
    QUANTILE,
    PlainAgent,
)
from benchmarks.control.objectives.series import PodSeries
from benchmarks.control.scenarios import LIMIT_MB

LATENCY_ROW = quantile_row(S.LATENCY, QUANTILE, WINDOW_SECONDS)
ERROR_ROW = window_row(S.ERROR_RATIO, WINDOW_SECONDS)


def _histogram(view: View | PodSeries, agent: PlainAgent, name: str, window_seconds: float) -> Floats | None:
    """Merge the simulator's buckets into the agent's."""
    counts = view.increases(name, window_seconds)
    starts = [0, *(state.BUCKETS.index(bound) + 1 for bound in BUCKETS[agent.buckets])]
    return None if counts is None else np.add.reduceat(counts, starts)


def rows_of(view: View | PodSeries, agent: PlainAgent) -> dict[str, float]:
    """Return the results of the operator's queries that add up all pods."""

    def rate(name: str, seconds: float = WINDOW_SECONDS) -> float:
        return view.rate(name, seconds) or 0.0

    rows: dict[str, float] = {}
    if pods := view.gauge("pods"):
        rows |= {S.TARGETS: view.gauge("targets") or pods, S.TARGETS_UP: pods, S.PODS_REPORTING: pods}
        for name, gauge in ((S.MEMORY_MAX_BYTES, "memory_max"), (S.MEMORY_MEAN_BYTES, "memory_mean")):
            rows[name] = MEGABYTE * (view.gauge(gauge) or 0.0)
        if agent.has_gauge:
            rows[S.IN_FLIGHT] = rows[window_row("busy", WINDOW_SECONDS)] = view.gauge("in_flight") or 0.0
            rows[S.IN_FLIGHT_MAX] = view.gauge("in_flight_max") or 0.0
    if (successes := _histogram(view, agent, "latency", WINDOW_SECONDS)) is not None:
        rows |= {name: rate("requests", seconds) for name, seconds in REQUEST_RATES}
        rows |= {
            S.CPU_CORES: rate("cpu", RATE_SECONDS),
            S.SERVICE_TIME: rate("duration_sum", 600) / (rate("requests", 600) or nan),
            S.SERVICE_TIME_120: rate("duration_sum") / (rate("requests") or nan),
            ERROR_ROW: rate("errors") / (rate("requests") or nan),
            LATENCY_ROW: histogram_quantile(QUANTILE, successes, BUCKETS[agent.buckets]),
            window_row("latencyCount", WINDOW_SECONDS): (rate("requests") - rate("errors")) * WINDOW_SECONDS,
            window_row("latencySum", WINDOW_SECONDS): rate("latency_sum") * WINDOW_SECONDS,
        }
        if agent.times_first_token and isinstance(view, View):
            rows |= _first_token_rows(view, BUCKETS[agent.buckets])
    return rows


def _first_token_rows(view: View, bounds: tuple[float, ...]) -> dict[str, float]:
    """Return the latency rows of a histogram of first tokens. The agent records each one when its run ends."""
    seconds = view.waits(WINDOW_SECONDS) + FIRST_TOKEN_SECONDS
    counts = np.bincount(np.searchsorted(bounds, seconds), minlength=len(bounds) + 1).astype(np.float64)
    return {
        LATENCY_ROW: histogram_quantile(QUANTILE, counts, bounds),
        window_row("latencyCount", WINDOW_SECONDS): len(seconds),
        window_row("latencySum", WINDOW_SECONDS): float(seconds.sum()),
    }


def _pod_rows(series: PodSeries) -> dict[str, float]:
    """Return the results of the operator's queries that compare single pods."""
    rows: dict[str, float | None] = {
        S.TARGETS_TIMED_OUT: series.timed_out(),
        window_row(S.SCRAPE_WAIT, WINDOW_SECONDS): series.scrape_wait(WINDOW_SECONDS),
        S.BUSIEST_POD_LOAD_60: series.highest_rate("duration_sum", 60),
        S.BUSIEST_POD_LOAD_300: series.highest_rate("duration_sum", 300),
    }
    return {row: value for row, value in rows.items() if value is not None}


def _outside_rows(view: View, series: PodSeries) -> dict[str, float]:
    """Return the rows that exist even if all scrapes of the agent fail. The kubelet reports the memory."""
    if not (pods := view.gauge("pods")):
        return {}
    return {
        S.TARGETS: view.gauge("targets") or pods,
        S.TARGETS_UP: series.gauge("pods") or 0.0,
        S.MEMORY_MAX_BYTES: MEGABYTE * (view.gauge("memory_max") or 0.0),
        S.MEMORY_MEAN_BYTES: MEGABYTE * (view.gauge("memory_mean") or 0.0),
        MEASURED_PODS: pods,
    }


def _missing_pods(series: PodSeries) -> str:
    """Describe the pods whose scrapes have begun to fail, as the collector does."""
    if not (lost := series.lost()):
        return ""
    return health.TERMINATING if all(pod.is_terminating for pod in lost) else health.SCRAPES_FAIL


class PlainOperator(Agentscaler):
    """The operator. The collector's own code turns the query results into signals."""

    def __init__(self, agent: PlainAgent, policy: Policy) -> None:
        super().__init__(policy, keep=True, counts_arrivals=False)
        latency, server = policy.objectives.latency, Server(name="default", url="http://prometheus")
        request = SignalRequest(
            uid="agent",
            namespace="agents",
            workload="agent",
            server=server.name,
            preset=PRESET.name,
            container="agent",
            window_seconds=WINDOW_SECONDS,
            latency_quantile=latency.quantile if latency else None,
            latency_target_seconds=latency.target_seconds if latency else None,
            gated=False,
        )
        queries = plan(server, PRESET.metrics, [request])
        asked = frozenset(row for query in queries.quick for row in query.rows)
        self._readings = readings_of(queries, request, asked, lambda *_: None, lambda *_: "")
        self._limits = health.Limits(server.stale_after_seconds, queries.dialect.memory_stale_after_seconds)
        self._agent, self._request = agent, request
        self._slow: dict[str, float] = {}
        self._series = PodSeries(agent)
        self.observations: list[Observation] = []

    @property
    def objectives_met(self) -> list[bool | None]:
        """The status of the condition ObjectivesMet after each pass."""
        return [
            next((each.status for each in decision.conditions if each.type is ConditionType.OBJECTIVES_MET), None)
            for decision in self.decisions
        ]

    def _rows(self, view: View, source: View | PodSeries) -> dict[str, float]:
        rows = rows_of(source, self._agent) | _pod_rows(self._series)
        if self._agent.hides_wait:
            rows |= _outside_rows(view, self._series)
        if S.PODS_REPORTING in rows:
            rows |= dict.fromkeys(("newest", "oldest"), self.epoch + view.observed_at)
        if S.MEMORY_MAX_BYTES in rows:
            rows["memoryNewest"] = self.epoch + view.observed_at
        return rows

    def _observe(self, view: View, now: float) -> Observation:
        self._series.scrape(view)
        # The simulator's own sums over the pods assume that every scrape of a running pod succeeds.
        source = self._series if self._agent.hides_wait else view
        rows, bounds = self._rows(view, source), BUCKETS[self._agent.buckets]
        if now - self._buckets_at >= BUCKETS_SECONDS:
            counts, self._buckets, self._buckets_at = _histogram(source, self._agent, "duration", 600), (), now
            if counts is not None and counts.any():
                self._buckets = tuple(zip(bounds, (counts.cumsum()[:-1] / counts.sum()).tolist(), strict=True))
            self._slow = {f"saturated:{LATENCY_ROW}": bounds[-1]} if rows.get(LATENCY_ROW) == bounds[-1] else {}
        known = bounds if self._buckets else ()
        results = health.View(
            self.epoch + now,
            self._limits,
            (rows, {}),
            (self._slow, {}),
            ("", ""),
            has_freshness=True,
            latency_bounds=known,
            missing_pods=_missing_pods(self._series) if self._agent.hides_wait else "",
        )
        seen = health.observe(
            results,
            self._readings,
            self._request.required,
            self._buckets,
            self._request.server,
            unavailable=PRESET.metrics.unavailable,
            interval_advice="",
            rate_seconds=RATE_SECONDS,
        )
        self.observations.append(seen)
        return replace(seen, counts_cohorts=False)


class ObjectiveHpa:
    """The HPA with default behavior on latency, error ratio and mean memory. Its targets are the objectives."""

    name = "hpa-objectives"
    interval_seconds = SYNC_SECONDS

    def __init__(self, agent: PlainAgent, without: tuple[str, ...] = ()) -> None:
        targets = {
            "errors": (ERROR_ROW, ERROR_RATIO),
            "latency": (LATENCY_ROW, agent.latency_seconds),
            "memory": (S.MEMORY_MEAN_BYTES, MEMORY_RATIO * LIMIT_MB * MEGABYTE),
        }
        self._targets = [target for name, target in targets.items() if name not in without]
        self._agent, self._controller = agent, Controller(maximum=MAX_REPLICAS)

    def act(self, view: View, now: float) -> Orders:
        """Run one pass of the HPA controller."""
        rows, current = rows_of(view, self._agent), view.replicas
        ratios = (rows.get(row, nan) / target for row, target in self._targets)
        proposals = (
            None if isnan(ratio) else value_replicas(current, view.ready_replicas, round(1000 * ratio), 1000)[0]
            for ratio in ratios
        )
        return Orders(self._controller.step(current, combined(current, proposals), now))
