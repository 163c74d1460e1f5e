"""The cohort counters."""

import asyncio
import json
import math
import tracemalloc
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from prometheus_client import CollectorRegistry

from agentscaler_runtime import MeasurementSettings, RejectedError, Runtime, Settings, WorkerSettings
from agentscaler_runtime.asgi import Message, Middleware, Receive, Send
from agentscaler_runtime.cohort_metrics import CohortCollector, SharedCohortCounters
from agentscaler_runtime.cohorts import LEVELS, Admitted, Cohorts
from agentscaler_runtime.run_queue import Admission
from clients.python.tests.support import Clock, sample, settle, until

CASES = json.loads((Path(__file__).parents[2] / "testdata" / "cohorts.json").read_text())["cases"]


def check(cohorts: Cohorts, speeds: dict[str, list[float]]) -> None:
    registry = CollectorRegistry()
    registry.register(CohortCollector(cohorts))
    for prefix, least in (("agent_cohort", 1), ("agent_cohort_quick", 50)):
        logs = {level: [math.log(v) for v in speeds.get(level, []) if v >= least] for level in map(str, LEVELS)}
        for level, its in logs.items():
            labels = {"concurrency": level}
            assert registry.get_sample_value(f"{prefix}_runs_total", labels) == len(its), level
            assert registry.get_sample_value(f"{prefix}_log_speed_total", labels) == pytest.approx(sum(its)), level
        squares = sum(each**2 for its in logs.values() for each in its)
        assert registry.get_sample_value(f"{prefix}_log_speed_squares_total") == pytest.approx(squares)


def on_clock(runtime: Runtime) -> Clock:
    clock = Clock()
    runtime.metrics.cohorts = Cohorts(60, clock)
    return clock


@pytest.mark.parametrize("steps", CASES.values(), ids=list(CASES))
def test_shared_case(steps: list[dict[str, Any]]) -> None:
    clock = Clock()
    cohorts = Cohorts(60, clock)
    runs: list[Admitted] = []
    for step in steps:
        clock.now = step["at"]
        match step:
            case {"start": count}:
                runs += [cohorts.start() for _ in range(count)]
            case {"succeed": run} | {"fail": run}:
                cohorts.finish(runs[run], succeeded="succeed" in step)
            case {"horizon": seconds}:
                cohorts.retune(seconds)
            case _:
                check(cohorts, step["expect"])


def test_a_run_is_quick_if_it_succeeds_within_a_fiftieth_of_the_horizon() -> None:
    clock = Clock()
    cohorts = Cohorts(100, clock)
    failed, instant, quick, slow = (cohorts.start() for _ in range(4))
    for run, seconds in ((failed, 0), (instant, 0), (quick, 2), (slow, 0.5)):
        clock.now += seconds
        cohorts.finish(run, succeeded=run is not failed)
    check(cohorts, {})
    clock.now += 100
    check(cohorts, {"1": [1], "2": [1000], "3": [50], "4": [40]})


def test_memory_is_bounded_without_scrapes() -> None:
    clock = Clock()
    cohorts = Cohorts(3600, clock)
    tracemalloc.start()
    try:
        for _ in range(15_000):
            cohorts.finish(cohorts.start(), succeeded=True)
            clock.now += 1
        used_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used_bytes < 2**20
    clock.now += 3700
    check(cohorts, {"1": [1000] * 15_000})


async def test_only_a_run_that_succeeds_for_its_client_is_fast(tmp_path: Path) -> None:
    async with Runtime(settings_directory=tmp_path) as runtime:
        clock = on_clock(runtime)
        with runtime.unqueued_run(), suppress(ConnectionError):
            async with runtime.run() as failed, runtime.run() as abandoned, runtime.run():
                failed.fail()
                abandoned.abandon()
                clock.now += 10
            async with runtime.run():
                clock.now += 10
                raise ConnectionError
        clock.now += 61
        check(runtime.metrics.cohorts, {"1": [3], "2": [1, 1], "3": [1], "4": [6]})
        assert sample(runtime.metrics, "agent_requests_total", status="success") == 3


async def test_the_queue_and_reserved_workers_affect_neither_level_nor_speed(tmp_path: Path) -> None:
    defaults = Settings(workers=WorkerSettings(max_concurrent=1))
    async with Runtime(settings_directory=tmp_path, defaults=defaults, queue_size=2) as runtime:
        clock, go = on_clock(runtime), asyncio.Event()

        async def run() -> None:
            async with runtime.run():
                await go.wait()

        assert runtime.reserve_worker()
        runs = [asyncio.create_task(run()) for _ in range(2)]
        await settle()
        with pytest.raises(RejectedError):
            await run()
        clock.now += 100
        runtime.limiter.resize(3)
        await settle()
        clock.now += 12
        go.set()
        await asyncio.gather(*runs)
        clock.now += 49
        check(runtime.metrics.cohorts, {"1": [5], "2": [5]})


async def test_a_run_that_has_queued_for_long_counts_only_toward_the_level_of_others(tmp_path: Path) -> None:
    async with Runtime(settings_directory=tmp_path) as runtime:
        clock = on_clock(runtime)
        async with runtime.run(Admission(waited_seconds=16)), runtime.run(Admission(waited_seconds=14)):
            clock.now += 10
        clock.now += 51
        check(runtime.metrics.cohorts, {"2": [6]})


async def test_the_horizon_comes_from_the_file_or_else_from_the_defaults(tmp_path: Path) -> None:
    (tmp_path / "tuning.json").write_text('{"generation": 1, "measurement": {"horizonSeconds": 5}}')
    runtime = Runtime(
        settings_directory=tmp_path, defaults=Settings(measurement=MeasurementSettings(horizon_seconds=9))
    )
    clock = on_clock(runtime)
    async with runtime:
        async with runtime.run():
            clock.now += 1
        clock.now += 4.1
        check(runtime.metrics.cohorts, {"1": [5]})
        (tmp_path / "tuning.json").write_text('{"generation": 2}')
        await until(lambda: runtime.applied_generation == 2, "the file is applied")
        async with runtime.run():
            clock.now += 1
        clock.now += 8.1
        check(runtime.metrics.cohorts, {"1": [5, 9]})


@pytest.mark.parametrize(("responds_first", "speed"), [(False, 1), (True, 6)])
async def test_an_asgi_client_abandons_a_run_by_leaving_before_the_response(
    tmp_path: Path, responds_first: bool, speed: float
) -> None:
    async def app(_: Message, receive: Receive, send: Send) -> None:
        if responds_first:
            await send({"type": "http.response.start", "status": 200})
        clock.now += 10
        await receive()

    async def disconnect() -> Message:
        return {"type": "http.disconnect"}

    async with Runtime(settings_directory=tmp_path) as runtime:
        clock = on_clock(runtime)
        scope = {"type": "http", "method": "POST", "path": "/"}
        await Middleware(app, runtime)(scope, disconnect, asyncio.Queue[Message]().put)
        clock.now += 60
        check(runtime.metrics.cohorts, {"1": [speed]})


def test_no_process_writes_its_counters_during_a_scrape(tmp_path: Path) -> None:
    clock = Clock()
    cohorts = Cohorts(60, clock)
    writer, reader = SharedCohortCounters(cohorts, tmp_path), SharedCohortCounters(Cohorts(60), tmp_path)
    run = cohorts.start()
    clock.now += 60 / math.e**4
    cohorts.finish(run, succeeded=True)
    clock.now += 60

    def written() -> list[float]:
        counters = (*(levels[0] for levels in writer._by_level.values()), *writer._overall.values())
        return [next(iter(each.collect())).samples[0].value for each in counters]

    with reader.reading():
        writer.write()
        assert written() == [0] * 6
    for _ in range(2):
        writer.write()
        assert written() == pytest.approx([1, 4, 1, 4, 16, 16])


@pytest.mark.parametrize(("horizon", "expected"), [(200, {"1": [1], "2": [100], "3": [20], "4": [4 / 3]}), (50, {})])
def test_a_longer_horizon_keeps_the_runs_that_are_not_due_and_a_shorter_one_drops_them(
    horizon: int, expected: dict[str, list[float]]
) -> None:
    clock = Clock()
    cohorts = Cohorts(100, clock)
    failed, quick, ended, open_run = (cohorts.start() for _ in range(4))
    for run, seconds in ((failed, 0), (quick, 1), (ended, 9)):
        clock.now += seconds
        cohorts.finish(run, succeeded=run is not failed)
    cohorts.retune(horizon)
    clock.now += 140
    cohorts.finish(open_run, succeeded=True)
    check(cohorts, {})
    clock.now += 51
    check(cohorts, expected)


async def test_an_observed_run_is_load_that_takes_no_worker(tmp_path: Path) -> None:
    async with Runtime(settings_directory=tmp_path) as runtime:
        value = runtime.metrics.registry.get_sample_value
        finished = runtime.observe_run()
        discarded = runtime.observe_run()
        assert (value("agent_inflight_requests"), runtime.running) == (2, 0)
        finished.finish(7.0)
        discarded.discard()
        assert value("agent_inflight_requests") == 0
        assert value("agent_request_duration_seconds_count", {"status": "success"}) == 1
        assert value("agent_request_duration_seconds_sum", {"status": "success"}) == 7.0
