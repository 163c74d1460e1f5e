"""The cache and the breaker follow the situation and the user's edits."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agentscaler.api.conditions import Reason
from agentscaler.core.model.settings import Cache
from agentscaler.core.model.state import ControllerState
from agentscaler.stored import stored_state
from agentscaler_cli.terminal.manifest import policy_of
from tests.support.core.worlds import FOOTPRINT, MEBIBYTE, TARGET, Loop, cache_bytes, workers

GATE = {"providers": ["openai"], "cache": {}}
CONTAINER = {"name": "agent", "image": "agent", "ports": [{"name": "http", "containerPort": 8000}]}
NO_HITS = {"cache_miss_rate": 2.0, "cache_hit_ratio": 0.0, "cache_eviction_rate": 2.0}
BREAKERS = [(GATE, "20%, 30s, 1 trial"), (None, "80%, 5s, 1 trial")]
HALFWAY = {"failureRateThresholdPercent": {"initial": 50}, "waitDurationInOpenStateSeconds": {"initial": 30}}


def policy(gate=GATE, **tuning):
    spec = {"template": {"spec": {"containers": [CONTAINER]}}, "tuning": tuning}
    return policy_of({"spec": spec | ({"gate": gate} if gate else {})})


@pytest.mark.parametrize(("gate", "tuned"), BREAKERS)
def test_a_breaker_starts_with_the_values_for_a_failing_provider(gate, tuned):
    loop = Loop(policy(gate))
    assert [str(loop.tick(upstream_5xx_rate=rate).settings.breaker) for rate in (0.0, 4.0)] == [tuned, tuned]


def test_a_changed_default_is_no_edit_and_applies_once_the_provider_is_known_to_be_healthy():
    earlier = Loop(policy(circuitBreaker=HALFWAY)).tick().state
    loop = Loop(policy(), TARGET, earlier)
    assert str(loop.tick(upstream_5xx_rate=0.0).settings.breaker) == "50%, 30s, 1 trial"
    assert str(loop.ticks(17, seconds=60, upstream_5xx_rate=0.0).settings.breaker) == "20%, 30s, 1 trial"


@pytest.mark.parametrize(("gate", "tuned"), BREAKERS)
def test_a_breaker_keeps_its_tuned_values_between_waves_and_is_reset_after_them(gate, tuned):
    loop = Loop(policy(gate, circuitBreaker=HALFWAY))
    loop.tick()
    for share in (0.25, 0.6, 1.0, 0.6, 0.3, 0.1, *[0.0] * 20) * 3:
        assert str(loop.tick(seconds=15, upstream_5xx_rate=4 * share).settings.breaker) == tuned
    assert str(loop.ticks(11, seconds=60).settings.breaker) == "50%, 30s, 1 trial"


def test_a_cache_grows_before_its_first_hit():
    loop = Loop(policy())
    size = cache_bytes(loop.tick())
    assert cache_bytes(loop.tick(cache_bytes=size, **NO_HITS)) > size


@pytest.mark.parametrize(("ttl", "last"), [({"initial": 300}, 300), ({"initial": 300, "max": 900}, 900), ({}, 3600)])
def test_the_ttl_grows_between_two_jobs_but_exceeds_a_stated_initial_only_with_a_stated_max(ttl, last):
    loop = Loop(policy(None, cache={"ttlSeconds": ttl}))
    assert loop.ticks(20, seconds=60, cache_expired_rate=1.0, cache_miss_rate=0.0).settings.cache.ttl_seconds == last


def test_idle_workers_leave_their_memory_to_the_cache_and_get_it_back_in_a_burst():
    loop = Loop(policy(None), replace(TARGET, replicas=1, ready_replicas=1), ControllerState(footprint=FOOTPRINT))

    def tick(runs, used, **more):
        memory = dict.fromkeys(("memory_max_bytes", "memory_mean_bytes"), (150 + 20 * runs) * MEBIBYTE + used)
        limit = workers(loop.decisions[-1]) if loop.decisions else 8
        load = {"in_flight": runs, "in_flight_max": runs, "worker_limit": limit}
        decision = loop.tick(seconds=30, cache_bytes=used, **load, **memory, **more)
        assert 150 + 20 * workers(decision) + cache_bytes(decision) / MEBIBYTE <= 0.82 * 1024
        return decision

    for number in range(10):
        unused = decision = tick(2 + number % 3, 0)
    for number in range(60):
        decision = tick(2 + number % 3, cache_bytes(decision), **NO_HITS)
    assert cache_bytes(unused) < 100 * MEBIBYTE < 400 * MEBIBYTE < cache_bytes(decision)
    assert {each.settings.replicas for each in loop.decisions} == {1}
    assert workers(tick(workers(decision), cache_bytes(decision), queue_depth=40)) == workers(unused)


@pytest.mark.parametrize(
    ("tuning", "reason", "words"),
    [
        ({"cache": {"initial": "64Mi"}}, Reason.MANUAL, "64Mi, 3600s: spec.tuning.cache has a new initial value"),
        ({"cache": {"max": "16Mi"}}, Reason.BOUNDED_MAX, "16Mi, 3600s: spec.tuning.cache has a lower maximum"),
        ({"cache": {"ttlSeconds": {"initial": 90, "max": 3600}}}, Reason.MANUAL, "90s: spec.tuning.cache.ttlSeconds"),
        (
            {"circuitBreaker": {"failureRateThresholdPercent": {"initial": 40}}},
            Reason.MANUAL,
            "40%, 30s, 1 trial: spec.tuning.circuitBreaker.failureRateThresholdPercent",
        ),
    ],
)
def test_an_edit_applies_after_a_restart_and_is_named(tuning, reason, words):
    loop = Loop(policy())
    loop.ticks(3)
    loop.policy, loop.state = policy(**tuning), stored_state.decode(stored_state.encode(loop.state))
    decision = loop.tick()
    assert decision.reason is reason
    assert words in decision.summary
    assert loop.tick().settings == decision.settings


def test_an_edit_during_a_pause_applies_after_it():
    loop, edited = Loop(policy()), policy(cache={"initial": "64Mi"})
    before = cache_bytes(loop.tick())
    loop.policy = replace(edited, paused_scale_in=True, paused_scale_out=True)
    assert cache_bytes(loop.tick()) == before
    loop.policy = edited
    assert cache_bytes(loop.tick()) == 64 * MEBIBYTE


def test_the_state_of_an_older_operator_is_not_taken_for_an_edit():
    loop = Loop(policy(cache={"initial": "16Mi"}))
    grown = cache_bytes(loop.ticks(3, **NO_HITS))
    loop.state = replace(loop.state, initial=None)
    assert cache_bytes(loop.tick()) == grown > 16 * MEBIBYTE


@pytest.mark.parametrize("mode", ["Auto", "Recommend", "Off"])
def test_a_lowered_max_applies_in_every_mode(mode):
    loop = Loop(policy())
    loop.ticks(3)
    loop.policy = policy(
        workers={"mode": mode, "max": 2}, cache={"mode": mode, "max": "9Mi", "ttlSeconds": {"max": 90}}
    )
    settings = loop.tick().settings
    assert (settings.workers, settings.cache) == (2, Cache(9 * MEBIBYTE, 90))
