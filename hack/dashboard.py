"""The chart's Grafana dashboard."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from itertools import count
from pathlib import Path
from typing import Any, Final, NamedTuple

from agentscaler.signals.query.promql import ORDINAL_SUFFIX, POD_SUFFIX

SOURCE: Final = {"type": "prometheus", "uid": "${datasource}"}
COLUMNS: Final = 24
HEIGHT: Final = 7

OPERATOR: Final = '{job="$job"}'
AGENTS: Final = f'{{namespace="$namespace", pod=~"$name({POD_SUFFIX}|{ORDINAL_SUFFIX})"}}'
"""Selects the pods of a Deployment by name, as the operator does."""

Json = dict[str, Any]


class Panel(NamedTuple):
    """One panel.

    Attributes:
        title: The panel's title.
        queries: PromQL expressions, keyed by legend.
        unit: A Grafana unit: `s`, `bytes`, `short`, `percentunit`, `ops`.
        kind: `timeseries` or `stat`.
    """

    title: str
    queries: dict[str, str]
    unit: str = "short"
    kind: str = "timeseries"


def rate(metric: str, by: str = "", select: str = OPERATOR) -> str:
    """Return the rate of a counter, optionally summed by labels."""
    grouped = f"sum by ({by}) " if by else "sum "
    return f"{grouped}(rate({metric}{select}[$__rate_interval]))"


def quantile(share: float, metric: str, select: str = OPERATOR) -> str:
    """Return a quantile of a histogram."""
    return f"histogram_quantile({share}, {rate(f'{metric}_bucket', 'le', select)})"


def setting(name: str) -> str:
    """Return the current value of a setting of the selected object."""
    return f'agentscaler_object_{name}{{job="$job", namespace="$namespace", name="$name"}}'


OPERATOR_ROW: Final = (
    Panel("Leaders", {"": f"sum (agentscaler_leader{OPERATOR})"}, kind="stat"),
    Panel("AgentDeployments", {"{{state}}": f"sum by (state) (agentscaler_objects{OPERATOR})"}, kind="stat"),
    Panel(
        "Time since last reconcile pass",
        {"": f"time() - max (agentscaler_last_tick_timestamp_seconds{OPERATOR})"},
        unit="s",
        kind="stat",
    ),
    Panel("Version", {"{{version}}": f"count by (version) (agentscaler_build_info{OPERATOR})"}, kind="stat"),
    Panel(
        "Reconcile pass duration",
        {
            "p50": quantile(0.5, "agentscaler_tick_duration_seconds"),
            "p99": quantile(0.99, "agentscaler_tick_duration_seconds"),
            "Prometheus queries, p99": quantile(0.99, "agentscaler_prometheus_collect_duration_seconds"),
        },
        unit="s",
    ),
    Panel(
        "Prometheus queries",
        {
            "sent": rate("agentscaler_prometheus_queries_total"),
            "failed": rate("agentscaler_prometheus_query_failures_total"),
        },
        unit="ops",
    ),
    Panel("API server writes", {"{{kind}} {{outcome}}": rate("agentscaler_writes_total", "kind, outcome")}, unit="ops"),
    Panel(
        "API server requests",
        {"{{verb}} {{resource}}": rate("agentscaler_kube_requests_total", "verb, resource")},
        unit="ops",
    ),
    Panel(
        "Failed API server requests",
        {"{{error}}": rate("agentscaler_kube_request_failures_total", "error")},
        unit="ops",
    ),
    Panel("CPU", {"cores": rate("process_cpu_seconds_total")}),
    Panel("Memory", {"{{instance}}": f"process_resident_memory_bytes{OPERATOR}"}, unit="bytes"),
    Panel(
        "Skipped passes and errors",
        {
            "skipped passes": rate("agentscaler_ticks_skipped_total"),
            "object errors": rate("agentscaler_object_failures_total"),
        },
        unit="ops",
    ),
)
DECISIONS_ROW: Final = (
    Panel("Decisions by reason", {"{{reason}}": rate("agentscaler_decisions_total", "reason")}, unit="ops"),
    Panel("Signals by health", {"{{health}}": f"sum by (health) (agentscaler_signals{OPERATOR})"}),
    Panel(
        "Unhealthy signals",
        {
            "{{signal}} {{health}}": 'sum by (signal, health) (agentscaler_signals{job="$job", health!~"Fresh|Idle"})',
        },
    ),
    Panel(
        "Scaling conflicts",
        {"{{reason}}": f"sum by (reason) (agentscaler_conflicts{OPERATOR})"},
    ),
)
SETTINGS_ROW: Final = (
    Panel("Replicas and workers", {"replicas": setting("replicas"), "workers per pod": setting("workers")}),
    Panel("Cache size limit", {"size": setting("cache_bytes")}, unit="bytes"),
    Panel("Cache TTL", {"TTL": setting("cache_ttl_seconds")}, unit="s"),
    Panel(
        "Circuit breaker failure threshold",
        {"threshold": setting("breaker_failure_threshold_ratio")},
        unit="percentunit",
    ),
    Panel("Circuit breaker open duration", {"wait": setting("breaker_wait_seconds")}, unit="s"),
)
AGENTS_ROW: Final = (
    Panel(
        "Concurrency",
        {
            "in flight": f"sum (agent_inflight_requests{AGENTS})",
            "queued": f"sum (agent_queue_depth{AGENTS})",
            "worker limit": f"sum (agent_worker_limit{AGENTS})",
        },
    ),
    Panel(
        "Queue wait",
        {
            "p50": quantile(0.5, "agent_queue_wait_seconds", AGENTS),
            "p99": quantile(0.99, "agent_queue_wait_seconds", AGENTS),
        },
        unit="s",
    ),
    Panel(
        "Run duration",
        {
            "p50": quantile(0.5, "agent_request_duration_seconds", AGENTS),
            "p95": quantile(0.95, "agent_request_duration_seconds", AGENTS),
        },
        unit="s",
    ),
    Panel("Completed runs by status", {"{{status}}": rate("agent_requests_total", "status", AGENTS)}, unit="ops"),
    Panel("Rejected runs", {"{{reason}}": rate("agent_rejected_total", "reason", AGENTS)}, unit="ops"),
    Panel(
        "Model provider calls",
        {
            "calls: {{outcome}}": rate("agent_upstream_calls_total", "outcome", AGENTS),
            "errors: {{kind}}": rate("agent_upstream_errors_total", "kind", AGENTS),
        },
        unit="ops",
    ),
    Panel("Tokens per minute", {"{{direction}}": f"60 * {rate('agent_provider_tokens_total', 'direction', AGENTS)}"}),
    Panel(
        "Circuit breaker state (0 closed, 1 half-open, 2 open)",
        {"{{pod}}": f"max by (pod) (agent_breaker_state{AGENTS})"},
    ),
    Panel(
        "Cache activity",
        {
            "hits": rate("agent_cache_hits_total", select=AGENTS),
            "misses": rate("agent_cache_misses_total", select=AGENTS),
            "evictions": rate("agent_cache_evictions_total", select=AGENTS),
        },
        unit="ops",
    ),
    Panel(
        "Memory",
        {
            "{{pod}}": f"max by (pod) (process_resident_memory_bytes{AGENTS})",
            "cache {{pod}}": f"max by (pod) (agent_cache_bytes{AGENTS})",
        },
        unit="bytes",
    ),
)
ROWS: Final = (
    ("Operator", OPERATOR_ROW),
    ("Decisions", DECISIONS_ROW),
    ("Tuned settings of $namespace/$name (requires settings.objectMetrics)", SETTINGS_ROW),
    ("Agent pods of $namespace/$name", AGENTS_ROW),
)


def variable(name: str, label: str, query: str) -> Json:
    """Build a dashboard variable whose options are the values of a label."""
    return {
        "name": name,
        "label": label,
        "type": "query",
        "datasource": SOURCE,
        "definition": query,
        "query": {"query": query, "refId": name},
        "refresh": 2,
        "sort": 1,
    }


def panel(number: int, given: Panel, place: Json) -> Json:
    """Build one Grafana panel."""
    targets = [
        {"datasource": SOURCE, "expr": query, "legendFormat": legend, "refId": chr(ord("A") + at)}
        for at, (legend, query) in enumerate(given.queries.items())
    ]
    made = {
        "id": number,
        "type": given.kind,
        "title": given.title,
        "datasource": SOURCE,
        "gridPos": place,
        "fieldConfig": {"defaults": {"unit": given.unit, "min": 0}, "overrides": []},
        "targets": targets,
    }
    if given.kind == "stat":
        text_mode = "name" if given.title == "Version" else "auto"
        made["options"] = {"reduceOptions": {"calcs": ["lastNotNull"]}, "textMode": text_mode}
    return made


def panels(rows: Sequence[tuple[str, Sequence[Panel]]]) -> list[Json]:
    """Lay out all rows from top to bottom, with four stats or three graphs side by side."""
    made: list[Json] = []
    numbers = count(1)
    y = 0
    for title, row in rows:
        made.append({"id": next(numbers), "type": "row", "title": title, "gridPos": _place(0, y, COLUMNS, 1)})
        x, y, height = 0, y + 1, 0
        for given in row:
            wide, high = (COLUMNS // 4, HEIGHT // 2) if given.kind == "stat" else (COLUMNS // 3, HEIGHT)
            if x + wide > COLUMNS:
                x, y = 0, y + height
            made.append(panel(next(numbers), given, _place(x, y, wide, high)))
            x, height = x + wide, high
        y += height
    return made


def _place(x: int, y: int, wide: int, high: int) -> Json:
    return {"x": x, "y": y, "w": wide, "h": high}


def render() -> Json:
    """Build the dashboard."""
    return {
        "uid": "agentscaler",
        "title": "Agentscaler",
        "tags": ["agentscaler"],
        "schemaVersion": 39,
        "editable": True,
        "refresh": "30s",
        "time": {"from": "now-1h", "to": "now"},
        "templating": {
            "list": [
                {"name": "datasource", "label": "Prometheus", "type": "datasource", "query": "prometheus"},
                variable("job", "Operator", "label_values(agentscaler_build_info, job)"),
                variable("namespace", "Namespace", "label_values(agentscaler_object_replicas, namespace)"),
                variable("name", "Agent", 'label_values(agentscaler_object_replicas{namespace="$namespace"}, name)'),
            ]
        },
        "panels": panels(ROWS),
    }


def files(root: Path) -> Iterator[tuple[Path, str]]:
    """Yield the dashboard's file."""
    yield root / "charts" / "agentscaler" / "files" / "dashboard.json", json.dumps(render(), indent=1) + "\n"
