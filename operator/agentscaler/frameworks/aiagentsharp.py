"""AIAgentSharp (C#): the classes of its guide, which the host binds to appsettings.json and reloads with the C# client.

The behavior of each setting was checked in the source of `PRESET.checked`, which has no settings file of its own.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from agentscaler.catalog.metrics import Metric, MetricKind, gauge
from agentscaler.catalog.signals import CONTRACT
from agentscaler.frameworks.adapter import Adapter, Enforced, Feed, Format, Place, Setting, Unit, Value
from agentscaler.frameworks.defaults import spec_defaults
from agentscaler.frameworks.preset import Preset


def _host(path: str, unit: Unit, default: Value | None, **more: Any) -> Setting:
    """Describe an argument of one of the guide's classes. The host binds it from the section named after the class."""
    return Setting(path=tuple(path.split(":")), unit=unit, default=default, enforced=Enforced.AGENT, **more)


SETTINGS: Final = (
    _host(
        "ParallelToolExecutor:MaxConcurrency",
        Unit.COUNT,
        5,
        hot=True,
        feed=Feed.WORKERS,
        note="In the guide it limits concurrent tools. It acts as workers only if your host limits runs with it.",
    ),
    _host(
        "ResponseCache:DefaultExpiration",
        Unit.TIME_SPAN,
        3600,
        hot=True,
        feed=Feed.CACHE_TTL,
        note="The guide's cache also has a hard-coded sliding expiration of 30 minutes.",
    ),
    _host("ConnectionPool:MaxSize", Unit.COUNT, 20, hot=True, feed=Feed.POOL),
    _host(
        "MemoryCacheOptions:SizeLimit",
        Unit.BYTES,
        None,
        place=Place.CODE,
        feed=Feed.CACHE_BYTES,
        note="The guide's cache has no size limit. Set one in bytes from tuning.json.",
    ),
)


GUIDE: Final = replace(
    CONTRACT,
    requests=gauge("RequestsPerSecond"),
    failed_requests=None,
    success_ratio=gauge("SuccessRate"),
    duration=None,
    mean_duration=gauge("ResponseTime", scale=0.001),
    queue_wait=None,  # The durations do not include it.
    successful_duration=None,
    in_flight=Metric("ConcurrentRequests", MetricKind.GAUGE),
)
"""The properties of the guide's metrics class, for a host that exports them as gauges.

Times are means in milliseconds.
"""

PRESET: Final = Preset(
    "aiagentsharp",
    replace(
        CONTRACT,
        otherwise=GUIDE,
        unavailable={
            "latency": "AIAgentSharp exports no metrics. Add spec.gate, or export agent_request_duration_seconds.",
            "queueWait": "AIAgentSharp exports no metrics. Add spec.gate, or export agent_queue_wait_seconds.",
            "queueDepth": "AIAgentSharp has no run queue. Add spec.gate, or export agent_queue_depth.",
            "cacheHitRatio": (
                "HitRate in the AIAgentSharp guide is always 0. "
                "Export agent_cache_hits_total and agent_cache_misses_total."
            ),
            "upstreamCallRate": (
                "AIAgentSharp reports provider calls only to IMetricsCollector. Export agent_upstream_calls_total."
            ),
        },
    ),
    spec_defaults(tuning={"cache": {"ttlSeconds": {"initial": 3600}}}),
    Adapter(file="appsettings.json", format=Format.JSON, separator=":", settings=SETTINGS),
    "AIAgentSharp (C#)",
    "AIAgentSharp 1.0.11",
)
