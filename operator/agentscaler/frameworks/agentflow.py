"""AgentFlow, by its new name AgenticGoKit (Go): a TOML file, which the agent's own code reads, live with the client.

What each setting does was read in the module of `PRESET.checked`.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from agentscaler.core.policy import Range
from agentscaler.frameworks.adapter import Adapter, Advice, Enforced, Feed, Format, Place, Setting, Unit, Value
from agentscaler.frameworks.catalogue import CONTRACT
from agentscaler.frameworks.effective import DEFAULTS as BASE
from agentscaler.frameworks.preset import Preset, counter, gauge


def _agent(path: str, unit: Unit, default: Value, **more: Any) -> Setting:
    """A key of the guide's own file. The published package reads none of them: the agent does, as the guide shows."""
    return Setting(path=tuple(path.split(".")), unit=unit, default=default, enforced=Enforced.AGENT, **more)


def _declared(path: str, unit: Unit, default: Value | None, **more: Any) -> Setting:
    """A key that the package's configuration declares, and nothing in the package acts on: the agent's code can."""
    enforced = Enforced.AGENT if more.get("feed") else Enforced.NOBODY
    return Setting(path=tuple(path.split(".")), unit=unit, default=default, optional=True, enforced=enforced, **more)


def _code(path: str, unit: Unit, default: Value | None = None, **more: Any) -> Setting:
    """A field or a constant of the guide's own types."""
    place, path_ = Place.CODE, tuple(path.split("."))
    return Setting(path=path_, unit=unit, default=default, place=place, hot=True, enforced=Enforced.AGENT, **more)


SETTINGS: Final = (
    _agent("runner.worker_pool_size", Unit.COUNT, 50, hot=True, feed=Feed.WORKERS),
    _agent("runner.max_concurrent_events", Unit.COUNT, 100, hot=True, feed=Feed.POOL),
    _agent(
        "runner.event_buffer_size",
        Unit.COUNT,
        1000,
        hot=True,
        feed=Feed.POOL,
        ratio=2,
        note="The worker pool in the framework's guide has a queue twice as long as its number of workers.",
    ),
    _agent("runner.event_timeout", Unit.GO_DURATION, 30),
    _agent("memory.state_cache_size", Unit.COUNT, 10_000, hot=True, feed=Feed.CACHE_ENTRIES),
    _agent("memory.state_cache_ttl", Unit.GO_DURATION, 3600, hot=True, feed=Feed.CACHE_TTL),
    _agent("memory.enable_state_compression", Unit.FLAG, True),
    _agent("performance.pool_size", Unit.COUNT, 50, optional=True, hot=True, feed=Feed.POOL),
    _agent("performance.enable_connection_pooling", Unit.FLAG, True),
    _agent("performance.enable_request_batching", Unit.FLAG, True),
    _agent("performance.batch_size", Unit.COUNT, 10, note="the wait for a batch is latency: nothing measures its gain"),
    _agent("performance.batch_timeout", Unit.GO_DURATION, 0.1, low=0),
    _agent("monitoring.enable_metrics", Unit.FLAG, True),
    _agent("monitoring.enable_profiling", Unit.FLAG, True),
    _agent("monitoring.metrics_interval", Unit.GO_DURATION, 10),
    _agent("monitoring.profile_port", Unit.COUNT, 6060, high=65_535),
    _agent("llm.azure.max_connections", Unit.COUNT, 50, optional=True, hot=True, feed=Feed.POOL),
    _agent("llm.azure.min_connections", Unit.COUNT, 5, low=0),
    _agent("llm.azure.connection_timeout", Unit.GO_DURATION, 10),
    _agent("llm.azure.idle_timeout", Unit.GO_DURATION, 300),
    _agent("llm.azure.max_connection_lifetime", Unit.GO_DURATION, 3600),
    _agent("llm.openai.max_connections", Unit.COUNT, 30, optional=True, hot=True, feed=Feed.POOL),
    _agent("llm.openai.request_timeout", Unit.GO_DURATION, 30),
    _agent("llm.openai.retry_max_attempts", Unit.COUNT, 3, low=0),
    _agent("llm.openai.retry_initial_interval", Unit.GO_DURATION, 1),
    _declared(
        "error_routing.circuit_breaker.failure_threshold",
        Unit.COUNT,
        5,
        feed=Feed.BREAKER_FAILURES,
        note="Counts consecutive failures.",
    ),
    _declared("error_routing.circuit_breaker.success_threshold", Unit.COUNT, 3),
    _declared("error_routing.circuit_breaker.timeout_ms", Unit.MILLISECONDS, 30_000, feed=Feed.BREAKER_WAIT),
    _declared("error_routing.circuit_breaker.half_open_max_calls", Unit.COUNT, 2, feed=Feed.BREAKER_TRIALS),
    _declared(
        "mcp.cache.default_ttl_ms",
        Unit.MILLISECONDS,
        None,
        feed=Feed.CACHE_TTL,
        note="The main.go that agentcli generates reads it from agentflow.toml in the working directory.",
    ),
    _declared("mcp.cache.max_keys", Unit.COUNT, 10_000, feed=Feed.CACHE_ENTRIES),
    _declared("mcp.cache.max_size_mb", Unit.MEBIBYTES, 100),
    _declared("mcp.max_connections", Unit.COUNT, None, feed=Feed.POOL),
    _declared("tools.max_concurrent", Unit.COUNT, 10, feed=Feed.POOL),
    _declared("tools.rate_limit", Unit.COUNT, 100),
    _declared("tools.timeout", Unit.GO_DURATION, 30),
    _declared("tools.cache.ttl", Unit.GO_DURATION, 900, feed=Feed.CACHE_TTL),
    _declared("tools.cache.max_keys", Unit.COUNT, 10_000, feed=Feed.CACHE_ENTRIES),
    _declared("tools.cache.max_size_mb", Unit.MEBIBYTES, 100),
    Setting(
        path=("tools", "mcp", "cache", "ttl"),
        unit=Unit.GO_DURATION,
        note="the lifetime that v1beta's tool cache has",
    ),
    _declared(
        "tools.circuit_breaker.failure_threshold",
        Unit.COUNT,
        5,
        feed=Feed.BREAKER_FAILURES,
        note="Counts consecutive failures.",
    ),
    _declared("tools.circuit_breaker.success_threshold", Unit.COUNT, 2),
    _declared("tools.circuit_breaker.timeout", Unit.GO_DURATION, 60, feed=Feed.BREAKER_WAIT),
    _declared("tools.circuit_breaker.half_open_max_calls", Unit.COUNT, 3, feed=Feed.BREAKER_TRIALS),
    _declared("runtime.max_concurrent_agents", Unit.COUNT, 10, note="a hundred times it is the length of a queue"),
    _code("CircuitBreaker.maxFailures", Unit.COUNT, feed=Feed.BREAKER_FAILURES, note="Counts consecutive failures."),
    _code("CircuitBreaker.timeout", Unit.GO_DURATION, feed=Feed.BREAKER_WAIT),
    _code(
        "CachedLLMClient.getTTL",
        Unit.GO_DURATION,
        3600,
        feed=Feed.CACHE_TTL,
        note="Applies to the default TTL. The TTLs for factual (24 h) and creative (5 min) responses are not tuned.",
    ),
    _code("LLMConfig.MaxConnectionsPerHost", Unit.COUNT, feed=Feed.POOL),
    Setting(
        path=("GOMEMLIMIT",),
        unit=Unit.TEXT,
        place=Place.ENVIRONMENT,
        note="set it in the pod template to about 90 % of the memory limit; the guide shows 8 GiB in code",
    ),
    Setting(path=("GOGC",), unit=Unit.PERCENT, default=100, place=Place.ENVIRONMENT),
)

ADVICE: Final = (
    Advice(
        "Worker pool with a bounded queue", True, "workers feed worker_pool_size, the queue is at least twice of them"
    ),
    Advice("Circuit breaker for high load", True, "failure rate and minimum calls as failures in a row, and the wait"),
    Advice(
        "Cache answers; factual ones for 24 h, creative ones for 5 min, others for 1 h",
        True,
        "state_cache_ttl between these two, from 1 h; a lifetime for each kind stays the agent's code",
    ),
    Advice("Connection pools", True, "a pool that workers share is raised to their number, never lowered"),
    Advice("Batch requests (10, 100 ms)", False, "nothing measures what a batch wins against the wait for it"),
    Advice("Copy state only where it changes, reuse buffers", False, "the agent's code"),
    Advice("Run tools side by side", False, "the agent's code; runs at a time are tuned"),
    Advice("Balance and stream tool connections", False, "the agent's code"),
    Advice(
        "GOMAXPROCS, GC percent and memory limit",
        False,
        "environment of the pod template: a change is a new template, which is the user's",
    ),
    Advice(
        "Below 100 ms for simple and 500 ms for multi-tool runs",
        False,
        "one model call takes longer: set objectives.latency to what your runs take",
    ),
    Advice(
        "More than 500 requests/s in an instance",
        False,
        "throughput follows from workers and service time; replicas are added where it is not enough",
    ),
    Advice(
        "Less than 512 MB in an instance",
        True,
        "objectives.memory, as a share of the container's limit: set the limit to what an instance may have",
    ),
    Advice("Error rate below 0.1 %", True, "objectives.errorRate"),
    Advice("Profiling on port 6060", False, "a person's work"),
    Advice("Benchmarks and load tests", False, "a person's work"),
)

GUIDE: Final = replace(
    CONTRACT,
    cache_hits=counter("mcp_cache_hits_total"),
    cache_misses=counter("mcp_cache_misses_total"),
    cache_bytes=gauge("mcp_cache_memory_usage_bytes"),
    cache_entries=gauge("mcp_cache_size_items"),
    breaker_state=None,  # that of mcp_circuit_breaker_state has 1 for open and 2 for half-open
)
"""Requests and durations of the guide have the contract's names and one label more, `agent_name`."""

PRESET: Final = Preset(
    "agentflow",
    replace(
        CONTRACT,
        otherwise=GUIDE,
        unavailable={
            "inFlight": (
                "AgenticGoKit exports no metric for runs in flight. Add spec.gate, or export agent_inflight_requests."
            ),
            "queueWait": (
                "AgenticGoKit does not measure queue wait. Add spec.gate, or export agent_queue_wait_seconds."
            ),
            "queueDepth": "AgenticGoKit has no run queue. Add spec.gate, or export agent_queue_depth.",
            "upstreamCallRate": "AgenticGoKit does not count provider calls. Export agent_upstream_calls_total.",
            "breakerState": (
                "mcp_circuit_breaker_state uses 1 for open and 2 for half-open; the operator expects the reverse. "
                "Export agent_breaker_state."
            ),
            "cacheHitRatio": (
                "AgenticGoKit defines the mcp_cache_* metrics but does not register them. "
                "Export the agent_cache_* metrics."
            ),
        },
    ),
    replace(
        BASE,
        objectives=replace(BASE.objectives, error_ratio=0.001),
        workers=replace(BASE.workers, max=100, initial=50),
        cache=replace(
            BASE.cache,
            max_bytes=Range(min=64 * 2**20, max=2**30, initial=100 * 2**20),
            ttl_seconds=Range(min=300, max=86_400, initial=3600),
        ),
        breaker=replace(
            BASE.breaker,
            failure_rate_threshold_percent=Range(min=20, max=80, initial=50),
            wait_duration_in_open_state_seconds=Range(min=5, max=300, initial=30),
        ),
    ),
    Adapter(
        file="agentflow.toml", format=Format.TOML, settings=SETTINGS, entry_bytes=100 * 2**20 / 10_000, advice=ADVICE
    ),
    "AgentFlow, now AgenticGoKit (Go)",
    "AgenticGoKit v0.5.1",
    """\
Put a [gate](gate.md) in front of your server: `spec.gate: {}` ([example](../examples/agentflow.yaml)). The module
limits no runs, has no circuit breaker in their path and exports no metric of them. Set `GOMEMLIMIT` in the pod
template to about 90 % of the memory limit.

`spec.framework: agentflow` writes `agentflow.toml` for an agent whose own code acts on it:
[clients/go](../clients/go) reads it live, the limiter, cache and breaker are yours to write.""",
)
