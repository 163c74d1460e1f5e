"""The result table, with the target of each figure."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict, dataclass, fields
from math import inf

from rich.console import Console
from rich.table import Table

from benchmarks.scale.window import Row


@dataclass(frozen=True, slots=True)
class Target:
    """The upper limit for one figure."""

    phase: str
    field: str
    maximum: float


_OF_ANY_SIZE = (
    *(Target(phase, "unanswered_objects", 0) for phase in ("create", "rest", "react")),
    Target("rest", "not_ready_objects", 0),
    Target("rest", "late_decisions", 0),
    Target("rest", "writes", 0),
    Target("react", "reaction_median_seconds", 15),
)
_OF_MIXED_FLEETS = {
    5000: (Target("rest", "cpu_cores", 0.5), Target("rest", "rss_mebibytes", 600)),
    10_000: (Target("rest", "cpu_cores", 1.0),),
}
"""By the number of objects."""


def show(rows: Sequence[Row], fleet: str, console: Console) -> None:
    """Print the phases of one run side by side, and then each target with its result."""
    of_size = _OF_MIXED_FLEETS.get(rows[0].objects, ()) if fleet == "mixed" else ()
    targets = (*of_size, *_OF_ANY_SIZE)
    table = Table(title=f"{rows[0].objects} objects, {fleet}", title_justify="left")
    table.add_column("figure")
    for row in rows:
        table.add_column(f"{row.phase}\n{row.baseline}".strip(), justify="right")
    for field in fields(Row)[3:]:
        values = [getattr(row, field.name) for row in rows]
        table.add_row(field.name, *("" if value is None else f"{value:g}" for value in values))
    console.print(table)
    by_phase = {row.phase: row for row in rows if not row.baseline}
    for target in (each for each in targets if each.phase in by_phase):
        value = getattr(by_phase[target.phase], target.field)
        verdict = "[green]met[/green]" if value <= target.maximum else "[red]missed[/red]"
        console.print(f"{verdict}: {target.phase}: {target.field} is {value:g}, the limit is {target.maximum:g}")
    for other in (row for row in rows if row.baseline and row.phase == "rest"):
        for field_name in ("cpu_cores", "prometheus_cores"):
            ratio = getattr(by_phase["rest"], field_name) / getattr(other, field_name)
            console.print(f"rest: {field_name} is {ratio:.2f} times that of {other.baseline}")


def plain(rows: Sequence[Row]) -> list[dict[str, object]]:
    """Return the rows as they are written to JSON. The time until something that never happened is null."""
    return [{name: None if value == inf else value for name, value in asdict(row).items()} for row in rows]
