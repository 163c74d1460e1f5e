"""The fixed values and the rows of each part. A play with a real gate takes seconds, so those grids are small."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from itertools import product
from statistics import fmean
from typing import Final

from benchmarks.tuning import caches, incidents, report
from benchmarks.tuning.caches import LOADS, Place
from benchmarks.tuning.incidents import INCIDENTS, Agent

_OF_GATES: Final = ((20, 30), (50, 30))
_BREAKERS: Final = {
    "held": (Agent.HELD, INCIDENTS, _OF_GATES),
    "fallback": (Agent.FALLBACK, tuple(each for each in INCIDENTS if each.status != 500), _OF_GATES),
    "rejecting": (Agent.REJECTING, INCIDENTS, tuple(product((20, 50, 80), (5, 30)))),
}
_CACHES: Final = {
    "gate-cache": (Place.GATE, ((32, 3600), (96, 300), (96, 3600))),
    "agent-cache": (Place.AGENT, ((64, 3600), (256, 3600), (512, 3600))),
}


def section(part: str, runner: asyncio.Runner, seeds: range) -> str:
    """Play one part, and return its section of the page."""
    rows: dict[str, list[report.Cell]] = {}
    if part in _CACHES:
        place, sizes = _CACHES[part]
        for load, size in product(LOADS, (None, *sizes)):
            hits, queued, memory = zip(*(caches.play(load, place, size, seed) for seed in seeds), strict=True)
            rows.setdefault(load, []).append((fmean(hits), fmean(queued), max(memory)))
        return report.caches(place, sizes, rows)
    agent, chosen, values = _BREAKERS[part]
    for incident, fixed in product(chosen, (None, *values)):
        results = (runner.run(incidents.play(incident, agent, fixed, seed)) for seed in seeds)
        rows.setdefault(incident.name, []).append(_means(results))
    return report.breakers(agent, values, rows)


def _means(results: Iterable[report.Cell]) -> report.Cell:
    return tuple(map(fmean, zip(*results, strict=True)))
