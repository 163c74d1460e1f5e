"""A burst is decided in the next pass, and not at the object's interval."""

from __future__ import annotations

import pytest

from agentscaler.core.model.observation import SignalName as S
from tests.support.controller.stage import Stage

WORKERS = {"min": 4, "max": 4, "initial": 4}


async def next_decision(stage: Stage) -> int:
    """Run passes until the loop reads the object's signals, and return their number."""
    reads = len(stage.agents.containers)
    for passes in range(1, 10):
        await stage.tick()
        if len(stage.agents.containers) > reads:
            return passes
    pytest.fail("the object was never read")


@pytest.mark.parametrize(("stated", "passes"), [({}, 1), ({"intervalSeconds": 15}, 3)])
async def test_a_burst_is_decided_at_once_unless_the_interval_is_stated(stage: Stage, stated, passes: int) -> None:
    stage.agents.values |= {S.ARRIVAL_RATE: 1.0, S.ARRIVAL_RATE_60: 1.0}
    stage.apply(tuning={"workers": WORKERS, **stated})
    await stage.settle()
    await stage.tick(40)  # A new object is read in every pass.
    await next_decision(stage)
    assert await next_decision(stage) == 3

    stage.agents.values |= {S.ARRIVAL_RATE: 20.0, S.IN_FLIGHT: 4.0, S.QUEUE_DEPTH: 30.0}
    assert await next_decision(stage) == passes
    assert stage.deployment()["spec"]["replicas"] >= 5
