"""Selects the memory and CPU series of the agent's container. The kubelet has a series for every container of a pod."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Final

from agentscaler.catalog.metrics import Metric
from agentscaler.catalog.signals import CONTRACT
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.client.servers import Server
from agentscaler.signals.query.promql import OBJECT, Dialect, one_of

ANY: Final = ("container", "~.+")
"""The matcher that excludes the series for a whole pod."""
MEASURED_PODS: Final = "memoryPods"
"""Row with the number of pods whose memory is known."""
NEWEST: Final = "memoryNewest"
"""Row with the time of the newest memory sample."""
MAX_NAMES: Final = 20
"""If the agent containers have more distinct names than this, all containers are queried."""
_NAME: Final = re.compile("[a-z0-9-]{1,63}")
"""Nothing validates the names in a custom workload's template, and an odd character can make a query invalid."""
_LABELS: Final = ("exported_container", "container")
"""Prometheus renames a series' own label to `exported_*` if the scrape configuration sets the same label."""
_WHOLE_POD: Final = (("container", ""), ("image", ""))
"""The pause container has no name either, but it has an image."""
_NAMED: Final = ("container", "~[a-z0-9].*")
"""Excludes `POD`, which is the name of the pause container in some runtimes."""
_EMPTY_POD_BYTES: Final = 16 * 2**20
"""A pod with less memory has not started a container. It would lower the mean."""


def labels_of(metrics: Iterable[Metric]) -> str:
    """Return the labels that an aggregation must keep so that `container_of` can identify the container.

    There are none for process metrics, or if a matcher already selects the container.
    """
    return ",".join(_LABELS) if any(map(_identifies_containers, metrics)) else ""


def container_of(labels: Mapping[str, str]) -> str:
    """Return the container that a result belongs to, or "" for a process or a whole pod."""
    return labels.get("exported_container") or labels.get("container", "")


def _identifies_containers(metric: Metric) -> bool:
    chosen = any(label in _LABELS and (label, value) != ANY for label, value in metric.matchers)
    return metric.name.startswith("container_") and not chosen


def names_of(server: Server, containers: Iterable[str]) -> tuple[str, ...]:
    """Return the container names to which queries can be restricted, or nothing if they cannot be restricted.

    Args:
        server: If its pod label starts with `exported_`, the container label may have been renamed too.
        containers: Names of the agent containers. A name that is not known yet is empty.
    """
    names = tuple(sorted(set(containers)))
    are_usable = len(names) <= MAX_NAMES and all(map(_NAME.fullmatch, names))
    return names if are_usable and not server.pod_label.startswith("exported_") else ()


def _containers_first(metric: Metric) -> Iterator[Metric]:
    """Yield a metric, preceded by its per-container form if it has no container matcher.

    Without a matcher, an override also selects whole pods. Those count only if no container series exists.
    """
    if _identifies_containers(metric) and not any(label in _LABELS for label, _ in metric.matchers):
        yield replace(metric, matchers=(*metric.matchers, ANY))
    yield metric


def narrowed(metric: Metric, names: tuple[str, ...]) -> Metric:
    """Restrict a metric that selects all containers to the containers with these names."""
    if not names or ANY not in metric.matchers:
        return metric
    only = ("container", f"~{one_of(names)}")
    return replace(metric, matchers=tuple(only if each == ANY else each for each in metric.matchers))


def of_pods(
    d: Dialect, metrics: Iterable[Metric], names: tuple[str, ...], read: Callable[[Metric], str], within: str
) -> str:
    """Build the expression for each pod's containers, or else for its sandbox, or else for its process.

    Args:
        d: The PromQL dialect.
        metrics: For each pod, the first metric that has a series counts.
        names: The result of `names_of`.
        read: Builds the expression for one metric.
        within: Aggregation over the series of one container.
    """
    pod = d.pod_labels
    vectors = []
    for metric in metrics:
        vectors += [
            d.per_pod(read(narrowed(each, names)), within=within, keep=labels_of([each]))
            for each in _containers_first(metric)
        ]
        if metric.matchers == (ANY,):
            whole = f"{read(replace(metric, matchers=_WHOLE_POD))} and on ({pod}) {_sandboxes(d, pod)}"
            # Docker Desktop labels no container, so a sum would count the containers and their pod.
            vectors.append(d.per_pod(whole, within="max"))
    return f"({f' or on ({pod},{OBJECT}) '.join(vectors)})"


def _sandboxes(d: Dialect, pod_labels: str) -> str:
    """Select the pods that use memory although none of their containers does, as under gVisor and Kata.

    In any other pod, the sidecars would count as the agent while it starts or restarts.
    """
    whole, parts = (d.value(replace(CONTRACT.memory[0], matchers=each)) for each in (_WHOLE_POD, (_NAMED,)))
    return f"(({whole} > {_EMPTY_POD_BYTES}) unless on ({pod_labels}) ({parts} > 0))"


def used_memory(d: Dialect, metric: Metric) -> str:
    """Return the recent values of a memory metric. Zero means that the container's processes are not measured."""
    return f"({d.fresh(metric, d.memory_stale_after_seconds)} > 0)"


def used_cpu(d: Dialect, metric: Metric, window: int) -> str:
    """Return the rates of a CPU metric. An idle container has a rate of zero, but its counter is above zero."""
    rate = d.rate(metric, window)
    return f"({rate} unless ({d.value(metric)} == 0))" if metric.name.startswith("container_") else rate


def joined(agents: Mapping[str, float], processes: Mapping[str, float]) -> dict[str, float]:
    """Merge two sets of rows into one for all pods of an object.

    Args:
        agents: Rows of the agent's container, from the pods that have container metrics.
        processes: Rows from the other pods.
    """
    result = {**processes, **agents}
    for row, value in agents.items():
        other = processes.get(row)
        if other is None:
            continue
        if row in {S.MEMORY_MAX_BYTES, NEWEST}:
            result[row] = max(value, other)
        elif row == S.MEMORY_MEAN_BYTES:
            here, there = agents.get(MEASURED_PODS, 1.0), processes.get(MEASURED_PODS, 1.0)
            result[row] = (value * here + other * there) / (here + there)
        else:  # CPU and the number of measured pods
            result[row] = value + other
    return result
