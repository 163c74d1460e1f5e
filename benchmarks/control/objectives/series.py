"""Prometheus' series of each pod. Scrapes take time and can fail, and rates are computed for each pod separately."""

from __future__ import annotations

from bisect import bisect_right
from dataclasses import dataclass, field, replace
from math import log
from random import Random
from statistics import fmean

import numpy as np

from agentscaler.signals.query.templates import LOST_AFTER_SECONDS
from agentscaler_cli.simulate.engine import state
from agentscaler_cli.simulate.engine.scrape import COUNTERS, EXTRAPOLATED, HISTOGRAMS, SAME_TIME_SECONDS, View
from agentscaler_cli.simulate.engine.state import Floats
from agentscaler_cli.simulate.engine.targets import SCRAPE_TIMEOUT_SECONDS, PodSample
from benchmarks.control.objectives.agents import PlainAgent

SCRAPE_MEDIAN_SECONDS = 0.005
"""How long a scrape takes if it does not wait."""
SCRAPE_SIGMA = 0.6
"""The standard deviation of the logarithm of that time. One scrape in a hundred takes four times the median."""
REFUSED_SECONDS = 0.001
"""How long a scrape takes if the pod does not listen yet."""
LONGEST_WINDOW_SECONDS = 600
"""The longest window of any query. It also holds the quickest scrape, with which the others are compared."""


def increase(times: list[float], counters: list[Floats], end: float, window_seconds: float) -> Floats | None:
    """Compute Prometheus' `increase` for counters without resets. Return None with fewer than two samples."""
    first = _first_after(times, end - window_seconds)
    intervals = len(times) - 1 - first
    if intervals < 1:
        return None
    span = times[-1] - times[first]
    interval = span / intervals
    gaps = (times[first] - (end - window_seconds), end - times[-1])
    # After a longer gap, Prometheus assumes that the series begins or ends half an interval from its sample.
    before, after = (gap if gap < EXTRAPOLATED * interval else interval / 2 for gap in gaps)
    sampled = counters[-1] - counters[first]
    earlier = np.minimum(sampled * (before / span), counters[first])  # A counter was never below zero.
    return np.asarray(sampled * (1 + after / span) + earlier)


def _first_after(times: list[float], start: float) -> int:
    """Return the index of the first sample in a window, which is open on the left."""
    return bisect_right(times, start + SAME_TIME_SECONDS)


@dataclass(slots=True)
class _Target:
    """The stored samples of one pod."""

    pod: PodSample
    """The pod at its latest scrape."""
    scraped_at: list[float] = field(default_factory=list)
    scrape_seconds: list[float] = field(default_factory=list)
    answered_at: list[float] = field(default_factory=list)
    counters: list[Floats] = field(default_factory=list)
    """One entry for each successful scrape. They continue across restarts, as they do for `rate`."""
    before_restart: Floats | float = 0.0

    @property
    def is_up(self) -> bool:
        return self.answered_at[-1:] == self.scraped_at[-1:]

    def store(self, pod: PodSample, at: float, seconds: float) -> None:
        if pod.restarts != self.pod.restarts and self.counters:
            self.before_restart = self.counters[-1]
        self.pod = pod
        self.scraped_at.append(at)
        self.scrape_seconds.append(seconds)
        if pod.is_listening and seconds < SCRAPE_TIMEOUT_SECONDS:
            self.answered_at.append(at)
            self.counters.append(pod.counters + self.before_restart)

    def scrapes_after(self, start: float) -> list[float]:
        return self.scrape_seconds[_first_after(self.scraped_at, start) :]


class PodSeries:
    """The series of all pods of one agent. As in a `View`, values and windows end one scrape before the present."""

    def __init__(self, agent: PlainAgent) -> None:
        self._agent = agent
        self._rng = Random(f"scrapes {agent.seed}")
        self._targets: dict[int, _Target] = {}
        """By ordinal. A removed pod stays until no window contains its samples."""
        self._current: list[_Target] = []
        self._end = 0.0
        self._pending: tuple[float, list[PodSample]] = (0.0, [])
        self._increases: dict[float, list[Floats]] = {}

    def scrape(self, view: View) -> None:
        """Store the previous scrape, and begin the next one. Call this once in each scrape interval."""
        self._end, pods = self._pending
        self._pending = (view.now, view.pod_samples())
        for pod in pods:
            target = self._targets.setdefault(pod.ordinal, _Target(pod))
            target.store(self._as_scraped(pod), self._end, self._scrape_seconds(pod))
        oldest = self._end - LONGEST_WINDOW_SECONDS
        self._targets = {ordinal: each for ordinal, each in self._targets.items() if each.scraped_at[-1] > oldest}
        self._current = [self._targets[pod.ordinal] for pod in pods]
        self._increases = {}

    def gauge(self, name: str) -> float | None:
        """Return a gauge like `View.gauge`, from the pods whose latest scrape succeeded. They export no memory."""
        runs = [each.pod.in_flight for each in self._current if each.is_up]
        if not runs:
            return None
        return {"pods": len(runs), "in_flight": sum(runs), "in_flight_max": max(runs)}.get(name)

    def rate(self, name: str, window_seconds: float) -> float | None:
        """Return the sum of the pods' rates, or None if no pod has one."""
        rates = self._rates(name, window_seconds)
        return sum(rates) if rates else None

    def highest_rate(self, name: str, window_seconds: float) -> float | None:
        """Return the highest of the pods' rates, or None if no pod has one."""
        return max(self._rates(name, window_seconds), default=None)

    def increases(self, histogram: str, window_seconds: float) -> Floats | None:
        """Return the increase of each bucket, summed over the pods, or None if no pod has one."""
        start = HISTOGRAMS[histogram] - state.POD_PART
        pods = self._increase_by_pod(window_seconds)
        return np.sum(pods, axis=0)[start : start + state.N_BUCKETS] if pods else None

    def timed_out(self) -> float | None:
        """Count the pods whose latest scrape timed out. Return None without targets."""
        if not self._current:
            return None
        return float(sum(each.scrape_seconds[-1] >= SCRAPE_TIMEOUT_SECONDS for each in self._current))

    def scrape_wait(self, window_seconds: float) -> float | None:
        """Return by how much a pod's mean scrape exceeds its quickest one, as a mean over the current targets."""
        waits = [
            fmean(each.scrapes_after(self._end - window_seconds))
            - min(each.scrapes_after(self._end - LONGEST_WINDOW_SECONDS))
            for each in self._current
        ]
        return fmean(waits) if waits else None

    def lost(self) -> list[PodSample]:
        """Return the pods whose scrape fails now and succeeded recently."""
        since = self._end - LOST_AFTER_SECONDS
        failing = (each for each in self._current if not each.is_up)
        return [each.pod for each in failing if _first_after(each.answered_at, since) < len(each.answered_at)]

    def _as_scraped(self, pod: PodSample) -> PodSample:
        """A scrape that needs a thread never sees a run on that thread."""
        threads = self._agent.variant.model.pool_size
        if self._agent.scrapes_queue and pod.in_flight == threads:
            return replace(pod, in_flight=pod.in_flight - 1)
        return pod

    def _scrape_seconds(self, pod: PodSample) -> float:
        if not pod.is_listening:
            return REFUSED_SECONDS
        wait = pod.thread_wait_seconds if self._agent.scrapes_queue else 0.0
        return min(wait + self._rng.lognormvariate(log(SCRAPE_MEDIAN_SECONDS), SCRAPE_SIGMA), SCRAPE_TIMEOUT_SECONDS)

    def _rates(self, name: str, window_seconds: float) -> list[float]:
        column = COUNTERS[name] - state.POD_PART
        return [float(each[column]) / window_seconds for each in self._increase_by_pod(window_seconds)]

    def _increase_by_pod(self, window_seconds: float) -> list[Floats]:
        if window_seconds not in self._increases:
            targets = self._targets.values()
            found = (increase(each.answered_at, each.counters, self._end, window_seconds) for each in targets)
            self._increases[window_seconds] = [each for each in found if each is not None]
        return self._increases[window_seconds]
