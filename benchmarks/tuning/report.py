"""The results as Markdown. The first cell of each row is that of tuning, and the others are those of fixed values."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Final

Cell = tuple[float, ...]
Rows = Mapping[str, Sequence[Cell]]
MAX_EXTRA_FAILED_POINTS, MIN_HIT_SHARE = 1.0, 0.9
_OOM_PERCENT: Final = 100


def introduction(seeds: int) -> str:
    return f"""# Cache and breaker tuning against fixed values

`python -m benchmarks.tuning` wrote this page with {seeds} seeds, on a virtual clock. The
[manual](../docs/benchmarks/tuning.md) describes the method and discusses the results. A missed target is bold.

- **Breakers.** A cell has the failed runs, the mean duration of the others, and the calls that failed at the provider.
  The target is at most {MAX_EXTRA_FAILED_POINTS:g} point more failed runs than with the row's best fixed value.
- **Caches.** A cell has the hits after the first half hour, the queued runs of a final burst, and the agent's peak
  memory as a share of its limit. The target is {MIN_HIT_SHARE} times the hits of the row's best fixed value without
  an OOM kill.

A fixed value is as good as tuning if it meets that target against tuning in every row.
"""


def breakers(title: str, fixed: Sequence[tuple[int, int]], rows: Rows) -> str:
    """Format the incidents of one kind of breaker."""
    names = [f"{percent}%, {seconds} s" for percent, seconds in fixed]
    return _section(f"Breaker: {title}", names, rows, "{:.1f}%, {:.0f} s, {:.0f}", _fails_as_few)


def caches(title: str, fixed: Sequence[tuple[int, int]], rows: Rows) -> str:
    """Format the loads of one kind of cache."""
    names = [f"{mebibytes}Mi, {seconds} s" for mebibytes, seconds in fixed]
    return _section(f"Cache: {title}", names, rows, "{:.1f}%, {:.0f}%, {:.0f}%", _hits_as_often)


def _fails_as_few(own: Cell, other: Cell) -> bool:
    return own[0] <= other[0] + MAX_EXTRA_FAILED_POINTS


def _hits_as_often(own: Cell, other: Cell) -> bool:
    return own[2] < _OOM_PERCENT and (other[2] >= _OOM_PERCENT or own[0] >= MIN_HIT_SHARE * other[0])


def _section(title: str, names: list[str], rows: Rows, template: str, matches: Callable[[Cell, Cell], bool]) -> str:
    table = [["Case", "Tuned", *names], ["---"] * (len(names) + 2)]
    for case, cells in rows.items():
        tuned, *others = (template.format(*each) for each in cells)
        table.append([case, tuned if all(matches(cells[0], each) for each in cells) else f"**{tuned}**", *others])
    equals = [name for at, name in enumerate(names, 1) if all(matches(row[at], row[0]) for row in rows.values())]
    verdict = f"**As good as tuning: {'; '.join(equals)}.**" if equals else "No fixed value is as good as tuning."
    return "\n".join([f"## {title}", "", *(f"| {' | '.join(row)} |" for row in table), "", verdict, ""])
