"""Finds the gauges of a workload whose names suggest that they count running work, and reads their values."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from math import isfinite
from typing import Final

from agentscaler.catalog.metrics import gauge
from agentscaler.signals.client.errors import QueryError
from agentscaler.signals.endpoint import Endpoint, OfObject, instant
from agentscaler.signals.evaluation.rows import MALFORMED
from agentscaler.signals.query.promql import SIGNAL, Dialect, tagged, union
from agentscaler.signals.query.request import SignalRequest, listed_pods

CUMULATIVE: Final = ("_total", "_sum", "_bucket")
MAX_GAUGES: Final = 8
_RUNNING: Final = re.compile(r"(^|_)(in_?flight|in_?progress|active|running|open|busy|concurrent|ongoing)($|_)")
_NOT_RUNNING: Final = re.compile(
    r"wait|pending|queue|backlog|idle|inactive|ratio|percent|utili[sz]ation|seconds|bytes|(^|_)(lag|limit|max|fds)($|_)"
)
"""In a name or a label value, it overrules a word that suggests running work."""
_PLAIN_NAME: Final = re.compile(r"[A-Za-z_:][\w:]*", re.ASCII)
_OF_WORK: Final = re.compile(r"request|run|job|task|call|stream|session|chat")


def suggests_running_work(name: str, names: Collection[str], label_values: Iterable[str] = ()) -> bool:
    """Return whether a metric among these names, with these label values, seems to be a gauge of running work."""
    is_cumulative = name.endswith(CUMULATIVE) or f"{name.removesuffix('_count')}_sum" in names
    words = "_".join([name, *label_values]).lower()
    return not is_cumulative and bool(_RUNNING.search(words)) and not _NOT_RUNNING.search(words)


async def running_gauges(
    endpoint: Endpoint, request: SignalRequest, names: Collection[str], at: float
) -> tuple[tuple[str, float], ...]:
    """Return the likeliest of these metrics, each with its sum over the pods. After a failure, there are none."""
    likely = (each for each in names if _PLAIN_NAME.fullmatch(each) and suggests_running_work(each, names))
    chosen = sorted(likely, key=lambda name: (not _OF_WORK.search(name.lower()), name))[:MAX_GAUGES]
    if not chosen:
        return ()
    dialect = Dialect(endpoint.server, (request.namespace,), endpoint.capabilities, pods=listed_pods([request]))
    text = union([tagged(each, f"sum({dialect.per_pod(dialect.select(gauge(each)))})") for each in chosen])
    response = await endpoint.ask(text, OfObject(frozenset([request.namespace]), instant(text, at)))
    if isinstance(response, QueryError):
        return ()
    try:
        values = {row["metric"][SIGNAL]: float(row["value"][1]) for row in response.result}
    except MALFORMED:
        return ()
    return tuple((each, values[each]) for each in chosen if each in values and isfinite(values[each]))
