"""Derive loads from ServeGen, which records distributions for each client and window instead of requests."""

from __future__ import annotations

import csv
import json
from ast import literal_eval
from collections import defaultdict
from dataclasses import dataclass
from math import fsum
from pathlib import Path

import numpy as np

from agentscaler_cli.simulate.traces.table import Floats
from benchmarks.traces.recorded import Rows

WINDOW_SECONDS = 600
DAY_SECONDS = 86_400
RAMP_BEGIN_SECONDS, RAMP_END_SECONDS = 73_800, 81_000
"""Two hours in which the load of the day doubles to its peak."""
R1, M_LARGE = Path("data/reason/deepseek-r1"), Path("data/language/m-large")


@dataclass(frozen=True, slots=True)
class Window:
    """Ten minutes in which one client sent requests."""

    begin_seconds: int
    rate: float
    cv: float
    """The coefficient of variation of the gaps between requests."""
    distribution: str
    """`Gamma` or `Weibull`."""
    shape: float


def m_large(folder: Path, clients: list[int]) -> Rows:
    """Yield the total rate of each window, and how bursty its clients are."""
    yield "t_seconds", "rps", "active_clients", "rate_weighted_cv", "largest_client_share"
    active: dict[int, list[Window]] = defaultdict(list)
    for client in clients:
        for window in _windows(folder / M_LARGE, client):
            active[window.begin_seconds].append(window)
    for begin in range(0, max(active) + 1, WINDOW_SECONDS):
        if not (windows := active[begin]):
            yield begin, 0, 0, 0, 0
            continue
        rate = fsum(each.rate for each in windows)
        cv, largest = fsum(each.rate * each.cv for each in windows) / rate, max(each.rate for each in windows)
        yield begin, round(rate, 4), len(windows), round(cv, 3), round(largest / rate, 3)


def draw_arrivals(folder: Path, clients: list[int], rng: np.random.RandomState) -> dict[int, Floats]:
    """Draw the sorted arrival times of each client of DeepSeek-R1 for one day."""
    return {
        client: np.concatenate([np.empty(0), *(_arrivals(window, rng) for window in _windows(folder / R1, client))])
        for client in clients
    }


def day(arrivals: dict[int, Floats]) -> Rows:
    """Yield the number of requests in each second."""
    yield "t_seconds", "requests"
    seconds = np.concatenate(list(arrivals.values())).astype(np.int64)
    yield from enumerate(np.bincount(seconds, minlength=DAY_SECONDS).tolist())


def ramp(folder: Path, arrivals: dict[int, Floats], rng: np.random.RandomState) -> Rows:
    """Yield the requests of the ramp, with tokens that are drawn from the distributions of their clients."""
    yield "t_seconds", "input_tokens", "output_tokens"
    requests: list[tuple[float, int, int]] = []
    for client, times in arrivals.items():
        inside = times[(times >= RAMP_BEGIN_SECONDS) & (times < RAMP_END_SECONDS)]
        if len(inside) == 0:
            continue
        # The distributions change every six hours, and the ramp lies within one such period.
        periods = json.loads((folder / R1 / f"chunk-{client}-dataset.json").read_text())
        period = periods[max((key for key in periods if int(key) <= RAMP_BEGIN_SECONDS), key=int)]
        # As in the authors' generator, the input and the output of a request have the same quantile.
        quantiles = rng.random_sample(len(inside))
        given, generated = (_tokens(period[field], quantiles) for field in ("input_tokens", "output_tokens"))
        requests += zip((np.floor((inside - RAMP_BEGIN_SECONDS) * 1000) / 1000).tolist(), given, generated, strict=True)
    yield from sorted(requests, key=lambda request: request[0])


def _windows(folder: Path, client: int) -> list[Window]:
    rows = csv.reader((folder / f"chunk-{client}-trace.csv").read_text().splitlines())
    return [
        Window(int(begin), float(rate), float(cv), distribution, float(shape))
        for begin, rate, cv, distribution, shape, _ in rows
        if float(rate) > 0 and distribution
    ]


def _arrivals(window: Window, rng: np.random.RandomState) -> Floats:
    """Draw gaps of the recorded shape, and stretch them to fill the window, as the authors' generator does."""
    count = max(round(window.rate * WINDOW_SECONDS), 1)
    is_gamma = window.distribution == "Gamma"
    gaps = rng.standard_gamma(window.shape, count) if is_gamma else rng.weibull(window.shape, count)
    ends = np.cumsum(np.maximum(gaps, np.finfo(np.float64).tiny))
    # The last gap ends with the window, so its request belongs to none.
    times: Floats = window.begin_seconds + WINDOW_SECONDS * (ends[:-1] / ends[-1])
    return np.minimum(times, window.begin_seconds + WINDOW_SECONDS - 0.001)


def _tokens(distribution: str, quantiles: Floats) -> list[int]:
    """Return the token counts at these quantiles. The distribution is a Python dictionary of probabilities."""
    counts, probabilities = zip(*sorted(literal_eval(distribution).items()), strict=True)
    cumulative = np.cumsum(probabilities)
    return [counts[index] for index in np.searchsorted(cumulative, quantiles * cumulative[-1])]
