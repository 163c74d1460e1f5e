"""Exact historical series for the signal tests, as OpenMetrics text."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from agentscaler.core.model.observation import SignalName
from agentscaler.frameworks.registry import PRESETS
from agentscaler.signals.client.servers import Server
from agentscaler.signals.collector import Collector
from agentscaler.signals.query.request import SignalRequest

NOW: Final = 1_790_000_000.0
"""Evaluation time of all staged tests."""
STEP_SECONDS: Final = 5
PAST_SECONDS: Final = 1_200

QUEUE_WAIT_RATES: Final = {0.1: 0.5, 1.0: 0.8, 10.0: 0.98, 60.0: 1.0}
"""Share of waits at or below each bound."""
DURATION_RATES: Final = {1.0: 0.2, 10.0: 0.6, 30.0: 0.9, 60.0: 1.0}


def pod_name(workload: str, template_hash: str = "7f9c6d8b5", number: int = 0) -> str:
    """Return a pod name in the form that a Deployment generates."""
    letters = "bcdfghjklmnpqrstvwxz2456789"
    return f"{workload}-{template_hash}-bcdf{letters[number]}"


class StagedSeries:
    """Collects series. Pass `text` to `Prometheus.backfill`."""

    def __init__(self, now: float = NOW) -> None:
        self.now = now
        self.step_seconds = STEP_SECONDS
        """Scrape interval of the series that are added next."""
        self._lines: list[str] = []

    def series(
        self,
        name: str,
        labels: Mapping[str, str],
        value: Callable[[float], float | None],
        *,
        last: float = 0.0,
        first: float = PAST_SECONDS,
    ) -> None:
        """Add a series whose value is a function of the seconds since its start.

        Args:
            name: The metric name.
            labels: The labels of the series.
            value: Returns the sample, or None for a gap.
            last: Seconds before now at which the series ends.
            first: Seconds before now at which it starts.
        """
        text = ",".join(f'{label}="{content}"' for label, content in labels.items())
        start = self.now - first
        for offset in range(0, int(first) - int(last) + 1, self.step_seconds):
            number = value(offset)
            if number is not None:
                self._lines.append(f"{name}{{{text}}} {number!r} {start + offset}")

    def gauge(
        self, name: str, value: float, labels: Mapping[str, str], last: float = 0.0, first: float = PAST_SECONDS
    ) -> None:
        self.series(name, labels, lambda _: float(value), last=last, first=first)

    def counter(
        self, name: str, rate: float, labels: Mapping[str, str], last: float = 0.0, first: float = PAST_SECONDS
    ) -> None:
        self.series(name, labels, lambda offset: rate * offset, last=last, first=first)

    def histogram(
        self,
        name: str,
        rate: float,
        shares: Mapping[float, float],
        mean: float,
        labels: Mapping[str, str],
        *,
        last: float = 0.0,
        first: float = PAST_SECONDS,
    ) -> None:
        """Add a histogram of `rate` observations per second. `shares` is cumulative, and the rest is in `+Inf`."""
        for bound, share in shares.items():
            self.counter(f"{name}_bucket", rate * share, {**labels, "le": f"{bound:g}"}, last, first)
        self.counter(f"{name}_bucket", rate, {**labels, "le": "+Inf"}, last, first)
        self.counter(f"{name}_count", rate, labels, last, first)
        self.counter(f"{name}_sum", rate * mean, labels, last, first)

    def agent(
        self,
        pod: str,
        namespace: str = "agents",
        *,
        rate: float = 2.0,
        errors: float = 0.1,
        in_flight: float = 6.0,
        up: float = 1.0,
        last: float = 0.0,
        first: float = PAST_SECONDS,
        job: str = "agents",
        extra: Mapping[str, str] | None = None,
    ) -> None:
        """Add all metrics of the agent contract for one pod, with constant rates.

        Args:
            pod: The pod's name.
            namespace: Its namespace.
            rate: Completed runs per second.
            errors: The share of failed runs.
            in_flight: Runs in flight.
            up: Whether the scrape succeeds.
            last: Seconds before now at which its series end, including `up`.
            first: Seconds before now at which they start.
            job: The scrape job.
            extra: Additional labels.
        """
        at = {"namespace": namespace, "pod": pod, "job": job, "instance": f"{job}-{pod}", **(extra or {})}

        def counter(name: str, value: float, **labels: str) -> None:
            self.counter(name, value, {**at, **labels}, last, first)

        def gauge(name: str, value: float) -> None:
            self.gauge(name, value, at, last, first)

        self.gauge("up", up, at, last, first)
        counter("agent_requests_total", rate * (1 - errors), status="success")
        counter("agent_requests_total", rate * errors, status="error")
        for status, share in (("success", 1 - errors), ("error", errors)):
            self.histogram(
                "agent_request_duration_seconds",
                rate * share,
                DURATION_RATES,
                12.0,
                {**at, "status": status},
                last=last,
                first=first,
            )
        self.histogram("agent_queue_wait_seconds", rate, QUEUE_WAIT_RATES, 2.0, at, last=last, first=first)
        gauge("agent_inflight_requests", in_flight)
        gauge("agent_queue_depth", 3)
        gauge("agent_worker_limit", 8)
        gauge("agent_cache_bytes", 1000)
        gauge("agent_breaker_state", 0)
        gauge("agent_tuning_applied_generation", 7)
        gauge("process_resident_memory_bytes", 5e8)
        counter("process_cpu_seconds_total", 0.25)
        for reason, value in (("queue_full", 0.1), ("memory", 0.2), ("breaker", 0.4), ("draining", 0.8)):
            counter("agent_rejected_total", value, reason=reason)
        for kind, value in (("429", 0.01), ("5xx", 0.02), ("timeout", 0.03)):
            counter("agent_upstream_errors_total", value, kind=kind)
        counter("agent_upstream_calls_total", 3.94, outcome="success")
        counter("agent_upstream_calls_total", 0.06, outcome="failure")
        for name, value in (("hits", 3.0), ("misses", 1.0), ("evictions", 0.5), ("expired", 0.25)):
            counter(f"agent_cache_{name}_total", value)

    @property
    def text(self) -> str:
        return "\n".join([*self._lines, "# EOF", ""])


def server(url: str, **fields: object) -> Server:
    """Return a server whose timeout a busy machine does not reach. Tests of timeouts set their own."""
    defaults = {"name": "main", "url": url, "scrape_interval_seconds": STEP_SECONDS, "timeout_seconds": 60.0}
    return Server(**{**defaults, **fields})  # type: ignore[arg-type]  # fields of the test's choice


def request(workload: str = "researcher", namespace: str = "agents", **fields: object) -> SignalRequest:
    values: dict[str, object] = {
        "uid": f"{namespace}/{workload}",
        "namespace": namespace,
        "workload": workload,
        "server": "main",
        "preset": "generic",
        "container": "agent",
        "queue_wait_quantile": 0.99,
        "queue_wait_target_seconds": 10.0,
        "latency_quantile": 0.95,
        "required": frozenset({SignalName.IN_FLIGHT, SignalName.QUEUE_WAIT}),
        **fields,
    }
    return SignalRequest(**values)  # type: ignore[arg-type]  # fields of the test's choice


def collector(url: str, **fields: object) -> Collector:
    return Collector({"main": server(url, **fields)}, PRESETS)
