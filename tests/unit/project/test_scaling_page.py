"""`decide` gives the results of the worked examples in "How scaling works".

Each test reads its inputs and its expected result from a sentence of the page, so neither can change alone.
"""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from agentscaler.core.model.decision import Decision
from agentscaler.core.model.memory import Footprint, Moments
from agentscaler.core.model.state import ControllerState, Startup
from agentscaler_cli.terminal.manifest import policy_of
from tests.support import ROOT
from tests.support.core.worlds import MEBIBYTE, TARGET, Loop

PAGE = " ".join((ROOT / "docs/concepts/scaling.md").read_text(encoding="utf-8").split())
TEMPLATE = {"spec": {"containers": [{"name": "agent", "image": "agent:1", "ports": [{"containerPort": 8000}]}]}}
POLICY = policy_of({"spec": {"gate": {}, "template": TEMPLATE, "tuning": {"replicas": {"max": 100}}}})
PASSES_PER_MINUTE = 60 // int(POLICY.interval_seconds)


def numbers(sentence: str) -> list[int]:
    """Return the numbers that the page has in the places of each `#`."""
    found = re.search(re.escape(sentence).replace(r"\#", r"(\d+)"), PAGE)
    assert found, f"The page no longer says: {sentence}"
    return [int(each) for each in found.groups()]


LOAD, RUN_SECONDS = numbers("A service has # runs of # seconds in flight")
IDLE_MIB, RUN_MIB = numbers("An idle pod uses # MiB, and each run adds # MiB")
(REPLICAS,) = numbers("/ 8 rounds up to # pods")


class Service:
    """The service of the worked example, whose memory per run the operator has already learned."""

    def __init__(self, pods: int, run_mib: int = RUN_MIB) -> None:
        samples = [(runs, (IDLE_MIB + run_mib * runs) * MEBIBYTE) for runs in (2, 4, 6)] * 10
        moments = Moments(
            n=len(samples),
            x=sum(x for x, _ in samples),
            y=sum(y for _, y in samples),
            xx=sum(x * x for x, _ in samples),
            xy=sum(x * y for x, y in samples),
            yy=sum(y * y for _, y in samples),
        )
        target = replace(TARGET, replicas=pods, ready_replicas=pods)
        self.loop = Loop(POLICY, target, ControllerState(footprint=Footprint(moments=moments)))
        self.run_mib = run_mib

    def decide(self, running: int, queued: int = 0) -> Decision:
        per_pod = running / self.loop.target.replicas
        memory = (IDLE_MIB + self.run_mib * per_pod) * MEBIBYTE
        settings = self.loop.state.settings
        return self.loop.tick(
            seconds=POLICY.interval_seconds,
            in_flight=running,
            in_flight_max=per_pod,
            queue_depth=queued,
            request_rate_60=running / RUN_SECONDS,
            request_rate_300=running / RUN_SECONDS,
            service_time=RUN_SECONDS,
            worker_limit=settings.workers if settings else 8,
            memory_max_bytes=memory,
            memory_mean_bytes=memory,
            cache_bytes=0,
        )

    def replicas_after(self, minutes: int, running: int) -> int:
        return [self.decide(running) for _ in range(minutes * PASSES_PER_MINUTE)][-1].settings.replicas


def test_the_workers_are_the_runs_that_fit_into_memory() -> None:
    idle, per_run, workers = numbers("**Workers.** (819 - #) / # = # runs fit")
    assert (idle, per_run) == (IDLE_MIB, RUN_MIB)
    assert Service(REPLICAS).decide(LOAD).settings.workers == workers


def test_longer_prompts_leave_room_for_fewer_workers() -> None:
    run_mib, _, workers = numbers("a run now needs # MiB, only (819 - 490) / # = # runs fit")
    settings = Service(REPLICAS, run_mib).decide(LOAD).settings
    assert settings.workers == workers
    assert settings.replicas > REPLICAS


def test_the_headroom_is_a_reserve_and_a_standard_deviation() -> None:
    (headroom,) = numbers("The # extra places are the *headroom*")
    assert Service(REPLICAS).decide(LOAD).margin_runs == pytest.approx(headroom, abs=0.5)


def test_too_few_pods_become_the_computed_count() -> None:
    pods, replicas = numbers("| # pods or fewer | It gets #.")
    assert Service(pods).replicas_after(5, LOAD) == replicas == REPLICAS


def test_a_count_near_the_computed_one_stays() -> None:
    low, high = numbers("| # to # pods | Nothing changes.")
    counts = list(range(low, high + 1))
    assert [Service(pods).replicas_after(5, LOAD) for pods in counts] == counts


def test_too_many_pods_keep_a_second_standard_deviation() -> None:
    pods, replicas = numbers("| # pods or more | It gets #.")
    assert Service(pods).replicas_after(5, LOAD) == replicas


def test_a_burst_gets_workers_for_its_arrivals_and_its_backlog() -> None:
    usual, rate, seconds = numbers("the arrivals jump from # to # runs per second, and runs take # seconds")
    running, queued, start_seconds = numbers("The pods have #, and # are queued. New pods take # seconds")
    (sustained,), (planned,) = numbers("That makes # runs"), numbers("The operator plans for # runs, or")
    loop = Loop(POLICY, replace(TARGET, replicas=8, ready_replicas=8), ControllerState(startup=Startup(start_seconds)))
    rates = {"request_rate_60": usual, "arrival_rate_60": usual, "service_time": seconds}
    loop.ticks(5, in_flight=usual * seconds, arrival_rate=usual, **rates)
    work = loop.tick(in_flight=running, queue_depth=queued, arrival_rate=rate, **rates).work
    assert (work.sustained_load, work.forecast_load) == pytest.approx((sustained, planned))


def test_pods_stay_for_the_stabilization_window_after_the_load_has_fallen() -> None:
    before, after = numbers("falls from # runs to # at 12:00")
    pods, minutes = numbers("The # pods stay until about 12:#.")
    (kept,) = numbers("Within the next minute, the operator removes the least busy pods, and keeps #:")
    service = Service(pods)
    service.replicas_after(5, before)
    assert service.replicas_after(minutes, after) == pods
    assert service.replicas_after(1, after) == kept
    assert service.replicas_after(5, after) == kept
