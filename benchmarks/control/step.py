"""Step response: how long requests are late after the load rises fourfold."""

from __future__ import annotations

from dataclasses import dataclass, replace

import numpy as np

from agentscaler_cli.simulate import policies
from agentscaler_cli.simulate.engine import state
from agentscaler_cli.simulate.engine.model import Workers
from agentscaler_cli.simulate.run import Case, play, prepare
from agentscaler_cli.simulate.traces import synthetic
from benchmarks.control.bars import OURS, Line
from benchmarks.control.loads import calls
from benchmarks.control.plan import FROZEN

STEP_AT = 1200.0
LOOKED_AT_SECONDS = 1200.0
SCRAPES_SECONDS = (15.0, 5.0)


@dataclass(frozen=True, slots=True)
class Step:
    """Seconds from the step to the arrival of the last late request, for one policy and each seed."""

    policy: str
    workers: str
    scrape_seconds: float
    seconds: tuple[float, ...]

    @property
    def mean(self) -> float:
        return float(np.mean(self.seconds))


def _case(seed: int, workers: Workers, scrape_seconds: float = SCRAPES_SECONDS[0]) -> Case:
    trace = replace(synthetic.trace("step", seed=seed), name="step")
    variant = replace(FROZEN, workers=workers, scrape_seconds=scrape_seconds)
    return prepare(trace, variant, seed, calls(), reference=False)


def _recovery(case: Case, policy: str) -> float:
    world, _, _ = play(case, policies.make(policy))
    s = world.state
    after = (s.arrival >= STEP_AT) & (s.arrival < STEP_AT + LOOKED_AT_SECONDS)
    late = s.arrival[after & (s.wait > s.constants[state.LATE_AFTER])]
    return float(late[-1]) - STEP_AT if len(late) else 0.0


def steps(seeds: range) -> list[Step]:
    """Measure the operator with each scrape interval, followed by KPA, which does not use scrapes."""
    played = [(OURS, workers, scrape) for scrape in SCRAPES_SECONDS for workers in (Workers.FROZEN, Workers.FREE)]
    return [
        Step(policy, workers.value, scrape, tuple(_recovery(_case(seed, workers, scrape), policy) for seed in seeds))
        for policy, workers, scrape in (*played, ("kpa", Workers.FROZEN, SCRAPES_SECONDS[0]))
    ]


def judge(found: list[Step]) -> list[Line]:
    kpa = found[-1]
    return [
        Line(
            f"Fourfold step, {ours.workers} workers, {ours.scrape_seconds:g} s scrape interval: recovers no later than "
            "KPA with default settings, which reads per-second statistics",
            f"{ours.mean:.0f} s, KPA {kpa.mean:.0f} s",
            ours.mean <= kpa.mean,
        )
        for ours in found[:-1]
    ]
