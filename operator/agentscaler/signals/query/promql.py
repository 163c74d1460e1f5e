"""Builds PromQL: selectors that are safe for any user input, and aggregations that count each pod once."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Final

from agentscaler.api.values import LABEL_NAME, METRIC_NAME
from agentscaler.catalog.metrics import NEGATED, Metric, MetricKind
from agentscaler.signals.client.capabilities import ALL, LONG_BYTES, Capabilities
from agentscaler.signals.client.errors import InvalidOverride
from agentscaler.signals.client.servers import Server, rate_window

MAX_NAMESPACES: Final = 250
"""The most namespaces in one selector. Prometheus looks up to 256 alternatives up directly in its index."""
SIGNAL: Final = "signal"
"""The label that distinguishes the result rows of one query."""
OBJECT: Final = "obj"
"""The label that contains the name of the Deployment."""
NEEDS_QUOTES: Final = (
    "this server does not support names with characters other than letters, digits and '_'; "
    "rename it in the scrape configuration, or upgrade to Prometheus 3"
)

_METRIC = re.compile(METRIC_NAME)
_LABEL = re.compile(LABEL_NAME)
_CLASSIC = re.compile(r"[a-zA-Z_:][a-zA-Z0-9_:]*")
_REGEX_SPECIAL = re.compile(r"([\\.+*?()|\[\]{}^$])")
RANDOM_SUFFIX: Final = "-[b-df-hj-np-tv-xz24-9]{5}"
"""What Kubernetes appends to a ReplicaSet's name for a pod."""
ORDINAL_SUFFIX: Final = "-[0-9]{1,4}"
"""The same for a StatefulSet. Five digits could also be the random suffix of another workload's pod."""
POD_SUFFIX: Final = "-[4-9bcdf]{5,10}" + RANDOM_SUFFIX
"""What Kubernetes appends to a Deployment's name for a pod: the ReplicaSet's hash and five random characters.

The hash is a 32-bit number whose ten digits are encoded as `[4-9bcdf]`. The random characters exclude vowels, 0, 1 and
3. Pods of a Job, DaemonSet or StatefulSet named `<name>-something` therefore do not match. One hash in 400,000 has
fewer than five digits. Those are not matched, because short words such as `db` and `cdc` are common in Job names.
"""
ZERO_RECALL_SECONDS: Final = 600
"""A gauge that has been 0 within this time does not count its scrape, for example because another port serves it."""
_OF_ANY_PROCESS = "(container|go|process|python|dotnet|scrape|kube|promhttp|net_conntrack)_.*|up"
_NO_POD = "-"
"""Matches no valid pod name. An empty expression would match the series without a pod label."""
_NARROWED = "\0"
"""Marks the position of the namespace matcher. User strings are quoted, so they never contain it."""


def quote(text: str) -> str:
    """Return a PromQL string literal for exactly `text`.

    Raises:
        InvalidOverride: The text contains a lone surrogate, which UTF-8 cannot encode.
    """
    try:
        text.encode()
    except UnicodeEncodeError as error:
        raise InvalidOverride("a matcher contains characters that are not valid Unicode") from error
    return json.dumps(text, ensure_ascii=False).replace("\x7f", "\\u007f")


def one_of(values: tuple[str, ...]) -> str:
    """Return a regular expression (RE2, anchored by Prometheus) that matches exactly these values."""
    return "|".join(_REGEX_SPECIAL.sub(r"\\\1", value) for value in values)


def is_classic(name: str) -> bool:
    """Return whether the name is valid without quotes, and so on every server."""
    return _CLASSIC.fullmatch(name) is not None


def as_label(name: str) -> str:
    """Return a label name, or a metric name for use inside braces, quoted if necessary."""
    return name if is_classic(name) else quote(name)


def matcher(label: str, value: str) -> str:
    """Return an exact matcher, or one for a regular expression if the value starts with `~` or `!~`.

    Raises:
        InvalidOverride: The label name is invalid or reserved.
    """
    if not _LABEL.fullmatch(label) or label.startswith("__"):
        raise InvalidOverride(
            f"{label!r} is not a valid label name; use letters, digits, '_', '.', '/' and '-', and no leading '__'"
        )
    name = as_label(label)
    if value.startswith(NEGATED):
        return f"{name}!~{quote(value.removeprefix(NEGATED))}"
    return f"{name}=~{quote(value[1:])}" if value.startswith("~") else f"{name}={quote(value)}"


def spellings(bound: float) -> tuple[str, ...]:
    """Return the ways in which exporters format a bucket bound.

    For example, one million is 1000000.0 in Python, 1e+06 in Go, 1.0E6 in Java and 1000000 elsewhere.
    """
    plain = repr(bound)
    mantissa, _, exponent = f"{Decimal(plain).normalize():e}".partition("e")
    in_go = f"{mantissa}e{int(exponent):+03}"
    in_java = f"{mantissa if '.' in mantissa else mantissa + '.0'}E{int(exponent)}"
    return tuple(sorted({plain, plain.removesuffix(".0"), in_go, in_java}))


@dataclass(frozen=True, slots=True)
class Dialect:
    """Writes PromQL for one server, with its labels, mandatory matchers and scrape interval."""

    server: Server
    namespaces: tuple[str, ...] | None = None
    """The sorted namespaces to which every selector is restricted. None: `narrowed` restricts them later."""
    capabilities: Capabilities = ALL
    """The capabilities of the server."""
    kubelet_interval_seconds: int = 0
    """Scrape interval of the kubelet's container metrics. It only matters if it is longer than that of the agents."""
    pods: tuple[tuple[str, str], ...] = ()
    """Workloads of one namespace, each with the expression for its pods. Empty: pod names identify the workload."""

    @property
    def memory_stale_after_seconds(self) -> float:
        """The staleness limit for memory. cAdvisor's series have lagging timestamps and no staleness markers."""
        return max(3.0 * self.server.interval_seconds, 3.0 * self.kubelet_interval_seconds, 60.0)

    @property
    def pod_labels(self) -> str:
        """The list of the labels that identify a pod."""
        return f"{as_label(self.server.namespace_label)},{as_label(self.server.pod_label)}"

    @property
    def _target_labels(self) -> str:
        return f"{self.pod_labels},agent_deployment,{','.join(map(as_label, self.server.scrape_labels))}"

    def container_window(self, seconds: int) -> int:
        """Return the window to use instead of `seconds` for a rate of container metrics."""
        return rate_window(seconds, max(self.server.interval_seconds, self.kubelet_interval_seconds))

    def select(self, metric: Metric, suffix: str = "") -> str:
        """Return the selector of a metric, including mandatory matchers and namespaces.

        Raises:
            InvalidOverride: The name or a label is invalid.
        """
        if not _METRIC.fullmatch(metric.name):
            raise InvalidOverride(
                f"{metric.name!r} is not a valid metric name; use letters, digits, '_', ':', '.', '/' and '-'"
            )
        name = metric.name
        for each in (name, *(label for label, _ in metric.matchers)):
            if not self.capabilities.quoted_names and not is_classic(each):
                raise InvalidOverride(f"{each!r}: {NEEDS_QUOTES}")
        if metric.kind is MetricKind.HISTOGRAM:
            name = name.removesuffix("_bucket") + suffix
        matchers = [matcher(label, value) for label, value in metric.matchers]
        matchers += [f"{as_label(label)}={quote(value)}" for label, value in self.server.matchers]
        if self.pods:
            matchers.append(self._pod_matcher("|".join(filter(None, (pods for _, pods in self.pods)))))
        if is_classic(name):
            text = f"{name}{{{','.join(matchers)}{_NARROWED}}}"
        else:
            text = f"{{{','.join([quote(name), *matchers])}{_NARROWED}}}"
        return text if self.namespaces is None else self.narrowed(text, self.namespaces)

    def narrowed(self, text: str, namespaces: Collection[str]) -> str:
        """Restrict every selector of a query to some namespaces.

        Args:
            text: PromQL from a dialect without namespaces.
            namespaces: In any order. The query stays unrestricted if there are none or more than `MAX_NAMESPACES`, or
                if they would make it too long for the server.
        """
        wide = text.replace(_NARROWED, "")
        if not 0 < len(namespaces) <= MAX_NAMESPACES:
            return wide
        only = f"{as_label(self.server.namespace_label)}=~{quote(one_of(tuple(sorted(namespaces))))}"
        narrow = text.replace("{" + _NARROWED, "{" + only).replace(_NARROWED, "," + only)
        return narrow if self.capabilities.long_queries or len(narrow.encode()) <= LONG_BYTES else wide

    def can_narrow(self, text: str, namespaces: Collection[str]) -> bool:
        """Return whether `narrowed` restricts the query to these namespaces."""
        if self.capabilities.long_queries:
            return _NARROWED in text and len(namespaces) <= MAX_NAMESPACES
        return self.narrowed(text, namespaces) != self.narrowed(text, ())

    def per_pod(self, vector: str, within: str = "sum", across: str = "max", keep: str = "") -> str:
        """Aggregate to one value per pod, labeled with its object.

        Args:
            vector: Any expression that keeps the labels of its series.
            within: Aggregation over the series of one scrape target.
            across: Aggregation over the scrapes of one pod. Two jobs or two HA replicas must not count it twice.
            keep: Another label to keep, for example `le`.
        """
        kept = f",{keep}" if keep else ""
        inner = f"{within} by ({self._target_labels}{kept})({vector})"
        return f"{across} by ({self.pod_labels},{OBJECT}{kept})({self.with_object(inner)})"

    def merged(self, vector: str, across: str = "max", keep: str = "") -> str:
        """Aggregate as `per_pod` does, but without the object's label, which is costly to add to many series."""
        kept = f",{keep}" if keep else ""
        return f"{across} by ({self.pod_labels},agent_deployment{kept})(sum by ({self._target_labels}{kept})({vector}))"

    def with_object(self, vector: str) -> str:
        """Label the series of each pod with its workload."""
        pod = self.server.pod_label
        if not self.pods:
            by_name = f'label_replace({vector},"{OBJECT}","$1","{pod}","(.+){POD_SUFFIX}")'
            return f'label_replace({by_name},"{OBJECT}","$1","agent_deployment","(.+)")'
        for workload, pods in self.pods:
            vector = f'label_replace({vector},"{OBJECT}",{quote(workload)},"{pod}",{quote(pods or _NO_POD)})'
        return vector

    def _pod_matcher(self, pods: str) -> str:
        return f"{as_label(self.server.pod_label)}=~{quote(pods or _NO_POD)}"

    def without_replicas(self, vector: str) -> str:
        """Merge the series that HA replicas of Prometheus have of one target, keeping the highest value."""
        replicas = (label for label in self.server.scrape_labels if "replica" in label)
        return f"max without ({','.join(map(as_label, replicas))})({vector})"

    def per_object(self, aggregation: str, vector: str, keep: str = "") -> str:
        """Aggregate values per pod to one value per object."""
        kept = f",{keep}" if keep else ""
        return f"{aggregation} by ({as_label(self.server.namespace_label)},{OBJECT}{kept})({vector})"

    def over(self, function: str, metric: Metric, window: int, suffix: str = "") -> str:
        """Apply a range function to each series of a metric, under whichever of its spellings exists."""
        return _spelled(metric, lambda one: f"{function}({self.select(one, suffix)}[{window}s])")

    def samples(self, metric: Metric, window: int, offset_seconds: int) -> str:
        """Return the number of samples that each series has in a window that ended some seconds ago."""
        return _spelled(metric, lambda one: f"count_over_time({self.select(one)}[{window}s] offset {offset_seconds}s)")

    def lowest(self, metric: Metric, window: int) -> str:
        """Return the lowest value of a gauge over the window."""
        return self._gauge(metric, lambda one: self.over("min_over_time", one, window))

    def rate(self, metric: Metric, window: int) -> str:
        """Return the rate of a counter, the observation rate of a histogram, or the mean of a gauge over the window."""
        if metric.kind is MetricKind.GAUGE:
            return _scaled(metric, self.over("avg_over_time", metric, window))
        if metric.kind is MetricKind.HISTOGRAM:
            return self.histogram_part(metric, "count", window)
        return _scaled(metric, self.over("rate", metric, window))

    def histogram_part(self, metric: Metric, part: str, window: int) -> str:
        """Return the rate of a classic or native histogram's `sum` or `count`. One stored both ways counts once."""
        classic = self.over("rate", metric, window, f"_{part}")
        native = f"histogram_{part}({self.over('rate', metric, window)})"
        either = self.either(classic, native)
        return _scaled(metric, either) if part == "sum" else either

    def quantile(self, metric: Metric, quantile: float, window: int) -> str:
        """Return a quantile of each object's classic or native histogram."""
        classic, native = self.buckets(metric, window)
        either = self.either(*(f"histogram_quantile({quantile!r},{rates})" for rates in (classic, native)))
        return _scaled(metric, either)

    def either(self, classic: str, native: str) -> str:
        """Prefer the classic histogram, and fall back to the native one if the server supports those."""
        return f"({classic} or {native})" if self.capabilities.native_histograms else classic

    def buckets(self, metric: Metric, window: int) -> tuple[str, str]:
        """Return each object's bucket rates as two expressions: classic, by `le`, and native."""
        classic = self.per_pod(self.over("rate", metric, window, "_bucket"), keep="le")
        # `max` does not support histograms. All scrapes of a pod see the same counts, so their mean is equivalent.
        native = self.per_pod(self.over("rate", metric, window), across="avg")
        return self.per_object("sum", classic, keep="le"), self.per_object("sum", native)

    def share_above(self, metric: Metric, bound: float, window: int) -> str:
        """Return the share of each object's observations above a bound.

        A classic histogram yields a result only if a bucket ends at the bound.

        Args:
            metric: A histogram.
            bound: Seconds.
            window: Seconds.
        """
        at = round(bound / metric.scale, 9)
        bucket = replace(metric, matchers=(*metric.matchers, ("le", f"~{one_of(spellings(at))}")))
        below = self.per_object("sum", self.per_pod(self.over("rate", bucket, window, "_bucket")))
        total = self.per_object("sum", self.per_pod(self.over("rate", metric, window, "_count")))
        _, native = self.buckets(metric, window)
        share = self.either(f"{below} / ({total} > 0)", f"histogram_fraction(0, {at!r}, {native})")
        return f"clamp_min(1 - {share}, 0)"

    def names(self, namespace: str, workload: str, pods: str | None = None) -> str:
        """Return the query for the metric names of an object's pods, without process, container and scrape metrics."""
        names = f"{one_of((workload,))}{POD_SUFFIX}" if pods is None else pods
        matchers = [
            f"__name__!~{quote(_OF_ANY_PROCESS)}",
            f"{as_label(self.server.namespace_label)}={quote(namespace)}",
            *(f"{as_label(label)}={quote(value)}" for label, value in self.server.matchers),
        ]
        by_pod = "{" + ",".join([self._pod_matcher(names), *matchers]) + "}"
        by_label = "{" + ",".join([f"agent_deployment={quote(workload)}", *matchers]) + "}"
        return f"group by (__name__) ({by_pod} or {by_label})" if pods is None else f"group by (__name__) ({by_pod})"

    def value(self, metric: Metric) -> str:
        """Return the last value of a gauge."""
        return self._gauge(metric, self.select)

    def earlier(self, metric: Metric, seconds: int) -> str:
        """Return the value that a gauge had some seconds ago."""
        return self._gauge(metric, lambda one: f"{self.select(one)} offset {seconds}s")

    def fresh(self, metric: Metric, within_seconds: float) -> str:
        """Return the last value of a gauge if its sample is recent enough at the evaluation time."""
        young = f"> time() - {within_seconds:g}"
        return self._gauge(metric, lambda one: f"({self.select(one)} and (timestamp({self.select(one)}) {young}))")

    def _gauge(self, metric: Metric, read: Callable[[Metric], str]) -> str:
        """Return what a gauge stands for. `read` builds the raw value of one metric."""
        value = _spelled(metric, read)
        if metric.counts_scrape:
            value = f"({value} - ({self.over('min_over_time', metric, ZERO_RECALL_SECONDS)} > bool 0))"
        if metric.at_least:
            own, other = (f"sum by ({self._target_labels})({each})" for each in (value, read(metric.at_least)))
            value = f"(({other} > {own}) or {own})"
        return _scaled(metric, value)

    def sample_time(self, metric: Metric) -> str:
        """Return the Unix time of each series' last sample. `timestamp` gives that only for a bare selector."""
        if metric.kind is MetricKind.HISTOGRAM:
            parts = (
                lambda one: f"timestamp({self.select(one, '_count')})",
                lambda one: f"timestamp({self.select(one)})",
            )
            return f"({' or '.join(_spelled(metric, part) for part in parts)})"
        return _spelled(metric, lambda one: f"timestamp({self.select(one)})")


def tagged(row: str, expression: str) -> str:
    """Label an expression with the name of the row that it yields."""
    return f'label_replace({expression},"{SIGNAL}","{row}","","")'


def union(expressions: list[str]) -> str:
    """Combine tagged expressions into one query."""
    return "\nor ".join(expressions)


def _spelled(metric: Metric, make: Callable[[Metric], str]) -> str:
    """Build an expression over a metric, using for each series the first spelling that exists."""
    names = metric.name.split("|")
    if len(names) == 1:
        return make(metric)
    return f"({' or '.join(make(replace(metric, name=name)) for name in names)})"


def _scaled(metric: Metric, expression: str) -> str:
    return expression if metric.scale == 1.0 else f"({metric.scale!r} * {expression})"
