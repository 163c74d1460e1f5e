"""Simulated agents with threads: what their clients see, what their exporters record, and how long a scrape waits."""

from __future__ import annotations

from math import inf
from statistics import fmean

import pytest

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.model import Outage, Routing, ServiceModel, Variant
from agentscaler_cli.simulate.engine.targets import PodSample
from agentscaler_cli.simulate.engine.workload import Workload, draw
from agentscaler_cli.simulate.engine.world import World
from agentscaler_cli.simulate.traces.recording import Trace
from tests.support.core.simulated import poisson_workload, workload, world

pytestmark = [pytest.mark.slow, pytest.mark.simulator]


def one_pod(load: Workload, threads: int, timeout: float = inf, *, hides_wait: bool = True) -> World:
    model = ServiceModel(workers=layout.MAX_WORKERS, pool_size=threads, hides_wait=hides_wait, timeout_seconds=timeout)
    return world(load, 1, Variant(routing=Routing.RANDOM, model=model.with_memory(100, 0), memory_limit_bytes=2**40))


def scraped(pod: World, at: float) -> PodSample:
    pod.advance(float(at))  # For an integer, numba would compile the kernel a second time.
    [sample] = pod.view().pod_samples()
    return sample


@pytest.mark.parametrize(("hides_wait", "in_flight", "seconds"), [(True, 2, 80), (False, 4, 120)])
def test_the_exporter_sees_only_runs_that_have_a_thread(hides_wait: bool, in_flight: int, seconds: float) -> None:
    pod = one_pod(workload([1.0] * 4, 20.0), threads=2, hides_wait=hides_wait)
    assert scraped(pod, 15).in_flight == in_flight
    assert scraped(pod, 45).counters[layout.DURATION_SUM] == pytest.approx(seconds)
    assert sorted(pod.state.latency) == pytest.approx([20, 20, 40, 40])


def test_clients_give_up_while_the_exporter_counts_only_successes() -> None:
    # The second client leaves while its run has the thread, and the third while its run waits.
    pod = one_pod(workload([1.0, 2.0, 3.0], 20.0), threads=1, timeout=30)
    counters = scraped(pod, 75).counters
    assert list(pod.state.fate) == [layout.DONE, layout.ABANDONED, layout.ABANDONED]
    assert list(counters[[layout.COMPLETED, layout.ERRORS, layout.SUCCESS_SUM]]) == pytest.approx([2, 0, 40])


@pytest.mark.parametrize(
    ("services", "timeout", "wait"),
    [
        ([5], inf, 0),
        ([5, 8], inf, 4),
        ([5, 8, 2], inf, 6),
        ([5, 8, 2, 9], inf, 7),
        ([5, 8, 2, 9], 6, 6),  # The last client leaves before a thread is free.
        ([5, 8, 9, 9], inf, inf),
    ],
)
def test_a_scrape_waits_as_long_as_the_next_run(services: list[float], timeout: float, wait: float) -> None:
    pod = one_pod(workload([14.0] * len(services), services), threads=2, timeout=timeout)
    assert scraped(pod, 15).thread_wait_seconds == pytest.approx(wait)


@pytest.mark.full
def test_the_wait_of_scrapes_and_of_clients_follows_erlangs_formula() -> None:
    # Four threads at 70 % make 42.9 % of the runs wait, on average for 1 / (4 - 2.8) run times.
    expected = 0.4287 / (4 - 2.8)
    load = poisson_workload(20_000, rate=2.8, mean=1.0)
    pod = one_pod(load, threads=4)
    samples = [scraped(pod, at) for at in range(15, int(load.duration_seconds), 15)]
    pod.advance(load.duration_seconds + 100)
    assert fmean(each.thread_wait_seconds for each in samples) == pytest.approx(expected, rel=0.25)
    assert (pod.state.latency - load.requests["service"]).mean() == pytest.approx(expected, rel=0.15)
    assert samples[-1].counters[layout.DURATION_SUM] / samples[-1].counters[layout.COMPLETED] == pytest.approx(
        1, rel=0.03
    )


def test_pods_cannot_be_sampled_between_scrapes() -> None:
    with pytest.raises(ValueError, match="time of a scrape"):
        scraped(one_pod(workload([1.0], 5.0), threads=1), 20)


def test_a_given_outage_dooms_only_the_runs_within_it() -> None:
    requests = workload([5.0, 15.0, 25.0], 1.0).requests
    trace = Trace("by-hand", requests["arrival"], 30.0, service_seconds=requests["service"])
    drawn = draw(trace, Variant(outage=Outage(share=1.0, begin_seconds=10, end_seconds=20)), seed=0)
    assert list(drawn.requests["doomed"]) == [0, 1, 0]
