"""When all simulated pods are OOMKilled at once, the backlog must not kill them again indefinitely."""

from __future__ import annotations

import numpy as np
import pytest

from agentscaler_cli.simulate.engine import state as layout
from agentscaler_cli.simulate.engine.model import GIBIBYTE, Variant, Workers
from agentscaler_cli.simulate.operator_policy import Agentscaler
from agentscaler_cli.simulate.run import Timeline, play, prepare
from agentscaler_cli.simulate.traces import arrivals
from agentscaler_cli.simulate.traces.recording import Trace

pytestmark = [pytest.mark.slow, pytest.mark.simulator]

SECONDS = 3600
RATE = 2.0


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.full
def test_pods_oom_killed_at_their_initial_workers_recover_with_fewer(seed: int) -> None:
    """Eight runs need 1.8 GB, and the memory limit is 1 GiB."""
    times = arrivals.poisson(np.full(SECONDS, RATE), 1.0, np.random.default_rng(seed))
    trace = Trace("steady", times, float(SECONDS), service_seconds=np.full(len(times), 6.0))
    case = prepare(trace, Variant(workers=Workers.FREE, memory_limit_bytes=GIBIBYTE), seed, reference=False)
    timeline = Timeline()
    world, _, _ = play(case, Agentscaler(), timeline)
    assert timeline.workers[0] == 8
    settled = next(at for at, seconds in enumerate(timeline.seconds) if seconds > 900)
    assert max(timeline.workers[settled:]) <= 4
    kills = np.array(timeline.oom_kills)
    assert 0 < kills[settled] < 30
    # Over eight seeds, the mean is 8 and the standard deviation 2.
    assert kills[-1] - kills[settled] <= 12, "few kills occur after the workers have settled"
    done = world.state.ints[layout.DONE_N] / len(times)
    assert done > 0.9
