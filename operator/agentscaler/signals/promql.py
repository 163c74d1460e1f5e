"""PromQL by construction: selectors that hold whatever a user writes, and sums that count a pod once."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Final

from agentscaler.api.values import LABEL_NAME, METRIC_NAME
from agentscaler.frameworks.preset import Metric, MetricKind
from agentscaler.signals.abilities import ALL, LONG_BYTES, Abilities
from agentscaler.signals.errors import InvalidOverride
from agentscaler.signals.servers import Server, rate_window

MOST_NAMESPACES: Final = 100
"""Above this many, queries are no longer narrowed by namespace."""
SIGNAL: Final = "signal"
"""Label that tells the results of one query apart."""
OBJECT: Final = "obj"
"""Label that holds the name of the Deployment."""
NEEDS_QUOTES: Final = (
    "this server does not support names with characters other than letters, digits and '_'; "
    "rename it in the scrape configuration, or upgrade to Prometheus 3"
)

_METRIC = re.compile(METRIC_NAME)
_LABEL = re.compile(LABEL_NAME)
_CLASSIC = re.compile(r"[a-zA-Z_:][a-zA-Z0-9_:]*")
_REGEX_SPECIAL = re.compile(r"([\\.+*?()|\[\]{}^$])")
POD_SUFFIX: Final = "-[4-9bcdf]{5,10}-[b-df-hj-np-tv-xz24-9]{5}"
"""What Kubernetes adds to a Deployment's name for a pod: its ReplicaSet's hash and five random characters.

The hash is a 32-bit number whose ten digits are written as `[4-9bcdf]`, and random characters are no vowels, 0, 1 or 3.
So pods of a Job, DaemonSet or StatefulSet `<name>-something` are not taken for the Deployment's. Of 400,000 hashes one
has fewer than five digits; short words such as `db` and `cdc` could be one, and are what people call a Job.
"""
_OF_ANY_PROCESS = "(container|go|process|python|dotnet|scrape|kube|promhttp|net_conntrack)_.*|up"
_NARROWED = "\0"
"""Where the matcher of the namespaces goes. Strings of users are quoted, and so never hold it."""


def quote(text: str) -> str:
    """A PromQL string that means exactly `text`.

    Raises:
        InvalidOverride: The text holds half of a surrogate pair, which no UTF-8 can carry.
    """
    try:
        text.encode()
    except UnicodeEncodeError as error:
        raise InvalidOverride("a matcher contains characters that are not valid Unicode") from error
    return json.dumps(text, ensure_ascii=False).replace("\x7f", "\\u007f")


def one_of(values: tuple[str, ...]) -> str:
    """A regular expression (RE2, anchored by Prometheus) that matches exactly these values."""
    return "|".join(_REGEX_SPECIAL.sub(r"\\\1", value) for value in values)


def is_classic(name: str) -> bool:
    """Whether every server knows the name without quotes around it."""
    return _CLASSIC.fullmatch(name) is not None


def as_label(name: str) -> str:
    """The name of a label, or of a metric inside braces, as PromQL has it."""
    return name if is_classic(name) else quote(name)


def matcher(label: str, value: str) -> str:
    """One matcher: exact, or a regular expression where the value starts with `~`.

    Raises:
        InvalidOverride: The label is no label name of a user.
    """
    if not _LABEL.fullmatch(label) or label.startswith("__"):
        raise InvalidOverride(
            f"{label!r} is not a valid label name; use letters, digits, '_', '.', '/' and '-', and no leading '__'"
        )
    name = as_label(label)
    return f"{name}=~{quote(value[1:])}" if value.startswith("~") else f"{name}={quote(value)}"


def spellings(bound: float) -> tuple[str, ...]:
    """How exporters write the bound of a bucket: 1000000.0 in Python, 1e+06 in Go, 1.0E6 in Java, 1000000 elsewhere."""
    plain = repr(bound)
    mantissa, _, exponent = f"{Decimal(plain).normalize():e}".partition("e")
    in_go = f"{mantissa}e{int(exponent):+03}"
    in_java = f"{mantissa if '.' in mantissa else mantissa + '.0'}E{int(exponent)}"
    return tuple(sorted({plain, plain.removesuffix(".0"), in_go, in_java}))


@dataclass(frozen=True, slots=True)
class Dialect:
    """How PromQL is written for one server: its labels, its mandatory matchers, its scrape interval."""

    server: Server
    namespaces: tuple[str, ...] | None = None
    """Sorted; every selector is narrowed to them. None: `narrowed` does it later."""
    abilities: Abilities = ALL
    """What the server can do."""
    kubelet_interval_seconds: int = 0
    """Scrape interval of the kubelet's container metrics. It only matters if it is longer than that of the agents."""

    @property
    def memory_stale_after_seconds(self) -> float:
        """The staleness limit for memory. cAdvisor's series have lagging timestamps and no staleness markers."""
        return max(3.0 * self.server.interval_seconds, 3.0 * self.kubelet_interval_seconds, 60.0)

    def container_window(self, seconds: int) -> int:
        """Return the window to use instead of `seconds` for a rate of container metrics."""
        return rate_window(seconds, max(self.server.interval_seconds, self.kubelet_interval_seconds))

    def select(self, metric: Metric, suffix: str = "") -> str:
        """The selector of a metric, mandatory matchers and namespaces included.

        Raises:
            InvalidOverride: Name or labels are not valid.
        """
        if not _METRIC.fullmatch(metric.name):
            raise InvalidOverride(
                f"{metric.name!r} is not a valid metric name; use letters, digits, '_', ':', '.', '/' and '-'"
            )
        name = metric.name
        for each in (name, *(label for label, _ in metric.matchers)):
            if not self.abilities.quoted_names and not is_classic(each):
                raise InvalidOverride(f"{each!r}: {NEEDS_QUOTES}")
        if metric.kind is MetricKind.HISTOGRAM:
            name = name.removesuffix("_bucket") + suffix
        matchers = [matcher(label, value) for label, value in metric.matchers]
        matchers += [f"{as_label(label)}={quote(value)}" for label, value in self.server.matchers]
        if is_classic(name):
            text = f"{name}{{{','.join(matchers)}{_NARROWED}}}"
        else:
            text = f"{{{','.join([quote(name), *matchers])}{_NARROWED}}}"
        return text if self.namespaces is None else self.narrowed(text, self.namespaces)

    def narrowed(self, text: str, namespaces: Collection[str]) -> str:
        """PromQL of a dialect without namespaces, with every selector narrowed to some.

        Args:
            text: The PromQL.
            namespaces: In any order; more than `MOST_NAMESPACES`, or none, leave it as wide as it is, and so do those
                that would make it too long for the server.
        """
        wide = text.replace(_NARROWED, "")
        if not 0 < len(namespaces) <= MOST_NAMESPACES:
            return wide
        only = f"{as_label(self.server.namespace_label)}=~{quote(one_of(tuple(sorted(namespaces))))}"
        narrow = text.replace("{" + _NARROWED, "{" + only).replace(_NARROWED, "," + only)
        return narrow if self.abilities.long_queries or len(narrow.encode()) <= LONG_BYTES else wide

    def per_pod(self, vector: str, within: str = "sum", across: str = "max", keep: str = "") -> str:
        """One value per pod, labelled with its object.

        Args:
            vector: Any expression that keeps the labels of its series.
            within: Aggregation over the series of one scrape target.
            across: Aggregation over the targets of one pod: a pod that two jobs scrape must not count twice.
            keep: A further label to keep, `le` for one.
        """
        names = self.server
        kept = f",{keep}" if keep else ""
        targets = ",".join(as_label(label) for label in names.scrape_labels)
        namespace, pod = as_label(names.namespace_label), as_label(names.pod_label)
        inner = f"{within} by ({namespace},{pod},agent_deployment,{targets}{kept})({vector})"
        by_name = f'label_replace({inner},"{OBJECT}","$1","{names.pod_label}","(.+){POD_SUFFIX}")'
        by_label = f'label_replace({by_name},"{OBJECT}","$1","agent_deployment","(.+)")'
        return f"{across} by ({namespace},{pod},{OBJECT}{kept})({by_label})"

    def without_replicas(self, vector: str) -> str:
        """Merge the series that HA replicas of Prometheus have of one target, keeping the highest value."""
        replicas = (label for label in self.server.scrape_labels if "replica" in label)
        return f"max without ({','.join(map(as_label, replicas))})({vector})"

    def per_object(self, aggregation: str, vector: str, keep: str = "") -> str:
        """One value per object out of one per pod."""
        kept = f",{keep}" if keep else ""
        return f"{aggregation} by ({as_label(self.server.namespace_label)},{OBJECT}{kept})({vector})"

    def over(self, function: str, metric: Metric, window: int, suffix: str = "") -> str:
        """A function over a window of each series of a metric, whichever of its spellings there is."""
        return _spelled(metric, lambda one: f"{function}({self.select(one, suffix)}[{window}s])")

    def rate(self, metric: Metric, window: int) -> str:
        """Events per second of a counter; of a histogram, its observations; of a gauge, its mean over the window."""
        if metric.kind is MetricKind.GAUGE:
            return _scaled(metric, self.over("avg_over_time", metric, window))
        if metric.kind is MetricKind.HISTOGRAM:
            return self.histogram_part(metric, "count", window)
        return _scaled(metric, self.over("rate", metric, window))

    def histogram_part(self, metric: Metric, part: str, window: int) -> str:
        """Rate of `sum` or `count` of a histogram, classic or native; a series stored both ways counts once."""
        classic = self.over("rate", metric, window, f"_{part}")
        native = f"histogram_{part}({self.over('rate', metric, window)})"
        either = self.either(classic, native)
        return _scaled(metric, either) if part == "sum" else either

    def quantile(self, metric: Metric, quantile: float, window: int) -> str:
        """Quantile of an object's histogram, classic or native."""
        classic, native = self.buckets(metric, window)
        either = self.either(*(f"histogram_quantile({quantile!r},{rates})" for rates in (classic, native)))
        return _scaled(metric, either)

    def either(self, classic: str, native: str) -> str:
        """What is read of a classic histogram, else of a native one, where the server knows these."""
        return f"({classic} or {native})" if self.abilities.native_histograms else classic

    def buckets(self, metric: Metric, window: int) -> tuple[str, str]:
        """Rates of an object's buckets: a classic expression by `le`, and one of native histograms."""
        classic = self.per_pod(self.over("rate", metric, window, "_bucket"), keep="le")
        # max does not know histograms; the targets of one pod see the same counts, so their mean is as good
        native = self.per_pod(self.over("rate", metric, window), across="avg")
        return self.per_object("sum", classic, keep="le"), self.per_object("sum", native)

    def share_above(self, metric: Metric, bound: float, window: int) -> str:
        """Share of an object's observations above a bound; of a classic histogram only where a bucket ends there.

        Args:
            metric: A histogram.
            bound: In seconds.
            window: Seconds.
        """
        at = round(bound / metric.scale, 9)
        bucket = replace(metric, matchers=(*metric.matchers, ("le", f"~{one_of(spellings(at))}")))
        below = self.per_object("sum", self.per_pod(self.over("rate", bucket, window, "_bucket")))
        total = self.per_object("sum", self.per_pod(self.over("rate", metric, window, "_count")))
        _, native = self.buckets(metric, window)
        share = self.either(f"{below} / ({total} > 0)", f"histogram_fraction(0, {at!r}, {native})")
        return f"clamp_min(1 - {share}, 0)"

    def names(self, namespace: str, workload: str) -> str:
        """Names of all series of an object's pods but those that every process, container and scrape has."""
        pods = f"{one_of((workload,))}{POD_SUFFIX}"
        matchers = [
            f"__name__!~{quote(_OF_ANY_PROCESS)}",
            f"{as_label(self.server.namespace_label)}={quote(namespace)}",
            *(f"{as_label(label)}={quote(value)}" for label, value in self.server.matchers),
        ]
        by_pod = "{" + ",".join([f"{as_label(self.server.pod_label)}=~{quote(pods)}", *matchers]) + "}"
        by_label = "{" + ",".join([f"agent_deployment={quote(workload)}", *matchers]) + "}"
        return f"group by (__name__) ({by_pod} or {by_label})"

    def value(self, metric: Metric) -> str:
        """The last value of a gauge."""
        return _scaled(metric, _spelled(metric, self.select))

    def fresh(self, metric: Metric, within_seconds: float) -> str:
        """The last value of a gauge, where its sample is young enough at the evaluation time."""
        young = f"> time() - {within_seconds:g}"
        return _scaled(
            metric, _spelled(metric, lambda one: f"({self.select(one)} and (timestamp({self.select(one)}) {young}))")
        )

    def sample_time(self, metric: Metric) -> str:
        """Unix time of the last sample of each series. Only a bare selector has one."""
        if metric.kind is MetricKind.HISTOGRAM:
            parts = (
                lambda one: f"timestamp({self.select(one, '_count')})",
                lambda one: f"timestamp({self.select(one)})",
            )
            return f"({' or '.join(_spelled(metric, part) for part in parts)})"
        return _spelled(metric, lambda one: f"timestamp({self.select(one)})")


def tagged(row: str, expression: str) -> str:
    """The expression with the name of the row that it yields."""
    return f'label_replace({expression},"{SIGNAL}","{row}","","")'


def union(expressions: list[str]) -> str:
    """Tagged expressions as one query."""
    return "\nor ".join(expressions)


def _spelled(metric: Metric, make: Callable[[Metric], str]) -> str:
    """An expression over a metric, or over the first of its spellings that a series has."""
    names = metric.name.split("|")
    if len(names) == 1:
        return make(metric)
    return f"({' or '.join(make(replace(metric, name=name)) for name in names)})"


def _scaled(metric: Metric, expression: str) -> str:
    return expression if metric.scale == 1.0 else f"({metric.scale!r} * {expression})"
