"""AIECS (Python): environment variables that pydantic-settings reads once, at startup.

The behavior of each setting was checked in the source of `PRESET.checked`.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from agentscaler.catalog.metrics import counter, histogram
from agentscaler.catalog.signals import CONTRACT
from agentscaler.frameworks.adapter import Adapter, Feed, Format, Setting, Unit
from agentscaler.frameworks.defaults import spec_defaults
from agentscaler.frameworks.preset import Preset

SETTINGS: Final = (
    Setting(
        path=("TOOL_EXECUTOR_MAX_WORKERS",),
        unit=Unit.COUNT,
        default=4,
        feed=Feed.WORKERS,
        serves_runs=True,
        note="Threads for each synchronous tool, never fewer than the number of CPUs. It does not limit runs.",
    ),
    Setting(
        path=("TOOL_EXECUTOR_CACHE_SIZE",),
        unit=Unit.COUNT,
        default=100,
        feed=Feed.CACHE_ENTRIES,
        note="Entries per tool. Each tool has its own cache, so their memory adds up.",
    ),
    Setting(
        path=("TOOL_EXECUTOR_CACHE_TTL",),
        unit=Unit.SECONDS,
        default=3600,
        feed=Feed.CACHE_TTL,
        note="Does not apply to tools that have their own TTL, such as the search tool.",
    ),
    Setting(
        path=("SEARCH_TOOL_CIRCUIT_BREAKER_THRESHOLD",),
        unit=Unit.COUNT,
        default=5,
        feed=Feed.BREAKER_FAILURES,
        note="Counts consecutive failures of a web search backend. Failures of a model provider do not trip it.",
    ),
    Setting(path=("SEARCH_TOOL_CIRCUIT_BREAKER_TIMEOUT",), unit=Unit.SECONDS, default=60, feed=Feed.BREAKER_WAIT),
    Setting(
        path=("SEARCH_TOOL_GROUNDING_CIRCUIT_BREAKER_THRESHOLD",),
        unit=Unit.COUNT,
        default=5,
        feed=Feed.BREAKER_FAILURES,
        note="Applies to search backends that use a model (grounding).",
    ),
    Setting(
        path=("SEARCH_TOOL_GROUNDING_CIRCUIT_BREAKER_TIMEOUT",), unit=Unit.SECONDS, default=60, feed=Feed.BREAKER_WAIT
    ),
)


GUIDE: Final = replace(
    CONTRACT,
    requests=histogram("execute_latency_seconds"),
    failed_requests=None,
    successful_requests=counter("execute_success_total"),
    duration=histogram("execute_latency_seconds"),
    queue_wait=None,  # The durations do not include it.
    successful_duration=histogram("execute_latency_seconds"),
)
"""The metrics that `ExecutorMetrics.with_metrics("execute")` records, if the agent's code uses that decorator."""

PRESET: Final = Preset(
    "aiecs",
    replace(
        CONTRACT,
        otherwise=GUIDE,
        unavailable={
            "inFlight": (
                "AIECS exports no metric for runs in flight. Add spec.gate, or export agent_inflight_requests."
            ),
            "queueWait": "AIECS does not measure queue wait. Add spec.gate, or export agent_queue_wait_seconds.",
            "queueDepth": "AIECS has no run queue. Add spec.gate, or export agent_queue_depth.",
            "cacheHitRatio": (
                "get_cache_stats()['hit_rate'] is always 1.0 or 0. "
                "Export agent_cache_hits_total and agent_cache_misses_total."
            ),
            "upstreamCallRate": "AIECS does not count provider calls. Export agent_upstream_calls_total.",
        },
    ),
    spec_defaults(tuning={"cache": {"initial": "100Mi", "ttlSeconds": {"max": 3600, "initial": 300}}}),
    Adapter(file="aiecs.env", format=Format.ENV, settings=SETTINGS, entry_bytes=100 * 2**20 / 1000),
    "AIECS (Python)",
    "aiecs 2.2.0 from PyPI",
)
