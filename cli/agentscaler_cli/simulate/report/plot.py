"""Building blocks for figures, in plotly's JSON format."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from html import escape
from math import isfinite
from typing import Any, Final

Figure = dict[str, Any]

COLOURS: Final = ("#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#7f7f7f", "#a6761d", "#332288")
"""The colorblind-safe palette of Okabe and Ito, and a few more colors."""
GREY_BAND: Final = "rgba(120,120,120,0.25)"
"""Marks periods without metrics."""
OUTAGE_BAND: Final = "rgba(213,94,0,0.15)"
"""Marks provider outages."""


def literal(words: str) -> str:
    """Return text that plotly shows as it is. It would otherwise interpret tags, entities, `%{...}` and `$...$`."""
    return escape(words, quote=False).replace("%{", "%&#123;").replace("$", "&#36;")


def line(
    x: Sequence[Any],
    y: Iterable[float | None],
    name: str,
    colour: str,
    panel: int = 1,
    *,
    fill: bool = False,
    steps: bool = False,
    dash: str | None = None,
    group: str | None = None,
    legend: bool = False,
) -> Figure:
    """Create a line in one of the panels.

    Args:
        x: The positions.
        y: The values. None and non-finite values leave a gap.
        name: The name in the legend.
        colour: The color of the line.
        panel: The panel, counted from 1 at the top.
        fill: Whether to fill the area below the line.
        steps: Whether each value applies until the next one.
        dash: plotly's name of a dash pattern.
        group: Lines of one group are shown and hidden together. Only those with `legend` appear in the legend.
        legend: Whether the line represents its group in the legend.
    """
    stroke: dict[str, Any] = {"color": colour, "width": 1.3}
    if steps:
        stroke["shape"] = "hv"
    if dash is not None:
        stroke["dash"] = dash
    built: Figure = {
        "type": "scatter",
        "mode": "lines",
        "name": literal(name),
        "x": list(x),
        "y": [None if value is None or not isfinite(value) else float(f"{value:.5g}") for value in y],
        "line": stroke,
        "yaxis": axis("y", panel),
        "showlegend": legend or group is None,
    }
    if fill:
        built["fill"] = "tozeroy"
    if group is not None:
        built["legendgroup"] = group
    return built


def sign(name: str, colour: str, symbol: str = "square") -> Figure:
    """Create a legend entry without data, to explain a band or a marker shape."""
    marker = {"color": colour, "size": 11, "symbol": symbol}
    return {"type": "scatter", "mode": "markers", "name": literal(name), "x": [None], "y": [None], "marker": marker}


def axis(name: str, number: int) -> str:
    """Return the name of the n-th axis: `y`, `y2`, ..."""
    return name if number == 1 else f"{name}{number}"


def panels(titles: Sequence[tuple[str, float, float]]) -> Figure:
    """Create the layout that stacks panels from the top. Each is given as (title, lower end, upper end) in 0..1."""
    return {
        axis("yaxis", number): {"domain": [low, high], "title": {"text": literal(title)}, "rangemode": "tozero"}
        for number, (title, low, high) in enumerate(titles, start=1)
    }


def band(first: Any, last: Any, colour: str, label: str | None = None) -> Figure:
    """Shade a range of the x axis behind all panels. A label is drawn vertically at its top left."""
    built: Figure = {
        "type": "rect",
        "yref": "paper",
        "fillcolor": colour,
        "line": {"width": 0},
        "layer": "below",
        "x0": first,
        "x1": last,
        "y0": 0,
        "y1": 1,
    }
    if label is not None:
        font = {"size": 10, "color": "#777777"}
        place = {"textangle": -90, "textposition": "top left", "xanchor": "right"}
        built["label"] = {"text": literal(label), "font": font, **place}
    return built
