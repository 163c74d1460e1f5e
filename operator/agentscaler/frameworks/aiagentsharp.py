"""AIAgentSharp (C#): objects of its guide that the host binds to appsettings.json, and makes anew with the C# library.

What each setting does was read in the package of `PRESET.checked`, which has no settings file of its own.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from agentscaler.core.policy import Range
from agentscaler.frameworks.adapter import Adapter, Advice, Enforced, Feed, Format, Place, Setting, Unit, Value
from agentscaler.frameworks.catalogue import CONTRACT
from agentscaler.frameworks.effective import DEFAULTS as BASE
from agentscaler.frameworks.preset import Metric, MetricKind, Preset, gauge


def _host(path: str, unit: Unit, default: Value | None, **more: Any) -> Setting:
    """An argument of one of the guide's classes, under the name of the class: the host binds it."""
    return Setting(path=tuple(path.split(":")), unit=unit, default=default, enforced=Enforced.AGENT, **more)


def _package(path: str, unit: Unit, default: Value, **more: Any) -> Setting:
    """A property of the package's own configuration, which the host sets."""
    return Setting(path=tuple(path.split(":")), unit=unit, default=default, **more)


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
    _host("ObjectPool:MaxSize", Unit.COUNT, 100),
    _host(
        "MemoryManager:MemoryLimitMB",
        Unit.MEBIBYTES,
        500,
        note="set it to what the container may have; memory is watched there",
    ),
    _host("BatchProcessor:BatchSize", Unit.COUNT, 10, note="nothing measures what a batch wins"),
    _host("BatchProcessor:BatchTimeout", Unit.TIME_SPAN, 30, note="stored, never used"),
    _host("PromptOptimizer:MaxTokens", Unit.COUNT, 4000, note="it changes what the model sees"),
    _host("ToolCache:get_weather", Unit.TIME_SPAN, 900, place=Place.CODE, note="lifetimes of single tools stay yours"),
    _host("ToolCache:search_web", Unit.TIME_SPAN, 300, place=Place.CODE),
    _host("ToolCache:get_stock_price", Unit.TIME_SPAN, 60, place=Place.CODE),
    _host("ToolCache:others", Unit.TIME_SPAN, 300, place=Place.CODE),
    _host("ResponseCache:SlidingExpiration", Unit.TIME_SPAN, 1800, place=Place.CODE),
    _host("LLMRequestPool:maxSize", Unit.COUNT, 50, place=Place.CODE),
    _host("MemoryManager:cleanupTimer", Unit.TIME_SPAN, 300, place=Place.CODE),
    _host(
        "MemoryCacheOptions:SizeLimit",
        Unit.BYTES,
        None,
        place=Place.CODE,
        feed=Feed.CACHE_BYTES,
        note="The guide's cache has no size limit. Set one in bytes from tuning.json.",
    ),
    _package("AgentConfiguration:MaxTurns", Unit.COUNT, 100),
    _package("AgentConfiguration:LlmTimeout", Unit.TIME_SPAN, 300),
    _package("AgentConfiguration:ToolTimeout", Unit.TIME_SPAN, 120),
    _package("AgentConfiguration:ConsecutiveFailureThreshold", Unit.COUNT, 3),
    _package(
        "AgentConfiguration:DedupeStalenessThreshold",
        Unit.TIME_SPAN,
        300,
        note="the lifetime of tools' results, for tools without one of their own",
    ),
    _package("OpenAiConfiguration:RequestTimeout", Unit.TIME_SPAN, 120, enforced=Enforced.NOBODY),
    _package("OpenAiConfiguration:MaxRetries", Unit.COUNT, 3, enforced=Enforced.NOBODY),
)

ADVICE: Final = (
    Advice("Measure response time, tokens, rate, success and memory", True, "signals; tokens are not read"),
    Advice("Profile operations", False, "a person's work"),
    Advice("Shorten prompts", False, "it changes what the model sees"),
    Advice("Cache answers for an hour", True, "ResponseCache:DefaultExpiration; the size by the agent's code"),
    Advice("Batch requests", False, "nothing measures what a batch wins against the wait for it"),
    Advice("Cache tools by their own lifetimes", False, "1, 5 and 15 minutes are the agent's code"),
    Advice("Run tools side by side, 5 at a time", False, "the package runs them one after the other; runs are tuned"),
    Advice("Collect garbage above 500 MB", False, "memory is held below objectives.memory of the container's limit"),
    Advice("Pool objects", False, "the agent's code"),
    Advice("Pool connections", True, "raised to the workers, never lowered"),
    Advice(
        "Alert where the mean response takes more than 5 s",
        False,
        "one model call takes longer: set objectives.latency to what your runs take",
    ),
    Advice("Alert below 95 % success", True, "objectives.errorRate: 5 %"),
    Advice(
        "Circuit breaker", False, "the guide has none, and goes on to its next client; replicas stand still meanwhile"
    ),
    Advice("Set performance targets", True, "objectives"),
    Advice("Scale by itself", True, "replicas"),
    Advice("Balance the load", False, "the Service in front of the pods, or a mesh"),
    Advice("Implement fallbacks, optimize critical paths", False, "the agent's code"),
    Advice("Distribute the cache", False, "a cache outside of the pods is not theirs to size"),
    Advice("Load tests, optimize early paths", False, "a person's work"),
)

GUIDE: Final = replace(
    CONTRACT,
    requests=gauge("RequestsPerSecond"),
    failed_requests=None,
    success_ratio=gauge("SuccessRate"),
    duration=None,
    mean_duration=gauge("ResponseTime", scale=0.001),
    queue_wait=None,  # durations are without it
    successful_duration=None,
    in_flight=Metric("ConcurrentRequests", MetricKind.GAUGE),
)
"""Properties of the guide's own metrics, for a host that exports gauges of these names: means, in milliseconds."""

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
    replace(
        BASE,
        objectives=replace(BASE.objectives, error_ratio=0.05),
        workers=replace(BASE.workers, initial=5),
        cache=replace(BASE.cache, ttl_seconds=Range(min=60, max=3600, initial=3600)),
    ),
    Adapter(file="appsettings.json", format=Format.JSON, separator=":", settings=SETTINGS, advice=ADVICE),
    "AIAgentSharp (C#)",
    "AIAgentSharp 1.0.11",
    """\
Put a [gate](gate.md) in front of your server: `spec.gate: {}` ([example](../examples/aiagentsharp.yaml)). The package
limits no runs and exports no metric: its `IMetricsCollector` gives them to your code.

`spec.framework: aiagentsharp` writes `appsettings.json` for a host that binds the guide's classes:
[clients/dotnet](../clients/dotnet) reads it live.""",
)
