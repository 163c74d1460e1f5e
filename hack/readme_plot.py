"""The plot in the README: two panels of the live benchmark, whose raw data is not in the repository."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

_TITLES: Final = ("Pods", "p95")
"""How the titles of the panels begin. They are taken from the first column."""
_PANEL: Final = re.compile(r'<g transform="translate\((\d+) (\d+)\)">\n(<text y="-8">([^<]*).*?</g>)\n', re.DOTALL)
_HEIGHT: Final = 234


def files(root: Path) -> Iterator[tuple[Path, str]]:
    """Yield the plot's file."""
    whole = (root / "benchmarks" / "live.svg").read_text(encoding="utf-8")
    panels = list(_PANEL.finditer(whole))
    lefts = dict.fromkeys(panel[1] for panel in panels)
    legend = re.sub(r'(viewBox="0 0 \d+ )\d+', rf"\g<1>{_HEIGHT}", whole[: panels[0].start()])
    chosen = [next(panel[3] for panel in panels if panel[4].startswith(title)) for title in _TITLES]
    placed = [f'<g transform="translate({x} {panels[0][2]})">\n{body}\n' for x, body in zip(lefts, chosen, strict=True)]
    yield root / "docs" / "keda.svg", "".join([legend, *placed, "</svg>\n"])
