"""Services built as in their SDKs' tutorials: with `spec.gate` alone, they are tuned and survive a provider outage.

``make e2e SUITE=frameworks`` runs this module, and plain ``make e2e`` does not.
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from e2e.support.gated import TUNING, Gated, manifests, under_load, with_agent
from e2e.support.steps import change, other_than_ok
from e2e.support.targets import wait
from e2e.support.together import long_side_by_side, with_agents
from harness.kind import agents, workload

if TYPE_CHECKING:
    from typing import Any

    from harness.kind.cluster import KindCluster

SERVICES = ("langgraph", "openai-go", "openai-node")
CACHED = "openai-node"
"""The service that has the egress proxy and the cache from the start. It embeds the key of each run."""
BREAKER = 'agent_provider_breaker_state{provider="openai"}'
CLOSED, OPEN = 0, 2
CALM = 1.0
"""Runs per second that give each pod enough calls to detect an outage."""
KEYS, CACHE_BYTES = 30, 16_384
"""The initial cache stores about five embeddings, so it both hits and evicts."""


def with_cache(documents: list[dict[str, Any]]) -> None:
    """Turn on the egress proxy and the cache in the AgentDeployment of the cached service."""
    (spec,) = (
        each["spec"] for each in documents if each["kind"] == "AgentDeployment" and each["metadata"]["name"] == CACHED
    )
    resources = {**spec["gate"]["resources"], "limits": {"memory": "160Mi"}}
    spec["gate"] |= {"providers": ["openai"], "cache": {}, "resources": resources}
    spec["tuning"] = {
        **TUNING,
        "cache": {"min": CACHE_BYTES, "initial": CACHE_BYTES},
        "circuitBreaker": {"failureRateThresholdPercent": {"initial": 50}},
    }


def cache_grows(service: Gated) -> None:
    """Wait until the operator has enlarged the cache of each gate, and the cache has saved tokens."""
    assert service.seen.written[0].settings["cache"]["maxBytes"] == CACHE_BYTES
    wait(lambda: min(service.metric("agent_cache_limit_bytes"), default=0) > CACHE_BYTES, "a larger cache in each gate")
    saved = 'agent_cache_tokens_saved_total{direction="in",provider="openai"}'
    wait(lambda: max(service.metric(saved), default=0) > 0, "saved tokens")
    print(f"{service.name}: cache {[each.settings['cache']['maxBytes'] for each in service.seen.written]}")


def breaker_tightens(service: Gated, began: float) -> None:
    """Wait until the operator has lowered the failure threshold, and each gate has applied it."""

    def thresholds() -> list[int]:
        return [each.settings["circuitBreaker"]["failureRateThresholdPercent"] for each in service.seen.written]

    wait(lambda: thresholds()[-1] < thresholds()[0], "a lower failure threshold")
    generation = service.seen.written[-1].settings["generation"]
    wait(lambda: min(service.metric("agent_tuning_applied_generation"), default=0) >= generation, "applied settings")
    print(f"{service.name}: failure threshold {thresholds()}, {time.time() - began:.0f} s into the outage")


@with_agents(*SERVICES)
@long_side_by_side
def test_the_operator_tunes_all_four_settings_of_an_unchanged_service_and_gates_hold_calls_through_an_outage(
    cluster: KindCluster, namespace: str
) -> None:
    documents = [each for name in SERVICES for each in with_agent(manifests(name), name, agents.image(name))]
    with_cache(documents)
    with under_load(cluster, namespace, documents, KEYS) as services:
        (cached,) = (each for each in services if each.name == CACHED)
        others = [each for each in services if each is not cached]
        for each in services:
            each.busy()
        for each in services:
            each.grows()
        before = {pod for each in others for pod in each.pods()}
        for each in services:
            each.load.set_rate(CALM)
        for each in others:
            change(cluster, namespace, each.name, {"gate": {"line": ["openai"]}})
        cache_grows(cached)
        for each in others:
            wait(lambda each=each: each.ready() and not each.pods() & before, f"{each.name}: new pods")  # type: ignore[misc]
        began = time.time()
        assert {each.name: faults for each in services if (faults := each.faults())} == {}

        workload.set_mode(cluster, namespace, "outage")
        for each in services:
            wait(lambda each=each: OPEN in each.metric(BREAKER), f"{each.name}: an open breaker")  # type: ignore[misc]
        breaker_tightens(cached, began)
        workload.set_mode(cluster, namespace, "healthy")
        for each in services:
            wait(lambda each=each: each.metric(BREAKER) == {CLOSED}, f"{each.name}: closed breakers")  # type: ignore[misc]
        closed = time.time()
        wait(lambda: all(each.load.stats(since=closed)["finished"] > 5 for each in services), "runs after the outage")
        for each in services:
            # Runs that arrive during the outage are rejected before they start, so clients can retry them.
            assert other_than_ok(each.load).keys() <= {"rejected"}
            assert other_than_ok(each.load, since=closed) == {}
            print(f"{each.name}: {each.load.stats(since=began)['counts']} through an outage of {closed - began:.0f} s")
            assert each.restarts() == 0
