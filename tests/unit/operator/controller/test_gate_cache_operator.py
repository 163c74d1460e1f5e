"""The operator's side of the egress proxy and its cache: the sidecar, the conditions, the bounds and the tuning."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.api.gate import Gate
from agentscaler.controller.observe.gate_checks import MIN_AGREEING, GateHistory
from agentscaler.controller.status import gate as gate_status
from agentscaler.core.model.observation import Health, Observation, Signal, SignalName
from agentscaler.core.model.policy import Mode, Range
from agentscaler.core.model.state import ControllerState
from agentscaler.frameworks.registry import PRESETS
from agentscaler.kube.read.live_state import LiveState
from agentscaler.kube.read.workload_parser import deployment_of
from agentscaler.sidecar.container import GateError
from tests.support.api.resolved import resolved
from tests.support.controller.conditions import conditions
from tests.support.core.worlds import FOOTPRINT, MEBIBYTE, POLICY, Loop, cache_bytes
from tests.support.sidecar.pods import gated, pod

CACHING: dict[str, Any] = {"providers": ["openai"], "cache": {}}
IN_SIDECAR = replace(
    POLICY, cache=replace(POLICY.cache, max_bytes=Range(64 * MEBIBYTE, 900 * MEBIBYTE, 400 * MEBIBYTE), in_sidecar=True)
)
EVICTING = {"cache_eviction_rate": 1.0, "cache_miss_rate": 2.0, "cache_hit_ratio": 0.3}


def limited(memory: str) -> dict[str, Any]:
    return {**CACHING, "resources": {"limits": {"memory": memory}}}


def test_missing_provider_url_is_reported_until_env_sets_it() -> None:
    gate = {"providers": ["openai"]}
    assumed = conditions(gated(pod(), **gate), gate)["ProviderURLAssumed"]
    assert (assumed.status, assumed.reason) == (True, Reason.URL_NOT_IN_ENV)
    assert "Calls to openai bypass the egress proxy" in assumed.message
    assert "Set OPENAI_BASE_URL in the agent container's env" in assumed.message
    explicit = pod(env=[{"name": "OPENAI_BASE_URL", "value": "https://api.openai.com/v1"}])
    assert conditions(gated(explicit, **gate), gate)["ProviderURLAssumed"].status is False
    assert conditions(gated(pod()), {}) == {}


@pytest.mark.parametrize(("providers", "expected"), [(["openai"], False), (["openai", "anthropic"], True)])
def test_decision_knows_whether_calls_bypass_the_gate(providers: list[str], expected: bool) -> None:
    spec = gated(pod(env=[{"name": "OPENAI_BASE_URL", "value": "https://llm/v1"}]), providers=providers)
    metadata = {"uid": "u", "namespace": "ns", "name": "one", "generation": 1, "resourceVersion": "1"}
    workload = deployment_of({"metadata": metadata, "spec": {"template": {"spec": spec}}})
    assert LiveState(workload=workload).target(restart_delivery=False).has_unseen_calls is expected


def test_adopted_gate_that_bypasses_a_provider_follows_the_spec() -> None:
    gate = {**CACHING, "neverHold": ["openai"]}
    assert "Delivered" not in conditions(gated(pod(), **gate), gate)


def test_adopted_gate_that_assumes_the_public_url_is_reported() -> None:
    gate = {"providers": ["openai"]}
    released = gated(pod(), **gate)
    (sidecar,) = released["initContainers"]
    sidecar["args"] = [each.replace("unknown.invalid", "api.openai.com") for each in sidecar["args"]]
    found = conditions(released, gate)
    assert "prompts and API key go to the public API" in found["ProviderURLAssumed"].message
    assert "Delivered" not in found


def test_adopted_gate_without_the_cache_is_reported() -> None:
    delivered = conditions(gated(pod(), providers=["openai"]), CACHING)["Delivered"]
    assert delivered.reason is Reason.GATE_NOT_PATCHED
    for_helm, otherwise = delivered.message.split("If no tool manages it")
    assert "agentscaler inject" in for_helm
    assert "agentscaler gate --patch" in otherwise
    assert "Delivered" not in conditions(gated(pod(), **CACHING), CACHING)


def test_cache_hits_show_that_the_egress_proxy_is_used() -> None:
    history, values = GateHistory(), {"requestRate600": 1.0, "providerCallRate": 0.0, "cacheHitRatio": 1.0}
    signals = {SignalName(name): Signal(value, Health.FRESH) for name, value in values.items()}
    for number in range(2 * MIN_AGREEING):
        history.record(Gate.model_validate(CACHING), Observation(600.0 * number, signals))
    assert {each.type: each.status for each in gate_status.usage_conditions(history.evidence())} == {
        "LineUnused": False
    }


def test_sidecar_gets_the_flags_and_the_memory() -> None:
    (gate,) = gated(pod(), providers=["openai"], cache={"calls": "All"})["initContainers"]
    assert {"--cache", "--cache-calls=all"} <= set(gate["args"])
    assert (gate["resources"]["requests"]["memory"], gate["resources"]["limits"]["memory"]) == ("160Mi", "256Mi")
    (gate,) = gated(pod(resources={"limits": {"cpu": "1", "memory": "1Gi"}}), **CACHING)["initContainers"]
    assert gate["resources"]["requests"] == gate["resources"]["limits"] == {"cpu": "250m", "memory": "256Mi"}


def test_memory_limit_without_room_for_a_cache_is_rejected() -> None:
    with pytest.raises(GateError, match=r"^spec\.gate\.resources\.limits\.memory: .* at least 144Mi"):
        gated(pod(), **limited("128Mi"))


@pytest.mark.parametrize(
    ("gate", "max_mebibytes"),
    [
        (CACHING, 96),
        ({**CACHING, "resources": {}}, 96),
        (limited("144Mi"), 12),
        (limited("0.5Gi"), 288),
        (limited("4Gi"), 1024),
        (limited("5.36870912e8"), 288),
        (limited("536870912000m"), 288),
        (limited("1e999999"), 96),
    ],
)
def test_default_bounds_follow_the_memory_limit(gate: dict[str, Any], max_mebibytes: int) -> None:
    made = resolved(gate=gate)
    assert (made.policy.cache.max_bytes, made.narrowed) == (Range(8 * MEBIBYTE, max_mebibytes * MEBIBYTE), ())


@pytest.mark.parametrize("framework", PRESETS)
def test_cache_is_tuned_with_every_framework(framework: str) -> None:
    policy = resolved(gate=CACHING, framework=framework).policy.cache
    assert (policy.mode, policy.in_sidecar, policy.ttl_seconds is not None) == (Mode.AUTO, True, True)


def test_bounds_above_the_memory_limit_are_lowered_and_reported() -> None:
    made = resolved(gate=CACHING, tuning={"cache": {"min": "32Mi", "initial": "200Mi", "max": "1Gi"}})
    assert made.policy.cache.max_bytes == Range(32 * MEBIBYTE, 96 * MEBIBYTE, 96 * MEBIBYTE)
    (note,) = made.effective["delivery"]["limits"]
    assert note.startswith("tuning.cache is limited to 96Mi")


def test_full_cache_grows_one_step_each_time_it_fills() -> None:
    loop = Loop(IN_SIDECAR)
    loop.tick()
    assert cache_bytes(loop.ticks(3, cache_bytes=200.0 * MEBIBYTE, **EVICTING)) == 400 * MEBIBYTE
    assert cache_bytes(loop.ticks(10, cache_bytes=395.0 * MEBIBYTE, **EVICTING)) == 800 * MEBIBYTE
    assert cache_bytes(loop.ticks(10, cache_bytes=795.0 * MEBIBYTE, **EVICTING)) == 900 * MEBIBYTE


@pytest.mark.parametrize("agent_mebibytes", [300.0, 900.0])
def test_cache_and_the_agents_memory_do_not_affect_each_other(agent_mebibytes: float) -> None:
    memory = {"memory_max_bytes": agent_mebibytes * MEBIBYTE, "memory_mean_bytes": agent_mebibytes * MEBIBYTE}
    without = Loop(
        replace(POLICY, cache=replace(POLICY.cache, mode=Mode.OFF)), state=ControllerState(footprint=FOOTPRINT)
    )
    caching = Loop(IN_SIDECAR, state=ControllerState(footprint=FOOTPRINT))
    expected, decision = (
        without.ticks(60, cache_bytes=0.0, **memory),
        caching.ticks(60, cache_bytes=250.0 * MEBIBYTE, **memory),
    )
    assert (decision.settings.workers, decision.state.footprint) == (
        expected.settings.workers,
        expected.state.footprint,
    )
    assert cache_bytes(decision) == 400 * MEBIBYTE
