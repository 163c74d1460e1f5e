"""Maps each signal of an object to its result row, and to the other rows that are needed to assess it."""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Any, Final

from agentscaler.api.conditions import Reason
from agentscaler.catalog.metrics import OF_CONTAINERS, OF_GATES
from agentscaler.catalog.signals import ARRIVAL_SIGNALS, BUSIEST_POD_LOADS, CATALOGUE, QUEUE_SIGNALS, carried_by
from agentscaler.core.model.observation import SignalName as S
from agentscaler.signals.client.errors import QueryError, TooManyQueries
from agentscaler.signals.client.servers import Server
from agentscaler.signals.query import external
from agentscaler.signals.query.item import quantile_row, window_row
from agentscaler.signals.query.plan import PRESET, USUAL_QUANTILES, Own, Plan
from agentscaler.signals.query.promql import Dialect
from agentscaler.signals.query.request import SignalRequest
from agentscaler.signals.query.templates import REQUEST_RATES, misplaced_negation

_HIGHEST: Final = sys.float_info.max
_ABOVE_MEAN: Final = 0.9
"""From this quantile on, only extreme outliers can lift the mean duration above the quantile."""
_NOT_EXPORTED: Final = "neither the framework preset nor an override defines a metric for it"
_NO_SERIES: Final = "no series"
"""The start of the detail of a signal that no pod exports."""

_OPTIONAL: Final = frozenset({*QUEUE_SIGNALS, *ARRIVAL_SIGNALS, *carried_by("cache_bytes")})
"""An agent need not have a queue or a cache, or count its arrivals.

Without a metric, these signals are omitted and not reported as unknown.
"""

Place = tuple[int, str]
"""A scope and a row."""
NOWHERE: Final[Place] = (0, "")


class Assessment(Enum):
    """How a signal is assessed."""

    PLAIN = auto()
    QUANTILE = auto()
    TARGETS = auto()


@dataclass(frozen=True, slots=True)
class Reading:
    """How to read one signal of one object in this pass."""

    signal: S
    row: str
    scope: int
    """0 for rows of the preset's metrics, 1 for rows of the object's overrides."""
    kind: Assessment = Assessment.PLAIN
    sources: tuple[str, ...] = (PRESET,)
    """The sources that must be fresh."""
    max_value: float = _HIGHEST
    """The highest valid value."""
    count_rows: tuple[Place, ...] = ()
    """If all of these are 0, there was no traffic. The first is the signal's own number of observations."""
    busy_row: Place = NOWHERE
    """If above 0, a pod was busy throughout the window, so a count of 0 does not mean idle."""
    waiting_row: Place = NOWHERE
    """If set, it must also be above 0 for `busy_row` to apply."""
    uncounted: str = ""
    """The explanation if the first count is 0 and a later one is not."""
    note: str = ""
    absent: str = _NO_SERIES
    target: float | None = None
    sum_row: str = ""
    """The sum of a quantile's observations, if their mean can serve as its lower bound."""
    error: QueryError | None = None
    partial: str = ""
    elsewhere: bool = False
    """Other pods report this signal, so a missing series does not make it unknown."""
    doubts: tuple[tuple[Reason, str], ...] = ()
    doubt_row: str = ""
    """If this row exists, the value may be too low. It is the index of the reason and the message in `doubts`."""
    simple: bool = False
    """If the preset's series are fresh, the value needs no further checks."""


@dataclass(frozen=True, slots=True)
class _Place:
    """Finds the rows of one object, using its own scope for rows whose metrics it overrides."""

    own: Own | None
    asked: frozenset[str]

    def find(self, row: str) -> Place:
        return (1 if self.own is not None and row in self.own.sources else 0, row)

    def sources(self, row: str) -> tuple[str, ...]:
        if self.own is not None and row in self.own.sources:
            return self.own.sources[row]
        return (PRESET,)

    def read(self, signal: S, row: str, **more: Any) -> Reading:
        """Return the reading of a signal from its row."""
        return Reading(signal, row, self.find(row)[0], **{"sources": self.sources(row), **more})


def readings_of(
    plan: Plan,
    request: SignalRequest,
    asked: frozenset[str],
    error_of: Callable[[int, str], QueryError | None],
    partial_of: Callable[[int, str], str],
) -> tuple[Reading, ...]:
    """Return all readings of an object. Objects with the same window, quantiles and overrides can share them.

    Args:
        plan: The plan that contains the request.
        request: The object.
        asked: The rows of the preset's queries.
        error_of: Returns the error of a row's query, given the plan's scope and the row.
        partial_of: Returns why a row's response is incomplete, given the plan's scope and the row.
    """
    own = plan.own.get(request.overrides) if request.overrides else None
    place = _Place(own, asked)
    server = plan.dialect.server
    window = server.window(request.window_seconds)
    drafts = [*_quantiles(place, request, window), *_ratios(place, server, window), *_plain(place, gated=request.gated)]
    if not request.gated:
        drafts += _without_gate(place, window)
    shared = plan.preset.queue_depth is not None and plan.preset.queue_depth.shared
    drafts += _external(plan, request)
    result: list[Reading] = []
    for draft in drafts:
        scope = own.scope if own is not None and draft.scope == 1 else 0
        error = error_of(scope, draft.row)
        if draft.scope == 1 and own is not None and own.error is not None:
            error = own.error
        if (request.overrides, draft.row) in plan.refused and error is None:
            usual = ", ".join(f"{quantile:g}" for quantile in USUAL_QUANTILES)
            error = TooManyQueries(
                f"too many different quantiles of {draft.signal.value} are in use; use one of {usual}"
            )
        if draft.error is not None:
            error = draft.error
        known = bool(draft.sources) if draft.scope == 1 else draft.row in asked
        if not known and draft.signal in _OPTIONAL:
            continue
        partial = partial_of(scope, draft.row)
        result.append(
            replace(
                draft,
                row=str(draft.row),  # Plain strings are faster dictionary keys than enum members.
                note=_note(plan.dialect, draft, request.window_seconds),
                absent=_absent(plan, own, draft, known=known),
                error=error,
                partial=partial,
                elsewhere=shared and draft.signal in QUEUE_SIGNALS and draft.scope == 0,
                simple=draft.kind is Assessment.PLAIN and draft.sources == (PRESET,) and not error and not partial,
            )
        )
    return tuple(result)


def _absent(plan: Plan, own: Own | None, draft: Reading, *, known: bool) -> str:
    """Return the detail of a signal that has no row."""
    if draft.signal is S.ERROR_RATIO and own and (literal := misplaced_negation(own.metrics)):
        return f"{_NO_SERIES} with the label value {literal}; a negated matcher starts with !~"
    if draft.signal is S.ERROR_RATIO and own and (labels := own.metrics.status_labels):
        return f"{_NO_SERIES} with the label {' and '.join(labels)}; check spec.signals.overrides.failedRequests"
    if draft.scope == 0 and (why := plan.preset.unavailable.get(draft.signal)):
        return f"{_NO_SERIES}: {why}"
    return _NO_SERIES if known or not draft.sources else _NOT_EXPORTED


def _quantiles(place: _Place, request: SignalRequest, window: int) -> list[Reading]:
    result: list[Reading] = []
    busy = place.find(window_row("busy", window))
    if request.queue_wait_quantile is not None:
        row = quantile_row(S.QUEUE_WAIT, request.queue_wait_quantile, window)
        counted = place.find(window_row("queueWaitCount", window))
        queue = place.find(S.QUEUE_DEPTH)
        judged: dict[str, Any] = {"count_rows": (counted,), "busy_row": busy, "waiting_row": queue}
        result.append(place.read(S.QUEUE_WAIT, row, kind=Assessment.QUANTILE, **judged))
        if request.queue_wait_target_seconds is not None:
            late = quantile_row(S.LATE_RATIO, request.queue_wait_target_seconds, window)
            result.append(place.read(S.LATE_RATIO, late, max_value=1.0, **judged))
    if request.latency_quantile is not None:
        row = quantile_row(S.LATENCY, request.latency_quantile, window)
        result.append(
            place.read(
                S.LATENCY,
                row,
                kind=Assessment.QUANTILE,
                count_rows=(place.find(window_row("latencyCount", window)), *_rate_over(place, window)),
                busy_row=busy,
                uncounted="runs ended, but none succeeded",
                target=request.latency_target_seconds,
                sum_row=window_row("latencySum", window) if request.latency_quantile >= _ABOVE_MEAN else "",
            )
        )
    return result


def _ratios(place: _Place, server: Server, window: int) -> list[Reading]:
    service = server.window(CATALOGUE[S.SERVICE_TIME].window)
    ended = {
        over: {"count_rows": _rate_over(place, over), "busy_row": place.find(window_row("busy", over))}
        for over in (window, service)
    }
    return [
        place.read(S.ERROR_RATIO, window_row(S.ERROR_RATIO, window), max_value=1.0, **ended[window]),
        place.read(S.SERVICE_TIME, S.SERVICE_TIME, **ended[service]),
        place.read(S.CACHE_HIT_RATIO, S.CACHE_HIT_RATIO, max_value=1.0, count_rows=(place.find(S.CACHE_MISS_RATE),)),
    ]


def _plain(place: _Place, *, gated: bool) -> list[Reading]:
    """Return the readings that need no observation count."""
    result: list[Reading] = []
    for name, source in CATALOGUE.items():
        if (source.query and (gated or source.metric not in OF_GATES)) or name in ARRIVAL_SIGNALS:
            result.append(place.read(name, name.value))
        elif source.metric in OF_CONTAINERS:
            result.append(place.read(name, name.value, sources=("memory",)))
        elif name in {S.TARGETS, S.TARGETS_UP}:
            result.append(Reading(name, name.value, 0, Assessment.TARGETS))
    return result


def _without_gate(place: _Place, window: int) -> list[Reading]:
    """Return the readings that show whether pods are full, or may hide work, if no gate measures that."""
    return [
        Reading(S.TARGETS_TIMED_OUT, S.TARGETS_TIMED_OUT, 0, Assessment.TARGETS),
        Reading(S.SCRAPE_WAIT, window_row(S.SCRAPE_WAIT, window), 0, Assessment.TARGETS),
        *(place.read(name, name.value) for name in (S.SERVICE_TIME_120, S.GROUPED_SUCCESS_RATE, *BUSIEST_POD_LOADS)),
    ]


def _external(plan: Plan, request: SignalRequest) -> list[Reading]:
    """Return the readings of the external demand. Only a template's own doubts check the age of its samples."""
    server, templates = plan.dialect.server, request.demand_templates
    error = external.refusal(server, plan.demand_templates, request) if templates else None
    return [
        Reading(
            name,
            external.row(template),
            0,
            sources=(),
            error=error,
            doubts=() if error else external.doubts(server, request, template),
            doubt_row=external.doubt_row(template),
        )
        for name, template in templates.items()
    ]


def _rate_over(place: _Place, window: int) -> tuple[Place, ...]:
    """Return the row of the completion rate over a window, if the framework counts completed runs."""
    name = next(name for name, seconds in REQUEST_RATES if seconds == window)
    return (place.find(name),) if place.find(name)[0] or name in place.asked else ()


def _note(dialect: Dialect, draft: Reading, window_seconds: int) -> str:
    """Return the detail for a signal whose window was widened, or ""."""
    asked = CATALOGUE[draft.signal].window or (window_seconds if draft.count_rows else None)
    if asked is None:
        return ""
    used = dialect.container_window(asked) if draft.signal is S.CPU_CORES else dialect.server.window(asked)
    return "" if used == asked else f"over {used} s, because {asked} s contain fewer than 4 scrapes"
