"""Memory and CPU are those of the agent's container. The kubelet has a series for each container of a pod. Pure."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Final

from agentscaler.core.observation import SignalName as S
from agentscaler.frameworks.preset import Metric
from agentscaler.signals.promql import OBJECT, Dialect, as_label, one_of
from agentscaler.signals.servers import Server

ANY: Final = ("container", "~.+")
"""The matcher that leaves out what is measured of a whole pod."""
MEASURED_PODS: Final = "memoryPods"
"""Row of the number of pods whose memory is known."""
NEWEST: Final = "memoryNewest"
"""Row of the time of the newest sample of memory."""
MOST_NAMES: Final = 20
"""Where the agents' containers have more names than that, the series of all containers are asked for."""
_LABELS: Final = ("exported_container", "container")
"""A scrape that sets labels of its own renames those of the series."""


def labels_of(metrics: Iterable[Metric]) -> str:
    """What to keep of the series of some metrics, so that `container_of` can tell the containers apart.

    Nothing where the series are of the process itself, or where a matcher says which container is meant.
    """
    return ",".join(_LABELS) if any(map(_tells_containers, metrics)) else ""


def container_of(labels: Mapping[str, str]) -> str:
    """The container that a row is of; empty where it is of the pod's process."""
    return labels.get("exported_container") or labels.get("container", "")


def _tells_containers(metric: Metric) -> bool:
    chosen = any(label in _LABELS and (label, value) != ANY for label, value in metric.matchers)
    return metric.name.startswith("container_") and not chosen


def names_of(server: Server, containers: Iterable[str]) -> tuple[str, ...]:
    """The names that queries may be narrowed to, so that other containers cost nothing; empty where they may not.

    Args:
        server: One whose pods have an `exported_` label may have containers with such a label as well.
        containers: Those of the agents; one that is not known yet has an empty name.
    """
    names = tuple(sorted(set(containers)))
    return names if all(names) and len(names) <= MOST_NAMES and not server.pod_label.startswith("exported_") else ()


def _containers_first(metrics: Iterable[Metric]) -> Iterator[Metric]:
    """A user's own metric without a word on containers holds whole pods as well: they count where nothing else does."""
    for metric in metrics:
        if _tells_containers(metric) and not any(label in _LABELS for label, _ in metric.matchers):
            yield replace(metric, matchers=(*metric.matchers, ANY))
        yield metric


def narrowed(metric: Metric, names: tuple[str, ...]) -> Metric:
    """A metric of all containers, of those with some names only."""
    if not names or ANY not in metric.matchers:
        return metric
    only = ("container", f"~{one_of(names)}")
    return replace(metric, matchers=tuple(only if each == ANY else each for each in metric.matchers))


def of_pods(
    d: Dialect, metrics: Iterable[Metric], names: tuple[str, ...], read: Callable[[Metric], str], within: str
) -> str:
    """Of each pod its containers, or its process where nobody measures them.

    Args:
        d: How to write it.
        metrics: Of a pod the first one counts that knows it.
        names: Of `names_of`.
        read: What is wanted of a metric.
        within: Aggregation over the series of one container.
    """
    vectors = [
        d.per_pod(read(narrowed(each, names)), within=within, keep=labels_of([each]))
        for each in _containers_first(metrics)
    ]
    pod = f"{as_label(d.server.namespace_label)},{as_label(d.server.pod_label)},{OBJECT}"
    return f"({f' or on ({pod}) '.join(vectors)})"


def joined(agents: Mapping[str, float], processes: Mapping[str, float]) -> dict[str, float]:
    """One set of rows for all pods of an object.

    Args:
        agents: Of the pods whose containers are measured, the rows of the agent's container.
        processes: Of the other pods.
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
        else:  # CPU, and how many pods are measured
            result[row] = value + other
    return result
