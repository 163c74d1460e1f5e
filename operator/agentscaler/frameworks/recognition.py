"""Chooses the exporter whose series the pods have, and maps each input to one of its metrics. Pure.

A histogram with an unknown prefix could time the service's own calls. It is therefore used only if the pods have no
other exporter, if it has HTTP status codes, if neither its prefix nor its labels suggest calls, and if no override of
`requests` names another metric.

A gauge without a label for the method or the path may count the scrape that reads it. It is used only once it has been
0 in some pod of the current release.

Some agents stream their runs over GET. A method *has runs* if it has enough requests that are not quick. If POST has
runs, or had them in an earlier release, only POST counts. Otherwise all methods count, unless their requests are so
long that they are probably idle streams. Long requests to a route that also takes POST are left out, because they are
usually the return channel of a protocol such as MCP or Socket.IO.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from math import floor
from typing import Final, Literal

from agentscaler.api.signals import Override
from agentscaler.catalog.exporters import (
    EXPORTERS,
    LABELS_OF_CALLS,
    PATH_LABELS,
    PRODUCT_GAUGES,
    SHAPE,
    Exporter,
    with_prefixes,
)
from agentscaler.catalog.inventory import BESIDE_POSTS, Inventory, Timings
from agentscaler.catalog.metrics import NEGATED
from agentscaler.core.model.runs import quick_seconds

RunMethod = Literal["POST", "Any"]

CONTRACT_SERIES: Final = ("agent_inflight_requests", "agent_tuning_applied_generation")
"""Pods with one of these implement the agent contract, which takes precedence over every exporter."""
CONTRACT_COUNTER: Final = "agent_requests_total"
"""It is also the obvious name for a service's own counter, so it shows the contract only if there is no exporter."""
PROBE_PATHS: Final = "(.*/)?(health|healthz|healthcheck|livez?|liveness|readyz?|readiness|ping|metrics|prometheus)/?"
"""The usual paths of probes and scrapes. They separate those from the runs if the method does not."""
ENOUGH_RUNS: Final = 5
"""Fewer long requests of a method may be those of a cold start."""
MINOR_SHARE: Final = 0.1
"""A method with less than this share of the long requests has only outliers."""
RUN_TARGETS: Final = 1.5
"""Streams whose mean is more than this many latency targets are taken for idle ones."""
OVERLOADED_RUN_TARGETS: Final = 4.0
"""The same for streams that already count as runs. An overload makes them longer, and must not hide them."""
_STATUS_CODE: Final = re.compile("[1-5]([0-9]{2}|xx)")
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
    run_method: RunMethod | None
    """None while neither POST nor another method has shown enough runs."""
    is_provisional: bool
    """Whether the same pods may later show a better mapping, even if they have runs."""

    @property
    def is_fallback(self) -> bool:
        """Whether the exporter is used only for lack of a better one."""
        return self.exporter.is_sidecar or self.exporter.is_guess


@dataclass(frozen=True, slots=True)
class Known:
    """What earlier looks have shown, and the current series may no longer show."""

    run_method: RunMethod | None = None
    trusted_gauge: str = ""
    """The gauge of this release that does not count scrapes."""
    has_stated_runs: bool = False
    """Whether overrides select the runs. The other inputs must then not change their method."""


_NOTHING_KNOWN: Final = Known()


def has_contract(inventory: Inventory) -> bool:
    """Return whether the pods certainly export the metrics of the agent contract."""
    return any(name in inventory.series for name in CONTRACT_SERIES)


def recognize(inventory: Inventory, target_seconds: float | None, known: Known = _NOTHING_KNOWN) -> Recognition | None:
    """Return the best exporter: the service's own, then a sidecar, then a histogram with an unknown prefix.

    Among equals, one with runs goes first, and then the first of the table.

    Args:
        inventory: The pods' series.
        target_seconds: The latency target, if there is one.
        known: The results of earlier looks.
    """
    found = [_Mapper(each, inventory, target_seconds, known).recognition() for each in present(inventory)]
    return min(found, key=lambda x: (x.exporter.is_guess, x.exporter.is_sidecar, not x.has_runs), default=None)


def present(inventory: Inventory) -> list[Exporter]:
    """Return the exporters that the pods have."""
    rows = (_fitted(each, inventory) for each in (*EXPORTERS, *with_prefixes(inventory.series)))
    found = [each for each in rows if _is_present(each, inventory)]
    is_shape_hidden = any(each.hides_shape for each in found)
    return [each for each in found if not (is_shape_hidden and each.name == SHAPE)]


def _fitted(row: Exporter, inventory: Inventory) -> Exporter:
    """Return a row with the metric and the label that contain the status, if it has alternatives for them."""
    if not row.other_status_labels:
        return row
    histogram = _existing(row.histograms, inventory)
    labels = (row.status_label, *row.other_status_labels)
    places = [(metric, label) for metric in (histogram, *row.counters) for label in labels]
    fitting = [place for place in places if _has_codes(inventory.values(*place))]
    if not row.is_guess:
        fitting += [place for place in places if inventory.values(*place)]
    elif any(inventory.values(histogram, label) for label in LABELS_OF_CALLS):
        return row
    for metric, label in fitting:
        counters = () if metric == histogram else (metric,)
        return replace(row, counters=counters, status_label=label, identified_by=(label,))
    return row


def _is_present(exporter: Exporter, inventory: Inventory) -> bool:
    histogram = _existing(exporter.histograms, inventory)
    if exporter.identified_by is None or not histogram or exporter.marker in inventory.series:
        return exporter.marker in inventory.series
    counted = inventory.series.get(_existing(exporter.counters or (histogram,), inventory), ())
    return any(set(exporter.identified_by) <= labels.keys() for labels in counted)


class _Mapper:
    """Reads an inventory as the output of one exporter."""

    def __init__(self, exporter: Exporter, inventory: Inventory, target_seconds: float | None, known: Known) -> None:
        self._exporter = exporter
        self._inventory = inventory
        self._target_seconds = target_seconds
        self._known = known
        self._histogram = _existing(exporter.histograms, inventory) or exporter.histograms[0]
        timings = inventory.timings.get(self._histogram, {})
        others = [each for method, each in timings.items() if method.upper() not in {"POST", BESIDE_POSTS}]
        self._return_channels = sum(self._runs(each) for method, each in timings.items() if method == BESIDE_POSTS)
        self._other_runs = sum(map(self._runs, others))
        self._other_seconds = self._seconds(sum(each.total for each in others))
        self._post_runs = sum(self._runs(each) for method, each in timings.items() if method.upper() == "POST")
        self._may_choose_method = bool(timings) and not known.has_stated_runs
        self._run_method = self._chosen_method() if self._may_choose_method else known.run_method
        # Flask's counter has no path, so it would count the probes that the histogram leaves out.
        has_timed_status = inventory.values(self._histogram, exporter.status_label)
        counters = () if self._run_method == "Any" and has_timed_status else exporter.counters
        self._counter = _existing(counters, inventory) or (*counters, self._histogram)[0]
        # A gauge of all methods also counts the idle streams that never end, and so never reach the histogram.
        self._gauge = "" if self._run_method == "Any" else _existing(exporter.gauges, inventory)

    def recognition(self) -> Recognition:
        """Map the inputs."""
        exporter = self._exporter
        latency = self._latency_histogram()
        # An empty matcher selects the runs that lack a label for the error.
        has_status = not exporter.succeeded or _has_codes(self._inventory.values(latency, exporter.status_label))
        succeeded = {exporter.status_label: exporter.succeeded} if has_status else {}
        kind = "Histogram" if self._counter == self._histogram else "Counter"
        inputs = {
            "requests": self._input(self._counter, kind, dict(exporter.counter_matchers)),
            "failedRequests": self._input(self._counter, kind, {exporter.status_label: exporter.failed}),
            "duration": self._input(self._histogram, "Histogram", {}, exporter.scale),
            "latency": self._input(latency, "Histogram", succeeded, exporter.scale),
        }
        if self._gauge and not self._gauge_may_count_scrapes():
            inputs["inFlight"] = self._input(self._gauge, "Gauge", {})
        has_runs = self._has_series(self._counter, self._of_runs(self._counter))
        is_method_open = self._may_choose_method and self._run_method != "POST"
        is_provisional = any((exporter.is_sidecar, exporter.is_guess, is_method_open, self._gauge_may_count_scrapes()))
        return Recognition(exporter, inputs, has_runs, tuple(self._warnings(latency)), self._run_method, is_provisional)

    def _seconds(self, duration: float) -> float:
        return duration * float(self._exporter.scale or 1)

    def _runs(self, timings: Timings) -> float:
        """Return the requests that are not quick. If no bucket shows any, their mean decides for all of them."""
        has_long_mean = self._seconds(timings.total) >= timings.count * quick_seconds(self._target_seconds)
        return timings.long_count or timings.count * has_long_mean

    def _is_substantial(self, runs: float) -> bool:
        return runs >= max(ENOUGH_RUNS, MINOR_SHARE * (self._post_runs + self._other_runs))

    def _chosen_method(self) -> RunMethod | None:
        """Return which requests are the runs. New pods have shown nothing yet, so they keep the earlier answer."""
        before = self._known.run_method
        if before == "POST" or self._is_substantial(self._post_runs):
            return "POST"
        if not self._is_substantial(self._other_runs):
            return before
        targets = OVERLOADED_RUN_TARGETS if before == "Any" else RUN_TARGETS
        return "Any" if self._other_seconds / self._other_runs <= targets * (self._target_seconds or 0.0) else None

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
        has_method = metric not in inventory.series or inventory.values(metric, exporter.method_label)
        if exporter.method_label and has_method and self._run_method != "Any":
            return {exporter.method_label: exporter.run_method}
        return without_probe_paths(inventory, metric)

    def _has_series(self, metric: str, matchers: Mapping[str, str]) -> bool:
        return any(_matches(labels, matchers) for labels in self._inventory.series.get(metric, ()))

    def _highest_seconds(self, histogram: str) -> float:
        """Return the highest finite bucket bound, or 0 without buckets."""
        return self._seconds(self._inventory.highest_bounds.get(histogram, 0.0))

    def _latency_histogram(self) -> str:
        plain = self._exporter.plain_histogram
        highest = self._highest_seconds(self._histogram)
        is_too_low = self._target_seconds is not None and highest < self._target_seconds
        has_streams = self._run_method != "Any" and self._is_substantial(self._other_runs + self._return_channels)
        # The plain histogram cannot leave out the long requests that are no runs.
        return plain if is_too_low and self._highest_seconds(plain) > highest and not has_streams else self._histogram

    def _gauge_may_count_scrapes(self) -> bool:
        """Return whether the gauge may include the scrape that reads it. An idle pod would then seem to have a run."""
        if self._gauge in {"", self._known.trusted_gauge, *PRODUCT_GAUGES} or self._without_probes(self._gauge):
            return False
        return self._inventory.lowest_values.get(self._gauge) != 0

    def _warnings(self, latency: str) -> Iterator[tuple[str, str]]:
        exporter = self._exporter
        target = self._target_seconds
        highest = self._highest_seconds(latency)
        if target is not None and latency in self._inventory.series and highest < target:
            problem = f"The buckets of {latency} end at {highest:g} s, below the latency target of {target:g} s."
            if not highest:
                problem = f"{latency} has no buckets, so the latency is unknown."
            yield "latency", f"{problem} {_buckets_fix(exporter, target)}"
        statuses = self._inventory.values(self._counter, exporter.status_label)
        if any(code.endswith("xx") for code in statuses):
            problem = f"{self._counter} records 408, 429 and 499 as 4xx, so they do not count as failures."
            yield "failedRequests", f"{problem} {exporter.status_fix}".strip()
        if exporter.other_status_labels and not _has_codes(statuses):
            problem = (
                f"{self._counter} has no status code in its label {exporter.status_label}, so failures are missed."
            )
            yield "failedRequests", f"{problem} Record the HTTP status code, or override requests and failedRequests."
        if self._gauge_may_count_scrapes():
            problem = f"{self._gauge} may count scrapes as runs, so it is not used until it has been 0."
            yield "inFlight", f"{problem} {exporter.gauge_fix}"
        if exporter.blind_spot:
            yield "requests", exporter.blind_spot


def without_probe_paths(inventory: Inventory, metric: str) -> dict[str, str]:
    """Return the matcher that leaves out probes and scrapes by their path, if the metric has a label for it."""
    for label in PATH_LABELS:
        # Prometheus Operator adds a label `endpoint` with the name of the scraped port, which is often "metrics".
        if any(label != "endpoint" or "/" in value for value in inventory.values(metric, label)):
            return {label: f"{NEGATED}{PROBE_PATHS}"}
    return {}


def _existing(names: Iterable[str], inventory: Inventory) -> str:
    return next((name for name in names if name in inventory.series), "")


def _has_codes(statuses: Iterable[str]) -> bool:
    return any(map(_STATUS_CODE.fullmatch, statuses))


def _matches(labels: Mapping[str, str], matchers: Mapping[str, str]) -> bool:
    """Evaluate matchers of the table as Prometheus does. Never pass a user's: they could take exponential time."""

    def holds(value: str, matcher: str) -> bool:
        if matcher.startswith(NEGATED):
            return re.fullmatch(matcher.removeprefix(NEGATED), value) is None
        return re.fullmatch(matcher[1:], value) is not None if matcher.startswith("~") else value == matcher

    return all(holds(labels.get(label, ""), matcher) for label, matcher in matchers.items())


def _buckets_fix(exporter: Exporter, target_seconds: float) -> str:
    # Quick requests can be told from runs only by a bucket that ends at their limit or below it.
    bounds = (quick_seconds(target_seconds), *(factor * target_seconds for factor in _BUCKET_FACTORS))
    milliseconds = sorted({max(floor(round(1000 * bound, 6)), 1) for bound in bounds})
    return exporter.buckets_fix.format(
        seconds=", ".join(f"{bound / 1000:.10g}" for bound in milliseconds),
        milliseconds=", ".join(map(str, milliseconds)),
        durations=",".join(f"{bound}ms" for bound in milliseconds),
    )
