"""The effective policy: values in the spec take precedence, and defaults adapt to them."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agentscaler.api.spec import parse_spec
from agentscaler.core.model.policy import (
    Behavior,
    BreakerPolicy,
    CachePolicy,
    Mode,
    Objectives,
    Policy,
    PolicyType,
    QuantileObjective,
    Range,
    ReplicaPolicy,
    ScalingPolicy,
    ScalingRules,
    SelectPolicy,
    WorkerPolicy,
)
from agentscaler.frameworks.defaults import SpecDefaults, spec_defaults
from agentscaler.policy.choices import Delivery, container, delivery, framework, server
from agentscaler.policy.convert import to_policy
from agentscaler.policy.merge import with_defaults
from agentscaler.policy.resolve import resolve
from tests.support.api.corpus import CASES, TARGET, Case, owned, tuned

MEBIBYTE = 2**20


def policy(spec: dict[str, Any], preset: SpecDefaults | None = None) -> Policy:
    return to_policy(with_defaults(parse_spec(spec), preset or SpecDefaults()))


def test_empty_spec_gets_the_documented_defaults() -> None:
    assert policy(owned()) == Policy(
        interval_seconds=15,
        window_seconds=120,
        objectives=Objectives(
            queue_wait=QuantileObjective(0.99, 5.0), latency=None, error_ratio=0.01, memory_ratio=0.8
        ),
        replicas=ReplicaPolicy(mode=Mode.AUTO, min=1, max=10, manual=1, behavior=None),
        workers=WorkerPolicy(mode=Mode.AUTO, min=1, max=64, initial=None),
        cache=CachePolicy(mode=Mode.AUTO, max_bytes=Range(64 * MEBIBYTE, 1024 * MEBIBYTE), ttl_seconds=Range(60, 3600)),
        breaker=BreakerPolicy(
            mode=Mode.AUTO,
            failure_rate_threshold_percent=Range(20, 80),
            wait_duration_in_open_state_seconds=Range(5, 300),
        ),
        paused_scale_in=False,
        paused_scale_out=False,
    )


def test_empty_blocks_keep_the_defaults() -> None:
    empty: dict[str, Any] = {"replicas": {}, "workers": {}, "cache": {"ttlSeconds": {}}, "circuitBreaker": {}}
    assert policy(owned(objectives={}, signals={}, delivery={}, tuning=empty)) == policy(owned())


def test_spec_values_take_precedence() -> None:
    specified = policy(
        owned(
            replicas=4,
            objectives={
                "queueWait": {"quantile": "0.95", "targetMilliseconds": 250},
                "latency": {"quantile": ".5", "targetMilliseconds": 30000},
                "errorRate": {"targetPercent": "0.1"},
                "memory": {"targetPercent": "82.5"},
            },
            signals={"windowSeconds": 600},
            tuning={
                "intervalSeconds": 30,
                "replicas": {"mode": "Recommend", "min": 3, "max": 7},
                "workers": {"mode": "Off", "min": 2, "max": 9, "initial": 5},
                "cache": {
                    "mode": "Recommend",
                    "min": "1Mi",
                    "max": "1G",
                    "initial": "2Mi",
                    "ttlSeconds": {"min": 1, "max": 3, "initial": 2},
                },
                "circuitBreaker": {
                    "mode": "Off",
                    "failureRateThresholdPercent": {"min": 1, "max": 99, "initial": 50},
                    "waitDurationInOpenStateSeconds": {"min": 6, "max": 8, "initial": 7},
                },
            },
            pausedScaleIn=True,
        )
    )
    assert specified == Policy(
        interval_seconds=30,
        window_seconds=600,
        objectives=Objectives(
            queue_wait=QuantileObjective(0.95, 0.25),
            latency=QuantileObjective(0.5, 30.0),
            error_ratio=0.001,
            memory_ratio=0.825,
        ),
        replicas=ReplicaPolicy(Mode.RECOMMEND, 3, 7, manual=4),
        workers=WorkerPolicy(Mode.OFF, 2, 9, 5),
        cache=CachePolicy(Mode.RECOMMEND, Range(MEBIBYTE, 10**9, 2 * MEBIBYTE), Range(1, 3, 2)),
        breaker=BreakerPolicy(Mode.OFF, Range(1, 99, 50), Range(6, 8, 7)),
        paused_scale_in=True,
        paused_scale_out=False,
    )


def test_setting_one_objective_keeps_the_other_defaults() -> None:
    objectives = policy(owned(objectives={"memory": {"targetPercent": 50}})).objectives
    assert objectives == replace(policy(owned()).objectives, memory_ratio=0.5)


@pytest.mark.parametrize(
    ("block", "bounds"),
    [({"min": 20}, (20, 20)), ({"min": 5}, (5, 10)), ({"max": 3}, (1, 3)), ({"min": 20, "max": 30}, (20, 30))],
)
def test_default_replica_bound_adapts_to_the_given_one(block: dict[str, int], bounds: tuple[int, int]) -> None:
    replicas = policy(tuned(replicas=block)).replicas
    assert (replicas.min, replicas.max) == bounds


@pytest.mark.parametrize(
    ("block", "size"),
    [
        ({"max": "32Mi"}, Range(32 * MEBIBYTE, 32 * MEBIBYTE)),
        ({"min": "2Gi"}, Range(2048 * MEBIBYTE, 2048 * MEBIBYTE)),
        ({"initial": "2Gi"}, Range(64 * MEBIBYTE, 2048 * MEBIBYTE, 2048 * MEBIBYTE)),
        ({"initial": 0}, Range(0, 1024 * MEBIBYTE, 0)),
    ],
)
def test_default_cache_bound_adapts_to_the_given_one(block: dict[str, Any], size: Range) -> None:
    assert policy(tuned(cache=block)).cache.max_bytes == size


def test_preset_initial_value_is_clamped_to_the_spec_bounds() -> None:
    preset = spec_defaults(tuning={"workers": {"initial": 8}})
    assert policy(tuned(workers={"max": 4}), preset).workers.initial == 4
    assert policy(tuned(workers={"min": 16}), preset).workers.initial == 16
    assert policy(tuned(workers={}), preset).workers.initial == 8


@pytest.mark.parametrize("mode", ["Off", "Recommend"])
def test_only_explicit_initial_values_apply_outside_auto_mode(mode: str) -> None:
    preset = spec_defaults(tuning={"workers": {"initial": 8}})
    assert policy(tuned(workers={"mode": mode}), preset).workers.initial is None
    assert policy(tuned(workers={"mode": mode, "initial": 8}), preset).workers.initial == 8


@pytest.mark.parametrize(
    ("interval", "window", "pace"),
    [
        (None, None, (15, 120)),
        (120, None, (120, 120)),
        (121, None, (121, 300)),
        (300, None, (300, 300)),
        (None, 60, (15, 60)),
        (60, 60, (60, 60)),
    ],
)
def test_the_window_is_never_shorter_than_the_interval(
    interval: int | None, window: int | None, pace: tuple[int, int]
) -> None:
    tuning = {} if interval is None else {"intervalSeconds": interval}
    signals = {} if window is None else {"windowSeconds": window}
    found = policy(owned(tuning=tuning, signals=signals))
    assert (found.interval_seconds, found.window_seconds) == pace


def test_behavior_is_unset_by_default() -> None:
    assert policy(tuned(replicas={"min": 2})).replicas.behavior is None


def test_partial_behavior_gets_the_hpa_defaults() -> None:
    # autoscaling/v2: up 0 s, the larger of 4 pods and 100 % in 15 s; down 300 s, 100 % in 15 s; tolerance 10 %.
    assert policy(tuned(replicas={"behavior": {}})).replicas.behavior == Behavior(
        scale_up=ScalingRules(
            0,
            SelectPolicy.MAX,
            (ScalingPolicy(PolicyType.PODS, 4, 15), ScalingPolicy(PolicyType.PERCENT, 100, 15)),
            0.1,
        ),
        scale_down=ScalingRules(300, SelectPolicy.MAX, (ScalingPolicy(PolicyType.PERCENT, 100, 15),), 0.1),
    )


def test_explicit_behavior_is_kept() -> None:
    rules = {
        "stabilizationWindowSeconds": 7,
        "selectPolicy": "Disabled",
        "policies": [{"type": "Pods", "value": 2, "periodSeconds": 30}],
        "tolerance": "25m",
    }
    behavior = policy(tuned(replicas={"behavior": {"scaleDown": rules}})).replicas.behavior
    assert behavior is not None
    assert behavior.scale_down == ScalingRules(
        7, SelectPolicy.DISABLED, (ScalingPolicy(PolicyType.PODS, 2, 30),), 0.025
    )


@pytest.mark.parametrize(
    ("fields", "pauses"),
    [
        ({"paused": True}, (True, True)),
        ({"paused": True, "pausedScaleIn": False}, (True, True)),
        ({"pausedScaleIn": True}, (True, False)),
        ({"paused": False, "pausedScaleOut": True}, (False, True)),
    ],
)
def test_paused_stops_both_directions(fields: dict[str, bool], pauses: tuple[bool, bool]) -> None:
    found = policy(owned(**fields))
    assert (found.paused_scale_in, found.paused_scale_out) == pauses


def test_non_policy_options_have_defaults() -> None:
    spec = parse_spec(owned())
    assert (framework(spec), server(spec), container(spec)) == ("generic", "default", "agent")
    assert delivery(spec) == Delivery(restart=False, min_restart_interval_seconds=3600)
    assert container(parse_spec({"scaleTargetRef": TARGET})) is None


def test_non_policy_options_follow_the_spec() -> None:
    spec = parse_spec(
        owned(prometheus="main", container="agent", delivery={"mode": "Restart", "minRestartIntervalSeconds": 60})
    )
    assert (server(spec), container(spec)) == ("main", "agent")
    assert delivery(spec) == Delivery(restart=True, min_restart_interval_seconds=60)


def ranges(found: Policy) -> list[tuple[int, int | None, int]]:
    pairs: list[Range | WorkerPolicy | None] = [
        found.workers,
        found.cache.max_bytes,
        found.cache.ttl_seconds,
        found.breaker.failure_rate_threshold_percent,
        found.breaker.wait_duration_in_open_state_seconds,
    ]
    bounds = [(each.min, each.initial, each.max) for each in pairs if each is not None]
    return [*bounds, (found.replicas.min, None, found.replicas.max)]


@pytest.mark.parametrize("case", [case for case in CASES if case.refused is None], ids=lambda case: case.name)
def test_every_accepted_spec_has_ordered_bounds(case: Case) -> None:
    for low, start, high in ranges(resolve(parse_spec(case.spec)).policy):
        assert low <= high
        assert start is None or low <= start <= high


def _some(low: int, high: int) -> st.SearchStrategy[dict[str, int]]:
    """Draw any subset of min, initial and max, in ascending order."""
    return st.lists(st.integers(low, high), min_size=3, max_size=3).flatmap(
        lambda three: st.fixed_dictionaries(
            {}, optional=dict(zip(("min", "initial", "max"), map(st.just, sorted(three)), strict=True))
        )
    )


@given(
    workers=_some(1, 10_000),
    size=_some(0, 2**40),
    ttl=_some(1, 604_800),
    threshold=_some(1, 100),
    wait=_some(1, 3600),
    mode=st.sampled_from(["Auto", "Recommend", "Off"]),
)
def test_bounds_are_ordered_and_keep_the_spec_values(
    *,
    workers: dict[str, int],
    size: dict[str, int],
    ttl: dict[str, int],
    threshold: dict[str, int],
    wait: dict[str, int],
    mode: str,
) -> None:
    tuning = {
        "workers": workers | {"mode": mode},
        "cache": size | {"mode": mode, "ttlSeconds": ttl},
        "circuitBreaker": {
            "mode": mode,
            "failureRateThresholdPercent": threshold,
            "waitDurationInOpenStateSeconds": wait,
        },
    }
    found = policy(owned(tuning=tuning))
    for (low, start, high), specified in zip(ranges(found), (workers, size, ttl, threshold, wait), strict=False):
        assert low <= high
        assert start is None or low <= start <= high
        assert specified.items() <= {"min": low, "initial": start, "max": high}.items()
