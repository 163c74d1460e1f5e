"""What the pods deliver: concurrency, throughput and run time, averaged over a period.

Run time follows from Little's law (runs in flight divided by runs completed per second). Unlike a duration histogram,
it shows a slowdown before the slow runs end.
"""

from __future__ import annotations

from dataclasses import dataclass
from math import sqrt

from agentscaler.core.model.observation import NOISE_SIGMAS, RATE_SECONDS
from agentscaler.core.model.values import replace

SCRAPES_PER_RATE = 4
"""The window of a rate holds at least about this many scrapes."""
SHARP_CHANGE = 0.4
"""Pods are filling or draining if their runs change by more than this share of the mean within a measurement."""


@dataclass(frozen=True)
class Measurement:
    """Time-weighted means over a period."""

    started_at: float
    seconds: float
    pods: float
    running: float
    queued: float
    throughput: float
    """Runs completed per second, including failed ones."""
    growth: float = 0.0
    """Change of the runs in flight per second."""
    error_ratio: float = 0.0
    latency_seconds: float = 0.0
    """The quantile of the latency objective, or 0 without one."""
    busiest: float = 0.0
    """Runs in flight in the busiest pod."""
    rate_seconds: float = RATE_SECONDS
    peak_pod_goodput: float = 0.0
    """The most successful runs per second that a pod has certainly delivered in one sample. The mean is lower if the
    period includes a time with less load or more pods."""
    sample_seconds: float = 0.0
    """The time between two samples of the runs in flight, or 0 in state that was stored without it."""

    def extended(self, sample: Measurement, seconds: float) -> Measurement:
        """Return this measurement, extended by a sample that stands for the next `seconds`."""
        weight = seconds / (self.seconds + seconds)
        means = {name: old + weight * (getattr(sample, name) - old) for name, old in vars(self).items()}
        peak = max(self.peak_pod_goodput, sample.peak_pod_goodput)
        return Measurement(
            **means | {"started_at": self.started_at, "seconds": self.seconds + seconds, "peak_pod_goodput": peak}
        )

    def without_busiest(self) -> Measurement:
        """Return this measurement with the busiest pod replaced by an average one of the others."""
        others = max(self.running - self.busiest, 0.0) / max(self.pods - 1.0, 1.0)
        arriving = max(self.throughput + self.growth, 0.0)  # the busiest pod completes more while it catches up
        return replace(self, running=others * self.pods, busiest=others, throughput=arriving, growth=0.0)

    @property
    def completed(self) -> float:
        """The number of runs that ended in the period."""
        return self.throughput * self.seconds

    @property
    def goodput(self) -> float:
        """Successful runs per second."""
        return self.throughput * (1.0 - self.error_ratio)

    @property
    def concurrency(self) -> float:
        """Runs in flight per pod."""
        return self.running / max(self.pods, 1.0)

    @property
    def pod_throughput(self) -> float:
        """Runs completed per second and pod."""
        return self.throughput / max(self.pods, 1.0)

    @property
    def pod_goodput(self) -> float:
        """Successful runs per second and pod."""
        return self.goodput / max(self.pods, 1.0)

    @property
    def run_seconds(self) -> float:
        """Mean time of a run inside the agent. Counting growth as throughput keeps a load spike from looking slow."""
        return self.running / max(self.throughput + max(self.growth, 0.0), 1.0 / max(self.seconds, RATE_SECONDS))

    @property
    def is_filling(self) -> bool:
        """Whether the runs in flight rose sharply. Short runs end first, so `run_seconds` is too low."""
        return self.growth * self.seconds > SHARP_CHANGE * self.running

    @property
    def is_draining(self) -> bool:
        """Whether the runs in flight fell sharply. Long runs end last, so `run_seconds` is too high."""
        return self.growth * self.seconds < -SHARP_CHANGE * self.running

    @property
    def variance(self) -> float:
        """The relative variance of `run_seconds` that steady random arrivals cause."""
        spacing = self.sample_seconds or max(self.rate_seconds, RATE_SECONDS) / SCRAPES_PER_RATE
        samples = self.running * self.seconds / spacing
        return 1.0 / max(self.completed, 1.0) + 1.0 / max(samples, 1.0)

    def noise(self, dispersion: float) -> float:
        """Return the factor by which `run_seconds` can be off by chance, if its variance is `dispersion` times that."""
        return 1.0 + NOISE_SIGMAS * sqrt(max(dispersion, 1.0) * self.variance)
