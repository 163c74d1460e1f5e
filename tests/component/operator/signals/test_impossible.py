"""Metrics that cannot be true are named and withdrawn, and honest ones are not. Prometheus is real."""

from __future__ import annotations

import asyncio
import random
from bisect import bisect_right
from collections.abc import Callable, Iterator
from itertools import accumulate
from math import inf, log

import pytest
import pytest_asyncio

from agentscaler.api.conditions import Reason
from agentscaler.catalog.metrics import counter, gauge, histogram
from agentscaler.controller.resolve import REQUIRED
from agentscaler.core.model.observation import Health, Observation
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.evaluation.cross_checks import JUMPING_COUNTERS, LEAKING_GAUGE
from agentscaler.signals.evaluation.departures import NO_DEPARTURES
from agentscaler.signals.query.request import Override, SignalRequest
from harness.prometheus import backfilled
from tests.support.signals.stage import NOW, StagedSeries, collector, pod_name, request

pytestmark = pytest.mark.xdist_group("servers")

SECONDS, SCRAPE_SECONDS = 2400, 15
TIMES = range(120, SECONDS + 1, 60)
"""The seconds since the start of the series at which every service is observed."""
HISTOGRAM, GAUGE = "http_server_request_duration_seconds", "http_server_active_requests"
Curve = Callable[[float], float | None]
Seen = dict[str, dict[int, Observation]]
"""Observations by workload and time."""


def always(value: float) -> Curve:
    return lambda _: value


def export(
    stage: StagedSeries, workload: str, count: Curve, total: Curve, active: Curve, *, up: Curve
) -> dict[str, str]:
    """Add one pod's series. Every run is in the bucket up to 30 s. Return the labels of the target."""
    pod = pod_name(workload)
    target = {"namespace": "agents", "pod": pod, "job": "agents", "instance": pod}
    post = {**target, "http_request_method": "POST"}
    done = {**post, "http_response_status_code": "200"}
    stage.series("up", target, up, first=SECONDS)
    for name, labels, curve in (
        (f"{HISTOGRAM}_count", done, count),
        (f"{HISTOGRAM}_sum", done, total),
        *((f"{HISTOGRAM}_bucket", {**done, "le": bound}, count) for bound in ("30", "60", "+Inf")),
        (GAUGE, post, active),
    ):
        stage.series(name, labels, lambda at, curve=curve: curve(at) if up(at) else None, first=SECONDS)
    return target


def add_counter(stage: StagedSeries, workload: str, count: Curve, up: Curve | None = None) -> dict[str, str]:
    return export(stage, workload, count, lambda at: 10 * count(at), always(10), up=up or always(1))


def add_counters(stage: StagedSeries) -> None:
    """Add pods with several processes, and pods that restart."""
    # In the first two, the second process answers only the scrape at 1200 s.
    add_counter(stage, "balanced", lambda at: at / 2 - 20 * (at == 1200))
    add_counter(stage, "uneven", lambda at: (3600 + at) * (0.28 if at == 1200 else 0.72))
    add_counter(stage, "starved", lambda at: at * (0.1 if at % 60 == 30 else 0.9))
    add_counter(stage, "restarted", lambda at: at if at < 1200 else at - 1190)
    add_counter(stage, "looping", lambda at: 14 - at % 135 / 45 + at % 45, up=lambda at: float(at % 45 != 30))
    target = add_counter(
        stage, "overloaded", lambda at: at / 2 + 40 * (at % 60 == 0), up=lambda at: float(at % 60 != 30)
    )
    stage.series("scrape_duration_seconds", target, lambda at: 10.0 if at % 60 == 30 else 4.0, first=SECONDS)
    target = add_counter(stage, "recycled", lambda at: 10 + at % 30)
    stage.series("process_start_time_seconds", target, lambda at: NOW - SECONDS + at - at % 30 - 10, first=SECONDS)
    target = add_counter(stage, "alternating", lambda at: at / 2 + 40 * (at % 30 == 0))
    stage.series("process_start_time_seconds", target, lambda at: NOW - SECONDS + (at % 30 == 0), first=SECONDS)


def add_runs(
    stage: StagedSeries,
    workload: str,
    rate: Callable[[float], float],
    end_of: Callable[[float, float, random.Random], float] = lambda start, seconds, _: start + seconds,
    *,
    mean_seconds: float = 10.0,
    leak: float = 0.0,
) -> None:
    """Add a pod whose runs arrive at random. `end_of` returns a run's end from its start and its usual duration."""
    chance = random.Random(workload)
    starts = [tick / 10 for tick in range(10 * SECONDS) if chance.random() < rate(tick / 10) / 10]
    usual = [chance.lognormvariate(log(mean_seconds) - 0.5, 1.0) for _ in starts]
    runs = sorted((end_of(start, seconds, chance), start) for start, seconds in zip(starts, usual, strict=True))
    ends = [end for end, _ in runs]
    totals = [0.0, *accumulate(end - start for end, start in runs)]
    lowered = [end for end in ends if chance.random() >= leak]
    export(
        stage,
        workload,
        lambda at: bisect_right(ends, at),
        lambda at: totals[bisect_right(ends, at)],
        lambda at: bisect_right(starts, at) - bisect_right(lowered, at),
        up=always(1),
    )


def hanging(share: float, minutes: float) -> Callable[[float, float, random.Random], float]:
    until = 900 + 60 * minutes
    return lambda start, seconds, chance: (
        seconds + (until if 900 < start < until and chance.random() < share else start)
    )


def add_gauges(stage: StagedSeries) -> None:
    """Add a gauge that leaks, and gauges that are high for honest reasons."""
    add_runs(stage, "leaking", lambda at: 2.0 * (at < 1620), leak=0.03)
    add_runs(stage, "steady", always(5))
    add_runs(stage, "long", always(0.5), mean_seconds=900)
    add_runs(stage, "minutes", always(1), mean_seconds=120)
    add_runs(stage, "starting", lambda at: 5.0 * (at > 700), mean_seconds=60)
    add_runs(stage, "falling", lambda at: 5.0 if at < 900 else 0.2, mean_seconds=60)
    add_runs(stage, "piling", always(2), lambda start, seconds, _: start + seconds + max(start - 600, 0) / 2)
    add_runs(stage, "hanging", always(2), hanging(1.0, minutes=15))
    add_runs(stage, "half-hanging", always(2), hanging(0.5, minutes=15))
    add_runs(stage, "rarely-hanging", always(2), hanging(0.1, minutes=8))


def add_timers(stage: StagedSeries) -> None:
    export(stage, "streaming", lambda at: 3 * at, lambda at: 0.006 * at, always(0), up=always(1))
    export(stage, "rarely-used", lambda at: at // 100, lambda at: 0.002 * (at // 100), always(0), up=always(1))
    export(stage, "quick", lambda at: 3 * at, lambda at: 0.6 * at, always(1), up=always(1))


def asked(workload: str, **fields: object) -> SignalRequest:
    usual = {"preset": "opentelemetry", "latency_target_seconds": 30.0, "required": REQUIRED, "uid": workload}
    return request(workload, queue_wait_quantile=None, **(usual | fields))


HONEST = (
    *("restarted", "looping", "recycled"),
    *("steady", "long", "minutes", "starting", "falling", "piling", "hanging", "half-hanging", "rarely-hanging"),
    *("rarely-used", "quick", "streaming"),
)
IMPOSSIBLE = ("balanced", "uneven", "starved", "alternating", "overloaded", "leaking")
POST = ("http_request_method", "POST")
MAPPED = (Override("duration", histogram(HISTOGRAM, POST)), Override("requests", counter(f"{HISTOGRAM}_count", POST)))


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    stage = StagedSeries()
    stage.step_seconds = SCRAPE_SECONDS
    for add in (add_counters, add_gauges, add_timers):
        add(stage)
    with backfilled(stage.text) as prometheus:
        yield prometheus.url


async def observe(url: str, requests: list[SignalRequest], times: range) -> Seen:
    signals = collector(url, scrape_interval_seconds=SCRAPE_SECONDS)
    passes = {at: await signals.collect(requests, NOW - SECONDS + at) for at in times}
    await signals.close()
    return {each.uid: {at: seen[each.uid] for at, seen in passes.items()} for each in requests}


async def observe_once(url: str, wanted: SignalRequest, at: int) -> Observation:
    return (await observe(url, [wanted], range(at, at + 1)))[wanted.uid][at]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def seen(url: str) -> Seen:
    return await observe(url, [asked(workload) for workload in (*HONEST, *IMPOSSIBLE)], TIMES)


def cause(observation: Observation) -> str:
    return next((text for reason, text in observation.problems[:1] if reason == Reason.SIGNALS_INVALID), "")


def times_of(message: str, seen: dict[int, Observation]) -> list[int]:
    return [at for at, observation in seen.items() if cause(observation) == message]


@pytest.mark.parametrize("workload", HONEST)
def test_an_honest_service_is_never_doubted(seen: Seen, workload: str) -> None:
    assert not {at: cause(each) for at, each in seen[workload].items() if cause(each)}
    assert seen[workload][SECONDS].value(S.REQUEST_RATE_600) > 0


@pytest.mark.parametrize("workload", ["balanced", "uneven"])
def test_one_jump_is_found_at_once_and_for_as_long_as_it_inflates_a_rate(seen: Seen, workload: str) -> None:
    found = times_of(JUMPING_COUNTERS, seen[workload])
    assert found == list(range(1200, 1800, 60))


@pytest.mark.parametrize("workload", ["starved", "alternating", "overloaded"])
def test_counters_that_keep_jumping_give_no_rate_error_ratio_or_latency(seen: Seen, workload: str) -> None:
    assert set(times_of(JUMPING_COUNTERS, seen[workload])) >= set(range(240, SECONDS, 60))
    last = seen[workload][SECONDS]
    for name in (S.REQUEST_RATE_60, S.REQUEST_RATE_600, S.ERROR_RATIO, S.LATENCY, S.BUSIEST_POD_LOAD_60):
        assert last.signal(name).health is Health.INVALID, name
    assert (last.value(S.IN_FLIGHT), last.at_least(S.IN_FLIGHT)) == (None, 10)


@pytest.mark.parametrize(("seconds_ago", "message"), [(30, ""), (3000, JUMPING_COUNTERS)], ids=["recent", "old"])
async def test_a_container_restart_explains_the_jumps_of_a_pod(url: str, seconds_ago: int, message: str) -> None:
    pod = pod_name("starved")
    departures = asyncio.get_running_loop().create_future()
    departures.set_result({"starved": NO_DEPARTURES.after({pod: False}, NOW, {pod: NOW - seconds_ago})})
    signals = collector(url, scrape_interval_seconds=SCRAPE_SECONDS)
    observed = await signals.collect([asked("starved")], NOW, departures)
    await signals.close()
    assert cause(observed["starved"]) == message


async def test_no_load_is_derived_from_mapped_counters_that_jump(url: str) -> None:
    overrides = (*MAPPED, Override("in_flight", gauge("absent")))
    observed = await observe_once(url, asked("balanced", overrides=overrides), 1200)
    assert cause(observed) == JUMPING_COUNTERS
    assert observed.at_least(S.IN_FLIGHT) is None


def test_a_leaking_gauge_yields_to_the_completed_runs_even_after_the_traffic_ends(seen: Seen) -> None:
    found = times_of(LEAKING_GAUGE, seen["leaking"])
    assert min(found, default=inf) <= 1380
    assert found == list(range(found[0], SECONDS + 1, 60))
    busy = seen["leaking"][1500]
    assert busy.value(S.IN_FLIGHT) is None
    assert busy.at_least(S.IN_FLIGHT) == pytest.approx(20, rel=0.3)
    assert busy.at_least(S.IN_FLIGHT_MAX) is None
    assert seen["leaking"][SECONDS].at_least(S.IN_FLIGHT) == 0


async def test_a_mapped_gauge_is_compared_only_with_mapped_durations(url: str) -> None:
    own_gauge = Override("in_flight", gauge(GAUGE))
    assert cause(await observe_once(url, asked("leaking", overrides=(*MAPPED, own_gauge)), 1560)) == LEAKING_GAUGE
    assert cause(await observe_once(url, asked("leaking", overrides=(own_gauge,)), 1560)) == ""
