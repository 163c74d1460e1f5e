"""AgentFlow, now AgenticGoKit (Go): a TOML file that the agent's code reads, and reloads with the Go client.

The behavior of each setting was checked in the source of `PRESET.checked`.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from agentscaler.catalog.metrics import counter, gauge
from agentscaler.catalog.signals import CONTRACT
from agentscaler.frameworks.adapter import Adapter, Enforced, Feed, Format, Place, Setting, Unit, Value
from agentscaler.frameworks.defaults import spec_defaults
from agentscaler.frameworks.preset import Preset


def _agent(path: str, unit: Unit, default: Value | None, **more: Any) -> Setting:
    """Describe a key of the guide's file. The published package ignores these keys, so the agent's code reads them."""
    return Setting(path=tuple(path.split(".")), unit=unit, default=default, enforced=Enforced.AGENT, **more)


def _declared(path: str, unit: Unit, default: Value | None, **more: Any) -> Setting:
    """Describe a key that the package's configuration declares but does not use. The agent's code can apply it."""
    return _agent(path, unit, default, optional=True, **more)


def _memory(name: str, unit: Unit, default: Value, **more: Any) -> Setting:
    """Describe a key of the guide's `[memory]` section.

    The `v1beta` loader rejects that section without a `provider`. Adding one would change how the agent remembers
    earlier runs, so a file with the keys that this loader requires never gains the section.
    """
    required = (("name",), ("llm", "provider"), ("llm", "model"))
    return _agent(f"memory.{name}", unit, default, hot=True, optional_with=required, **more)


def _code(path: str, unit: Unit, default: Value | None = None, **more: Any) -> Setting:
    """Describe a field or a constant of the guide's types."""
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
    _memory(
        "state_cache_size",
        Unit.COUNT,
        10_000,
        feed=Feed.CACHE_ENTRIES,
        note=(
            "If your base file sets `name`, `llm.provider` and `llm.model`, the two `memory` settings are written "
            "only if it already has that section."
        ),
    ),
    _memory("state_cache_ttl", Unit.GO_DURATION, 3600, feed=Feed.CACHE_TTL),
    _agent("performance.pool_size", Unit.COUNT, 50, optional=True, hot=True, feed=Feed.POOL),
    _agent("llm.azure.max_connections", Unit.COUNT, 50, optional=True, hot=True, feed=Feed.POOL),
    _agent("llm.openai.max_connections", Unit.COUNT, 30, optional=True, hot=True, feed=Feed.POOL),
    _declared(
        "error_routing.circuit_breaker.failure_threshold",
        Unit.COUNT,
        5,
        feed=Feed.BREAKER_FAILURES,
        note="Counts consecutive failures.",
    ),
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
    _declared("mcp.max_connections", Unit.COUNT, None, feed=Feed.POOL),
    _declared("tools.max_concurrent", Unit.COUNT, 10, feed=Feed.POOL),
    _declared("tools.cache.ttl", Unit.GO_DURATION, 900, feed=Feed.CACHE_TTL),
    _declared("tools.cache.max_keys", Unit.COUNT, 10_000, feed=Feed.CACHE_ENTRIES),
    _declared(
        "tools.circuit_breaker.failure_threshold",
        Unit.COUNT,
        5,
        feed=Feed.BREAKER_FAILURES,
        note="Counts consecutive failures.",
    ),
    _declared("tools.circuit_breaker.timeout", Unit.GO_DURATION, 60, feed=Feed.BREAKER_WAIT),
    _declared("tools.circuit_breaker.half_open_max_calls", Unit.COUNT, 3, feed=Feed.BREAKER_TRIALS),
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
)


GUIDE: Final = replace(
    CONTRACT,
    cache_hits=counter("mcp_cache_hits_total"),
    cache_misses=counter("mcp_cache_misses_total"),
    cache_bytes=gauge("mcp_cache_memory_usage_bytes"),
    cache_entries=gauge("mcp_cache_size_items"),
    breaker_state=None,  # mcp_circuit_breaker_state uses 1 for open and 2 for half-open.
)
"""The guide's request and duration metrics have the contract's names, with an extra `agent_name` label."""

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
    spec_defaults(
        tuning={
            "workers": {"max": 100},
            "cache": {"initial": "100Mi", "ttlSeconds": {"min": 300, "max": 86_400, "initial": 3600}},
        },
    ),
    Adapter(file="agentflow.toml", format=Format.TOML, settings=SETTINGS, entry_bytes=100 * 2**20 / 10_000),
    "AgentFlow, now AgenticGoKit (Go)",
    "AgenticGoKit v0.5.1",
)
