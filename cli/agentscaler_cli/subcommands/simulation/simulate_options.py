"""The options of `simulate` and `backtest` that describe the simulated service and the trace files."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import Annotated

import typer


class RoutingChoice(StrEnum):
    """The values of `simulate.engine.model.Routing`, which cannot be imported without the optional extra."""

    RANDOM = "random"
    PINNED = "pinned"
    LEAST_LOADED = "least-loaded"
    SHARED = "shared"


class ValuesChoice(StrEnum):
    """The values of `simulate.traces.columns.Values`, which cannot be imported without the optional extra."""

    PER_SECOND = "per-second"
    PER_MINUTE = "per-minute"
    PER_HOUR = "per-hour"
    COUNT = "count"
    COUNTER = "counter"
    SECONDS = "seconds"
    MILLISECONDS = "milliseconds"


class DecimalMark(StrEnum):
    """The character that separates decimals in a trace file."""

    POINT = "point"
    COMMA = "comma"


RoutingOption = Annotated[
    RoutingChoice,
    typer.Option(
        metavar="MODE",
        help="How runs reach pods. random: a random pod, as behind a Kubernetes Service. pinned: keep-alive "
        "connections stay with their first pod. least-loaded: the pod with the fewest runs. shared: one queue for all "
        "pods.",
    ),
]
ConnectionClose = Annotated[
    bool,
    typer.Option(
        "--connection-close",
        help="With --routing pinned: a pod that has a queue closes connections, as the gate sidecar does.",
    ),
]


@dataclass(frozen=True, slots=True)
class TraceOptions:
    """The trace files and the options that describe them. Each field is named after its flag."""

    trace: list[str]
    scale: float
    column: str | None
    values: ValuesChoice | None
    decimal_mark: DecimalMark | None


@dataclass(frozen=True, slots=True)
class ServiceOptions:
    """The options that describe the simulated service. Each field is named after its flag."""

    routing: RoutingChoice
    connection_close: bool
    scrape_seconds: float
    freeze_workers: bool
    memory: str
    startup: str
    outages: bool
    pool_size: int | None
    usable_cores: float | None
    timeout_seconds: float | None
    heap_percent: float | None
    page_cache: bool
    retain_memory: bool
    memory_sample_seconds: float | None
    slow_provider: float | None
    dependency_limit: int | None
