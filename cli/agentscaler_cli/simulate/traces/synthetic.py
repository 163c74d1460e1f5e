"""Synthetic loads, for use without recorded traces and for patterns that the recordings lack.

With calls of about ten seconds, each load needs 5 to 10 replicas of 8 workers on average.
"""

from __future__ import annotations

from collections.abc import Callable

import numpy as np

from agentscaler_cli.simulate.traces.recording import Rates, Recording, Trace
from agentscaler_cli.simulate.traces.table import Floats

HOUR_SECONDS = 3600
DAY_SECONDS = 86_400
_CALL_MEDIAN_SECONDS = 6.1
_CALL_SIGMA = 0.93  # of the logarithm; with the median it gives the measured 95th percentile of 28 s


def step(
    *, low: float = 2.0, high: float = 8.0, at_seconds: int = 1200, duration_seconds: int = HOUR_SECONDS
) -> Floats:
    """Return `low` requests per second, and `high` from `at_seconds` on."""
    return np.where(np.arange(duration_seconds) < at_seconds, low, high)


def ramp(*, low: float = 2.0, high: float = 12.0, duration_seconds: int = 2 * HOUR_SECONDS) -> Floats:
    """Stay at `low` for a sixth of the time, rise to `high` over half of it, and then stay there."""
    share = np.arange(duration_seconds) / duration_seconds
    return np.interp(share, [0.0, 1 / 6, 2 / 3, 1.0], [low, low, high, high])


def bursts(
    *, base: float = 4.0, peak: float = 12.0, length_seconds: int = 60, duration_seconds: int = 2 * HOUR_SECONDS
) -> Floats:
    """Return `base`, with 12 bursts of `peak` for `length_seconds` at irregular times that never change."""
    rates = np.full(duration_seconds, base)
    moments = np.random.default_rng(20_260).integers(300, duration_seconds - length_seconds, 12)
    for moment in moments:
        rates[moment : moment + length_seconds] = peak
    return rates


def diurnal(*, low: float = 2.0, high: float = 9.0, duration_seconds: int = DAY_SECONDS) -> Floats:
    """Return one day as a sine wave that is lowest at the start and highest in the middle."""
    phase = 2.0 * np.pi * np.arange(duration_seconds) / DAY_SECONDS
    rates: Floats = low + (high - low) * (1.0 - np.cos(phase)) / 2.0
    return rates


def recurring(
    *,
    base: float = 0.8,
    peak: float = 16.0,
    period_seconds: int = 300,
    length_seconds: int = 30,
    duration_seconds: int = 2 * HOUR_SECONDS,
) -> Floats:
    """Return a low base with a short burst every few minutes, which surprises a policy with a two-minute memory."""
    return np.where(np.arange(duration_seconds) % period_seconds < period_seconds - length_seconds, base, peak)


SHAPES: dict[str, Callable[[], Floats]] = {
    "step": step,
    "ramp": ramp,
    "bursts": bursts,
    "diurnal": diurnal,
    "recurring": recurring,
}


def recording(name: str) -> Recording:
    """Return the named synthetic load as a recording of rates. Raise KeyError if it is unknown."""
    rates = Rates("rps", 1.0, SHAPES[name](), counted=False)
    return Recording(f"synthetic:{name}", (f"synthetic:{name}",), (rates,))


def trace(name: str, *, seed: int, scale: float = 1.0) -> Trace:
    """Draw the named synthetic load for this seed. Raise KeyError if it is not in `SHAPES`."""
    return recording(name).trace(seed=seed, scale=scale)


def call_seconds(count: int, rng: np.random.Generator) -> Floats:
    """Draw call durations without the measured ones: log-normal, with p50 6.1 s and p95 28 s."""
    return _CALL_MEDIAN_SECONDS * np.exp(_CALL_SIGMA * rng.standard_normal(count))
