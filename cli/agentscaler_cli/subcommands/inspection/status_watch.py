"""`agentscaler status --watch`: a table that keeps the services in the worst state at the top."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from time import sleep, time
from typing import Any, Final

from rich.console import Group
from rich.live import Live
from rich.text import Text

from agentscaler.telemetry.overview import Overview
from agentscaler_cli.subcommands.inspection.status import row
from agentscaler_cli.terminal.errors import CliError
from agentscaler_cli.terminal.formatting import DASH, clock, coloured, console, plain_table, sentence

_BOTTLENECKS: Final = (
    "Dead",
    "MemoryBound",
    "DependencyBound",
    "ReplicaBound",
    "Uneven",
    "WorkerBound",
    "Slow",
    "Degraded",
    "Undersized",
)
"""Diagnoses, worst first."""

Body = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Frame:
    """One refresh of the table."""

    rows: Sequence[Body]
    """The JSON output of each object, worst first."""
    notice: str = ""


def frame(bodies: Sequence[Body], live: Mapping[tuple[str, str], Overview], problem: str = "") -> Frame:
    """Order the objects, worst first.

    Args:
        bodies: The AgentDeployments.
        live: The operator's current view, by namespace and name. The status stands in for missing entries.
        problem: Why the operator did not provide its view.
    """
    rows = [row(each, live.get((each["metadata"]["namespace"], each["metadata"]["name"]))) for each in bodies]
    notice = f"Utilization is from the last status update, which can be old: {problem}" if problem else ""
    return Frame(sorted(rows, key=_rank), notice)


def rendered(shown: Frame, *, with_namespace: bool, now: float) -> Group:
    """Render a frame. The last column has the problem of an object that is not ready, or else its constraint."""
    place = ["NAMESPACE"] if with_namespace else []
    table = plain_table(*place, "NAME", "READY", "REPLICAS", "UTILIZATION", "QUEUED", "DIAGNOSIS", "CONSTRAINT")
    for each in shown.rows:
        table.add_row(
            *([each["namespace"]] if with_namespace else []),
            each["name"],
            coloured(each["ready"]),
            f"{each['readyReplicas'] or 0}/{DASH if each['replicas'] is None else each['replicas']}",
            DASH if each["utilization"] is None else f"{each['utilization']:.0%}",
            DASH if each["queued"] is None else f"{each['queued']:.0f}",
            coloured(each["diagnosis"] or DASH),
            Text(each["problem"], "red") if each["problem"] else each["constraint"] or DASH,
        )
    notices = [Text(sentence(shown.notice), "yellow")] if shown.notice else []
    return Group(Text(clock(now), "dim"), *notices, table if shown.rows else Text("No AgentDeployments found."))


def watch(read: Callable[[], Frame], interval_seconds: float, *, with_namespace: bool, as_json: bool) -> None:
    """Show frames until the user interrupts. A terminal is redrawn; a pipe gets each frame that differs.

    Raises:
        CliError: The first frame could not be read.
    """
    screen, frames = console(), _frames(read, interval_seconds)
    try:
        if screen.is_terminal and not as_json:
            with Live(console=screen, auto_refresh=False) as live:
                for each in frames:
                    live.update(rendered(each, with_namespace=with_namespace, now=time()), refresh=True)
        previous = None
        for each in frames:
            if each != previous and as_json:
                print(json.dumps(each.rows), flush=True)
                if each.notice:
                    print(f"Warning: {sentence(each.notice)}", file=sys.stderr)
            elif each != previous:
                screen.print(rendered(each, with_namespace=with_namespace, now=time()), "")
            previous = each
    except KeyboardInterrupt:
        return


def _frames(read: Callable[[], Frame], interval_seconds: float) -> Iterator[Frame]:
    last = read()
    while True:
        yield last
        sleep(interval_seconds)
        try:
            last = read()
        except CliError as error:
            last = Frame(last.rows, f"The table is out of date: {error}")


def _rank(each: Body) -> tuple[Any, ...]:
    bottleneck = _BOTTLENECKS.index(each["diagnosis"]) if each["diagnosis"] in _BOTTLENECKS else len(_BOTTLENECKS)
    return each["ready"] == "True", not each["problem"], bottleneck, -(each["utilization"] or 0)
