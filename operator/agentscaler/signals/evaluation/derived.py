"""Derives concurrency from completed runs, for agents without an in-flight gauge.

By Little's law, the mean number of runs in flight is the completion rate times the mean duration. A run counts only
after it has ended. The value therefore rises late, and a drop may hide long runs that are still in progress, so the
core delays scale-in.
"""

from __future__ import annotations

from collections.abc import Mapping
from math import inf
from typing import Final

from agentscaler.catalog.signals import CATALOGUE, QUEUE_SIGNALS
from agentscaler.core.model.observation import Health, Signal, SignalName
from agentscaler.signals.evaluation.readings import Reading
from agentscaler.signals.query.templates import ANSWERING, BACKGROUND, REQUEST_RATES

_KNOWN: Final = {Health.FRESH, Health.PARTIAL}
RECENT_SECONDS: Final = CATALOGUE[SignalName.SERVICE_TIME_120].window
ENOUGH_RECENT_RUNS: Final = 20
"""The mean duration of this many runs is off by about a seventh."""
SESSION_RUNS: Final = 1e6
"""What a live session counts as, in runs. A drain finishes the runs of a pod, but its sessions end with it."""


def derive(signals: dict[SignalName, Signal], readings: Mapping[SignalName, Reading]) -> None:
    """Fill in the runs in flight if no gauge reports them.

    If they do not come from the preset's gauge and there is no queue series, the agent is assumed to have no queue. The
    queue signals are then removed, so that they do not count as unknown.
    """
    foreign = readings[SignalName.IN_FLIGHT].scope == 1
    if signals[SignalName.IN_FLIGHT].health is Health.EMPTY and (work := running_work(signals)) is not None:
        signals[SignalName.IN_FLIGHT] = work
        if SignalName.PODS_REPORTING in signals and signals[SignalName.PODS_REPORTING].health is Health.STALE:
            # The count of pods takes its age from the gauge, which these pods have never had.
            signals[SignalName.PODS_REPORTING] = Signal(None, Health.EMPTY, None, "no pod has a gauge of runs")
        foreign = True
    for name in QUEUE_SIGNALS:
        queue = readings.get(name)
        if queue and signals[name].health is Health.EMPTY and (queue.elsewhere or (foreign and queue.scope == 0)):
            del signals[name]


def running_work(signals: Mapping[SignalName, Signal]) -> Signal | None:
    """Estimate the runs in flight over the shortest window that covers a mean run.

    Return None if the duration or the rate is unknown.
    """
    took = signals.get(SignalName.SERVICE_TIME)
    if took is not None and took.health is Health.IDLE:
        return Signal(0.0, Health.FRESH, took.observed_at, "derived: no run ended in the last 600 s", derived=True)
    if took is None or took.value is None or took.health not in _KNOWN:
        return None
    name, window = next((each for each in REQUEST_RATES if took.value <= each[1]), REQUEST_RATES[-1])
    rate = signals.get(name)
    if rate is None or rate.value is None or rate.health not in _KNOWN:
        return None
    worse = rate if rate.health is Health.PARTIAL else took
    detail = f"derived: completion rate over {window} s times mean run duration"
    seconds = _recent_seconds(signals, took.value) or took.value
    return Signal(rate.value * seconds, worse.health, worse.observed_at, detail, derived=True)


def _recent_seconds(signals: Mapping[SignalName, Signal], usual_seconds: float) -> float | None:
    """Return the mean duration of the last two minutes, if their runs are a fair sample.

    The mean over ten minutes would hide runs that begin to pile up, and would keep pods long after they have ended.
    """
    recent, rate = signals.get(SignalName.SERVICE_TIME_120), signals.get(SignalName.REQUEST_RATE_120)
    if recent is None or rate is None or recent.health not in _KNOWN or usual_seconds > RECENT_SECONDS:
        return None
    return recent.value if (rate.value or 0.0) * RECENT_SECONDS >= ENOUGH_RECENT_RUNS else None


def work_by_pod(found: Mapping[str, Mapping[str, float]], *, late: bool, is_idle: bool = False) -> dict[str, float]:
    """Return the runs in flight of each pod, from its gauge or else from completed runs. Unknown pods are omitted.

    Background work that a gate reports counts as runs, so that scale-in does not take such a pod for idle. A live
    session outweighs any number of runs, so that pods with sessions are removed last.

    Args:
        found: The rows of `templates.work_by_pod`, by pod.
        late: Whether the gauge appears only with a pod's first run.
        is_idle: Whether the service is known to be idle, although no pod has a series of runs.
    """
    gauge, ended = (found.get(name, {}) for name in (SignalName.IN_FLIGHT, SignalName.SERVICE_TIME))
    background = found.get(BACKGROUND, {})  # absent without a gate, and with an older one
    sessions = found.get(SignalName.SESSIONS, {})
    known = {
        pod: runs + background.get(pod, 0.0) + SESSION_RUNS * sessions.get(pod, 0.0)
        for pod, runs in {**ended, **gauge}.items()
    }
    if gauge and not late:
        return known  # A pod that lacks a gauge that other pods have is unknown, not idle.
    # Without a gauge, a first run is visible only after it has ended, so these pods are removed last.
    first = 0.0 if gauge or (is_idle and not known) else inf
    silent = {pod: first for pod, responses in found.get(ANSWERING, {}).items() if responses and (known or is_idle)}
    return {**silent, **known}
