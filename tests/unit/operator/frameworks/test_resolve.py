"""Framework presets: overridable defaults, hard limits and unavailable signals."""

from __future__ import annotations

import re
from typing import Any

import pytest
from rich.console import Console

from agentscaler.catalog.metrics import Metrics
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.policy import Mode, QuantileObjective, Range
from agentscaler.frameworks.registry import PRESETS
from agentscaler.frameworks.signature import metrics_mismatch, names
from agentscaler_cli.subcommands.inspection.explain import explained, from_status
from tests.support.api.resolved import resolved

FRAMEWORKS = [name for name in PRESETS if name != "generic"]
WITH_FILES = [name for name, preset in PRESETS.items() if preset.adapter is not None]


def test_every_framework_that_a_spec_may_name_has_a_preset() -> None:
    for name in PRESETS:
        assert resolved(framework=name).preset.name == name


def test_framework_supplies_its_defaults() -> None:
    policy = resolved(framework="agentflow").policy
    assert (policy.workers.initial, policy.workers.max) == (None, 100)
    assert policy.cache.ttl_seconds == Range(300, 86_400, 3600)


@pytest.mark.parametrize(
    ("spec", "tuned"),
    [
        ({}, {"cache", "circuitBreaker"}),
        ({"gate": {}}, set()),
        ({"gate": {"line": ["openai"]}}, {"circuitBreaker"}),
        ({"gate": {}, "framework": "aiecs"}, {"cache", "circuitBreaker"}),  # written to the framework's file
        ({"gate": {"providers": ["openai"], "cache": {}}}, {"cache", "circuitBreaker"}),
    ],
)
def test_gated_object_omits_settings_without_effect(spec: dict[str, Any], tuned: set[str]) -> None:
    made = resolved(**spec)
    assert made.effective["tuning"].keys() & {"cache", "circuitBreaker"} == tuned
    assert {"cache", "circuitBreaker"} - made.absent == tuned


def test_tuning_a_setting_that_the_gate_lacks_is_reported() -> None:
    described = resolved(gate={}, tuning={"cache": {"max": "1Gi"}, "workers": {"max": 5}})
    assert described.effective["delivery"]["limits"] == ["tuning.cache has no effect, because gate.cache is not set."]
    shown = Console(width=200)
    body = {"metadata": {"namespace": "a", "name": "b"}, "status": {"effective": described.effective}}
    with shown.capture() as capture:
        shown.print(explained(from_status(body, missing=""), full=False))
    assert "tuning.cache has no effect" in capture.get()


@pytest.mark.parametrize("name", PRESETS)
def test_no_preset_has_a_latency_objective(name: str) -> None:
    assert resolved(framework=name).policy.objectives.latency is None, "the number of model calls per run is unknown"


def test_spec_takes_precedence_over_the_preset() -> None:
    policy = resolved(
        framework="agentflow",
        objectives={"latency": {"quantile": "0.9", "targetMilliseconds": 9000}},
        tuning={"workers": {"initial": 5, "max": 20}},
    ).policy
    assert policy.objectives.latency == QuantileObjective(0.9, 9.0)
    assert policy.cache.ttl_seconds == Range(300, 86_400, 3600), "unset values keep the preset's default"
    assert (policy.workers.initial, policy.workers.max) == (5, 20)


@pytest.mark.parametrize("name", PRESETS)
def test_defaults_lie_within_their_bounds(name: str) -> None:
    policy = resolved(framework=name).policy
    workers, cache, breaker = policy.workers, policy.cache, policy.breaker
    ranges: list[Range | None] = [Range(workers.min, workers.max, workers.initial)]
    if PRESETS[name].queue is None:
        ranges += [cache.max_bytes, cache.ttl_seconds]
        ranges += [breaker.failure_rate_threshold_percent, breaker.wait_duration_in_open_state_seconds]
    for each in ranges:
        assert each is not None
        assert each.min <= (each.initial or each.min) <= each.max


@pytest.mark.parametrize("name", WITH_FILES)
def test_the_effective_values_name_the_file(name: str) -> None:
    described = resolved(framework=name).effective
    assert described["framework"] == name
    adapter = PRESETS[name].adapter
    assert adapter is not None
    assert described["delivery"]["file"] == adapter.file


@pytest.mark.parametrize("name", sorted({*FRAMEWORKS} - {"langgraph", "celery", "n8n", "temporal"}))
def test_unavailable_signals_are_listed_unless_gated(name: str) -> None:
    described = resolved(framework=name).effective
    assert "agent_queue_wait_seconds" in described["signals"]["unavailable"]["queueWait"]
    assert "unavailable" not in resolved(framework=name, gate={}).effective["signals"]


def test_metrics_only_preset_tunes_only_replicas() -> None:
    policy = resolved(framework="opentelemetry", tuning={"workers": {"initial": 20}}).policy
    assert (policy.replicas.mode, policy.workers.mode, policy.cache.mode) == (Mode.AUTO, Mode.OFF, Mode.OFF)
    assert policy.workers.initial == 20


def test_overridden_signal_is_not_listed_as_unavailable() -> None:
    override = {"queueWait": {"metric": "mine_seconds", "kind": "Histogram"}}
    described = resolved(framework="aiecs", signals={"overrides": override}).effective
    assert "queueWait" not in described["signals"]["unavailable"]
    assert "inFlight" in described["signals"]["unavailable"]


@pytest.mark.parametrize("name", FRAMEWORKS)
def test_unavailable_names_are_real_signals(name: str) -> None:
    metrics: Metrics = PRESETS[name].metrics
    assert set(metrics.unavailable) <= {str(signal) for signal in SignalName}


def test_bounds_are_narrowed_to_framework_limits_and_reported() -> None:
    tuning = {"cache": {"ttlSeconds": {"min": 20, "max": 900, "initial": 30}}}
    made = resolved(framework="genericagents", delivery={"mode": "Restart"}, tuning=tuning)
    assert made.policy.cache.ttl_seconds == Range(60, 900, 60)
    (described,) = made.narrowed
    assert described.startswith("tuning.cache.ttlSeconds is limited to the range 60 to 900, because ")
    assert "Performance:CacheExpirationMinutes accepts only 60 to " in described
    assert made.effective["delivery"]["limits"] == [described]
    assert made.effective["tuning"]["cache"]["ttlSeconds"] == {"min": 60, "max": 900, "initial": 60}


def test_limits_of_undelivered_settings_do_not_apply() -> None:
    tuning = {"cache": {"ttlSeconds": {"min": 20, "max": 900}}}
    made = resolved(framework="genericagents", tuning=tuning)
    assert made.policy.cache.ttl_seconds is not None
    assert made.policy.cache.ttl_seconds.min == 20
    assert made.narrowed == ()


def test_explain_shows_the_framework_defaults() -> None:
    described = resolved(framework="agentflow", delivery={"baseConfigMap": {"name": "mine"}}).effective
    body = {"metadata": {"namespace": "ns", "name": "one"}, "status": {"effective": described}}
    shown = Console(width=200)
    with shown.capture() as capture:
        shown.print(explained(from_status(body, missing="test"), full=False, now=0.0))
    text = capture.get()
    assert "framework agentflow, settings in agentflow.toml on top of agentflow.toml of ConfigMap mine" in text
    assert re.search(r"workers: mode Auto, min 1, max 100\b(?!, initial)", text)
    assert "not in the framework's own metrics: queueWait (" in text


def test_explain_marks_a_signal_that_is_derived() -> None:
    signals = [
        {"name": "inFlight", "value": "12", "health": "Fresh", "derived": True},
        {"name": "requestRate60", "value": "2", "health": "Fresh"},
    ]
    body = {"metadata": {"namespace": "ns", "name": "one"}, "status": {"signals": signals}}
    shown = Console(width=200)
    with shown.capture() as capture:
        shown.print(explained(from_status(body, missing="test"), full=False, now=0.0))
    assert "inFlight (derived)" in capture.get()
    assert "requestRate60 (derived)" not in capture.get()


def test_each_framework_is_recognized_by_its_metrics() -> None:
    for name in {*FRAMEWORKS} - {"celery", "n8n"}:  # their workers export nothing about their jobs
        own = names(name) - names("generic")
        assert own, name
        assert not metrics_mismatch(name, own), "its metrics before the first run are no mismatch"


@pytest.mark.parametrize(
    ("seen", "framework"),
    [
        ({"lg_api_workers_active", "lg_api_workers_max", "lg_api_http_requests_total"}, "langgraph"),
        ({"http_server_active_requests", "http_server_duration_milliseconds_count"}, "opentelemetry"),
        ({"gen_ai_invoke_agent_duration_seconds_bucket", "gen_ai_client_token_usage_bucket"}, "opentelemetry"),
        ({"http_server_request_duration_s_sum"}, "opentelemetry"),
        ({"execute_latency_seconds_count"}, "aiecs"),
    ],
)
@pytest.mark.parametrize("named", ["generic", "agentflow"])
def test_metrics_of_another_framework_suggest_it_or_the_gate(named: str, seen: set[str], framework: str) -> None:
    message = metrics_mismatch(named, seen)
    assert f"Set spec.framework: {framework}, or add spec.gate" in message


@pytest.mark.parametrize("seen", ["my_runs_total", "gen_ai_client_operation_duration_seconds_count", "intent_total"])
def test_unrelated_metrics_suggest_the_gate(seen: str) -> None:
    message = metrics_mismatch("aiecs", {seen})
    assert message.index("WebSocket agent, add spec.gate") < message.index("spec.signals.overrides")
    assert "with the first request, so send one" in message, "the overrides may be right"
    assert "Set spec.framework" not in message
