"""The queries of a reconcile pass: the signal catalogue as PromQL, and templates for signals that combine metrics."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import Final

from agentscaler.catalog.metrics import NEGATED, Metric, Metrics
from agentscaler.catalog.signals import BUSIEST_POD_LOADS, CATALOGUE, carried_by
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.query import arrivals, containers, cross_checks, run_time, scrapes
from agentscaler.signals.query.item import BUCKETS, Item, along, latency_buckets_row, quantile_row, window_row
from agentscaler.signals.query.promql import Dialect
from agentscaler.signals.query.scrapes import UP

BUCKET_WINDOW_SECONDS: Final = 600
LOST_AFTER_SECONDS: Final = 300
"""A pod whose scrape fails is lost if one succeeded within this time. A pod without any success is starting."""
ANSWERING: Final = "answering"
"""Row for each pod with a scrape target: 1 if the scrape succeeds."""
BACKGROUND: Final = "background"
"""Row for each pod with a gate: its work outside of runs."""
OLDEST_RUN: Final = "oldestRun"
"""Row for each pod with a gate: the age of its oldest open run."""
LOST: Final = "lost"
"""Row for each pod whose scrape fails now and succeeded recently."""
JOBS: Final = "scrapes"
"""Row that exists if several jobs scrape one pod."""
COPIES: Final = "copies"
"""Row that exists if one target has several `up` series: a label that the operator does not know duplicates them."""
LOAD_GAP: Final = "loadGap"
"""Row with an upper bound for the seconds between two samples of the arrivals, which are scraped with the load."""
LOAD_GAP_SECONDS: Final = 60
"""The window in which those samples are counted. It ends as many seconds ago, so that late samples have arrived."""
LATENCY_BOUND: Final = "latencyBound"
"""Row for each bucket of the latency histogram, if the run durations come from another one."""
PRESENCE_TESTS: Final = frozenset({"", "~.+", "~.*", NEGATED})
"""The matchers that only test whether a series has a label."""
REQUEST_RATES: Final = sorted(
    ((name, CATALOGUE[name].window) for name in carried_by("requests") if CATALOGUE[name].pods == "sum"),
    key=lambda each: each[1],
)
"""The completion rates of a whole object, with their windows, shortest first."""


@dataclass(frozen=True, slots=True)
class Wanted:
    """What the objects of one query need. Windows have already been adjusted by `Server.window`."""

    windows: tuple[int, ...] = ()
    queue_wait: tuple[tuple[float, int], ...] = ()
    """Pairs of quantile and window."""
    latency: tuple[tuple[float, int], ...] = ()
    late: tuple[tuple[float, int], ...] = ()
    """Pairs of the queue-wait objective, in seconds, and window."""
    containers: tuple[str, ...] = ()
    """Names of the agent containers. Empty: query all containers."""
    ungated_windows: tuple[int, ...] = ()
    """The windows of the objects without a gate. If there are none, the rows that only they need are omitted."""
    has_recognized_metrics: bool = False
    """Whether the operator has chosen the metrics of some object, and so has to check that they show its runs."""


Family = Callable[[Metrics, Dialect, Wanted], list[Item]]


def single(m: Metrics, d: Dialect, names: Iterable[S], read: Callable[[Metric], str]) -> list[Item]:
    """Build the rows of those signals that the catalogue maps to a single metric.

    `read` builds the value of a gauge.
    """
    items: list[Item] = []
    for name in names:
        source = CATALOGUE[name]
        metric = getattr(m, source.metric) if source.query else None
        if metric:
            series = d.rate(metric, d.server.window(source.window)) if source.window else read(metric)
            over_pods = "max" if metric.shared else source.pods
            of_pods = d.per_pod(series, within=source.series)
            promql = d.per_object(over_pods, of_pods)
            if source.skips_draining and m.draining:
                serving = f"{of_pods} unless on ({d.pod_labels}) ({read(m.draining)} > 0)"
                promql = f"({d.per_object(over_pods, serving)} or {promql})"
            items.append(Item(name, frozenset({source.metric}), promql))
    return items


def _of(query: str) -> tuple[S, ...]:
    return tuple(name for name, source in CATALOGUE.items() if source.query == query)


def _only(query: str) -> Family:
    """Return the template of a query that has only single-metric signals."""

    @along
    def items(m: Metrics, d: Dialect, _: Wanted) -> list[Item]:
        return single(m, d, _of(query), d.value)

    return items


@along
def load(m: Metrics, d: Dialect, wanted: Wanted) -> list[Item]:
    """Build the rows for the current load, and for whether a pod was busy throughout a window."""
    items = single(m, d, _of("running"), d.value)
    if m.in_flight:
        if m.in_flight.late:
            reporting = d.per_object("sum", scrapes.answering(d))
            items = [replace(each, promql=reporting) if each.row == S.PODS_REPORTING else each for each in items]
        for window in sorted({*wanted.windows, BUCKET_WINDOW_SECONDS}):
            least = d.per_pod(d.lowest(m.in_flight, window))
            items.append(Item(window_row("busy", window), items[0].fields, f"({d.per_object('max', least)} > 0)"))
    return items + single(m, d, _of("waiting"), d.value) + arrivals.rates(m, d)


def checked_load(m: Metrics, d: Dialect, wanted: Wanted) -> list[Item]:
    """Build the rows for the load, and the row that shows whether its gauge leaks."""
    return load(m, d, wanted) + _as_checks(cross_checks.in_flight_floor(m, d) if wanted.ungated_windows else [])


def checked_rates(m: Metrics, d: Dialect, wanted: Wanted) -> list[Item]:
    """Build the rows for the completion rates, and those that show whether their counters can be trusted."""
    jumps = cross_checks.jumping_pods(m, d) if wanted.ungated_windows else []
    unseen = cross_checks.unseen_runs(m, d) if wanted.has_recognized_metrics else []
    return _only("rates")(m, d, wanted) + _as_checks(jumps + unseen)


def _as_checks(items: list[Item]) -> list[Item]:
    return [replace(item, is_check=True) for item in items]


@along
def work_by_pod(m: Metrics, d: Dialect) -> list[Item]:
    """Build the rows for each pod's scrape status and its runs in flight, from a gauge and from completed runs."""
    young = d.server.stale_after_seconds
    items = [Item(ANSWERING, frozenset(), scrapes.answering(d))]
    if m.in_flight:
        items.append(Item(S.IN_FLIGHT, frozenset({"in_flight"}), d.per_pod(d.fresh(m.in_flight, young))))
    if m.background_work:
        items.append(Item(BACKGROUND, frozenset({"background_work"}), d.per_pod(d.fresh(m.background_work, young))))
    if m.sessions:
        items.append(Item(S.SESSIONS, frozenset({"sessions"}), d.per_pod(d.fresh(m.sessions, young))))
    if m.duration:
        took = d.per_pod(d.histogram_part(m.duration, "sum", _window(d, S.SERVICE_TIME)))
        sampled = d.per_pod(d.sample_time(m.duration), within="max")
        items.append(Item(S.SERVICE_TIME, frozenset({"duration"}), f"({took} and ({sampled} > time() - {young:g}))"))
    return items


def oldest_run_by_pod(m: Metrics, d: Dialect) -> list[Item]:
    """Build the row for the age of each pod's oldest open run."""
    if not m.oldest_run:
        return []
    ages = d.per_pod(d.fresh(m.oldest_run, d.server.stale_after_seconds), within="max")
    return [Item(OLDEST_RUN, frozenset({"oldest_run"}), ages)]


@along
def targets(m: Metrics, d: Dialect, wanted: Wanted) -> list[Item]:
    """Build the rows for scrape targets (all, up, lost, duplicated, waiting) and for the age of the samples."""
    now = d.per_pod(d.fresh(UP, d.server.stale_after_seconds), within="max")
    before = d.per_pod(d.over("max_over_time", UP, LOST_AFTER_SECONDS), within="max")
    copies = d.per_pod(d.fresh(UP, d.server.stale_after_seconds), within="count")
    nothing: frozenset[str] = frozenset()
    items = [
        Item(S.TARGETS, nothing, d.per_object("count", now)),
        Item(S.TARGETS_UP, nothing, d.per_object("sum", now)),
        Item(LOST, nothing, f"(({now} == 0) and ({before} == 1))"),
        Item(COPIES, nothing, d.per_object("max", f"({copies} > 1)")),
    ]
    if wanted.ungated_windows:
        items += [scrapes.timed_out(d), *scrapes.waits(d, wanted.ungated_windows)]
    sources = [metric for metric in (m.in_flight, m.requests) if metric]
    if sources:
        times = " or ".join(d.per_pod(d.sample_time(metric), within="min") for metric in sources)
        jobs = d.per_pod(d.without_replicas(d.sample_time(sources[0])), within="count", across="count")
        items += [
            Item("oldest", nothing, d.per_object("min", times)),
            Item("newest", nothing, d.per_object("max", times)),
            Item(JOBS, nothing, f"({d.per_object('max', jobs)} > 1)"),
        ]
    if m.arrivals:
        samples = d.per_pod(d.samples(m.arrivals, LOAD_GAP_SECONDS, LOAD_GAP_SECONDS), within="max")
        items.append(Item(LOAD_GAP, nothing, f"({LOAD_GAP_SECONDS} / (({d.per_object('max', samples)} > 1) - 1))"))
    return items


@along
def freshness(m: Metrics, d: Dialect, fields: Iterable[str]) -> list[Item]:
    """Build the rows for the sample age of overridden metrics."""
    items: list[Item] = []
    for field in sorted(fields):
        metrics = _metrics(m, field)
        if not metrics:
            continue
        times = d.per_pod(d.sample_time(metrics[0]), within="min")
        items.append(Item(f"oldest:{field}", frozenset({field}), d.per_object("min", times)))
        items.append(Item(f"newest:{field}", frozenset({field}), d.per_object("max", times)))
    return items


@along
def errors(m: Metrics, d: Dialect, wanted: Wanted) -> list[Item]:
    """Build the rows for the error ratio.

    A service without errors has no error series, so `or 0 *` supplies a zero. Without runs there is no row. If failures
    are not counted, every run that did not succeed has failed. Without any counter, the success-ratio gauge is used.
    """
    items: list[Item] = []
    for window in wanted.windows:
        fields = {"requests", "failed_requests"}
        ended = _total(d, m.requests, window) if m.requests else ""
        if m.requests and m.failed_requests:
            matchers = (*m.requests.matchers, *((label, "~.+") for label in m.status_labels))
            labeled = _total(d, replace(m.requests, matchers=matchers), window)
            failed = _failed(d, m.failed_requests, m.requests, window)
            failed = failed if misplaced_negation(m) else f"({failed} or 0 * {labeled})"
            share = f"clamp_max({failed} / ({ended} > 0), 1)"
        elif m.requests and m.successful_requests:
            succeeded = _total(d, m.successful_requests, window)
            share = f"clamp_min(1 - ({succeeded} or 0 * {ended}) / ({ended} > 0), 0)"
        elif m.success_ratio:
            share = f"clamp(1 - {d.per_object('avg', d.per_pod(d.rate(m.success_ratio, window), within='avg'))}, 0, 1)"
        else:
            continue
        items.append(Item(window_row(S.ERROR_RATIO, window), frozenset(fields), share, frozenset({"failed_requests"})))
    return items


def _failed(d: Dialect, failed: Metric, ended: Metric, window: int) -> str:
    """Return the rate of failed runs. The label of a negated matcher must exist, or it selects every run."""
    negated = [each for each in failed.matchers if each[1].startswith(NEGATED) and each not in ended.matchers]
    if not negated:
        return _total(d, failed, window)
    present = tuple((each[0], "~.+") if each in negated else each for each in failed.matchers)
    return f"({_total(d, failed, window)} and {_total(d, replace(failed, matchers=present), window)})"


def misplaced_negation(m: Metrics) -> str:
    """Return a literal of the failed runs' matchers that looks like a negation, such as `!200`, or "".

    That it selects no series does not show that no run has failed.
    """
    values = (value for _, value in m.failed_requests.matchers) if m.failed_requests else ()
    return next((value for value in values if value.startswith("!") and not value.startswith(NEGATED)), "")


@along
def refusals(m: Metrics, d: Dialect, wanted: Wanted) -> list[Item]:
    """Build the rows for the rates of rare events. An exporter's status 202 stands for a gate's early responses."""
    items = single(m, d, _of("refusals"), d.value)
    if m.early_responses or not m.requests or not m.failed_requests:
        return items
    of_failures = (each for each in m.failed_requests.matchers if each not in m.requests.matchers)
    label = next((label for label, value in of_failures if value not in PRESENCE_TESTS), "")
    if not label:
        return items
    statuses = {S.EARLY_RESPONSE_RATE: "202"}
    if wanted.ungated_windows:
        statuses[S.GROUPED_SUCCESS_RATE] = "2xx"
    for name, status in statuses.items():
        with_status = replace(m.requests, matchers=(*m.requests.matchers, (label, status)))
        items.append(Item(name, frozenset({"requests"}), _total(d, with_status, _window(d, name))))
    return items


@along
def cache(m: Metrics, d: Dialect, _: Wanted) -> list[Item]:
    """Build the rows for the cache, over 300 s."""
    items = single(m, d, _of("cache"), d.value)
    if m.cache_hits and m.cache_misses:
        window = _window(d, S.CACHE_HIT_RATIO)
        hits, misses = _total(d, m.cache_hits, window), _total(d, m.cache_misses, window)
        ratio = f"({hits} / (({hits} + {misses}) > 0))"
        items.append(Item(S.CACHE_HIT_RATIO, frozenset({"cache_hits", "cache_misses"}), ratio))
    return items


@along
def service(m: Metrics, d: Dialect, wanted: Wanted) -> list[Item]:
    """Build the rows for the mean duration of a run, excluding its queue wait."""
    recent = run_time.mean(m, d, S.SERVICE_TIME_120) if wanted.ungated_windows else []
    return run_time.mean(m, d, S.SERVICE_TIME) + recent


@along
def busiest_pod(m: Metrics, d: Dialect, wanted: Wanted) -> list[Item]:
    """Build the rows for the mean concurrency of the busiest pod: the seconds of runs that it completes per second."""
    if not m.duration or not wanted.ungated_windows:
        return []
    items: list[Item] = []
    for name in BUSIEST_POD_LOADS:
        pods = d.per_pod(d.histogram_part(m.duration, "sum", _window(d, name)))
        items.append(Item(name, frozenset({"duration"}), d.per_object("max", pods)))
    return items


def durations(m: Metrics, d: Dialect, wanted: Wanted) -> list[Item]:
    """Build all rows that come from the sum of the run durations."""
    return service(m, d, wanted) + busiest_pod(m, d, wanted)


@along
def memory(m: Metrics, d: Dialect, wanted: Wanted) -> list[Item]:
    """Build the rows for the highest and the mean memory of the pods, by container.

    Old series of dead pods are ignored.
    """
    if not m.memory:
        return []
    fields = frozenset({"memory"})
    pods = containers.of_pods(d, m.memory, wanted.containers, lambda metric: containers.used_memory(d, metric), "max")
    times = containers.of_pods(d, m.memory, wanted.containers, d.sample_time, "max")
    keep = containers.labels_of(m.memory)
    return [
        *(
            Item(name, fields, d.per_object(CATALOGUE[name].pods, pods, keep))
            for name in (S.MEMORY_MAX_BYTES, S.MEMORY_MEAN_BYTES)
        ),
        Item(containers.MEASURED_PODS, fields, d.per_object("count", pods, keep)),
        Item(containers.NEWEST, fields, d.per_object("max", times, keep)),
    ]


@along
def cpu(m: Metrics, d: Dialect, wanted: Wanted) -> list[Item]:
    """Build the row for the CPU usage of all pods, by container."""
    if not m.cpu:
        return []
    window = d.container_window(CATALOGUE[S.CPU_CORES].window)
    pods = containers.of_pods(d, m.cpu, wanted.containers, lambda metric: containers.used_cpu(d, metric, window), "sum")
    keep = containers.labels_of(m.cpu)
    return [Item(S.CPU_CORES, frozenset({"cpu"}), d.per_object("sum", pods, keep))]


@along
def quantiles(m: Metrics, d: Dialect, wanted: Wanted, window: int) -> list[Item]:
    """Build the rows for all quantiles over one window, their observations, and the late ratio."""
    items: list[Item] = []
    for signal, field, metric, pairs in _histograms(m, wanted):
        in_window = [quantile for quantile, over in pairs if over == window]
        if not metric or not in_window:
            continue
        fields = frozenset({field})
        for quantile in in_window:
            row = quantile_row(signal, quantile, window)
            items.append(Item(row, fields, d.quantile(metric, quantile, window)))
        count = d.per_object("sum", d.per_pod(d.histogram_part(metric, "count", window)))
        items.append(Item(window_row(f"{signal.value}Count", window), fields, f"({count} * {window})"))
        if signal is S.LATENCY:
            total = d.per_object("sum", d.per_pod(d.histogram_part(metric, "sum", window)))
            items.append(Item(window_row("latencySum", window), fields, f"({total} * {window})"))
            classic, native = d.buckets(metric, window)
            # Buckets below the quickest request are omitted, so an idle object has no rows.
            items.append(Item(latency_buckets_row(metric, window), fields, d.either(f"({classic} > 0)", native)))
    if m.queue_wait:
        items += [
            Item(
                quantile_row(S.LATE_RATIO, target, window),
                frozenset({"queue_wait"}),
                d.share_above(m.queue_wait, target, window),
            )
            for target, over in wanted.late
            if over == window
        ]
    return items


@along
def saturation(m: Metrics, d: Dialect, wanted: Wanted, window: int) -> list[Item]:
    """Build the rows for quantiles above the last finite bucket. Only those equal the 1.0 quantile."""
    return [
        Item(
            "saturated:" + quantile_row(signal, quantile, window),
            frozenset({field}),
            f"({d.quantile(metric, quantile, window)} == {d.quantile(metric, 1.0, window)})",
        )
        for signal, field, metric, pairs in _histograms(m, wanted)
        for quantile, over in pairs
        if metric and over == window and quantile < 1
    ]


@along
def buckets(m: Metrics, d: Dialect, wanted: Wanted) -> list[Item]:
    """Build the rows for the distribution of run durations: classic rows by `le`, or one native histogram."""
    if not m.duration:
        return []
    window, latency = d.server.window(BUCKET_WINDOW_SECONDS), m.successful_duration
    items = [Item(BUCKETS, frozenset({"duration"}), d.either(*d.buckets(m.duration, window)))]
    if wanted.latency and latency and latency.name != m.duration.name:
        items.append(Item(LATENCY_BOUND, frozenset({"successful_duration"}), d.buckets(latency, window)[0]))
    return items


FAMILIES: Final[tuple[Family, ...]] = (
    targets,  # First, because it is the probe after a server failure.
    checked_load,
    _only("settings"),
    checked_rates,
    errors,
    refusals,
    cache,
    durations,
    memory,
    cpu,
)
"""The queries of every pass, apart from quantiles."""


def _histograms(m: Metrics, wanted: Wanted) -> tuple[tuple[S, str, Metric | None, tuple[tuple[float, int], ...]], ...]:
    return (
        (S.QUEUE_WAIT, "queue_wait", m.queue_wait, wanted.queue_wait),
        (S.LATENCY, "successful_duration", m.successful_duration, wanted.latency),
    )


def _window(d: Dialect, name: S) -> int:
    return d.server.window(CATALOGUE[name].window)


def _total(d: Dialect, metric: Metric, window: int) -> str:
    return d.per_object("sum", d.per_pod(d.rate(metric, window)))


def _metrics(m: Metrics, field: str) -> tuple[Metric, ...]:
    value = getattr(m, field)
    if value is None:
        return ()
    return value if isinstance(value, tuple) else (value,)
