"""AIECS (Python): environment variables that pydantic-settings reads once, and arguments in the agent's code.

What each setting does was read in the package of `PRESET.checked`.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from agentscaler.core.policy import Range
from agentscaler.frameworks.adapter import Adapter, Advice, Enforced, Feed, Format, Place, Setting, Unit
from agentscaler.frameworks.catalogue import CONTRACT
from agentscaler.frameworks.effective import DEFAULTS as BASE
from agentscaler.frameworks.preset import Preset, counter, histogram

SETTINGS: Final = (
    Setting(
        path=("TOOL_EXECUTOR_MAX_WORKERS",),
        unit=Unit.COUNT,
        default=4,
        feed=Feed.WORKERS,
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
        path=("TOOL_EXECUTOR_IO_CONCURRENCY",),
        unit=Unit.COUNT,
        default=8,
        enforced=Enforced.NOBODY,
        note="read and used nowhere",
    ),
    Setting(
        path=("TOOL_EXECUTOR_L1_CACHE_TTL",),
        unit=Unit.SECONDS,
        default=300,
        note="only with TOOL_EXECUTOR_ENABLE_DUAL_CACHE",
    ),
    Setting(
        path=("TOOL_EXECUTOR_REDIS_CACHE_TTL",),
        unit=Unit.SECONDS,
        default=86_400,
        note="of a cache outside of the pod, which no pod may retune for the others",
    ),
    Setting(path=("TOOL_EXECUTOR_RETRY_ATTEMPTS",), unit=Unit.COUNT, default=3, low=0),
    Setting(path=("TOOL_EXECUTOR_TIMEOUT",), unit=Unit.SECONDS, default=30),
    Setting(
        path=("SEARCH_TOOL_CACHE_TTL",),
        unit=Unit.SECONDS,
        default=3600,
        note="of the search tool, in place of TOOL_EXECUTOR_CACHE_TTL",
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
    Setting(
        path=("SEARCH_TOOL_RATE_LIMIT_REQUESTS",),
        unit=Unit.COUNT,
        default=100,
        note="a quota of the provider, which more capacity does not raise",
    ),
    Setting(path=("SEARCH_TOOL_RATE_LIMIT_WINDOW",), unit=Unit.SECONDS, default=86_400),
    Setting(path=("TM_SEARCH_CACHE_ENABLED",), unit=Unit.FLAG, default=True),
    Setting(
        path=("TM_SEARCH_CACHE_TTL_SECONDS",),
        unit=Unit.SECONDS,
        default=30,
        note="of the temporal memory, which must see what was just written",
    ),
    Setting(path=("TM_SEARCH_CACHE_MAX_SIZE",), unit=Unit.COUNT, default=256),
    Setting(path=("AIECS_SKILL_CACHE_TTL",), unit=Unit.SECONDS, default=3600),
    Setting(path=("ENABLE_METRICS",), unit=Unit.FLAG, enforced=Enforced.NOBODY, note="cannot switch metrics off"),
    Setting(path=("METRICS_PORT",), unit=Unit.COUNT, default=8001, high=65_535),
    Setting(
        path=("execute_tools_parallel", "max_concurrency"),
        unit=Unit.COUNT,
        default=5,
        place=Place.CODE,
        hot=True,
        note="tools of one run at a time, given with each call",
    ),
    Setting(
        path=("CompressionConfig", "auto_compress_threshold"),
        unit=Unit.COUNT,
        default=100,
        place=Place.CODE,
        hot=True,
        note="messages of a conversation, where your code asks for compression; the guide advises 50",
    ),
    Setting(
        path=("CompressionConfig", "auto_compress_target"),
        unit=Unit.COUNT,
        default=50,
        place=Place.CODE,
        hot=True,
        note="the guide advises 30",
    ),
)

ADVICE: Final = (
    Advice("Cache expensive calls for long", True, "cache.ttlSeconds feeds every default lifetime"),
    Advice(
        "Lifetimes of single tools, no cache by default",
        False,
        "a tool's own settings; the guide's CacheConfig reaches no agent of the package",
    ),
    Advice("Invalidate when data changes", False, "only the agent knows when"),
    Advice(
        "Run independent tools side by side, at most max_concurrency",
        False,
        "an argument of each call; runs at a time are tuned, tools within a run are not",
    ),
    Advice(
        "Process tasks in batches", False, "the caller's choice; the worker limit keeps a batch from flooding a pod"
    ),
    Advice("Stream, with a buffer of tokens", False, "it changes what a user sees first, not what a pod can carry"),
    Advice(
        "Match rate limits to the provider's",
        False,
        "quotas are the provider's; 429 answers trip the breaker and stop growth",
    ),
    Advice(
        "Concurrent tasks: twice the CPUs", True, "workers from 10, then measured; the agent's own limiter keeps them"
    ),
    Advice("Compress conversations from 50 messages to 30", False, "it changes what the model sees"),
    Advice(
        "Limit the cache to 1000 entries and 100 MB",
        True,
        "cache.max in bytes, as entries of 100 MB / 1000 each",
    ),
    Advice(
        "Warn where the 95th percentile is above 3 s",
        False,
        "one model call takes longer: set objectives.latency to what your runs take",
    ),
    Advice(
        "Warn where the hit rate is below 0.3, raise the lifetime where the mean is above 2 s",
        True,
        "the cache is tuned by its hits, misses and expired entries. get_cache_stats()['hit_rate'] is not read: "
        "it is 1.0 or 0 whatever happens",
    ),
    Advice("Profile before optimizing", False, "a person's work; the service time is shown in status.signals"),
)

GUIDE: Final = replace(
    CONTRACT,
    requests=histogram("execute_latency_seconds"),
    failed_requests=None,
    successful_requests=counter("execute_success_total"),
    duration=histogram("execute_latency_seconds"),
    queue_wait=None,  # durations are without it
    successful_duration=histogram("execute_latency_seconds"),
)
"""What the package's `ExecutorMetrics.with_metrics("execute")` makes around a function, if the agent's code uses it."""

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
    replace(
        BASE,
        workers=replace(BASE.workers, initial=10),
        cache=replace(
            BASE.cache,
            max_bytes=Range(min=64 * 2**20, max=2**30, initial=100 * 2**20),
            ttl_seconds=Range(min=60, max=3600, initial=300),
        ),
        breaker=replace(
            BASE.breaker,
            failure_rate_threshold_percent=Range(min=20, max=80, initial=50),
            wait_duration_in_open_state_seconds=Range(min=5, max=300, initial=60),
        ),
    ),
    Adapter(file="aiecs.env", format=Format.ENV, settings=SETTINGS, entry_bytes=100 * 2**20 / 1000, advice=ADVICE),
    "AIECS (Python)",
    "aiecs 2.2.0 from PyPI",
    """\
Put a [gate](gate.md) in front of it: `spec.gate: {}` ([example](../examples/aiecs.yaml)). AIECS exports no metric of
its runs, and no setting of its own bounds them. An agent that works for Celery has no door: its runs at a time are
Celery's `--concurrency`, and replicas follow the broker's queue by [`externalDemand`](signals.md#demand-templates).

For tools' threads, caches and the breakers of web searches, `spec.framework: aiecs` with `delivery.mode: Restart`
writes `aiecs.env`. AIECS does not look for that file: load it before the first import, with
`load_dotenv("/etc/agentscaler/aiecs.env", override=True)`.""",
)
