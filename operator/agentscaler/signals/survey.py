"""Surveys what the pods of one workload and the brokers of its namespace export.

The command line chooses an input from the result. `agentscaler adopt` runs the survey itself, and `status` and
`explain` get it from the operator. No query returns a row per pod, so the result has the same size for any workload.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from agentscaler.catalog.inventory import Inventory
from agentscaler.catalog.metrics import Metric, gauge
from agentscaler.catalog.signals import CONTRACT
from agentscaler.frameworks.recognition import Recognition, has_contract, recognize
from agentscaler.frameworks.registry import PRESETS
from agentscaler.frameworks.signature import likely_framework
from agentscaler.policy.choices import DEFAULT_FRAMEWORK
from agentscaler.signals.client.errors import QueryError
from agentscaler.signals.endpoint import Endpoint, OfObject, instant
from agentscaler.signals.evaluation.rows import MALFORMED
from agentscaler.signals.inventory_reader import InventoryReader
from agentscaler.signals.query.inventory import MAX_LABEL_SETS
from agentscaler.signals.query.promql import POD_SUFFIX, SIGNAL, Dialect, one_of, tagged, union
from agentscaler.signals.query.request import SignalRequest, listed_pods, metric_of
from agentscaler.signals.query.scrapes import UP
from agentscaler.signals.run_length import RunLength, longest_run
from agentscaler.signals.running_gauges import running_gauges

_REDIS: Final = ("redis_key_size", "redis_keys_count")
_RABBITMQ: Final = ("rabbitmq_queue_messages_ready", "rabbitmq_detailed_queue_messages_ready")
_N8N: Final = ("n8n_scaling_mode_queue_jobs_waiting",)


class SurveyError(Exception):
    """The server has not answered a query that the survey needs."""


@dataclass(frozen=True, slots=True)
class RecognizedExporter:
    """The exporter that the operator would choose."""

    name: str
    has_runs: bool
    is_fallback: bool
    """Whether it is a mesh sidecar, or a histogram with an unknown prefix."""
    warnings: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Survey:
    """What Prometheus has about a workload at one moment."""

    scraped_pods: int = 0
    answering_pods: int = 0
    """The scraped pods with a successful scrape."""
    names: frozenset[str] | None = frozenset()
    """The application metrics of the pods. None if the server refuses to list them."""
    has_contract: bool = False
    exporter: RecognizedExporter | None = None
    redis_keys: frozenset[tuple[str, str]] = frozenset()
    """The number of the database, and the key."""
    rabbitmq_queues: frozenset[tuple[str, str]] = frozenset()
    """The vhost and the queue."""
    has_n8n_queue: bool = False
    longest_run: RunLength | None = None
    running_gauges: tuple[tuple[str, float], ...] = ()
    """The metrics that may count running work, with their values. There are none if the input has such a gauge."""


async def survey(endpoint: Endpoint, request: SignalRequest, at: float) -> Survey:
    """Read the survey.

    Args:
        endpoint: The server.
        request: The workload.
        at: The evaluation time, Unix seconds.

    Raises:
        SurveyError: A query failed. A failure must not look like pods without metrics.
    """
    if request.pods is None:
        request = replace(request, pods=one_of((request.workload,)) + POD_SUFFIX)
    rows = await _targets_and_brokers(endpoint, request, at)
    reader = InventoryReader(endpoint, request, at)
    inventory = await reader.exporters()
    if inventory is None:
        raise SurveyError("the query for the series of known exporters failed or was incomplete")
    names = await reader.names()
    best = recognize(inventory, request.latency_target_seconds)
    exporter = None
    if best is not None:
        warnings = tuple(text for _, text in best.warnings)
        exporter = RecognizedExporter(best.exporter.name, best.has_runs, best.is_fallback, warnings)
    durations = _durations(inventory, best, names or frozenset())
    framework = likely_framework(DEFAULT_FRAMEWORK, names or frozenset())
    has_gauge = has_contract(inventory) or framework or (best is not None and "inFlight" in best.inputs)
    return Survey(
        scraped_pods=_count(rows["scraped"]),
        answering_pods=_count(rows["answering"]),
        names=names,
        has_contract=has_contract(inventory),
        exporter=exporter,
        redis_keys=frozenset((x.get("db", "").removeprefix("db"), x.get("key", "")) for x, _ in rows["redis"]),
        rabbitmq_queues=frozenset((x.get("vhost", ""), x["queue"]) for x, _ in rows["rabbitmq"] if "queue" in x),
        has_n8n_queue=bool(rows["n8n"]),
        longest_run=await longest_run(endpoint, request, durations, at) if durations is not None else None,
        running_gauges=() if has_gauge else await running_gauges(endpoint, request, names or (), at),
    )


def _durations(inventory: Inventory, best: Recognition | None, names: frozenset[str]) -> Metric | None:
    """Return the histogram of the pods' runs, and if possible that of the successful ones. A failed run may hang."""
    if has_contract(inventory):
        return CONTRACT.successful_duration
    framework = likely_framework(DEFAULT_FRAMEWORK, names)
    if framework and (best is None or best.is_fallback):
        metrics = PRESETS[framework].metrics
        return metrics.successful_duration or metrics.duration
    return metric_of("latency", best.inputs["latency"]) if best is not None else None


_Results = list[tuple[dict[str, str], float]]
"""The labels and the value of each result of a row."""


async def _targets_and_brokers(endpoint: Endpoint, request: SignalRequest, at: float) -> dict[str, _Results]:
    of_namespace = Dialect(endpoint.server, (request.namespace,), endpoint.capabilities)
    of_pods = replace(of_namespace, pods=listed_pods([request]))
    # The kubelet's targets are nodes, so a pod has this series only if the pod itself is scraped.
    up = f"max by ({of_pods.pod_labels})({of_pods.select(UP)})"
    queries = {
        "scraped": f"count({up})",
        "answering": f"sum({up})",
        "redis": _label_sets(of_namespace, _REDIS, "db,key"),
        "rabbitmq": _label_sets(of_namespace, _RABBITMQ, "vhost,queue"),
        "n8n": _label_sets(of_namespace, _N8N, ""),
    }
    text = union([tagged(name, promql) for name, promql in queries.items()])
    response = await endpoint.ask(text, OfObject(frozenset([request.namespace]), instant(text, at)))
    if isinstance(response, QueryError):
        raise SurveyError(str(response))
    if response.partial:
        raise SurveyError("the server has returned only a part of the data")
    rows: dict[str, _Results] = {name: [] for name in queries}
    try:
        for each in response.result:
            rows[each["metric"][SIGNAL]].append((each["metric"], float(each["value"][1])))
    except MALFORMED as error:
        raise SurveyError("the server's response is malformed") from error
    return rows


def _label_sets(dialect: Dialect, names: tuple[str, ...], labels: str) -> str:
    series = " or ".join(dialect.select(gauge(name)) for name in names)
    return f"topk({MAX_LABEL_SETS}, group by ({labels})({series}))"


def _count(results: _Results) -> int:
    return round(sum(value for _, value in results))
