"""Which specs leave the metrics to the operator, and how overrides combine with a recognized exporter."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agentscaler.api.spec import AgentDeploymentSpec, parse_spec
from agentscaler.api.status import MetricsStatus
from agentscaler.catalog.exporters import EXPORTERS, Exporter
from agentscaler.catalog.inventory import Inventory
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.settings import SettingName
from agentscaler.frameworks.recognition import recognize
from agentscaler.policy import mapping
from agentscaler.policy.mapping import FoundMetrics
from agentscaler.policy.resolve import resolve, takes_settings
from tests.support.api.corpus import owned

COUNTER = "flask_http_request_total"
REQUESTS = {"metric": COUNTER, "kind": "Counter", "matchers": {"method": "GET"}}
GAUGE = {"metric": "open_runs", "kind": "Gauge"}
FLASK = recognize(Inventory({"flask_exporter_info": ({},)}), 30.0)
FOUND = FoundMetrics(FLASK.exporter.name, FLASK.inputs, ("A warning.",), "abc", "POST")


def spec(overrides: dict[str, Any] | None = None, **fields: Any) -> AgentDeploymentSpec:
    return parse_spec(owned(**fields, **({"signals": {"overrides": overrides}} if overrides else {})))


@pytest.mark.parametrize(
    "written",
    [
        spec(gate={}),
        spec(framework="generic"),
        spec(framework="aiecs"),
        spec(tuning={"replicas": {"externalDemand": {"template": "rabbitmq-waiting", "targetPerReplica": 4}}}),
        spec({"appliedGeneration": GAUGE}),
        spec({"inFlight": GAUGE}, tuning={"workers": {"mode": "Off"}}),
    ],
)
def test_a_spec_that_says_where_its_metrics_are_ignores_an_earlier_choice(written: AgentDeploymentSpec) -> None:
    resolved = resolve(written, FOUND)
    assert (resolved.spec, resolved.policy) == (resolve(written).spec, resolve(written).policy)
    assert "exporter" not in (resolved.metrics_status or {})


def test_with_a_recognized_exporter_only_replicas_are_tuned() -> None:
    resolved = resolve(spec(tuning={"workers": {"mode": "Auto", "initial": 4}, "cache": {"mode": "Auto"}}), FOUND)
    policy = resolved.policy
    assert {policy.workers.mode, policy.cache.mode, policy.breaker.mode} == {Mode.OFF}
    assert (policy.workers.initial, takes_settings(resolved.spec)) == (4, False)
    assert resolved.effective["framework"] == "generic"


def test_workers_of_an_earlier_gate_are_dropped_but_a_stated_capacity_is_kept() -> None:
    assert SettingName.WORKERS in resolve(spec(), FOUND).absent
    assert SettingName.WORKERS not in resolve(spec(tuning={"workers": {"initial": 4}}), FOUND).absent


def test_workers_in_a_variable_are_still_tuned() -> None:
    resolved = resolve(spec(tuning={"workers": {"variable": "THREADS", "initial": 4}}), FOUND)
    assert (resolved.policy.workers.mode, takes_settings(resolved.spec)) == (Mode.AUTO, True)


def test_failures_are_counted_among_the_runs_that_the_user_selects() -> None:
    failed = mapping.inputs_of(spec({"requests": REQUESTS}), FOUND)["failedRequests"]
    assert failed.matchers == {"method": "GET", "status": "~5..|0|408|429|499"}


def test_runs_from_another_metric_have_no_error_ratio() -> None:
    assert "failedRequests" not in mapping.inputs_of(spec({"requests": REQUESTS | {"metric": "runs_total"}}), FOUND)


@pytest.mark.parametrize("overrides", [None, {"requests": REQUESTS, "inFlight": GAUGE}])
def test_the_status_restores_the_choice(overrides: dict[str, Any] | None) -> None:
    assert mapping.from_status({"metrics": mapping.to_status(spec(overrides), FOUND)}) == FOUND


@pytest.mark.parametrize("stored", [None, "x", {"exporter": "x"}, {"exporter": "x", "inputs": {"requests": 1}}])
def test_an_unreadable_status_restores_nothing(stored: object) -> None:
    assert mapping.from_status({"metrics": stored}) is None


@pytest.mark.parametrize("row", EXPORTERS, ids=lambda row: f"{row.name}:{row.histograms[0]}")
def test_every_row_is_reachable_and_yields_valid_overrides(row: Exporter) -> None:
    labels = dict.fromkeys((*(row.identified_by or ()), row.status_label), "200")
    timed = {} if row.counters else labels
    series = {row.histograms[0]: (timed,), **dict.fromkeys(row.counters[:1], (labels,))}
    if row.marker:
        series[row.marker] = ({},)
    found = recognize(Inventory(series), 30.0)
    assert (found.exporter.name, found.exporter.histograms) == (row.name, row.histograms)
    assert "15" in found.warnings[0][1] or "fixed" in found.warnings[0][1]
    status = mapping.to_status(spec(), FoundMetrics(row.name, found.inputs))
    assert spec(status["inputs"]).signals.overrides == MetricsStatus.model_validate(status).inputs == found.inputs


def test_the_choice_of_a_library_that_is_no_longer_named_still_applies() -> None:
    requests = {"metric": "api_requests_total", "kind": "Counter", "matchers": {"method": "~post|POST"}}
    stored = {"exporter": "promhttp", "inputs": {"requests": requests, "failedRequests": requests}, "confirmedFor": "a"}
    resolved = resolve(spec(), mapping.from_status({"metrics": stored}))
    assert resolved.metrics_status.items() >= stored.items()
    assert resolved.spec.signals.overrides["requests"].metric == "api_requests_total"


def test_runs_of_any_method_are_not_read_from_the_presets_gauge_of_post_requests() -> None:
    assert "inFlight" not in mapping.with_metrics(spec(), FOUND).signals.overrides
    of_any_method = replace(FOUND, run_method="Any")
    assert "inFlight" in mapping.with_metrics(spec(), of_any_method).signals.overrides
    assert "inFlight" not in mapping.to_status(spec(), of_any_method)["inputs"]
    assert (
        mapping.with_metrics(spec({"inFlight": GAUGE}), of_any_method).signals.overrides["inFlight"].metric
        == "open_runs"
    )
