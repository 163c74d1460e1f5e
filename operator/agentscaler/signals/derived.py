"""Running work of agents that have no gauge of it, out of what has ended. Pure.

By Little's law the mean number of runs in flight is the rate of runs times their mean duration. A run counts when it
has ended: the value rises late, and a fall may be long runs that still go on, so the core believes one late.
"""

from __future__ import annotations

from collections.abc import Mapping
from math import inf
from typing import Final

from agentscaler.core.observation import Health, Signal, SignalName
from agentscaler.frameworks.catalogue import OF_THE_QUEUE
from agentscaler.signals.readings import Reading
from agentscaler.signals.templates import ANSWERING, REQUEST_RATES

_KNOWN: Final = {Health.FRESH, Health.PARTIAL}


def derive(signals: dict[SignalName, Signal], readings: Mapping[SignalName, Reading]) -> None:
    """Running work where no gauge tells it.

    Whose running work is not the preset's gauge has no queue either, unless there is a series of one: a queue that does
    not exist is not an unknown one.
    """
    foreign = readings[SignalName.IN_FLIGHT].scope == 1
    if signals[SignalName.IN_FLIGHT].health is Health.EMPTY and (work := running_work(signals)) is not None:
        signals[SignalName.IN_FLIGHT] = work
        foreign = True
    for name in OF_THE_QUEUE:
        queue = readings.get(name)
        if queue and signals[name].health is Health.EMPTY and (queue.elsewhere or (foreign and queue.scope == 0)):
            del signals[name]


def running_work(signals: Mapping[SignalName, Signal]) -> Signal | None:
    """Runs in flight over the shortest window that holds a mean run; None where durations or rates are not known."""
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
    return Signal(rate.value * took.value, worse.health, worse.observed_at, detail, derived=True)


def work_by_pod(found: Mapping[str, Mapping[str, float]], *, late: bool) -> dict[str, float]:
    """Runs in flight of each pod: by the gauge, else by those that have ended. Who is absent is not known.

    Args:
        found: Rows of `templates.work_by_pod`, by pod.
        late: Whether the gauge comes with a pod's first run.
    """
    gauge, ended = (found.get(name, {}) for name in (SignalName.IN_FLIGHT, SignalName.SERVICE_TIME))
    known = {**ended, **gauge}
    if gauge and not late:
        return known  # who answers without a gauge that others have is no idle pod
    # Without a gauge a first run shows when it has ended: these pods leave after all others.
    first = 0.0 if gauge else inf
    silent = {pod: first for pod, answers in found.get(ANSWERING, {}).items() if answers and known}
    return {**silent, **known}
