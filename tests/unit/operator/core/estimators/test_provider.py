"""How a failing provider affects scaling, and for how long."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.core.model.observation import Health
from agentscaler.core.model.policy import ReplicaPolicy, WorkerPolicy
from agentscaler.core.restore import restore
from agentscaler.stored.stored_state import decode, encode
from tests.support.core.worlds import POLICY, TARGET, Loop, blind, observe

pytestmark = pytest.mark.slow

FOUR = replace(POLICY, replicas=ReplicaPolicy(min=1, max=50), workers=WorkerPolicy(min=4, max=4))


def busy(runs: float, **more: Any) -> dict[str, Any]:
    rate = runs / 2
    rates = dict.fromkeys(("request_rate_60", "request_rate_120", "request_rate_300", "request_rate_600"), rate)
    return {"in_flight": runs, "in_flight_max": 4.0, "service_time": 2.0, **rates, **more}


@pytest.mark.full
def test_restart_during_an_outage_keeps_the_earlier_replicas() -> None:
    loop = Loop(FOUR)
    before = loop.ticks(120, **busy(40, upstream_call_rate=20.0)).settings.replicas
    refused = busy(0.5, upstream_call_rate=0.2, upstream_5xx_rate=0.2, breaker_state=2.0, rejected_breaker_rate=20.0)
    loop.ticks(300, **refused)
    known = decode(encode(loop.state))
    past = tuple(observe(loop.now - 15 * ago, **refused) for ago in range(40, 0, -1))
    loop.state = restore(loop.policy, loop.target, past, known)
    assert loop.ticks(120, **refused).settings.replicas == before


@pytest.mark.parametrize("everything", [True, False])
@pytest.mark.full
def test_failed_queries_in_an_outage_block_only_scale_in(everything: bool) -> None:
    loop = Loop(FOUR)
    before = loop.ticks(120, **busy(40, upstream_call_rate=20.0)).settings.replicas
    refused = busy(0.5, upstream_call_rate=0.2, upstream_5xx_rate=0.2, breaker_state=2.0, rejected_breaker_rate=20.0)
    failed = dict.fromkeys(("upstream_5xx_rate", "breaker_state"), Health.ERROR)
    loop.ticks(300, **refused)
    for _ in range(60):
        loop.tick(blind() if everything else None, **refused | failed)
    assert loop.decisions[-1].reason is Reason.HOLDING_UNKNOWN
    assert loop.ticks(120, **refused).settings.replicas == before
    assert loop.ticks(10, **busy(120, **failed)).settings.replicas >= 30
    assert loop.ticks(200, **busy(1)).settings.replicas == 1, "the outage ends once metrics show it"


@pytest.mark.parametrize("kind", ["upstream_5xx_rate", "upstream_429_rate"])
@pytest.mark.full
def test_permanent_partial_failure_does_not_block_scaling(kind: str) -> None:
    loop = Loop(FOUR, replace(TARGET, replicas=20, ready_replicas=20))
    small = loop.ticks(300, **busy(8, upstream_call_rate=4.0, **{kind: 0.3})).settings.replicas
    assert loop.ticks(60, **busy(120, upstream_call_rate=60.0, **{kind: 4.0})).settings.replicas >= 30
    assert loop.ticks(300, **busy(8, upstream_call_rate=4.0, **{kind: 0.3})).settings.replicas == small


def test_pods_added_between_waves_of_429s_stay_until_they_end() -> None:
    loop = Loop(FOUR)
    before = loop.ticks(120, **busy(20, upstream_call_rate=10.0)).settings.replicas
    size = loop.tick(**busy(20, upstream_call_rate=10.0, upstream_429_rate=3.0, queue_depth=200.0)).settings.replicas
    assert size > 2 * before
    assert loop.ticks(120, **busy(5, upstream_call_rate=10.0, upstream_429_rate=7.0)).settings.replicas == size
    assert loop.ticks(120, **busy(5, upstream_call_rate=2.5)).settings.replicas < before


def test_stray_error_without_a_call_counter_is_not_an_outage() -> None:
    loop = Loop(FOUR)
    silent = {"upstream_call_rate": Health.EMPTY, "upstream_5xx_rate": 0.05}
    loop.ticks(60, **busy(8, **silent))
    assert loop.ticks(60, **busy(120, **silent)).settings.replicas >= 30


def test_long_runs_of_unknown_duration_are_not_interrupted() -> None:
    """No run has ended yet, so they may take hours."""
    policy = replace(FOUR, replicas=ReplicaPolicy(min=1, max=20))
    loop = Loop(policy, replace(TARGET, replicas=10, ready_replicas=10, grace_seconds=60))
    unknown = {"request_rate_60": 0.0, "request_rate_600": 0.0, "service_time": Health.EMPTY}
    assert loop.ticks(80, in_flight=10.0, in_flight_max=1.0, **unknown).settings.replicas == 10


def test_hanging_provider_does_not_cause_scale_out() -> None:
    loop = Loop(FOUR)
    loop.ticks(120, **busy(20, upstream_call_rate=10.0))
    hanging = {"request_rate_60": 0.0, "upstream_call_rate": 0.0, "queue_depth": 200.0}
    size = loop.tick(**busy(28) | hanging).settings.replicas
    assert loop.ticks(60, **busy(4.0 * size) | hanging).settings.replicas == size


def test_call_counter_at_zero_is_not_a_hanging_provider() -> None:
    """The counters exist but stay at zero, because the agent's calls bypass them."""
    loop = Loop(FOUR)
    loop.ticks(60, **busy(12, upstream_call_rate=0.0))
    assert loop.ticks(60, **busy(120, upstream_call_rate=0.0)).settings.replicas >= 30


@pytest.mark.parametrize(
    ("cause", "reason"),
    [({"upstream_429_rate": 2.0}, Reason.RATE_LIMITED), ({"breaker_state": 2.0}, Reason.HOLDING_DEPENDENCY)],
)
def test_no_pod_is_added_for_runs_that_wait_for_the_provider(cause, reason):
    loop = Loop(FOUR)
    before = loop.ticks(120, **busy(20, upstream_call_rate=10.0)).settings.replicas
    queue = busy(20, upstream_call_rate=10.0, queue_depth=200.0, provider_wait_ratio=0.5)
    kept = loop.ticks(60, **queue, **cause)
    assert (kept.settings.replicas, kept.binding_constraints[0].reason) == (before, reason)
    assert loop.ticks(5, **queue).settings.replicas > before, "a backlog is load once the provider has recovered"


def proxied(runs, failed_calls=0):
    """Return the signals of gates that made 1,200 calls in the last minute, and completed 10 runs per second."""
    calls = {"upstream_call_rate": 20.0, "upstream_5xx_rate": failed_calls / 60, "provider_wait_ratio": 0.0}
    return busy(20, **calls) | {"in_flight": runs}


def test_no_pod_is_added_for_waiting_runs_in_the_first_seconds_of_an_outage():
    """Less than 5 % of the minute's calls have failed, and the waiting runs look like a jump in arrivals."""
    loop = Loop(FOUR)
    before = loop.ticks(24, **proxied(20)).settings.replicas
    for runs, failed_calls in ((45, 30), (60, 55), (70, 90)):
        kept = loop.tick(**proxied(runs, failed_calls))
        assert (kept.settings.replicas, kept.binding_constraints[0].reason) == (before, Reason.HOLDING_DEPENDENCY)


@pytest.mark.parametrize(
    ("usual_failures", "failures"),
    [(0, 0), (0, 4), (30, 30)],
    ids=["no failures", "4 % of the latest calls", "the usual failures"],
)
def test_a_few_failed_calls_do_not_delay_the_pods_for_a_jump_in_arrivals(usual_failures, failures):
    loop = Loop(FOUR)
    loop.ticks(12, **proxied(20))
    before = loop.ticks(24, **proxied(20, usual_failures)).settings.replicas
    assert loop.tick(**proxied(45, failures)).settings.replicas > before


def test_a_brief_wave_of_failed_calls_delays_a_scale_out_only_until_its_share_is_small():
    loop = Loop(FOUR)
    before = loop.ticks(24, **proxied(20)).settings.replicas
    counts = [loop.tick(**proxied(45, failed_calls=12)).settings.replicas for _ in range(3)]
    assert counts[:2] == [before, before]
    assert counts[2] > before
