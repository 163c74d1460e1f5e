"""Samples that reach a real Prometheus late, by remote write."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import pairwise
from math import inf
from typing import Final

import pytest

from agentscaler.catalog.metrics import counter, gauge
from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.signals.delays import TOO_LATE
from agentscaler.signals.query.request import Override
from harness import tools
from harness.prometheus import Prometheus
from tests.support.signals.stage import NOW, StagedSeries, collector, pod_name, request

pytestmark = pytest.mark.xdist_group("delays")

INTERVAL: Final = 15
PASSES: Final = (*range(0, 105, INTERVAL), 360, 375)
START: Final = NOW - PASSES[-1]
SERVICES: Final[dict[str, tuple[int, Callable[[float], float]]]] = {
    "prompt": (5, lambda at: at + 4),
    "slight": (5, lambda at: at + 10),
    "late": (5, lambda at: at + 20),
    "minute": (5, lambda at: at + 60),
    "single": (1, lambda at: at + 35),
    "mapped": (5, lambda at: at + 40),
    "slowing": (5, lambda at: at + (40 if at > 15 else 0)),
    "recovering": (5, lambda at: max(at, min(at + 40, 50))),
    "overdue": (5, lambda at: at + 90),
    "hopeless": (5, lambda at: at + 120),
    "stopped": (5, lambda at: at if at <= 0 else inf),
    "split-prompt": (5, lambda at: at + 4),
    "split-slight": (5, lambda at: at + 10),
    "split-single": (1, lambda at: at + 15),
    "split-minute": (5, lambda at: at + 60),
    "split-slowing": (5, lambda at: at + (40 if at > 15 else 0)),
}
"""The pods of each service, and when a sample arrives, in seconds since the first pass. A pod ends a run per second."""
SPLIT: Final = [name for name in SERVICES if name.startswith("split")]
"""The services whose load has a quicker job of its own, as with the chart's PodMonitor."""
LOAD_INTERVAL: Final = 5
OVERRIDES: Final = {
    "mapped": (
        Override("in_flight", gauge("own_inflight_requests")),
        Override("requests", counter("own_requests_total")),
    )
}


@dataclass
class Seen:
    passes: list[Observation] = field(default_factory=list)
    runs_by_pod: dict[str, float] = field(default_factory=dict)


def samples(name: str) -> list[tuple[float, str]]:
    """Return the samples of a service, each with the time of its arrival."""
    (pods, arrival), stage = SERVICES[name], StagedSeries()
    for number in range(pods):
        stage.step_seconds = INTERVAL
        pod, first = pod_name(name, number=number), 600 - 3 * number
        labels = {"namespace": "agents", "pod": pod, "job": "agents", "instance": pod}
        stage.gauge("up", 1, labels, first=first)
        stage.counter("agent_requests_total", 1, labels | {"status": "success"}, first=first)
        stage.counter("agent_cohort_log_speed_squares_total", 4, labels, first=first)
        for metric, rate in (("cohort_runs", 1), ("cohort_log_speed", 2), ("open_run_seconds", 6)):
            stage.counter(f"agent_{metric}_total", rate, labels | {"concurrency": "6"}, first=first)
        if name in SPLIT:
            stage.step_seconds = LOAD_INTERVAL
            labels["job"] = "agents-load"
            stage.gauge("up", 1, labels, first=first)
            stage.counter("agent_arrivals_total", 1, labels, first=first)
        stage.gauge("agent_inflight_requests", 6, labels, first=first)
        stage.gauge("agent_queue_depth", 0, labels, first=first)
    text = stage.text.replace("agent_", "own_") if name == "mapped" else stage.text
    return [(arrival(float(line.split()[-1]) - START), line) for line in text.splitlines()[:-1]]


async def watch(prometheus: Prometheus) -> dict[str, Seen]:
    lines = [line for name in SERVICES for line in samples(name)]
    signals, seen = collector(prometheus.url, scrape_interval_seconds=INTERVAL), {name: Seen() for name in SERVICES}
    requests = [
        request(name, uid=name, required=frozenset({SignalName.IN_FLIGHT}), overrides=OVERRIDES.get(name, ()))
        for name in SERVICES
    ]
    try:
        for before, at in pairwise((-inf, *PASSES)):
            prometheus.backfill("\n".join([*(line for arrival, line in lines if before < arrival <= at), "# EOF\n"]))
            for name, observation in (await signals.collect(requests, START + at, with_cohort=SERVICES)).items():
                seen[name].passes.append(observation)
        for name, each in seen.items():
            each.runs_by_pod = await signals.pods_in_flight(
                "main", "generic", "agents", name, NOW, OVERRIDES.get(name, ())
            )
    finally:
        await signals.close()
    return seen


@pytest.fixture(scope="module")
def seen() -> dict[str, Seen]:
    with Prometheus(program=tools.quickest("prometheus")) as prometheus:  # The prebuilt one is filled by remote write.
        return asyncio.run(watch(prometheus))


@pytest.mark.parametrize("name", ["prompt", "slight", "late", "minute", "single", "slowing", "recovering", *SPLIT])
def test_every_run_counts_once(seen: dict[str, Seen], name: str) -> None:
    pods, passes = SERVICES[name][0], seen[name].passes
    cohorts = [each.cohort for each in passes if each.cohort]
    assert all(earlier.end == later.start for earlier, later in pairwise(cohorts))
    seconds = cohorts[-1].end - cohorts[0].start
    assert seconds >= PASSES[-1] - 40
    runs = sum(level.runs for each in cohorts for level in each.levels)
    assert abs(runs - pods * seconds) < INTERVAL, "less than the runs of one sample"
    assert sum(level.run_seconds for each in passes for level in each.calls) == 6 * runs


@pytest.mark.parametrize("name", ["late", "minute", "single", "mapped", "split-slight", "split-single", "split-minute"])
def test_load_is_exact_from_the_third_pass(seen: dict[str, Seen], name: str) -> None:
    pods = SERVICES[name][0]
    for each in seen[name].passes[2:]:
        assert each.value(SignalName.REQUEST_RATE_60) == pytest.approx(pods)
        assert (each.value(SignalName.IN_FLIGHT), each.problems) == (6 * pods, ())
    assert list(seen[name].runs_by_pod.values()) == [6] * pods, "a scale-in needs these"


@pytest.mark.parametrize("name", SPLIT)
def test_arrivals_are_trusted_only_if_their_window_is_complete(seen: dict[str, Seen], name: str) -> None:
    rates = [each.value(SignalName.ARRIVAL_RATE_60) for each in seen[name].passes]
    true_rate = SERVICES[name][0]
    assert rates[-3:] == pytest.approx([true_rate] * 3, rel=0.1)
    # Until it is measured, a delay of two scrapes cannot be told from a sample that is about to be stored.
    assert min(rate for rate in rates if rate is not None) > 0.8 * true_rate


@pytest.mark.parametrize("name", ["prompt", "split-prompt"])
def test_samples_that_are_on_time_are_trusted_from_the_first_pass(seen: dict[str, Seen], name: str) -> None:
    assert {each.value(SignalName.IN_FLIGHT) for each in seen[name].passes} == {6 * SERVICES[name][0]}


@pytest.mark.parametrize("name", ["prompt", "split-prompt", "recovering"])
def test_delay_of_other_services_or_of_the_past_does_not_apply(seen: dict[str, Seen], name: str) -> None:
    cohort = seen[name].passes[-1].cohort
    assert cohort is not None
    assert cohort.end == NOW - 5


@pytest.mark.parametrize("name", ["overdue", "hopeless"])
def test_delay_above_a_minute_is_reported_and_the_load_is_not_trusted(seen: dict[str, Seen], name: str) -> None:
    assert {(each.problems[0], each.cohort) for each in seen[name].passes[2:]} == {(TOO_LATE, None)}
    assert {each.value(SignalName.IN_FLIGHT) for each in seen[name].passes[2:]} == {None}


def test_end_of_scraping_is_no_delay(seen: dict[str, Seen]) -> None:
    passes = seen["stopped"].passes
    assert {each.signal(SignalName.IN_FLIGHT).health for each in passes[4:7]} == {Health.STALE}
    assert not any(TOO_LATE in each.problems for each in passes)
