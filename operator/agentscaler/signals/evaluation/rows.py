"""Reduces a response to the numbers of the objects that are due. The decoded JSON is many times larger."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from agentscaler.signals.client.errors import InvalidResponse
from agentscaler.signals.client.prometheus import QueryResponse
from agentscaler.signals.client.servers import Server
from agentscaler.signals.evaluation import distribution
from agentscaler.signals.query import containers
from agentscaler.signals.query.item import LATENCY_BUCKETS
from agentscaler.signals.query.promql import OBJECT, SIGNAL
from agentscaler.signals.query.templates import LATENCY_BOUND, LOST

MALFORMED: Final = (KeyError, TypeError, ValueError, IndexError, AttributeError)
"""The exceptions that parsing a malformed result row can raise."""

Key = tuple[str, str]
"""The namespace and the name of a Deployment."""


@dataclass(slots=True)
class Rows:
    """The content of one response, by object."""

    values: dict[Key, dict[str, float]] = field(default_factory=dict)
    lost: dict[Key, set[str]] = field(default_factory=dict)
    """The pods whose scrapes have started to fail."""
    buckets: dict[Key, distribution.Shares] = field(default_factory=dict)
    latency_buckets: dict[Key, dict[str, distribution.Counts]] = field(default_factory=dict)
    """By the name of the row."""
    partial: str = ""
    """Why data is missing, or "" if the response is complete."""


def parse(response: QueryResponse, server: Server, agents: Mapping[Key, str]) -> Rows:
    """Parse the response to a query of every pass.

    Args:
        response: The response.
        server: The server that sent it.
        agents: The name of the agent container of each object. The rows of other objects are dropped.

    Raises:
        InvalidResponse: A row is malformed.
    """
    try:
        return _parse(response, server, agents)
    except MALFORMED:
        raise InvalidResponse("the response contains malformed results") from None


def _parse(response: QueryResponse, server: Server, agents: Mapping[Key, str]) -> Rows:
    result = Rows(partial=response.partial)
    values, namespace = result.values, server.namespace_label
    of_containers: dict[Key, dict[str, float]] = {}
    names: dict[str, str] = {}  # One copy of each row name, instead of one for each object.
    histograms: dict[str, list[Any]] = {}
    for row in response.result:
        labels = row["metric"]
        key = (labels.get(namespace), labels.get(OBJECT))
        if key not in agents or labels[SIGNAL] == distribution.ROW:  # `parse_slow` reads the buckets.
            continue
        name, into = labels[SIGNAL], values
        if name == LOST:
            result.lost.setdefault(key, set()).add(labels.get(server.pod_label, ""))
            continue
        if name.startswith(LATENCY_BUCKETS):
            histograms.setdefault(name, []).append(row)
            continue
        if len(labels) > 3 and (container := containers.container_of(labels)):
            if container != agents[key]:
                continue
            into = of_containers
        into.setdefault(key, {})[names.setdefault(name, name)] = float(row["value"][1])
    for key, found in of_containers.items():
        values[key] = containers.joined(found, values.get(key, {}))
    for name, rows in histograms.items():
        for key, counts in distribution.counts(rows, namespace).items():
            result.latency_buckets.setdefault(key, {})[name] = counts
    return result


def parse_slow(response: QueryResponse, server: Server) -> Rows:
    """Parse buckets and saturation for all objects in the response. The result is empty if a row is malformed."""
    try:
        result = Rows(buckets=distribution.parse(response.result, server.namespace_label))
        for row in response.result:
            labels: dict[str, Any] = row["metric"]
            key = (labels.get(server.namespace_label, ""), labels.get(OBJECT, ""))
            if labels[SIGNAL] == LATENCY_BOUND:
                with suppress(KeyError, ValueError):  # One agent's bad label must not affect the other objects.
                    result.values.setdefault(key, {})[f"{LATENCY_BOUND}:{labels['le']}"] = float(labels["le"])
            elif labels[SIGNAL] != distribution.ROW:
                result.values.setdefault(key, {})[labels[SIGNAL]] = float(row["value"][1])
    except MALFORMED:
        return Rows()
    return result
