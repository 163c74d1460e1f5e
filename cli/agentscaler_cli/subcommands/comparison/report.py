"""The HTML report of one dry run. It is a module of its own because it needs the optional extra."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from agentscaler_cli.compare.record import Record, Stretch
from agentscaler_cli.compare.result import Result
from agentscaler_cli.simulate.report import page
from agentscaler_cli.simulate.report.plot import COLOURS, GREY_BAND, Figure, band, line, panels, sign
from agentscaler_cli.subcommands.comparison import output
from agentscaler_cli.subcommands.comparison.figures import Rows
from agentscaler_cli.terminal.output_files import write

_UNSEEN_BAND: Final = "rgba(230,159,0,0.25)"
_MET_BAND: Final = "rgba(0,114,178,0.12)"
_MISSED_BAND: Final = "rgba(179,38,30,0.25)"
_BANDS: Final = {
    GREY_BAND: "not compared",
    _UNSEEN_BAND: "work not visible",
    _MET_BAND: "large difference",
    _MISSED_BAND: "large difference with a missed objective",
}


def write_report(file: Path, result: Result) -> None:
    """Write the verdict, the plot and the tables.

    Raises:
        CliError: The file cannot be written.
    """
    write(file, page.page(output.title(result), _parts(result)))


def _parts(result: Result) -> Iterator[str]:
    record = result.record
    yield page.note(f"{output.period(record)}. {output.coverage(record)}")
    yield page.heading(output.verdict(result))
    yield from map(page.note, output.remedies(result))
    if record.stretches:
        yield page.figure(_plot(result))
        yield _table(output.pod_hours(record))
        yield page.note(output.balance(record))
        yield from map(page.note, output.expectation(result))
    if result.differences:
        yield page.heading(output.DIFFERENCES)
        yield page.note(output.objectives(result))
        yield _table(output.differences(result))
    yield from map(page.note, result.notes())


def _table(rows: Rows) -> str:
    return page.table(rows.titles, ([page.Cell(cell, output.is_miss(cell)) for cell in row] for row in rows.cells))


def _plot(result: Result) -> Figure:
    record = result.record
    actual = _line(record, "actual", COLOURS[0], lambda stretch: stretch.actual)
    # A wide line stays visible where the recommendation is drawn on top of it.
    actual["line"]["width"] = 3
    recommended = _line(record, "recommended", COLOURS[1], lambda stretch: stretch.recommended)
    shaded = list(_shaded(result))
    colours = {colour for _, _, colour in shaded}
    legend = [sign(name, colour) for colour, name in _BANDS.items() if colour in colours]
    layout = {
        "height": 420,
        "hovermode": "x unified",
        "shapes": [band(_time(start), _time(end), colour) for start, end, colour in shaded],
        "xaxis": {"title": {"text": "UTC"}, "range": [_time(record.start), _time(record.end)]},
    }
    return {"data": [actual, recommended, *legend], "layout": layout | panels([("replicas", 0, 1)])}


def _line(record: Record, name: str, colour: str, count: Callable[[Stretch], int]) -> Figure:
    """Draw one of the counts, with a break at each gap."""
    points: list[tuple[float, int | None]] = []
    for stretch, following in zip(record.stretches, (*record.stretches[1:], None), strict=True):
        points.append((stretch.start, count(stretch)))
        if following is None or following.start > stretch.end:
            points += [(stretch.end, count(stretch)), (stretch.end, None)]
    return line([_time(at) for at, _ in points], (value for _, value in points), name, colour, steps=True)


def _shaded(result: Result) -> Iterator[tuple[float, float, str]]:
    """Yield the start, the end and the color of each band."""
    record = result.record
    compared_until = record.start
    unseen: list[tuple[float, float]] = []
    for stretch in record.stretches:
        if stretch.start > compared_until:
            yield compared_until, stretch.start, GREY_BAND
        compared_until = stretch.end
        if not stretch.is_work_visible:
            # The browser draws many shapes slowly, so adjacent ones are joined.
            is_adjacent = bool(unseen) and unseen[-1][1] == stretch.start
            unseen.append((unseen.pop()[0] if is_adjacent else stretch.start, stretch.end))
    if record.end > compared_until:
        yield compared_until, record.end, GREY_BAND
    for start, end in unseen:
        yield start, end, _UNSEEN_BAND
    for judged in result.differences:
        yield judged.difference.start, judged.difference.end, _MISSED_BAND if judged.has_miss else _MET_BAND


def _time(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%d %H:%M:%S")
