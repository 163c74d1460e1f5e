"""The engine's waits match a minimal reference queue to the microsecond."""

from __future__ import annotations

import heapq
from dataclasses import replace

import numpy as np
import pytest

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.model import ServiceModel, Variant
from agentscaler_cli.simulate.engine.state import Floats
from agentscaler_cli.simulate.engine.workload import draw
from agentscaler_cli.simulate.engine.world import World
from agentscaler_cli.simulate.traces import synthetic

pytestmark = [pytest.mark.slow, pytest.mark.simulator]

CALM = Variant(model=ServiceModel(cpu_limit_cores=1e9), memory_limit_bytes=2**50)


def waits(arrivals: Floats, service: Floats, workers: int) -> Floats:
    """Simulate a FIFO queue whose requests time out after waiting a minute."""
    free = [0.0] * workers
    waited = np.empty(len(arrivals))
    for i, (came, seconds) in enumerate(zip(arrivals, service, strict=True)):
        start = max(came, free[0])
        waited[i] = min(start - came, 60.0)
        if start - came <= 60.0:
            heapq.heapreplace(free, start + seconds)
    return waited


@pytest.mark.parametrize(("load", "pods"), [("step", 4), ("step", 8), ("recurring", 3), ("bursts", 6)])
@pytest.mark.full
def test_waits_in_the_engine_are_those_of_a_plain_queue(load: str, pods: int) -> None:
    trace = synthetic.trace(load, seed=3).first(1800)
    workload = draw(trace, CALM, 3)
    world = World(workload, CALM, replicas=pods)
    world.advance(trace.duration_seconds + 60)
    expected = waits(trace.arrivals_seconds, workload.requests["service"], 8 * pods)
    assert np.allclose(world.state.wait, expected, atol=1e-4)
    assert world.state.ints[layout.TIMED_OUT_N] == (expected == 60.0).sum()
    assert world.billed_seconds() == pytest.approx(pods * (trace.duration_seconds + 60))


def test_halving_workers_is_equivalent_to_halving_pods() -> None:
    trace = synthetic.trace("step", seed=4).first(900)
    four = replace(CALM, model=replace(CALM.model, workers=4))
    worlds = [World(draw(trace, variant, 4), variant, replicas=pods) for variant, pods in ((CALM, 3), (four, 6))]
    for world in worlds:
        world.advance(960)
    assert np.allclose(worlds[0].state.wait, worlds[1].state.wait, atol=1e-4)
