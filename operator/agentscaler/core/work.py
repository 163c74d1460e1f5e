"""How much work there is, and how much there will be when pods that are ordered now are ready."""

from __future__ import annotations

from dataclasses import dataclass
from math import inf

from agentscaler.core.memory import LastMinutes, Sample
from agentscaler.core.observation import Health, Observation, SignalName
from agentscaler.core.policy import Policy
from agentscaler.core.values import replace

SURGE_SHARE = 0.7
"""A queue that would wait longer than this share of the objective is a surge: pods come for it before it is late."""
SURGE_GROWTH = 2.0
"""A surge is taken to grow to so many times its runs at most: the next scrape tells whether it goes on."""
MEAN_SECONDS, STEADY_SECONDS, GROWTH_SECONDS, ARRIVALS_SECONDS = 20.0, 50.0, 15.0, 60.0
BACKLOG_SECONDS = 60.0
"""For so long after a surge what it left is worked off. Only what arrives lasts, and is remembered."""


@dataclass(frozen=True, slots=True)
class Work:
    """Work, counted in runs that each hold one worker."""

    running: float
    queued: float
    steady: float
    """Mean of the last minute."""
    lasting: float
    """Mean of the last two scrapes: one alone is a third noise. A queue does not last: it goes when pods come."""
    ahead: float
    """What is expected when new pods are ready; above `lasting` only in a surge."""
    surge: bool
    certain: bool
    """False where a part was not reported: then it is a lower bound, good for growing only."""


@dataclass(frozen=True, slots=True)
class Fleet:
    """What there is to do the work."""

    slots: float
    coming: float
    """Slots of pods on their way."""
    start_up_seconds: float


def look(
    policy: Policy, seen: Observation, last_minutes: LastMinutes, fleet: Fleet, now: float
) -> tuple[Work | None, LastMinutes]:
    """The work, or None when the running runs are not known; and the last minutes with this scrape."""
    running, whole = _at_least(seen, SignalName.IN_FLIGHT)
    if running is None:
        return None, last_minutes
    queued, queue_whole = _at_least(seen, SignalName.QUEUE_DEPTH)
    queued = (queued or 0.0) + _refused(seen)
    at = seen.signal(SignalName.IN_FLIGHT).observed_at or seen.evaluated_at
    there = running + queued
    work = (*(s for s in last_minutes.work if at - ARRIVALS_SECONDS - GROWTH_SECONDS < s.at < at), Sample(at, there))
    recent = [s.value for s in work if at - s.at < MEAN_SECONDS]
    ahead = lasting = sum(recent) / len(recent)
    longer = [s.value for s in work if at - s.at < STEADY_SECONDS]
    steady = sum(longer) / len(longer)
    ending = seen.value(SignalName.REQUEST_RATE_60) or 0.0
    promised = policy.objectives.queue_wait.target_seconds if policy.objectives.queue_wait else 5.0
    surge = queued > SURGE_SHARE * promised * ending and queued > 0
    surged_at = now if surge else min(last_minutes.surged_at, now)
    service = seen.value(SignalName.SERVICE_TIME)
    if surge and service:
        # What comes keeps so many runs going, and what waits then is to be done at once.
        passing, lead = min(there, fleet.slots) / service, max(now - at, 0.0) + fleet.start_up_seconds
        arriving = running / service + max(_growth(work, GROWTH_SECONDS), 0.0)
        grown = there + (arriving - passing) * lead
        # Pods on their way come, on average, half-way through.
        ahead = min(grown - fleet.coming / service / 2 * lead, SURGE_GROWTH * there)
        # Calls that hang take longer than the mean of ten minutes says: a queue is never taken to go all by itself.
        ahead = max(running + queued / 2, ahead)
    if now - surged_at < BACKLOG_SECONDS:
        arriving = max(ending + _growth(work, ARRIVALS_SECONDS), 0.0)
        lasting = min(lasting, arriving * (seen.value(SignalName.SERVICE_TIME) or inf))
        steady = min(steady, lasting)
    ahead = max(lasting, ahead)  # in this order: out of absurd numbers `ahead` may be none
    found = Work(running, queued, steady, lasting, ahead, surge, whole and queue_whole)
    return found, replace(last_minutes, work=work, surged_at=surged_at)


def _growth(work: tuple[Sample, ...], seconds: float) -> float:
    """Runs per second by which the work has grown over about so long."""
    last = work[-1]
    first = min(work, key=lambda s: abs(last.at - s.at - seconds))
    return (last.value - first.value) / (last.at - first.at) if first.at < last.at else 0.0


def _at_least(seen: Observation, name: SignalName) -> tuple[float | None, bool]:
    """The value and whether it is the whole of it. A Partial sum is a lower bound."""
    signal = seen.signal(name)
    if signal.health is Health.PARTIAL and signal.value is not None:
        return signal.value, False
    return seen.value(name), True


def _refused(seen: Observation) -> float:
    """Runs that a full service turned away within the time of a run: they are work, too, and come again."""
    refused, ending = seen.value(SignalName.REJECTED_RATE) or 0.0, seen.value(SignalName.REQUEST_RATE_60)
    return min(refused, ending or 0.0) * (seen.value(SignalName.SERVICE_TIME) or 0.0)
