"""Selection of constants from synthetic results, and their effect on the core."""

from __future__ import annotations

import numpy as np
import pytest

from agentscaler.core.estimators import objectives
from agentscaler.core.sizing import replicas
from agentscaler.simulate import policies
from agentscaler.simulate.engine.model import Workers
from agentscaler.simulate.traces.recording import Trace
from benchmarks.control import leave_one_out as loo
from benchmarks.control.bars import RAMP
from benchmarks.control.constants import POLICY, Configuration, With, constants, shipped
from benchmarks.control.leave_one_out import Figure
from benchmarks.control.mechanisms import WITHOUT
from benchmarks.control.natures import NATURES, dispersion

CHEAP, DEAR = Configuration((("reserve", 1.1),)), Configuration((("reserve", 1.5),))


def figure(cost: float, violations: float = 0.0) -> Figure:
    return Figure(violations, cost, gate=1.0)


def test_the_cheapest_within_the_slo_is_picked() -> None:
    figures = {
        DEAR: {"a": [figure(1.5, 0.2)], "b": [figure(1.5, 0.2)]},
        CHEAP: {"a": [figure(1.1, 0.9)], "b": [figure(1.1, 1.2)]},
    }
    assert loo.pick(figures, ["a"]) == CHEAP
    assert loo.pick(figures, ["a", "b"]) == DEAR


def test_the_smallest_miss_is_picked_if_none_meets_the_slo() -> None:
    figures = {DEAR: {"a": [figure(1.5, 1.3)]}, CHEAP: {"a": [figure(1.1, 1.6)]}}
    assert loo.pick(figures, ["a"]) == DEAR


def test_the_left_out_trace_does_not_affect_the_pick() -> None:
    figures = {
        DEAR: {"a": [figure(1.5)] * 2, "b": [figure(1.5)] * 2, "hard": [figure(1.5, 0.5)] * 2},
        CHEAP: {"a": [figure(1.1)] * 2, "b": [figure(1.1)] * 2, "hard": [figure(1.1, 4.0)] * 2},
    }
    assert loo.left_out(figures) == {"a": DEAR, "b": DEAR, "hard": CHEAP}
    text = loo.markdown(figures)
    assert "| hard | reserve 1.1 | ~~1.10~~ @4.00 | 1.50 @0.50 | ~~1.10~~ @4.00 | 1.50 @0.50 |" in text
    assert "| chosen without the trace under test | 1.353 | 1 of 3 | 1.353 | 1 of 3 |" in text


def test_costs_of_all_variants_count() -> None:
    figures = {
        DEAR: {"a": [figure(1.0), figure(1.0)]},
        CHEAP: {"a": [figure(0.9), figure(1.3)]},
    }
    assert loo.pick(figures, ["a"]) == DEAR


def test_ramp_has_a_higher_allowance_with_frozen_workers() -> None:
    assert loo.gate(RAMP, Workers.FROZEN) == 1.5
    assert loo.gate(RAMP, Workers.FREE) == loo.gate("a", Workers.FROZEN) == 1.0


def test_the_shipped_configuration_runs_as_it_is() -> None:
    first, *others = loo.configurations()
    assert dict(first.values) == shipped()
    assert first.entry().policy == "agentscaler"
    assert first.entry().parameters == ()
    assert first not in others
    assert {other.entry().policy for other in others} == {POLICY}


def test_constant_overrides_apply_in_the_core_and_are_undone() -> None:
    before = shipped()
    with constants({"estimators.objectives.AIM": 0.5, "sizing.replicas.HOLD_SECONDS": 240.0}):
        assert (objectives.AIM, replicas.HOLD_SECONDS) == (0.5, 240.0)
    assert shipped() == before


def test_every_mechanism_is_switched_off_by_constants_that_the_core_has() -> None:
    for mechanisms in WITHOUT.values():
        for values in mechanisms.values():
            assert shipped(values) != values


def test_constants_are_restored_after_an_exception() -> None:
    before = replicas.RESERVE
    with pytest.raises(KeyError), constants({"sizing.replicas.RESERVE": 2.0}):
        raise KeyError
    assert before == replicas.RESERVE


def test_policy_with_other_constants_is_registered_by_name() -> None:
    policy = policies.make(POLICY, hold=240.0)
    assert isinstance(policy, With)
    assert policy.values == {"hold": 240.0}


def test_every_nature_is_burstier_than_poisson_and_differs_by_seed() -> None:
    for nature in NATURES:
        first, second = nature.trace(0), nature.trace(1)
        assert len(first) > 1000
        assert np.all(np.diff(first.arrivals_seconds) >= 0)
        assert first.arrivals_seconds[-1] < first.duration_seconds
        assert not np.array_equal(first.arrivals_seconds, second.arrivals_seconds)
        assert np.array_equal(first.arrivals_seconds, nature.trace(0).arrivals_seconds)
        assert dispersion(first) > 2.0


def test_the_dispersion_of_poisson_is_one() -> None:
    rng = np.random.default_rng(1)
    times = np.sort(rng.random(200_000) * 36_000)
    assert dispersion(Trace("p", times, 36_000.0)) == pytest.approx(1.0, abs=0.2)
