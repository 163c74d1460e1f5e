"""GenericAgents (C#): appsettings.json, read at startup.

The behavior of each setting was checked in the source of `PRESET.checked`.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from agentscaler.catalog.metrics import counter, histogram
from agentscaler.catalog.signals import CONTRACT
from agentscaler.frameworks.adapter import Adapter, Enforced, Feed, Format, Place, Setting, Unit, Value
from agentscaler.frameworks.defaults import spec_defaults
from agentscaler.frameworks.preset import Preset


def _agent(path: str, unit: Unit, default: Value | None, **more: Any) -> Setting:
    """Describe a key of the guide's sections. The published packages ignore these keys, so the agent binds them."""
    return Setting(path=tuple(path.split(":")), unit=unit, default=default, enforced=Enforced.AGENT, **more)


SETTINGS: Final = (
    _agent("Performance:MaxConcurrentAgents", Unit.COUNT, 100, feed=Feed.WORKERS),
    _agent(
        "Performance:CacheExpirationMinutes",
        Unit.MINUTES,
        15,
        feed=Feed.CACHE_TTL,
        note="Rounded down to whole minutes, with a minimum of one minute.",
    ),
    _agent("Performance:ConnectionPoolSize", Unit.COUNT, 100, feed=Feed.POOL),
    _agent(
        "Database:MaxConnections",
        Unit.COUNT,
        20,
        high=1000,
        optional=True,
        feed=Feed.POOL,
        note="The package only validates it at startup. Your code has to apply it.",
    ),
    _agent(
        "MemoryCacheOptions:SizeLimit",
        Unit.BYTES,
        None,
        place=Place.CODE,
        feed=Feed.CACHE_BYTES,
        note="Set the Size of each entry to its bytes. With a Size of 1, as in the guide, the limit has no effect.",
    ),
    _agent("HttpClientHandler:MaxConnectionsPerServer", Unit.COUNT, 50, place=Place.CODE, feed=Feed.POOL),
    _agent(
        "PerformanceOptimizedWorkflowEngine:concurrencyLimiter",
        Unit.COUNT,
        None,
        place=Place.CODE,
        feed=Feed.POOL,
        note="The guide uses twice the number of CPUs. A value below the workers would leave some of them idle.",
    ),
    _agent("MemoryOptimizedAgentPool:maxPoolSize", Unit.COUNT, None, place=Place.CODE, feed=Feed.POOL),
)


GUIDE: Final = replace(
    CONTRACT,
    requests=histogram("agent_execution_duration"),
    failed_requests=counter("agent_execution_failure"),
    duration=histogram("agent_execution_duration", scale=0.001),
    queue_wait=None,  # The durations do not include it.
    successful_duration=None,
)
"""What the package exports if the agent calls `RecordAgentMetrics`.

These are sums in milliseconds and counts, without buckets or labels.
"""

PRESET: Final = Preset(
    "genericagents",
    replace(
        CONTRACT,
        otherwise=GUIDE,
        unavailable={
            "latency": "agent_execution_duration has no buckets. Export agent_request_duration_seconds.",
            "inFlight": (
                "GenericAgents exports no metric for runs in flight. Add spec.gate, or export agent_inflight_requests."
            ),
            "queueWait": (
                "GenericAgents does not measure queue wait. Add spec.gate, or export agent_queue_wait_seconds."
            ),
            "queueDepth": "GenericAgents has no run queue. Add spec.gate, or export agent_queue_depth.",
            "cacheHitRatio": (
                "RecordCacheHit exists only in the GenericAgents guide, not in the packages. "
                "Export agent_cache_hits_total and agent_cache_misses_total."
            ),
            "upstreamCallRate": "GenericAgents does not count provider calls. Export agent_upstream_calls_total.",
        },
    ),
    spec_defaults(tuning={"workers": {"max": 200}, "cache": {"ttlSeconds": {"max": 3600, "initial": 900}}}),
    Adapter(file="appsettings.json", format=Format.JSON, separator=":", settings=SETTINGS),
    "GenericAgents (C#)",
    "GenericAgents 1.2.0",
)
