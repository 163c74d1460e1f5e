"""Chooses the exporter whose series the pods have, and maps each input to one of its metrics. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from agentscaler.api.signals import Override
from agentscaler.catalog.exporters import EXPORTERS, Exporter
from agentscaler.catalog.inventory import Inventory
from agentscaler.catalog.metrics import NEGATED

CONTRACT_SERIES: Final = ("agent_inflight_requests", "agent_requests_total", "agent_tuning_applied_generation")
"""Pods with one of these implement the agent contract, which takes precedence over every exporter."""
PROBE_PATHS: Final = "(.*/)?(health|healthz|healthcheck|livez?|liveness|readyz?|readiness|ping|metrics|prometheus)/?"
"""The usual paths of probes and scrapes, for series that have a path but no method."""
_SCRAPE_PATH: Final = re.compile("(.*/)?metrics/?")
"""The usual path of scrapes."""
_BUCKET_FACTORS: Final = (0.1, 0.25, 0.5, 1, 2, 4)
"""The bucket bounds that a fix suggests, as multiples of the latency target."""


@dataclass(frozen=True, slots=True)
class Recognition:
    """An exporter that the pods have, and how to read it."""

    exporter: Exporter
    inputs: Mapping[str, Override]
    """By the names of `spec.signals.overrides`."""
    has_runs: bool
    """Whether the pods have recorded a run. Until then, they may lack series and labels that would change `inputs`."""
    warnings: tuple[tuple[str, str], ...]
    """What the metrics cannot show and the fix, each after the name of the input that it concerns."""


def has_contract(inventory: Inventory) -> bool:
    """Return whether the pods export the metrics of the agent contract."""
    return any(name in inventory.series for name in CONTRACT_SERIES)


def recognize(inventory: Inventory, target_seconds: float | None) -> Recognition | None:
    """Return the best exporter: the service's own before a sidecar, then one with runs, then the first of the table.

    Args:
        inventory: The pods' series.
        target_seconds: The latency target, if there is one.
    """
    present = [_Mapper(each, inventory, target_seconds) for each in EXPORTERS]
    found = [each.recognition() for each in present if each.is_present]
    return min(found, key=lambda each: (each.exporter.is_sidecar, not each.has_runs), default=None)


class _Mapper:
    """Reads an inventory as the output of one exporter."""

    def __init__(self, exporter: Exporter, inventory: Inventory, target_seconds: float | None) -> None:
        self._exporter = exporter
        self._inventory = inventory
        self._target_seconds = target_seconds
        self._histogram = self._existing(exporter.histograms) or exporter.histograms[0]
        self._counter = self._existing(exporter.counters) or (*exporter.counters, self._histogram)[0]
        self._gauge = self._existing(exporter.gauges)

    @property
    def is_present(self) -> bool:
        """Whether the pods have this exporter."""
        exporter = self._exporter
        series = self._inventory.series
        if exporter.marker in series:
            return True
        is_identified = any(set(exporter.identified_by) <= labels.keys() for labels in series.get(self._counter, ()))
        return is_identified and self._histogram in series

    def recognition(self) -> Recognition:
        """Map the inputs."""
        exporter = self._exporter
        latency = self._latency_histogram()
        has_status = not exporter.counters or bool(self._inventory.values(latency, exporter.status_label))
        succeeded = {exporter.status_label: exporter.succeeded} if has_status else {}
        kind = "Counter" if exporter.counters else "Histogram"
        inputs = {
            "requests": self._input(self._counter, kind, {}),
            "failedRequests": self._input(self._counter, kind, {exporter.status_label: exporter.failed}),
            "duration": self._input(self._histogram, "Histogram", {}, exporter.scale),
            "latency": self._input(latency, "Histogram", succeeded, exporter.scale),
        }
        if self._gauge and not self._gauge_counts_scrapes():
            inputs["inFlight"] = self._input(self._gauge, "Gauge", {})
        has_runs = self._has_series(self._counter, self._of_runs(self._counter))
        return Recognition(exporter, inputs, has_runs, tuple(self._warnings(latency)))

    def _existing(self, names: Iterable[str]) -> str:
        return next((name for name in names if name in self._inventory.series), "")

    def _input(self, metric: str, kind: str, more: Mapping[str, str], scale: str | None = None) -> Override:
        matchers = {**self._of_runs(metric), **more}
        return Override.model_validate({"metric": metric, "kind": kind, "matchers": matchers or None, "scale": scale})

    def _of_runs(self, metric: str) -> dict[str, str]:
        """Return the matchers that select runs, as far as the labels of a metric allow it."""
        return {**dict(self._exporter.matchers), **self._without_probes(metric)}

    def _without_probes(self, metric: str) -> dict[str, str]:
        exporter = self._exporter
        inventory = self._inventory
        if metric == exporter.plain_histogram:
            return {}
        # A metric without series is expected to get the exporter's usual labels.
        if metric not in inventory.series or inventory.values(metric, exporter.method_label):
            return {exporter.method_label: exporter.run_method} if exporter.method_label else {}
        if inventory.values(metric, exporter.path_label):
            return {exporter.path_label: f"{NEGATED}{PROBE_PATHS}"}
        return {}

    def _has_series(self, metric: str, matchers: Mapping[str, str]) -> bool:
        return any(_matches(labels, matchers) for labels in self._inventory.series.get(metric, ()))

    def _highest_seconds(self, histogram: str) -> float:
        """Return the highest finite bucket bound, or 0 without buckets."""
        return self._inventory.highest_bounds.get(histogram, 0.0) * float(self._exporter.scale or 1)

    def _latency_histogram(self) -> str:
        plain = self._exporter.plain_histogram
        highest = self._highest_seconds(self._histogram)
        is_too_low = self._target_seconds is not None and highest < self._target_seconds
        return plain if is_too_low and self._highest_seconds(plain) > highest else self._histogram

    def _gauge_counts_scrapes(self) -> bool:
        """Return whether the gauge includes the scrape that reads it. An idle pod would then seem to have a run."""
        if not self._gauge or self._without_probes(self._gauge):
            return False
        paths = self._inventory.values(self._counter, self._exporter.path_label)
        return any(map(_SCRAPE_PATH.fullmatch, paths)) or self._inventory.lowest_values.get(self._gauge) == 1

    def _may_count_probes(self) -> bool:
        """Return whether the exporter has recorded other requests than runs, or its labels cannot tell."""
        matchers = self._without_probes(self._counter)
        counted = self._inventory.series.get(self._counter, ())
        return not matchers or not all(_matches(labels, matchers) for labels in counted)

    def _warnings(self, latency: str) -> Iterator[tuple[str, str]]:
        exporter = self._exporter
        target = self._target_seconds
        highest = self._highest_seconds(latency)
        if target is not None and latency in self._inventory.series and highest < target:
            problem = f"The buckets of {latency} end at {highest:g} s, below the latency target of {target:g} s."
            if not highest:
                problem = f"{latency} has no buckets, so the latency is unknown."
            yield "latency", f"{problem} {_buckets_fix(exporter, target)}"
        if exporter.probes_fix and not self._without_probes(latency) and self._may_count_probes():
            problem = f"{latency} has no label that tells runs from probes, so probes lower the measured latency."
            yield "latency", f"{problem} {exporter.probes_fix}"
        if any(code.endswith("xx") for code in self._inventory.values(self._counter, exporter.status_label)):
            problem = f"{self._counter} records 408, 429 and 499 as 4xx, so they do not count as failures."
            yield "failedRequests", f"{problem} {exporter.status_fix}".strip()
        if self._gauge_counts_scrapes():
            problem = f"{self._gauge} seems to count scrapes as runs, so the load is derived from completed runs."
            yield "inFlight", f"{problem} {exporter.gauge_fix}".strip()
        if exporter.blind_spot:
            yield "requests", exporter.blind_spot


def _matches(labels: Mapping[str, str], matchers: Mapping[str, str]) -> bool:
    """Evaluate matchers of the table as Prometheus does. Never pass a user's: they could take exponential time."""

    def holds(value: str, matcher: str) -> bool:
        if matcher.startswith(NEGATED):
            return re.fullmatch(matcher.removeprefix(NEGATED), value) is None
        return re.fullmatch(matcher[1:], value) is not None if matcher.startswith("~") else value == matcher

    return all(holds(labels.get(label, ""), matcher) for label, matcher in matchers.items())


def _buckets_fix(exporter: Exporter, target_seconds: float) -> str:
    milliseconds = sorted({max(round(1000 * factor * target_seconds), 1) for factor in _BUCKET_FACTORS})
    return exporter.buckets_fix.format(
        seconds=", ".join(f"{bound / 1000:.10g}" for bound in milliseconds),
        milliseconds=", ".join(map(str, milliseconds)),
        durations=",".join(f"{bound}ms" for bound in milliseconds),
    )
