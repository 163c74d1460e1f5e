"""`spec.signals`: the query window, and overrides for metrics whose names differ from the framework preset."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Annotated, Final, Literal

from pydantic import Field

from agentscaler.api.rules import Checked, Model, Rule
from agentscaler.api.values import LABEL_NAME, MetricName, Scale

HISTOGRAMS: Final = ("latency", "duration", "queueWait")
COUNTERS: Final = (
    "requests",
    "failedRequests",
    "rejectedByBreaker",
    "rejected",
    "cacheHits",
    "cacheMisses",
    "cacheEvictions",
    "cacheExpired",
    "upstream429",
    "upstream5xx",
    "upstreamTimeout",
    "upstreamCalls",
    "cpu",
)
GAUGES: Final = (
    "inFlight",
    "queueDepth",
    "workerLimit",
    "cacheBytes",
    "breakerState",
    "appliedGeneration",
    "memory",
)
KINDS: Final = (
    (("Histogram",), HISTOGRAMS),
    (("Counter", "Histogram"), COUNTERS),
    (("Gauge",), GAUGES),
)
"""The metric kinds that each group of signals accepts. A histogram can serve as a counter."""
OVERRIDABLE: Final = HISTOGRAMS + COUNTERS + GAUGES
MAX_MATCHERS: Final = 10
"""The most matchers of one override."""

_LABEL = re.compile(LABEL_NAME)


def _listed(names: tuple[str, ...]) -> str:
    return "[" + ", ".join(f"'{name}'" for name in names) + "]"


def _labels_are_plain(matchers: Mapping[str, str]) -> bool:
    return all(_LABEL.fullmatch(label) and not label.startswith("__") for label in matchers)


def _signals_are_known(overrides: Mapping[str, Override]) -> bool:
    return all(name in OVERRIDABLE for name in overrides)


def _kind_rule(kinds: tuple[str, ...], names: tuple[str, ...]) -> Rule:
    def holds(overrides: Mapping[str, Override]) -> bool:
        return all(name not in names or override.kind in kinds for name, override in overrides.items())

    return Rule(
        f"{_listed(names)}.all(name, !(name in self) || self[name].kind in {_listed(kinds)})",
        f"kind must be {' or '.join(kinds)} for {', '.join(names)}: use a metric of that kind",
        holds,
    )


def _failures_have_a_total(overrides: Mapping[str, Override]) -> bool:
    return "failedRequests" not in overrides or "requests" in overrides


class Override(Model):
    """The metric from which a signal is read."""

    metric: MetricName
    """Metric name. For a histogram, omit `_bucket`, `_sum` and `_count`."""
    kind: Literal["Histogram", "Counter", "Gauge"]
    """Metric type. Classic and native histograms both work. If the signal is a counter, a histogram's count is used."""
    matchers: (
        Annotated[
            dict[str, Annotated[str, Field(max_length=256)]],
            Field(max_length=MAX_MATCHERS),
            Checked(
                rules=(
                    Rule(
                        f"self.all(label, label.matches('{LABEL_NAME}') && !label.startsWith('__'))",
                        "matchers must use Prometheus label names: letters, digits, '_', '.', '/' and '-', "
                        "not starting with '__'",
                        _labels_are_plain,
                    ),
                )
            ),
        ]
        | None
    ) = None
    """Label values that select the series. A value that starts with ~ is an anchored regular expression, and one that
    starts with !~ selects the series that do not match it. Any other value is a literal, even if it starts with !."""
    scale: Scale | None = None
    """Factor that converts the metric to seconds, bytes or cores, such as "0.001" for milliseconds."""


WINDOWS_SECONDS: Final = (60, 120, 300, 600)
"""The values that `windowSeconds` accepts."""


class Signals(Model):
    """How the operator reads the agent's metrics from Prometheus."""

    window_seconds: Literal[60, 120, 300, 600] | None = None
    """Time window for quantiles and ratios, in seconds. It must be at least tuning.intervalSeconds.
    Effective default: 120."""
    overrides: (
        Annotated[
            dict[str, Override],
            Field(max_length=len(OVERRIDABLE)),
            Checked(
                rules=(
                    Rule(
                        f"self.all(name, name in {_listed(OVERRIDABLE)})",
                        f"the keys of overrides must be signal names: {', '.join(OVERRIDABLE)}",
                        _signals_are_known,
                    ),
                    *(_kind_rule(kinds, names) for kinds, names in KINDS),
                    Rule(
                        "!('failedRequests' in self) || 'requests' in self",
                        "failedRequests requires an override for requests: the error ratio needs both from one source",
                        _failures_have_a_total,
                    ),
                )
            ),
        ]
        | None
    ) = Field(
        default=None,
        description="Metrics that replace those of the recognized exporter or the framework preset, keyed by signal "
        f"name. Histograms: {', '.join(HISTOGRAMS)}. Counters: {', '.join(COUNTERS)}. Gauges: {', '.join(GAUGES)}. "
        "latency covers successful runs; duration covers all runs and, without a recognized exporter, defaults to the "
        "latency metric.",
    )
