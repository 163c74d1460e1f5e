"""Invariants of `decide` that hold for any signals."""

from __future__ import annotations

import json
from copy import deepcopy
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import assume, example, given
from hypothesis import strategies as st
from pydantic import TypeAdapter

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.schedules import apply_schedules
from agentscaler.core.decide import decide
from agentscaler.core.model.decision import Decision, Step
from agentscaler.core.model.memory import Footprint, Moments
from agentscaler.core.model.observation import Health, Observation, Signal, SignalName
from agentscaler.core.model.policy import Mode, Policy
from agentscaler.core.model.settings import SettingName
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.target import Target
from agentscaler.core.restore import restore
from agentscaler.core.sizing import proposal
from agentscaler.stored.stored_state import decode, encode
from tests.property.strategies import policies, stories
from tests.support.core.flow import Flow
from tests.support.core.worlds import MEBIBYTE, POLICY, START, Loop, observe
from tests.support.effort import examples

pytestmark = [pytest.mark.slow, pytest.mark.varies]

DECISION = TypeAdapter(Decision)


@given(stories())
@examples(30)
def test_settings_stay_within_the_users_bounds(
    story: list[tuple[Decision, Policy, Target, Observation, ControllerState, float]],
) -> None:
    for decision, policy, target, _, _, now in story:
        s = decision.settings
        if policy.replicas.manual == 0:
            assert s.replicas == (target.replicas if target.conflict else 0)
            continue
        bounds = apply_schedules(policy, target.replicas, now).replicas
        if policy.replicas.mode is Mode.AUTO and not target.conflict:
            assert bounds.min <= s.replicas <= bounds.max
        if policy.workers.mode is Mode.AUTO and s.workers is not None:
            assert policy.workers.min <= s.workers <= policy.workers.max
        for value, limits, mode in (
            (s.cache.max_bytes, policy.cache.max_bytes, policy.cache.mode),
            (s.cache.ttl_seconds, policy.cache.ttl_seconds, policy.cache.mode),
            (
                s.breaker.failure_rate_threshold_percent,
                policy.breaker.failure_rate_threshold_percent,
                policy.breaker.mode,
            ),
            (
                s.breaker.wait_duration_in_open_state_seconds,
                policy.breaker.wait_duration_in_open_state_seconds,
                policy.breaker.mode,
            ),
        ):
            if limits is None or mode is not Mode.AUTO:
                continue
            assert value is None or limits.min <= value <= limits.max


@given(stories(auto=True), st.sampled_from([h for h in Health if h not in {Health.FRESH, Health.IDLE}]))
@examples(30)
def test_unknown_demand_never_lowers_capacity(
    story: list[tuple[Decision, Policy, Target, Observation, ControllerState, float]], health: Health
) -> None:
    last, policy, target, observation, _, now = story[-1]
    lost: dict[SignalName, Signal] = {
        n: s for n, s in observation.signals.items() if n is not SignalName.MEMORY_MAX_BYTES
    }
    for name in (SignalName.IN_FLIGHT, SignalName.QUEUE_DEPTH, SignalName.REQUEST_RATE_60):
        lost[name] = Signal(None, health)
    for _ in range(3):
        now, target = now + 200, replace(target, replicas=last.settings.replicas, conflict=False)
        decision = decide(policy, target, Observation(now, lost), last.state, now)
        most = apply_schedules(policy, target.replicas, now).replicas.max
        assert decision.settings.replicas >= min(last.settings.replicas, most)
        if last.settings.workers is not None and decision.settings.workers is not None:
            danger = [step for step in decision.steps if step.rule in {"memory", "kills", "memory-pressure"}]
            assert danger or decision.settings.workers >= last.settings.workers
        last = decision


WORK = st.tuples(st.floats(0, 500), st.floats(0, 200))


@given(policies(auto=True), WORK, WORK, st.integers(1, 60))
@examples(100)
def test_capacity_is_monotone_in_demand(
    policy: Policy, some: tuple[float, float], more: tuple[float, float], replicas: int
) -> None:
    """From the same state, a higher load never gets fewer workers in total."""

    def capacity(in_flight: float, queued: float) -> int:
        fresh: dict[SignalName, float] = {
            SignalName.IN_FLIGHT: in_flight,
            SignalName.QUEUE_DEPTH: queued,
            SignalName.REQUEST_RATE_60: 3.0,
            SignalName.SERVICE_TIME: 4.0,
            SignalName.WORKER_LIMIT: 4.0,
        }
        seen = Observation(START, {SignalName(n): Signal(v, Health.FRESH, START) for n, v in fresh.items()})
        memory = ControllerState(known_since=START - 1000, manual_replicas=1, decided_at=START - 15)
        decision = decide(policy, Target(replicas, replicas), seen, memory, START)
        return decision.settings.replicas * (decision.settings.workers or 1)

    assert capacity(some[0] + more[0], some[1] + more[1]) >= capacity(*some)


@pytest.mark.parametrize("service_seconds", [0.5, 4.0, 30.0])
@pytest.mark.parametrize("before", [None, 10.0, 200.0])
def test_a_queue_that_becomes_a_surge_gets_no_fewer_pods(service_seconds: float, before: float | None) -> None:
    """Random draws rarely hit this edge. Workers are fixed, because their growth would hide it."""
    workers = replace(POLICY.workers, mode=Mode.OFF)
    policy = replace(POLICY, workers=workers, replicas=replace(POLICY.replicas, max=1000))

    def needed(queued: int) -> int:
        loop = Loop(policy)
        load: dict[str, Any] = {"service_time": service_seconds, "request_rate_60": 40.0 / service_seconds}
        if before is not None:
            loop.ticks(3, in_flight=before, **load)
        return loop.tick(in_flight=40.0, queue_depth=queued, **load).needed or 0

    sizes = [needed(queued) for queued in range(100)]
    assert sizes == sorted(sizes)


def learned_line(base_bytes: float, per_run_bytes: float) -> Footprint:
    """Return the learned state for exactly this memory line, from ten samples each of 0, 2 and 4 runs."""
    n, x, xx, b, m = 30.0, 60.0, 200.0, base_bytes, per_run_bytes
    return Footprint(moments=Moments(n, x, n * b + x * m, xx, x * b + xx * m, n * b * b + 2 * b * m * x + m * m * xx))


@given(
    policies(auto=True),
    st.floats(10 * MEBIBYTE, 900 * MEBIBYTE),
    st.floats(MEBIBYTE, 200 * MEBIBYTE),
    st.tuples(st.integers(0, 60), st.integers(0, 200)),
    st.integers(1, 64),
)
@examples(200)
def test_base_and_workers_and_cache_fit_the_objective(
    policy: Policy, base: float, per_run: float, work: tuple[int, int], own_workers: int
) -> None:
    """Exceptions: both are at their minimum, or no run fits, `initial` is unset and the pod stays below its limit."""
    limit = 1024 * MEBIBYTE
    policy = replace(policy, objectives=replace(policy.objectives, memory_ratio=0.8))
    budget, used = 0.8 * limit, base + 2 * per_run
    assume(used <= budget)  # above the objective, memory pressure is relieved in steps
    pods = max(work[0] / 2, 1.0)
    seen = observe(
        START,
        in_flight=work[0],
        in_flight_max=2.0,
        queue_depth=work[1],
        worker_limit=own_workers,
        pods_reporting=pods,
        memory_mean_bytes=base + work[0] / pods * per_run,  # this sample is on the line too
        memory_max_bytes=used,
        cache_bytes=0.0,
    )
    memory = ControllerState(
        footprint=learned_line(base, per_run), known_since=START - 9999, manual_replicas=1, decided_at=START - 5
    )
    decision = decide(policy, Target(1, 1, memory_limit_bytes=limit), seen, memory, START)
    workers, cache = decision.settings.workers, decision.settings.cache.max_bytes or 0
    assert workers is not None
    fits = base + workers * per_run + cache <= 1.06 * budget
    minimum = policy.cache.max_bytes.min if policy.cache.max_bytes is not None else 0
    undelivered = minimum / 0.95  # a smaller reduction is not delivered
    nothing_left = workers <= max(policy.workers.min, (policy.workers.initial or 0) // 2)
    cannot_fit = policy.workers.initial is None and base + per_run + minimum >= budget - 1  # one byte for rounding
    lives = workers <= own_workers and base + workers * per_run <= limit + 1
    assert fits or (cache <= undelivered and (nothing_left or (cannot_fit and lives)))


@given(stories(auto=True))
@examples(30)
def test_a_restart_between_any_two_ticks_never_gives_less_capacity(
    story: list[tuple[Decision, Policy, Target, Observation, ControllerState, float]],
) -> None:
    """Status and Prometheus restore the state, and nothing shrinks for a full window."""
    for index in range(1, len(story)):
        decision, policy, target, observation, memory, now = story[index]
        kept = decode(encode(memory))
        history = tuple(past for _, _, _, past, _, _ in story[:index] if now - past.evaluated_at < 600)
        restored = restore(policy, target, history, kept, applied=memory.settings)
        again = decide(policy, target, observation, restored, now)
        assert again.settings.replicas >= min(decision.settings.replicas, target.replicas)
        if decision.settings.replicas > target.replicas:
            assert again.settings.replicas >= decision.settings.replicas


@given(stories())
@examples(30)
def test_decision_round_trips_through_json(
    story: list[tuple[Decision, Policy, Target, Observation, ControllerState, float]],
) -> None:
    memories, observed = TypeAdapter(ControllerState), TypeAdapter(Observation)
    for decision, policy, target, observation, memory, now in story:
        read_back = memories.validate_json(memories.dump_json(memory))
        seen_again = observed.validate_json(observed.dump_json(observation))
        assert decide(policy, target, seen_again, read_back, now) == decision
        assert DECISION.validate_json(DECISION.dump_json(decision)) == decision


@given(stories())
@examples(30)
def test_full_pause_changes_nothing_within_the_bounds(
    story: list[tuple[Decision, Policy, Target, Observation, ControllerState, float]],
) -> None:
    for _, policy, target, observation, memory, now in story:
        paused = replace(policy, paused_scale_in=True, paused_scale_out=True)
        if policy.replicas.mode is not Mode.AUTO or policy.replicas.manual == 0:
            continue
        decision = decide(paused, target, observation, memory, now)
        inside = policy.replicas.min <= target.replicas <= policy.replicas.max
        assert not inside or decision.settings.replicas == target.replicas


LOADS = st.tuples(st.floats(0.5, 80), st.floats(0, 0.3), st.floats(0.5, 80), st.integers(60, 1500))
"""A base rate, its rise per second, a step, and the time of the step. Rates are in runs per second."""


@given(LOADS, st.integers(120, 1500), st.booleans())
@example(load=(3.0, 0.009765625, 1.0, 613), seconds=661, status_lost=False)
@example(load=(47.15625, 0.2, 3.1875, 151), seconds=406, status_lost=False)
@examples(30)
def test_restart_under_a_rising_load_requests_no_fewer_pods(
    load: tuple[float, float, float, int], seconds: int, status_lost: bool
) -> None:
    """The restart happens at the worst time: just before a scale-out."""
    base, rise, step, at = load
    policy = replace(POLICY, interval_seconds=15, replicas=replace(POLICY.replicas, max=100))
    later = 1.8e9  # status keeps the seconds only of a real Unix time
    flow = Flow(lambda t: base + rise * (t - later) + step * (t - later >= at), policy=policy, now=START + later)
    flow.run(seconds)
    orders = [index for index, each in enumerate(flow.decisions) if each.settings.replicas > each.current.replicas]
    for index in sorted({*orders, len(flow.decisions) - 1} - {0}):
        without, before, seen = flow.decisions[index], flow.decisions[index - 1].state, flow.seen[index]
        kept = ControllerState() if status_lost else decode(encode(before))
        past = tuple(each for each in flow.seen[:index] if seen.evaluated_at - each.evaluated_at <= 620)
        target = replace(flow.target, replicas=without.current.replicas, ready_replicas=flow.seen_ready[index])
        restored = restore(policy, target, past, kept, applied=before.settings)
        again = decide(policy, target, seen, restored, seen.evaluated_at)
        assert again.settings.replicas >= min(without.settings.replicas, target.replicas)
        if not status_lost:
            assert again.settings.replicas >= without.settings.replicas


@given(stories())
@examples(20)
def test_controller_state_stays_small(
    story: list[tuple[Decision, Policy, Target, Observation, ControllerState, float]],
) -> None:
    decision, policy, target, _, memory, now = story[-1]
    seen = observe(now, in_flight=1e6, queue_depth=1e6, request_rate_60=1e5, request_rate_300=1e5)
    for tick in range(80):
        now += 5.0
        shaken = replace(target, replicas=decision.settings.replicas)
        wave = replace(seen, evaluated_at=now) if tick % 2 else observe(now)
        decision = decide(policy, shaken, wave, decision.state, now)
        memory = decision.state
    assert len(json.dumps(encode(memory), separators=(",", ":"))) <= 6 * 1024
    assert len(memory.work) <= (75 + 5) / 5
    assert all(now - later.at < 3600 for later in memory.slot_history[1:])
    assert memory.cut_budget_runs >= 0


@given(stories())
@examples(20)
def test_deciding_changes_none_of_its_inputs(
    story: list[tuple[Decision, Policy, Target, Observation, ControllerState, float]],
) -> None:
    for _, policy, target, observation, memory, now in story:
        before = deepcopy((policy, target, observation, memory))
        assert decide(policy, target, observation, memory, now) == decide(policy, target, observation, memory, now)
        assert (policy, target, observation, memory) == before


@given(stories())
@examples(20)
def test_step_names_and_messages_do_not_affect_decisions(
    story: list[tuple[Decision, Policy, Target, Observation, ControllerState, float]],
) -> None:
    def wordless(_rule: str, setting: SettingName, before: int, after: int, reason: Reason, _message: str) -> Step:
        return Step("", setting, before, after, reason, "")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(proposal, "Step", wordless)
        for decision, policy, target, observation, memory, now in story:
            again = decide(policy, target, observation, memory, now)
            assert replace(again, steps=decision.steps, summary=decision.summary) == decision
