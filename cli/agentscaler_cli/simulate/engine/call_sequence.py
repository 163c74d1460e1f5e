"""The sequence of provider calls and tool waits from which each run takes a stretch."""

from __future__ import annotations

from dataclasses import dataclass, field
from math import pi, sin

import numpy as np

from agentscaler_cli.simulate.engine.model import Calls
from agentscaler_cli.simulate.engine.state import Floats

STEPS, STEPS_PER_TASK, POINTS_PER_STEP = 4096, 32, 16
CALL_MEDIAN_SECONDS, CALL_SIGMA = 6.1, 0.93
"""The distribution of the measured calls."""
TASK_SIGMA = 0.7
"""The spread of the logarithm of the mean tool wait between tasks."""
MAX_PARALLEL, STRAGGLER_SHARE = 6, 0.15
"""Each further call of a fan-out ends later by this share of the first one's duration."""
SHORT_RUN_SECONDS = 20.0
"""Shorter runs have proportionally shorter steps."""


@dataclass(frozen=True, slots=True, eq=False)
class CallSequence:
    """The open calls of a run that never ends. The default stands for calls that the gate does not see."""

    sums: Floats = field(default_factory=lambda: np.zeros(2))
    """The call time so far, at each multiple of `grid_seconds`."""
    grid_seconds: float = 0.0
    calling_share: float = 1.0
    """The share of the time with at least one open call."""

    def factor(self, calls: Calls, now: float) -> float:
        """Return by how much the provider's current speed multiplies the open calls."""
        slowness: float = calls.wave_factor ** sin(2 * pi * now / calls.wave_seconds)
        return slowness / (1.0 + self.calling_share * (slowness - 1.0))


def draw_sequence(calls: Calls, run_seconds: float, rng: np.random.Generator, recorded: Floats | None) -> CallSequence:
    """Draw a sequence. `recorded` has a tool wait and a call time in each row, for agents that replay them."""
    if calls.replays and recorded is not None:
        waits, firsts = np.roll(recorded, rng.integers(len(recorded)), axis=0).T
    else:
        tasks = np.repeat(rng.lognormal(0.0, TASK_SIGMA, STEPS // STEPS_PER_TASK), STEPS_PER_TASK)
        waits = tasks * rng.exponential(calls.tool_seconds, STEPS)
        firsts = CALL_MEDIAN_SECONDS * rng.lognormal(0.0, CALL_SIGMA, STEPS)
    size = len(waits)
    scale = min(run_seconds / SHORT_RUN_SECONDS, 1.0)
    further = np.where(rng.random(size) < calls.fan_out_share, rng.integers(1, MAX_PARALLEL, size), 0)
    calling = firsts * (1.0 + STRAGGLER_SHARE * further)
    open_seconds = (further + 1) * (firsts + calling) / 2
    times = scale * np.column_stack([waits, calling]).cumsum()
    sums = scale * np.column_stack([np.zeros(size), open_seconds]).cumsum()
    grid = np.linspace(0.0, times[-1], POINTS_PER_STEP * size + 1)
    return CallSequence(np.interp(grid, times, sums), float(grid[1]), float(scale * calling.sum() / times[-1]))
