"""The recommended pod size: what it is computed from, that it is safe to apply, and how it is shown."""

from __future__ import annotations

from dataclasses import replace
from math import inf, sin

import pytest
from rich.console import Console, Group

from agentscaler.core.explanation.pod_size import PodSize, Resources, recommend_size
from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.leak import Leak
from agentscaler.core.model.memory import Footprint
from agentscaler.core.model.observation import Health
from agentscaler.core.model.settings import Settings
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Pod, Target
from agentscaler.core.model.usage import Usage
from agentscaler.kube.read.live_state_parser import template_of
from agentscaler.kube.read.workload import Limits
from agentscaler.stored import stored_state
from agentscaler_cli.subcommands.inspection.pod_size import size_json, size_lines
from tests.support.core.closed_loop import HOUR, MIB, Agent, Service
from tests.support.core.leaking import aging
from tests.support.core.worlds import FOOTPRINT, POLICY, Loop
from tests.support.effort import seed_cases

pytestmark = pytest.mark.slow

LARGE = Target(3, 3, memory_limit_bytes=4096 * MIB, cpu_request_cores=1.0, memory_request_bytes=2048 * MIB)
USAGE = Usage(seconds=2 * HOUR, runs=500, peak_bytes=240 * MIB, peak_cores=0.2)
LEARNED = ControllerState(Settings(3, workers=10), footprint=FOOTPRINT, usage=USAGE)
"""A pod uses 150 MiB plus 20 MiB per run."""


def shown(size: PodSize) -> str:
    console = Console(width=200)
    with console.capture() as captured:
        console.print(Group(*size_lines(size)))
    return " ".join(captured.get().split())


def sized(service: Service) -> Resources:
    target = replace(LARGE, memory_limit_bytes=int(service.agent.limit * MIB))
    return recommend_size(service.policy, target, service.state).recommended


@pytest.mark.parametrize("seed", seed_cases(4))
@pytest.mark.full
def test_recommended_size_serves_the_same_load_and_is_not_recommended_away(seed: int) -> None:
    def run(limit_mib: float) -> Service:
        agent = Agent(limit=limit_mib, per_run=20, cpu=0.05)
        spec = {"tuning": {"workers": {"max": 12}}}
        return Service(agent, spec, rate=lambda at: 1.5 + sin(at / 400), seed=seed, step=1.0).run(1.1 * HOUR)

    before = run(4096)
    first = sized(before)
    assert first.memory_limit_bytes == pytest.approx((200 + 12 * 20) / 0.8 * MIB, rel=0.1)
    assert first.memory_request_bytes == pytest.approx((200 + 12 * 20) * MIB, rel=0.1)
    assert 0.2 < (first.cpu_request_cores or 0) < 0.7
    after = run((first.memory_limit_bytes or 0) / MIB)
    assert (after.kills, after.figures().failed_percent) == ([], 0)
    assert after.figures(HOUR / 2).pods <= before.figures(HOUR / 2).pods + 1
    assert sized(after).memory_limit_bytes == pytest.approx(first.memory_limit_bytes, rel=0.1)


def test_output_has_the_values_the_saving_and_the_evidence() -> None:
    size = recommend_size(POLICY, LARGE, replace(LEARNED, capacity=Capacity(ceiling=6)))
    text = shown(size)
    assert "SAVING WITH 3 REPLICAS CPU request 1000m 230m 2310m Memory request 2Gi 272Mi 5328Mi" in text
    assert "Memory limit 4Gi 448Mi" in text
    assert "Measured for 2 hours and 500 completed runs. That is less than a day" in text
    assert "150Mi plus 20Mi per run, or 350Mi with 10 workers. Its concurrency ceiling is 6 runs." in text
    assert size_json(size)["saving"] == {"cpuRequest": "2310m", "memoryRequest": "5328Mi"}


def test_requests_that_are_too_small_or_missing_are_not_shown_as_a_saving() -> None:
    text = shown(recommend_size(POLICY, replace(LARGE, cpu_request_cores=None, memory_request_bytes=64 * MIB), LEARNED))
    assert "CPU request not set 230m - Memory request 64Mi 240Mi needs 528Mi more" in text


@pytest.mark.parametrize("usage", [Usage(), replace(USAGE, seconds=1800), replace(USAGE, runs=3)])
def test_new_or_idle_service_has_not_enough_data(usage: Usage) -> None:
    size = recommend_size(POLICY, LARGE, replace(LEARNED, usage=usage))
    assert size.recommended == Resources()
    assert shown(size).startswith("Not enough data")


def test_limit_is_not_lowered_without_a_memory_model() -> None:
    size = recommend_size(POLICY, LARGE, replace(LEARNED, footprint=Footprint()))
    assert size.recommended == Resources(0.23, 240 * MIB, 4096 * MIB)


def test_leaking_service_gets_no_memory_size() -> None:
    assert recommend_size(POLICY, LARGE, replace(LEARNED, leak=Leak(1, 1, 1))).recommended == Resources(0.23)


@pytest.mark.parametrize(("grows_for", "is_lowered"), [(inf, False), (HOUR / 4, True)], ids=["leak", "warm-up"])
@pytest.mark.full
def test_limit_is_not_lowered_while_memory_still_grows(grows_for: float, is_lowered: bool) -> None:
    spec = {"tuning": {"replicas": {"min": 2}, "workers": {"max": 8}}}  # A scale-in could remove the oldest pod.
    service = aging(lambda age: 150 + 100 * min(age, grows_for) / HOUR, spec, step=2.5).run(1.5 * HOUR)
    assert service.state.leak is None  # It is far from the limit.
    assert ((sized(service).memory_limit_bytes or 0) < service.agent.limit * MIB) is is_lowered


@pytest.mark.full
def test_limit_is_not_lowered_during_a_leak_that_is_small_beside_the_heap() -> None:
    service = aging(lambda age: 1000 + age / 60, {"tuning": {"workers": {"max": 8}}}, step=5.0)
    service.agent.limit = 4096
    for _ in range(6):
        assert sized(service.run(600 if service.now else HOUR + 60)).memory_limit_bytes == 4096 * MIB


@pytest.mark.parametrize(("image", "counts"), [("", True), ("agent:2", False)])
def test_peak_during_a_rollout_counts_unless_it_may_be_of_the_old_image(image: str, counts: bool) -> None:
    loop = Loop(state=LEARNED)
    loop.target = replace(loop.target, rolling_out=True, image=image)
    assert (loop.tick(memory_max_bytes=900.0 * MIB).state.usage.peak_bytes == 900 * MIB) is counts


def test_memory_request_does_not_exceed_a_limit_that_is_kept() -> None:
    state = replace(LEARNED, footprint=Footprint(), usage=replace(USAGE, peak_bytes=50 * MIB))
    size = recommend_size(POLICY, replace(LARGE, memory_limit_bytes=60 * MIB), state)
    assert size.recommended == Resources(0.23, 60 * MIB, 60 * MIB)


def test_cpu_request_stays_within_the_limit_and_needs_its_metric() -> None:
    throttled = recommend_size(POLICY, replace(LARGE, cpu_limit_cores=0.2), LEARNED)
    assert throttled.recommended.cpu_request_cores == 0.2
    assert "close to its CPU limit" in shown(throttled)
    unknown = recommend_size(POLICY, LARGE, replace(LEARNED, usage=replace(USAGE, peak_cores=0.0)))
    assert (unknown.recommended.cpu_request_cores, unknown.saved_cores) == (None, None)


def test_oom_kill_that_no_scrape_saw_raises_the_limit() -> None:
    loop = Loop(state=LEARNED)
    loop.target = replace(loop.target, pods=(Pod("one", 0.0, killed_at=loop.now),))
    loop.tick(memory_max_bytes=Health.EMPTY)
    size = recommend_size(POLICY, loop.target, loop.state)
    assert size.recommended.memory_limit_bytes == 1280 * MIB
    assert "A pod was OOMKilled at a limit of 1024Mi." in size.evidence


def test_cpu_spike_at_startup_does_not_set_the_request() -> None:
    loop = Loop()
    loop.ticks(4, cpu_cores=4.0)
    assert loop.ticks(200, cpu_cores=0.2).state.usage.peak_cores < 0.3


def test_measurements_survive_a_restart_but_not_a_new_image() -> None:
    loop = Loop(state=stored_state.decode(stored_state.encode(LEARNED)))
    assert loop.tick().state.usage.seconds > USAGE.seconds
    loop.target = replace(loop.target, image="agent:2")
    assert loop.tick().state.usage.seconds < 60


def test_missing_request_equals_the_limit() -> None:
    container = {"name": "agent", "resources": {"requests": {"cpu": "250m"}, "limits": {"cpu": "2", "memory": "1Gi"}}}
    assert template_of({"spec": {"containers": [container]}}).requests == {"agent": Limits(1024 * MIB, 0.25)}
