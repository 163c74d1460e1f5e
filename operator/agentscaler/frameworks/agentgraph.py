"""AgentGraph (Rust): environment variables of its guide, which the agent's own code reads at start."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from agentscaler.frameworks.adapter import Adapter, Advice, Enforced, Feed, Format, Place, Setting, Unit
from agentscaler.frameworks.catalogue import CONTRACT
from agentscaler.frameworks.effective import DEFAULTS as BASE
from agentscaler.frameworks.preset import Preset, histogram


def _variable(name: str, unit: Unit, **more: Any) -> Setting:
    """A variable of the guide's `ProductionConfig`, which the agent reads by `envy`."""
    return Setting(path=(name,), unit=unit, enforced=Enforced.AGENT, **more)


def _breaker(name: str, unit: Unit, **more: Any) -> Setting:
    """A field of the guide's own circuit breaker."""
    return Setting(path=("CircuitBreaker", name), unit=unit, place=Place.CODE, enforced=Enforced.AGENT, **more)


SETTINGS: Final = (
    _variable("MAX_CONCURRENT_AGENTS", Unit.COUNT, feed=Feed.WORKERS),
    _variable("CACHE_TTL_SECONDS", Unit.SECONDS, feed=Feed.CACHE_TTL),
    _variable("MEMORY_LIMIT_MB", Unit.MEBIBYTES, note="set it to what the container may have; memory is watched there"),
    _variable("MONITORING_ENABLED", Unit.FLAG),
    _variable("LLM_PROVIDER", Unit.TEXT),
    _breaker("threshold", Unit.COUNT, feed=Feed.BREAKER_FAILURES, note="Counts consecutive failures."),
    _breaker("timeout", Unit.SECONDS, feed=Feed.BREAKER_WAIT),
)

ADVICE: Final = (
    Advice("Time-outs and retries of the provider", False, "they are part of what a run is"),
    Advice("Batch requests, queue them, stream", False, "the agent's code; the queue before the workers is measured"),
    Advice("Limit memory entries, clean up, forget by importance", False, "it changes what an agent remembers"),
    Advice("Limit concurrent execution", True, "workers feed MAX_CONCURRENT_AGENTS"),
    Advice(
        "Cache expensive tools, in levels",
        True,
        "cache.ttlSeconds feeds CACHE_TTL_SECONDS; the guide's caches have no size, so an agent bounds its own by "
        "cache.maxBytes of tuning.json",
    ),
    Advice("Limit collaborating agents, spread tasks", False, "what a run is made of is the agent's code"),
    Advice("Watch request rate, response time, tokens, errors and memory", True, "signals; tokens are not read"),
    Advice("Answer a ping within 5 s", False, "a run calls models: set objectives.latency to what yours take"),
    Advice("Scale out behind a load balancer", True, "replicas"),
    Advice("More memory or faster CPUs", False, "requests and limits belong to the pod template"),
    Advice("Configure by environment", True, "agentgraph.env, on top of yours"),
    Advice("Circuit breaker", True, "threshold and timeout, set by the agent's code from tuning.json"),
    Advice("Graceful shutdown", True, "pods that leave are drained; the agent has to finish its runs on SIGTERM"),
    Advice("Temperature, model and token limits, fewer tools", False, "they change what a user gets"),
    Advice("Load tests and memory profiles", False, "a person's work"),
)

GUIDE: Final = replace(
    CONTRACT,
    requests=histogram("agent_response_time_ms"),
    failed_requests=None,
    duration=histogram("agent_response_time_ms", scale=0.001),
    queue_wait=None,  # durations are without it
    successful_duration=histogram("agent_response_time_ms", scale=0.001),
)

PRESET: Final = Preset(
    "agentgraph",
    replace(
        CONTRACT,
        otherwise=GUIDE,
        unavailable={
            "inFlight": (
                "AgentGraph exports no metric for runs in flight. Add spec.gate, or export agent_inflight_requests."
            ),
            "queueWait": "AgentGraph does not measure queue wait. Add spec.gate, or export agent_queue_wait_seconds.",
            "queueDepth": "AgentGraph has no run queue. Add spec.gate, or export agent_queue_depth.",
            "errorRatio": "AgentGraph counts errors only in the agent's state. Export agent_requests_total.",
            "cacheHitRatio": (
                "AgentGraph does not count cache hits. Export agent_cache_hits_total and agent_cache_misses_total."
            ),
            "upstreamCallRate": "AgentGraph does not count provider calls. Export agent_upstream_calls_total.",
        },
    ),
    replace(
        BASE,
        workers=replace(BASE.workers, initial=10),
    ),
    Adapter(file="agentgraph.env", format=Format.ENV, settings=SETTINGS, advice=ADVICE),
    "AgentGraph (Rust)",
    "version 0.3.0 of the repository, which is unpublished (`agent_graph` on crates.io is a different project)",
    """\
Put a [gate](gate.md) in front of your server: `spec.gate: {}` ([example](../examples/agentgraph.yaml)).

`spec.framework: agentgraph` with `delivery.mode: Restart` writes `agentgraph.env`, for code of yours that reads the
guide's `ProductionConfig` with `envy`. `agent_response_time_ms` of the guide tells latencies only where each run's
own time is recorded, and not a mean.""",
)
