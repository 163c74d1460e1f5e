"""Measurements from the operator's metrics, its process and the API server's counters."""

from __future__ import annotations

import os
import re
from collections import Counter, defaultdict
from dataclasses import dataclass
from pathlib import Path

import psutil
from prometheus_client.parser import text_string_to_metric_families

from benchmarks.scale.stage import MeasuredComponents, Operator
from harness.process import Process

WRITES = {"create", "patch", "update", "delete"}
ON_TIME = "2.5"
"""The delay, in seconds, up to which a decision is on time. An object is decided in the tick nearest its due time."""
_SEEN = re.compile(r"^apiserver_request_total\{(?P<labels>.*)\} (?P<count>\S+)$", re.MULTILINE)
_LABEL = re.compile(r'(\w+)="([^"]*)"')

# Writes that only the operator makes once all objects exist, as (verb, resource, subresource) of the API server's
# counter. Kubernetes controllers write pods, bindings, events and the status of Deployments.
_ITS_OWN = {
    ("PATCH", "agentdeployments", "status"),
    ("APPLY", "agentdeployments", "status"),
    ("POST", "configmaps", ""),
    ("PATCH", "configmaps", ""),
    ("APPLY", "configmaps", ""),
    ("POST", "deployments", ""),
    ("PATCH", "deployments", ""),
    ("APPLY", "deployments", ""),
    ("PATCH", "deployments", "scale"),
    ("PATCH", "pods", ""),
    ("POST", "services", ""),
    ("PATCH", "services", ""),
    ("APPLY", "services", ""),
}
_ITS_KINDS = {
    *("agentdeployments", "deployments", "replicasets", "pods", "configmaps"),
    *("horizontalpodautoscalers", "scaledobjects"),
}
"""The kinds that the operator reads. The other components only watch them."""


@dataclass(frozen=True, slots=True)
class Reading:
    """The operator's counters at one moment."""

    ticks: int
    tick_seconds: float
    """Summed over all ticks."""
    decisions: int
    repeated_decisions: int
    late_decisions: int
    queries: int
    failed_queries: int
    writes: Counter[str]
    """By `resource` or `resource/subresource`."""


def read(stage: MeasuredComponents, operator: Operator) -> Reading:
    """Read the operator's own metrics."""
    values: defaultdict[str, float] = defaultdict(float)
    writes: Counter[str] = Counter()
    for family in text_string_to_metric_families(stage.get(operator, "/metrics").text):
        for sample in family.samples:
            if sample.name == "agentscaler_kube_requests_total" and sample.labels["verb"] in WRITES:
                writes[sample.labels["resource"].partition(".")[0]] += int(sample.value)
            if sample.labels.get("le", ON_TIME) == ON_TIME:
                values[sample.name.removeprefix("agentscaler_")] += sample.value
    if "decision_delay_seconds_bucket" not in values:
        raise RuntimeError(f"agentscaler_decision_delay_seconds has no bucket of {ON_TIME} s")
    return Reading(
        ticks=int(values["tick_duration_seconds_count"]),
        tick_seconds=values["tick_duration_seconds_sum"],
        decisions=int(values["decisions_total"]),
        repeated_decisions=int(values["decisions_repeated_total"]),
        late_decisions=int(values["decision_delay_seconds_count"] - values["decision_delay_seconds_bucket"]),
        queries=int(values["prometheus_queries_total"]),
        failed_queries=int(values["prometheus_query_failures_total"]),
        writes=writes,
    )


def seen_requests(stage: MeasuredComponents) -> tuple[Counter[str], Counter[str]]:
    """Read the API server's counts of the writes that only the operator makes, and of the LISTs of its kinds."""
    writes: Counter[str] = Counter()
    lists: Counter[str] = Counter()
    for match in _SEEN.finditer(stage.cluster.request("GET", "/metrics").text):
        labels = dict(_LABEL.findall(match["labels"]))
        name, count = (labels["verb"], labels["resource"], labels["subresource"]), int(float(match["count"]))
        if name in _ITS_OWN and labels.get("dry_run", "") == "":
            writes["/".join(filter(None, name[1:]))] += count
        elif labels["verb"] == "LIST" and labels["resource"] in _ITS_KINDS:
            lists[labels["resource"]] += count
    return writes, lists


def cpu_seconds(process: Process) -> float:
    """Return the user and system time of a process."""
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def rss_bytes(process: Process) -> int:
    """Return the resident memory of a process."""
    pages = int(Path(f"/proc/{process.pid}/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE")


def machine_seconds() -> float:
    """Return the CPU time of all processes on this machine."""
    times = psutil.cpu_times()
    return float(sum(times) - times.idle - getattr(times, "iowait", 0.0))
