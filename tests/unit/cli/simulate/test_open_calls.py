"""The simulated counters of open provider calls."""

from dataclasses import replace

import numpy as np
import pytest

from agentscaler_cli.simulate.engine.call_sequence import draw_sequence
from agentscaler_cli.simulate.engine.model import Calls, Dependency
from tests.support.core.simulated import ROOMY, workload, world

STEPS = np.array([[1.0, 3.0]] * 100)


def open_calls(pool=None, dependency=None, **fields):
    """Return the mean open calls of a pod with eight runs, which call for three quarters of their time."""
    calls = Calls(replays=True, **fields)
    given = workload([0.0] * 8, 1000, kind_draw=np.arange(8) / 8)
    given = replace(given, call_sequence=draw_sequence(calls, 1000, np.random.default_rng(0), STEPS))
    w = world(given, 1, replace(ROOMY, calls=calls, dependency=dependency, model=replace(ROOMY.model, pool_size=pool)))
    w.advance(240)
    run_seconds, call_seconds = w.view().call_counters().sum(axis=0)
    assert run_seconds == 8 * 240
    return call_seconds / 240


@pytest.mark.parametrize(
    ("agent", "calls"),
    [
        ({}, 6),
        ({"pool": 4}, 3),
        ({"silent_share": 0.25}, 4.5),
        ({"set_up_seconds": 120}, 3),
        ({"dependency": Dependency(4)}, 3),
        ({"dependency": Dependency(4, is_provider=True)}, 6),
    ],
)
def test_only_runs_that_work_or_wait_for_the_provider_have_open_calls(agent, calls):
    assert open_calls(**agent) == pytest.approx(calls, rel=0.01)


def test_fan_out_opens_more_calls_than_there_are_runs():
    assert open_calls(fan_out_share=1.0) > 16


def test_a_slow_provider_raises_the_open_calls():
    calls = Calls(replays=True, wave_factor=3.0, wave_seconds=400)
    assert 0.75 * draw_sequence(calls, 1000, np.random.default_rng(0), STEPS).factor(calls, 100) == pytest.approx(0.9)
