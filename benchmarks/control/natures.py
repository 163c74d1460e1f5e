"""Synthetic loads that are burstier than the traces. They were used to choose the longest hold and the surge size.

Each lasts six hours and needs about 3 to 8 replicas on average. The times of its bursts depend on the seed.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from math import log
from zlib import crc32

import numpy as np

from agentscaler_cli.simulate.engine.state import Floats
from agentscaler_cli.simulate.traces import arrivals
from agentscaler_cli.simulate.traces.recording import Trace

HOURS = 6
SECONDS = HOURS * 3600
Draw = np.random.Generator


def on_off(rng: Draw) -> Floats:
    """Active periods of 3 minutes on average at 8 to 16 requests per second, between heavy-tailed quiet periods."""
    rates, at = np.full(SECONDS, 0.3), 0.0
    while at < SECONDS:
        at += min(60.0 * (1.0 + rng.pareto(1.3)), 3600.0)
        length = 30.0 + rng.exponential(150.0)
        rates[int(at) : int(at + length)] = rng.uniform(8.0, 16.0)
        at += length
    return rates


def flash_crowds(rng: Draw) -> Floats:
    """2 requests per second. Every 40 minutes on average, the rate rises eightfold in 10 s and decays over minutes."""
    rates, at, seconds = np.full(SECONDS, 2.0), rng.exponential(1200.0), np.arange(SECONDS)
    while at < SECONDS:
        since = seconds - at
        fade = rng.uniform(180.0, 600.0)
        crowd = np.where(since < 10.0, since / 10.0, np.exp(-np.maximum(since - 10.0, 0.0) / fade))
        rates += np.where(since > 0.0, 14.0 * crowd, 0.0)
        at += 600.0 + rng.exponential(1800.0)
    return rates


def cron(rng: Draw) -> Floats:
    """2 requests per second, plus 120 requests within 5 s every 5 minutes and 480 within 10 s every 15 minutes."""
    rates, phase = np.full(SECONDS, 2.0), int(rng.integers(0, 300))
    for index, at in enumerate(range(phase, SECONDS, 300)):
        rates[at : at + 5] += 24.0
        if index % 3 == 0:
            rates[at : at + 10] += 48.0
    return rates


def modulated(rng: Draw) -> Floats:
    """A Markov chain over 1, 5 and 20 requests per second, with mean stays of 5 minutes, 90 s and 30 s."""
    levels, stays = (1.0, 5.0, 20.0), (300.0, 90.0, 30.0)
    rates, at, state = np.empty(SECONDS), 0, 0
    while at < SECONDS:
        length = 1 + int(rng.exponential(stays[state]))
        rates[at : at + length] = levels[state]
        at += length
        state = int(rng.choice([other for other in range(3) if other != state]))
    return rates


def batches(rng: Draw) -> Floats:
    """1 request per second, plus about one batch per minute within 2 s: 30 requests, with a heavy tail up to 1,500."""
    rates = np.ones(SECONDS)
    for at in np.flatnonzero(rng.random(SECONDS) < 1 / 60):
        rates[at : at + 2] += min(30.0 * (1.0 + rng.pareto(1.2)), 1500.0) / 2
    return rates


def levels(rng: Draw) -> Floats:
    """A log-uniform rate between 1 and 16 that jumps to a new value every 12 minutes on average."""
    rates, at = np.empty(SECONDS), 0
    while at < SECONDS:
        length = 1 + int(rng.exponential(720.0))
        rates[at : at + length] = np.exp(rng.uniform(0.0, log(16.0)))
        at += length
    return rates


def cascade(rng: Draw) -> Floats:
    """Bursts within bursts: the load of each period is split unevenly between its halves, from hours to seconds."""
    rates = np.array([4.5])
    while len(rates) < SECONDS:
        share = rng.beta(3.5, 3.5, len(rates))
        rates = np.column_stack([2 * share * rates, 2 * (1 - share) * rates]).ravel()
    return rates[:SECONDS]


def fan_outs(rng: Draw) -> Floats:
    """Agent tasks (p50 82 s, p90 20 minutes): 0.04 per second, plus 20 to 120 at once every 20 minutes on average."""
    rates, at = np.full(SECONDS, 0.04), rng.exponential(1200.0)
    while at < SECONDS:
        rates[int(at)] += rng.uniform(20.0, 120.0)
        at += rng.exponential(1200.0)
    return rates


MADE: dict[str, Callable[[Draw], Floats]] = {
    each.__name__: each for each in (on_off, flash_crowds, cron, modulated, batches, levels, cascade, fan_outs)
}


@dataclass(frozen=True, slots=True)
class Nature:
    """A synthetic load with a random shape."""

    name: str

    def trace(self, seed: int) -> Trace:
        """Draw the requests for this seed."""
        rng = np.random.default_rng([seed, crc32(self.name.encode()), 0x7ACE])
        times = arrivals.poisson(MADE[self.name](rng), 1.0, rng)
        service = None
        if self.name == fan_outs.__name__:
            z = rng.standard_normal(len(times))
            service = np.clip(82.0 * np.exp(z * log(1166 / 82) / 1.2816), 2.0, 3600.0)
        return Trace(self.name, times, float(SECONDS), service_seconds=service)


NATURES = tuple(Nature(name) for name in MADE)
