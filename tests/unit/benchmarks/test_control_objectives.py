"""The agents without a gate in the control benchmark: what they export, and how they are judged."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from agentscaler.core.model.observation import Health, Observation
from agentscaler.core.model.observation import SignalName as S
from agentscaler.simulate.run import play, prepare
from benchmarks.control.cells import PRODUCT
from benchmarks.control.objectives import report
from benchmarks.control.objectives.agents import MAX_REPLICAS, PlainAgent, PlainKind, plain_agent
from benchmarks.control.objectives.arms import HPA, Comparison, Figures, Result, compare, fixed
from benchmarks.control.objectives.scalers import PlainOperator
from benchmarks.control.population import TUNING_SEEDS
from benchmarks.control.profiles import Profile, steady

pytestmark = [pytest.mark.slow, pytest.mark.simulator]


@pytest.fixture(autouse=True)
def _own_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("benchmarks.control.cells._store", lambda: tmp_path)


def small(**model: Any) -> PlainAgent:
    """Return an agent with three concurrent runs of 12 s."""
    healthy = next(each for each in map(plain_agent, TUNING_SEEDS) if each.kind is PlainKind.HEALTHY)
    variant = replace(healthy.variant, first_replicas=1, model=replace(healthy.variant.model, **model))
    load = Profile(steady(0.25), 12, sigma=0.1)
    return replace(healthy, load=load, variant=variant, latency_seconds=20, buckets="fine")


def observed(agent: PlainAgent) -> Observation:
    operator = PlainOperator(agent, agent.policy)
    play(prepare(replace(agent.load, points=steady(1, 180)).trace(0), agent.variant, 0, reference=False), operator)
    return operator.observations[-1]


@pytest.mark.parametrize("has_gauge", [True, False])
def test_the_operator_sees_only_what_an_http_server_exports(has_gauge: bool) -> None:
    seen = observed(replace(small(), has_gauge=has_gauge))
    assert S.QUEUE_DEPTH not in seen.signals
    assert {seen.value(name) for name in (S.WORKER_LIMIT, S.UPSTREAM_CALL_RATE, S.QUEUE_WAIT)} == {None}
    assert seen.signal(S.IN_FLIGHT).derived is (seen.value(S.IN_FLIGHT_MAX) is None) is not has_gauge
    assert seen.value(S.SERVICE_TIME) == pytest.approx(12, rel=0.1)
    assert (seen.value(S.ERROR_RATIO), seen.signal(S.LATENCY).health) == (0, Health.FRESH)


@pytest.mark.parametrize(("buckets", "reason"), [("coarse", "HistogramCoarse"), ("short", "HistogramSaturated")])
def test_buckets_can_hide_the_latency(buckets: str, reason: str) -> None:
    seen = observed(replace(small(), buckets=buckets))
    assert seen.signal(S.LATENCY).health is Health.INVALID
    assert reason in dict(seen.problems)


@pytest.mark.full
@pytest.mark.parametrize(
    ("model", "missed"),
    [
        ({}, ()),
        ({"pool_size": 3, "timeout_seconds": 1000}, ("latency",)),
        ({"pool_size": 3, "pool_timeout_seconds": 2}, ("errors",)),
        ({"error_share": 0.1}, ("errors",)),
        ({"base_mb": 900}, ("memory",)),
    ],
)
def test_each_fault_misses_its_objective(model: dict[str, float], missed: tuple[str, ...]) -> None:
    agent = small(**model)
    assert fixed(agent, 1).missed(agent) == missed


@pytest.mark.full
def test_the_reference_is_the_smallest_count_that_meets_the_objectives() -> None:
    agent = small(pool_size=3, pool_timeout_seconds=2)
    count = int(compare(agent).arms[PRODUCT].reference_pods)
    assert (fixed(agent, count - 1).missed(agent), fixed(agent, count).missed(agent)) == (("errors",), ())


@pytest.mark.full
def test_errors_that_no_pod_cures_drive_the_hpa_to_its_maximum() -> None:
    found = compare(small(error_share=0.3))
    assert (found.incurable, found.missed(HPA)) == (("errors",), ())
    assert found.arms[HPA].pods_ratio == pytest.approx(MAX_REPLICAS)


def test_the_targets_separate_curable_from_incurable_agents() -> None:
    good, failing, hpa = Figures(0, 15, 0.5, 4, 0), Figures(0.05, 15, 0.5, 4, 0), Figures(0, 15, 0.5, 8, 0)
    found = [
        Comparison(small(), incurable, {PRODUCT: Result(ours, pods), HPA: Result(hpa, pods), "old": Result(failing, 4)})
        for incurable, ours, pods in (((), good, 4), ((), failing, 4), (("errors",), failing, 2))
    ]
    assert [(line.measured, line.met) for line in report.judge(found)] == [
        ("50.0 % (1 of 2)", False),
        ("1 against 0", True),
        ("1.00 x", True),
        ("0.50 x", True),
        ("2.00 x", False),
    ]
    assert "| all | 2 | 1 (errors 1) | 2.5 % | 1.00 |" in report.markdown(found)
