"""Cohorts from a real Prometheus: exact increases over windows that do not overlap."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterator
from itertools import pairwise
from math import nan
from typing import Any, Final

import pytest
from aiohttp import web

from agentscaler.core.model.cohort import LEVELS, Cohort, Level
from agentscaler.core.model.observation import Observation
from agentscaler.core.model.open_calls import CallLevel
from agentscaler.signals.client.capabilities import LONG_BYTES, Capabilities
from agentscaler.signals.client.errors import Refused
from agentscaler.signals.client.prometheus import PrometheusClient, QueryResponse
from agentscaler.signals.cohort_reader import MAX_WINDOWS
from agentscaler.signals.collector import Collector
from agentscaler.signals.query import moving_pods
from agentscaler.signals.query.cohorts import LOG_SPEED
from harness.prometheus import backfilled
from tests.support.signals.fake import UID, Fake, Handler, answering
from tests.support.signals.stage import NOW, StagedSeries, collector, pod_name, request

pytestmark = [pytest.mark.varies, pytest.mark.xdist_group("servers")]

PAST: Final = 300
START, END = NOW - 20, NOW - 5
"""The first window of a pass at `NOW`."""
ONE_POD: Final = Cohort(START, END, (Level(2, 15.0, 30.0), Level(8, 45.0, 0.0)), 60.0)
EXPORTED: Final = {
    "resultType": "vector",
    "result": [{"metric": {"namespace": "agents", "obj": "researcher", "signal": "cohortPods"}, "value": [END, "1"]}],
}
Count = Callable[[float], float | None]


def steady(ago: float) -> float:
    return PAST - ago


def add_pod(stage: StagedSeries, pod: str, count: Count = steady, *, first: int = PAST, **extra: str) -> None:
    """Add the counters of a pod. `count` gives its runs at level 2, by the seconds before `NOW`."""
    labels = {"namespace": "agents", "pod": pod, "job": "agents", "instance": pod, **extra}

    def add(name: str, value: Callable[[float], float], **level: str) -> None:
        def sample(offset: float) -> float | None:
            runs = count(first - offset)
            return None if runs is None else float(value(runs))

        stage.series(name, labels | level, sample, first=first)

    add("up", lambda _: 1)
    add("agent_cohort_log_speed_squares_total", lambda runs: 4 * runs)
    for level in LEVELS:
        for name, factors in (("runs", {2: 1, 8: 3}), ("log_speed", {2: 2})):
            factor = factors.get(level, 0)
            add(f"agent_cohort_{name}_total", lambda runs, factor=factor: factor * runs, concurrency=str(level))


def add_quick_pod(
    stage: StagedSeries, pod: str, count: Count = steady, level: str = "2", **changed: float | None
) -> None:
    """Add a pod with two runs per second, of which one is quick. `changed` replaces or drops what that run adds."""
    labels = {"namespace": "agents", "pod": pod, "job": "agents", "instance": pod}
    stage.gauge("up", 1, labels, first=PAST)
    quick = {"runs": 1, "log_speed": 5, "log_speed_squares": 25} | changed
    whole = {"runs": 2, "log_speed": 6, "log_speed_squares": 26}
    for prefix, at, factors in (("", "2", whole), ("quick_", level, quick)):
        for name, factor in factors.items():
            if factor is not None:
                stage.series(
                    f"agent_cohort_{prefix}{name}_total",
                    labels if name.endswith("squares") else labels | {"concurrency": at},
                    lambda offset, factor=factor: float(factor * (count(PAST - offset) or 0)),
                    first=PAST,
                )


def add_calls(stage: StagedSeries, pod: str, level: int, count: Count = steady) -> None:
    """Add the counters of a level at which the pod has one open call."""
    labels = {"namespace": "agents", "pod": pod, "job": "agents", "instance": pod, "concurrency": str(level)}
    for name, factor in (("run", level), ("call", 1)):
        stage.series(
            f"agent_open_{name}_seconds_total",
            labels,
            lambda offset, factor=factor: (seconds := count(PAST - offset)) and float(factor * seconds),
            first=PAST,
        )


def add_runs(stage: StagedSeries, pod: str, level: int, count: Count = steady, log_speed: float = 0.0) -> None:
    """Add a pod that has runs at one level only. With the speed 1, they move no other counter."""
    labels = {"namespace": "agents", "pod": pod, "job": "agents", "instance": pod}
    stage.gauge("up", 1, labels, first=PAST)
    for name, factor in (("runs", 1.0), ("log_speed", log_speed), ("log_speed_squares", log_speed**2)):
        stage.series(
            f"agent_cohort_{name}_total",
            labels if name.endswith("squares") else labels | {"concurrency": str(level)},
            lambda offset, factor=factor: None if (runs := count(PAST - offset)) is None else factor * runs,
            first=PAST,
        )


def add_first_run(stage: StagedSeries, workload: str, metric: str) -> None:
    """Add a pod whose last scrape of the window shows its first run, in `metric` and in the open calls."""
    pod = pod_name(workload)
    add_runs(stage, pod, 1, lambda _: 0)
    add_calls(stage, pod, 1, lambda ago: 3 if ago <= 5 else None)
    labels = {"namespace": "agents", "pod": pod, "job": "agents", "instance": pod}
    stage.series(metric, labels, lambda offset: float(PAST - offset <= 5), first=PAST)


FIRST_RUNS: Final = {"running": "agent_inflight_requests", "ended": "agent_requests_total"}
LONG_NAME: Final = "long" * 10
BAD_QUICK: Final[dict[str, dict[str, Any]]] = {
    "quick-nan": {"log_speed": nan},
    "quick-falling": {"runs": -1},
    "quick-too-many": {"runs": 3, "log_speed": 15, "log_speed_squares": 75},
    "quick-no-runs": {"runs": None},
    "quick-no-logs": {"log_speed": None},
    "quick-no-squares": {"log_speed_squares": None},
    "quick-only-squares": {"runs": None, "log_speed": None},
    "quick-other-level": {"level": "3"},
    "quick-unknown-level": {"level": "7"},
}
SPOILED: Final[dict[str, Count]] = {
    "reset": lambda ago: steady(ago) if ago > 10 else 10 - ago,
    "overtaken": lambda ago: {15: 900, 10: 300, 5: 400}.get(int(ago), steady(ago)),
    "new": lambda ago: 15 - ago if ago <= 15 else None,
}
"""Workload -> the counter of its second pod, which must be left out."""


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    stage = StagedSeries()
    for workload in ("two", "doubled", "copied", "invalid", *SPOILED):
        add_pod(stage, pod_name(workload))
    add_pod(stage, pod_name("two", number=1))
    for workload, count in SPOILED.items():
        add_pod(stage, pod_name(workload, number=1), count)
        add_calls(stage, pod_name(workload), 2)
        add_calls(stage, pod_name(workload), 8, SPOILED["new"])
        add_calls(stage, pod_name(workload, number=1), 4, count)
    add_calls(stage, pod_name("two"), 2)
    add_calls(stage, pod_name("two"), 4, lambda ago: ago)
    add_pod(stage, pod_name("mixed"))
    add_quick_pod(stage, pod_name("mixed", number=1))
    add_quick_pod(stage, pod_name("mixed", number=2), SPOILED["overtaken"])
    for workload, changed in BAD_QUICK.items():
        add_quick_pod(stage, pod_name(workload), **changed)
    add_pod(stage, pod_name("copied"), replica="b")
    add_pod(stage, pod_name("invalid", number=1), lambda ago: nan if ago < 10 else 0)
    add_pod(stage, pod_name("idle"), lambda _: 7)
    add_runs(stage, pod_name("failing"), 4)
    add_runs(stage, pod_name("failing-high"), 64)
    add_runs(stage, pod_name("wide"), 8, log_speed=1)
    add_runs(stage, pod_name("wide", number=1), 10, log_speed=2)
    add_runs(stage, pod_name("wide", number=2), 128, SPOILED["reset"])
    add_runs(stage, pod_name("after-gap"), 4, lambda ago: 1 if ago >= 200 else 8 if ago <= 10 else None)
    add_runs(stage, pod_name("unknown-level"), 7)
    add_runs(stage, pod_name("never-valid"), 4, lambda _: nan)
    for workload, metric in FIRST_RUNS.items():
        add_first_run(stage, workload, metric)
    for number in range(27):
        add_runs(stage, pod_name(LONG_NAME, number=number), 4)
    add_pod(stage, "odd-\ufffd", agent_deployment="odd")
    add_pod(stage, "set-0", lambda ago: steady(ago) if ago > 15 else None)
    add_pod(stage, "set-0", lambda ago: 100 * (15 - ago) if ago <= 15 else None, instance="another address")
    add_pod(stage, "set-1")
    add_pod(stage, pod_name("removed"))
    # The last sample leaves Prometheus' lookback of 5 minutes within the window, which acts like a staleness marker.
    add_pod(stage, pod_name("removed", number=1), lambda ago: 400 - ago if ago >= 310 else None, first=400)
    stage.gauge("up", 1, {"namespace": "agents", "pod": pod_name("older"), "job": "agents"}, first=PAST)
    stage.step_seconds = 15  # The other scrapes of this pod have another interval and phase.
    add_pod(stage, pod_name("doubled"), first=PAST - 2, job="other")
    add_pod(stage, pod_name("doubled"), first=PAST - 9, prometheus_replica="b")
    with backfilled(stage.text) as prometheus:
        yield prometheus.url


@pytest.fixture
async def signals(url: str) -> AsyncIterator[Collector]:
    made = collector(url)
    yield made
    await made.close()


@pytest.fixture
def sent(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The queries for the increase of the counters."""
    texts: list[str] = []
    instant = PrometheusClient.instant

    def noting(client: PrometheusClient, promql: str, *arguments: float) -> QueryResponse:
        if LOG_SPEED in promql:
            texts.append(promql)
        return instant(client, promql, *arguments)

    monkeypatch.setattr(PrometheusClient, "instant", noting)
    return texts


async def observe(signals: Collector, workload: str, now: float = NOW, **fields: Any) -> Observation:
    asked = request(workload, **fields)
    return (await signals.collect([asked], now, None, {asked.uid}))[asked.uid]


async def test_pods_are_summed_by_level(signals: Collector) -> None:
    seen = await observe(signals, "two")
    assert seen.cohort == Cohort(START, END, (Level(2, 30.0, 60.0), Level(8, 90.0, 0.0)), 120.0)
    assert seen.counts_cohorts is True


@pytest.mark.parametrize("workload", [*SPOILED, "removed"])
async def test_pod_with_a_reset_or_without_one_end_is_left_out(signals: Collector, workload: str) -> None:
    assert (await observe(signals, workload)).cohort == ONE_POD


@pytest.mark.parametrize("workload", SPOILED)
async def test_open_calls_include_a_new_level_but_no_new_or_reset_pod(signals: Collector, workload: str) -> None:
    assert (await observe(signals, workload)).calls == (CallLevel(2, 30.0, 15.0), CallLevel(8, 80.0, 10.0))


async def test_a_falling_counter_makes_the_open_calls_unknown(signals: Collector) -> None:
    assert (await observe(signals, "two")).calls == ()


async def test_quick_runs_come_from_the_pods_that_count_them_and_had_no_reset(signals: Collector) -> None:
    levels = (Level(2, 45.0, 120.0), Level(8, 45.0, 0.0))
    assert (await observe(signals, "mixed")).cohort == Cohort(START, END, levels, 450.0, (Level(2, 15.0, 75.0),), 375.0)


@pytest.mark.parametrize("workload", BAD_QUICK)
async def test_invalid_quick_runs_leave_the_cohort_intact(signals: Collector, workload: str) -> None:
    assert (await observe(signals, workload)).cohort == Cohort(START, END, (Level(2, 30.0, 90.0),), 390.0)


async def test_pod_that_returns_under_its_name_is_left_out(signals: Collector) -> None:
    assert (await observe(signals, "set", pods="set-[0-9]")).cohort == ONE_POD


@pytest.mark.parametrize(
    ("workload", "preset", "cohort", "counts"),
    [
        ("idle", "generic", Cohort(START, END), True),
        ("invalid", "generic", None, True),
        ("older", "generic", None, False),
        ("two", "celery", None, False),
        ("unscraped", "generic", None, None),
        ("copied", "generic", None, None),
    ],
)
async def test_no_runs_differs_from_unknown(
    signals: Collector, workload: str, preset: str, cohort: Cohort | None, counts: bool | None
) -> None:
    seen = await observe(signals, workload, preset=preset)
    assert (seen.cohort, seen.counts_cohorts) == (cohort, counts)


@pytest.mark.parametrize("max_listed_pods", [0, 1, moving_pods.MAX_LISTED_PODS])
async def test_every_increase_is_found_with_and_without_lists_of_pods(
    signals: Collector, monkeypatch: pytest.MonkeyPatch, max_listed_pods: int
) -> None:
    monkeypatch.setattr(moving_pods, "MAX_LISTED_PODS", max_listed_pods)
    expected = {
        "failing": Cohort(START, END, (Level(4, 15.0, 0.0),)),
        "failing-high": Cohort(START, END, (Level(64, 15.0, 0.0),)),
        "wide": Cohort(START, END, (Level(8, 15.0, 15.0), Level(10, 15.0, 30.0)), 75.0),
        "after-gap": Cohort(START, END, (Level(4, 7.0, 0.0),)),
        "unknown-level": None,
        "never-valid": None,
        "odd": ONE_POD,
    }
    assert {workload: (await observe(signals, workload)).cohort for workload in expected} == expected


@pytest.mark.parametrize("workload", FIRST_RUNS)
async def test_open_calls_of_a_first_run_are_found_before_any_cohort(signals: Collector, workload: str) -> None:
    seen = await observe(signals, workload)
    assert (seen.cohort, seen.calls) == (Cohort(START, END), (CallLevel(1, 3.0, 3.0),))


async def test_only_counters_that_have_moved_are_read(signals: Collector, sent: list[str]) -> None:
    await observe(signals, "idle")
    assert not sent
    requests = [request(workload) for workload in ("idle", "failing")]
    await signals.collect(requests, NOW + 1, None, {each.uid for each in requests})
    (text,) = sent
    assert pod_name("failing") in text
    assert not any(each in text for each in (pod_name("idle"), pod_name("two"), "agent_cohort_quick", "concurrency!~"))


async def test_pods_are_not_listed_if_the_server_would_reject_the_length(
    signals: Collector, sent: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    limited = Capabilities(native_histograms=False, quoted_names=False, long_queries=False)
    monkeypatch.setattr("agentscaler.signals.client.capabilities.detect", lambda *_: limited)
    assert (await observe(signals, LONG_NAME)).cohort == Cohort(START, END, (Level(4, 27 * 15.0, 0.0),))
    (text,) = sent
    assert len(text) <= LONG_BYTES
    assert LONG_NAME not in text


@pytest.mark.parametrize("is_refused", [True, False])
async def test_cohort_is_unknown_and_not_empty_if_its_counters_cannot_be_read(
    signals: Collector, monkeypatch: pytest.MonkeyPatch, is_refused: bool
) -> None:
    instant = PrometheusClient.instant

    def failing(client: PrometheusClient, promql: str, *arguments: float) -> QueryResponse:
        if LOG_SPEED not in promql:
            return instant(client, promql, *arguments)
        if is_refused:
            raise Refused("too many samples", 422)
        return QueryResponse([{"metric": "malformed"}])

    monkeypatch.setattr(PrometheusClient, "instant", failing)
    seen = await observe(signals, "two")
    assert (seen.cohort, seen.counts_cohorts) == (None, None)


async def test_windows_count_every_run_once_despite_jitter_and_duplicate_scrapes(signals: Collector) -> None:
    cohorts: list[Cohort] = []
    for ago in (120, 104.9, 90.1, 87.7, 59.99, 46.5, 30.01, 13.2, 0):
        await signals.collect([request("doubled")], NOW - ago - 1)  # A pass without a decision takes no cohort.
        seen = await observe(signals, "doubled", NOW - ago)
        assert seen.cohort is not None
        cohorts.append(seen.cohort)
    assert all(earlier.end == later.start for earlier, later in pairwise(cohorts))
    assert (cohorts[0].start, cohorts[-1].end) == (NOW - 140, END)
    assert sum(level.runs for each in cohorts for level in each.levels) == 4 * 135
    assert sum(each.squares for each in cohorts) == 4 * 135


async def test_many_different_windows_share_queries_without_overlap(signals: Collector) -> None:
    ends: dict[str, float] = {}
    workloads = ("two", "idle", "doubled", *SPOILED)
    for turn, workload in enumerate(workloads):
        cohort = (await observe(signals, workload, NOW - 60 + 5 * turn)).cohort
        assert cohort is not None
        ends[f"agents/{workload}"] = cohort.end
    requests = [request(workload) for workload in workloads]
    await signals.collect(requests, NOW)
    before = signals.queries
    await signals.collect(requests, NOW)
    usual, before = signals.queries - before, signals.queries
    seen = await signals.collect(requests, NOW, None, ends)
    assert 1 < signals.queries - before - usual <= 2 * MAX_WINDOWS
    for uid, end in ends.items():
        cohort = seen[uid].cohort
        assert cohort is not None
        assert end <= cohort.start < cohort.end == END


@pytest.mark.parametrize(
    "fault",
    [answering(500, "broken"), answering(422, "refused"), answering(warnings=["a store is down"], data=EXPORTED)],
)
async def test_failed_cohort_query_changes_nothing_else(fake: Fake, fault: Handler) -> None:
    of_cohorts = answering(data=EXPORTED)

    async def handler(received: web.Request) -> web.StreamResponse:
        is_cohort = "agent_cohort" in str((await received.post())["query"])
        return await (of_cohorts if is_cohort else answering())(received)

    fake.handler = handler
    signals = collector(fake.url)
    assert (await observe(signals, "researcher", NOW - 15)).counts_cohorts
    usual = (await signals.collect([request()], NOW))[UID]
    of_cohorts = fault
    assert await observe(signals, "researcher") == usual
    assert (await signals.collect([request()], NOW))[UID] == usual
    await signals.close()
