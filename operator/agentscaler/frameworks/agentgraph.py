"""AgentGraph (Rust): the environment variables of its guide, which the agent's code reads at startup."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from agentscaler.catalog.metrics import histogram
from agentscaler.catalog.signals import CONTRACT
from agentscaler.frameworks.adapter import Adapter, Enforced, Feed, Format, Place, Setting, Unit
from agentscaler.frameworks.defaults import spec_defaults
from agentscaler.frameworks.preset import Preset


def _variable(name: str, unit: Unit, **more: Any) -> Setting:
    """Describe a variable of the guide's `ProductionConfig`, which the agent reads with `envy`."""
    return Setting(path=(name,), unit=unit, enforced=Enforced.AGENT, **more)


def _breaker(name: str, unit: Unit, **more: Any) -> Setting:
    """Describe a field of the guide's circuit breaker."""
    return Setting(path=("CircuitBreaker", name), unit=unit, place=Place.CODE, enforced=Enforced.AGENT, **more)


SETTINGS: Final = (
    _variable("MAX_CONCURRENT_AGENTS", Unit.COUNT, feed=Feed.WORKERS),
    _variable("CACHE_TTL_SECONDS", Unit.SECONDS, feed=Feed.CACHE_TTL),
    _breaker("threshold", Unit.COUNT, feed=Feed.BREAKER_FAILURES, note="Counts consecutive failures."),
    _breaker("timeout", Unit.SECONDS, feed=Feed.BREAKER_WAIT),
)


GUIDE: Final = replace(
    CONTRACT,
    requests=histogram("agent_response_time_ms"),
    failed_requests=None,
    duration=histogram("agent_response_time_ms", scale=0.001),
    queue_wait=None,  # The durations do not include it.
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
    spec_defaults(),
    Adapter(file="agentgraph.env", format=Format.ENV, settings=SETTINGS),
    "AgentGraph (Rust)",
    "version 0.3.0 of the repository, which is unpublished (`agent_graph` on crates.io is a different project)",
)
