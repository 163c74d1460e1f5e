"""Poisson loads whose rate and run time follow a given course."""

from __future__ import annotations

from dataclasses import dataclass
from math import inf
from zlib import crc32

import numpy as np

from agentscaler_cli.simulate.traces import arrivals
from agentscaler_cli.simulate.traces.recording import Trace

HOUR = 3600
QUICK_SECONDS = 0.2
"""The longest quick call."""
Points = tuple[tuple[float, float], ...]


@dataclass(frozen=True, slots=True)
class Profile:
    """A Poisson load whose rate is interpolated between (second, runs per second) points. It ends at the last one."""

    points: Points
    run_seconds: float = 5.0
    sigma: float = 0.5
    """Run durations are log-normal, with the mean above and this standard deviation of the logarithm."""
    changes: Points = ()
    """(second, mean duration) pairs. Each applies to the runs that arrive from that second on."""
    name: str = "profile"
    run_bounds: tuple[float, float] = (0.0, inf)
    """Run durations are clamped to this range."""
    quick_calls: float = 0.0
    """Quick calls that arrive in addition, per run."""

    def trace(self, seed: int) -> Trace:
        """Draw the requests for this seed."""
        rng = np.random.default_rng([seed, crc32(repr(self.points).encode())])
        seconds, rates = zip(*self.points, strict=True)
        times = arrivals.poisson((1 + self.quick_calls) * np.interp(np.arange(seconds[-1]), seconds, rates), 1.0, rng)
        since, means = np.array([(0.0, self.run_seconds), *self.changes]).T
        mean = means[np.searchsorted(since, times, side="right") - 1]
        service = rng.lognormal(np.log(mean) - self.sigma**2 / 2, self.sigma).clip(*self.run_bounds)
        quick = rng.random(len(times)) * (1 + self.quick_calls) < self.quick_calls
        service[quick] = rng.uniform(0.0, QUICK_SECONDS, quick.sum())
        return Trace(self.name, times, float(seconds[-1]), service_seconds=service)


def steady(rate: float, seconds: int = HOUR) -> Points:
    """Return a constant rate."""
    return (0, rate), (seconds, rate)


def bursts(base: float, peak: float, seconds: int) -> Points:
    """Return an hour in which the rate is at its peak for this many seconds in every five minutes."""
    shape = ((0, peak), (seconds - 1, peak), (seconds, base), (299, base))
    return (*((start + at, rate) for start in range(0, HOUR, 300) for at, rate in shape), (HOUR, base))


def first_burst(base: float) -> Points:
    """Return the first 20 minutes of a service: a quiet start, a ramp, and two minutes at five times the base rate."""
    start = ((0, base / 6), (345, base / 6), (465, base))
    return (*start, (569, base), (570, 5 * base), (689, 5 * base), (690, base), (1200, base))


def drift(mean_seconds: float) -> Points:
    """Return run times whose logarithm wanders with a standard deviation of 0.5 and a memory of about 3 minutes."""
    rng, level, found = np.random.default_rng(7), 0.0, []
    for at in range(300, HOUR, 30):
        level = 0.85 * level + rng.normal(0.0, 0.26)
        found.append((at, mean_seconds * float(np.exp(level))))
    return tuple(found)
