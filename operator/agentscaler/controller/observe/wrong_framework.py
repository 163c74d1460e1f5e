"""Explains pods that are scraped but export no metric of runs: they are idle, they are new, or the mapping is wrong."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from functools import partial
from math import inf
from typing import Final

from agentscaler.api.conditions import Reason
from agentscaler.core.model.observation import Health, Observation, SignalName
from agentscaler.frameworks.registry import PRESETS
from agentscaler.frameworks.signature import (
    has_other_exporter,
    likely_framework,
    metric_names,
    metrics_mismatch,
    unread_work,
)
from agentscaler.signals.collector import Collector
from agentscaler.signals.evaluation import silence
from agentscaler.signals.query.request import SignalRequest
from agentscaler.tasks.background import BackgroundReads

FIRST_CHECK_SECONDS: Final = 60.0
"""How long scraped pods may export nothing. Some agents export a metric only after its first event."""
RECHECK_SECONDS: Final = 600.0
"""Time between two checks of an object whose mapping is wrong."""
IDLE_RECHECK_SECONDS: Final = 60.0
"""Time between two checks of an object that seems to have no runs. Unread work must be found before a scale-in."""
FIRST_RUN_SECONDS: Final = 600.0
"""How long a service may take from its first series to its first rate. That needs a completed run and two scrapes."""
MAX_QUERIES_PER_PASS: Final = 5
"""Limit on the checks per pass. After a change to the scrape configuration, all objects may be affected."""
PATIENCE_SECONDS: Final = 0.5
"""How long a pass waits for these queries. A later result appears in the object's next pass."""
_OF_LOAD: Final = {"requests", "duration", "in_flight"}
"""The fields of `Metrics` that show the load."""


@dataclass(slots=True)
class _Note:
    """What is known about an object without series of runs. Times are Unix seconds."""

    request: SignalRequest
    since: float
    silent_at: float = -inf
    asked_at: float = -inf
    names: frozenset[str] | None = None
    """The metric names of the pods at the last check."""
    message: str = ""
    """Why the mapping is wrong, or "" if nothing shows that."""
    unread_metrics: tuple[str, ...] = ()
    """The metrics that have shown work which the mapping missed. A later pause does not make the mapping right."""
    found: silence.Silence | None = None
    """The result of the last check, if the pods may still export the series with their first run."""
    ended_idle: bool | None = None
    """Whether the series of earlier pods ended while the service was idle. None if that is not known yet."""
    is_idle: bool = False

    def is_due(self, now: float) -> bool:
        """Return whether the object should be checked."""
        if self.message or not (self.found or _has_late_series(self.request)):
            return now - self.since >= FIRST_CHECK_SECONDS and now - self.asked_at >= RECHECK_SECONDS
        return now - self.asked_at >= IDLE_RECHECK_SECONDS


class FrameworkCheck:
    """Tracks the objects whose pods export none of the expected metrics.

    Args:
        collector: Queries the servers.
    """

    def __init__(self, collector: Collector) -> None:
        self._collector = collector
        self._notes: dict[str, _Note] = {}
        self._queries: BackgroundReads[str] = BackgroundReads()

    async def annotate(
        self, requests: Collection[SignalRequest], observations: Mapping[str, Observation], now: float
    ) -> dict[str, Observation]:
        """Return the observations, in which an object without series of runs is idle, or has a problem that says why.

        Args:
            requests: The objects of this pass.
            observations: By UID.
            now: Unix seconds.
        """
        notes = [note for each in requests if (note := self._note(each, observations.get(each.uid), now))]
        due = sorted((note for note in notes if note.silent_at == now and note.is_due(now)), key=lambda x: x.asked_at)
        queries = {note.request.uid: partial(self._ask, note, now) for note in due[:MAX_QUERIES_PER_PASS]}
        await self._queries.run(queries, time.monotonic() + PATIENCE_SECONDS)
        explained = {note.request.uid: _explained(note, observations[note.request.uid], now) for note in notes}
        return {**observations, **explained}

    def is_idle(self, uid: str) -> bool:
        """Return whether an object's pods were found to be idle, although they have no series of runs."""
        return uid in self._notes and self._notes[uid].is_idle

    def names(self, uid: str) -> frozenset[str] | None:
        """Return the metric names of an object's pods, if they lack series of runs and have been checked."""
        return self._notes[uid].names if uid in self._notes else None

    def forget(self, uid: str) -> None:
        """Remove a deleted object."""
        self._notes.pop(uid, None)

    def close(self) -> None:
        """Abandon the queries in progress."""
        self._queries.close()

    def _note(self, request: SignalRequest, seen: Observation | None, now: float) -> _Note | None:
        """Return the note of an object that has no series of runs, or whose first run has given no rate yet."""
        note = self._notes.pop(request.uid, None)
        if seen is None:
            return None
        if note is not None and replace(note.request, pods=request.pods) != request:
            note = None
        has_no_runs = silence.has_no_runs(seen) and _has_late_series(request)
        if has_no_runs or note is None or not _is_first_run(note, seen, now):
            if not has_no_runs and not _is_silent(seen):
                return None
            note = note or _Note(request, now)
            note.request = request
            note.silent_at = now
        self._notes[request.uid] = note
        return note

    async def _ask(self, note: _Note, now: float) -> None:
        note.asked_at = now
        request = note.request
        names = await self._collector.agent_names(request, now)
        note.names = names
        if not _has_late_series(request):
            if names is None:
                return
            note.message = metrics_mismatch(request.preset, names)
            if note.message or not _may_be_idle(request):
                return
        elif names is not None and not request.overrides and likely_framework(request.preset, names):
            note.message = metrics_mismatch(request.preset, names)
            return
        found = await self._collector.silence(request, names or (), now)
        # Without the names, work in a renamed metric would not be found.
        if found is not None and names is not None and note.ended_idle is None:
            note.ended_idle = await self._collector.has_ended_idle(request, now)
        note.found = found
        if found is not None:
            note.unread_metrics = note.unread_metrics or found.busy_metrics
            note.message = _unread_message(request, names or (), note.unread_metrics)


def _unread_message(request: SignalRequest, names: Collection[str], unread_metrics: tuple[str, ...]) -> str:
    if not unread_metrics:
        return ""
    if not request.overrides and has_other_exporter(request.preset, names):
        return metrics_mismatch(request.preset, names)
    mapped = {each.metric.name.partition("|")[0] for each in request.overrides if each.field in _OF_LOAD}
    mapped.update(metric_names(PRESETS[request.preset].metrics, _OF_LOAD))
    return unread_work(unread_metrics, mapped, is_recognized=request.has_builtin_overrides)


def _explained(note: _Note, seen: Observation, now: float) -> Observation:
    """Return an object's observation with what its check has found."""
    note.is_idle = False
    if note.message:
        return replace(seen, problems=((str(Reason.WRONG_FRAMEWORK), note.message), *seen.problems))
    if note.found is None:
        return silence.awaiting_runs(seen) if _has_late_series(note.request) else seen
    if note.found.has_restarted:
        return seen
    note.is_idle = note.silent_at == now and silence.is_idle(seen, note.found, ended_idle=bool(note.ended_idle))
    return silence.as_idle(seen) if note.is_idle else silence.awaiting_runs(seen)


def _may_be_idle(request: SignalRequest) -> bool:
    """Return whether missing series can mean no runs. A gate always has series, and a queue's workers need none."""
    return not request.gated and not request.external_template


def _has_late_series(request: SignalRequest) -> bool:
    """Return whether an object's series are expected only after its first run."""
    preset = PRESETS.get(request.preset)
    if preset is None or not _may_be_idle(request):
        return False
    gauge = preset.metrics.in_flight
    return any(each.field in _OF_LOAD for each in request.overrides) or (gauge is not None and gauge.late)


def _is_silent(seen: Observation) -> bool:
    """Return whether pods are scraped successfully but there is no series about runs, not even an old one."""
    empty = all(
        seen.signal(name).health is Health.EMPTY for name in (SignalName.IN_FLIGHT, SignalName.REQUEST_RATE_600)
    )
    return empty and (seen.value(SignalName.TARGETS_UP) or 0) > 0


def _is_first_run(note: _Note, seen: Observation, now: float) -> bool:
    """Return whether an object that had no runs has its first series, but no rate yet."""
    lacks_rate = seen.signal(SignalName.REQUEST_RATE_60).health is Health.EMPTY
    is_scraped = bool(seen.value(SignalName.TARGETS_UP))
    return note.found is not None and lacks_rate and is_scraped and now - note.silent_at < FIRST_RUN_SECONDS
