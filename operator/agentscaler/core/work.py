"""How much work there is, and how much there will be when pods that are ordered now are ready."""

from __future__ import annotations

from dataclasses import dataclass
from itertools import pairwise
from math import inf, sqrt

from agentscaler.core.memory import LastMinutes, Memory, Sample
from agentscaler.core.observation import RATE_SECONDS, Observation, SignalName
from agentscaler.core.policy import Policy
from agentscaler.core.target import Target
from agentscaler.core.values import replace

MEAN_SECONDS, GROWTH_SECONDS = 35.0, 15.0
"""Work is the mean of three scrapes, since one alone is a third noise. A surge grows as it did since the last one."""
BY_CHANCE = 2.0
"""So many standard deviations of a jump may be chance. What is beyond them counts at once."""
CLEARS_SECONDS = 8.0
"""New pods are to take in all that waits within so long: of shorter runs each slot takes several in turn."""
SURGE_GROWTH = 3.0
"""A surge is taken to grow to so many times its runs at most: the next scrape tells whether it goes on."""


@dataclass(frozen=True, slots=True)
class Work:
    """Work, counted in runs that each hold one worker."""

    running: float
    queued: float
    lasting: float
    """Mean of the last scrapes, or what has surely jumped above it. A queue does not last: it goes when pods come."""
    ahead: float
    """What is expected when new pods are ready; above `lasting` only in a surge, and while its runs go on."""
    surge: bool
    """Whether the queue would take longer than was promised."""
    certain: bool
    """False where a part was not reported: then it is a lower bound, good for growing only."""


def look(
    policy: Policy, target: Target, seen: Observation, memory: Memory, now: float
) -> tuple[Work | None, LastMinutes]:
    """The work, or None when the running runs are not known; and the last minutes with this scrape."""
    last_minutes = memory.last_minutes
    running, told = seen.at_least(SignalName.IN_FLIGHT), seen.at_least(SignalName.QUEUE_DEPTH)
    if running is None:
        return None, last_minutes
    certain = (running, told) == (seen.value(SignalName.IN_FLIGHT), seen.value(SignalName.QUEUE_DEPTH))
    queued = (told or 0.0) + _refused(seen)
    at = seen.signal(SignalName.IN_FLIGHT).observed_at or seen.evaluated_at
    there = running + queued
    work = (*(s for s in last_minutes.work if at - RATE_SECONDS - GROWTH_SECONDS < s.at < at), Sample(at, there))
    recent = [s.value for s in work if at - s.at < MEAN_SECONDS]
    lasting = max(sum(recent) / len(recent), there - BY_CHANCE * sqrt(there))
    ahead = min(lasting, running)
    ending, service = seen.value(SignalName.REQUEST_RATE_60) or 0.0, seen.value(SignalName.SERVICE_TIME) or inf
    promised = policy.objectives.queue_wait.target_seconds if policy.objectives.queue_wait else 5.0
    surge = queued > promised * ending
    surged_at = now if surge else min(last_minutes.surged_at, now)
    if surge:
        lead = max(now - at, 0.0) + memory.learned.start_up_seconds
        waiting = queued + max(_growth(work, GROWTH_SECONDS), 0.0) * lead
        # Calls that hang take longer than the mean of ten minutes says: Little's law over the last minute tells it.
        takes = max(service, _mean_running(work, running) / ending) if ending else inf
        slots = waiting * min(takes / CLEARS_SECONDS, 1.0) * _share_without_pods(target, memory, now - lead)
        ahead = min(running + slots, SURGE_GROWTH * there)
    if now - surged_at < RATE_SECONDS:  # what the surge left is being worked off: only what arrives lasts
        arriving = max(ending + _growth(work, RATE_SECONDS), 0.0)
        lasting = min(lasting, arriving * service)
    ahead = max(lasting, ahead)  # in this order: out of absurd numbers `ahead` may be none
    return Work(running, queued, lasting, ahead, surge, certain), replace(last_minutes, work=work, surged_at=surged_at)


def _share_without_pods(target: Target, memory: Memory, since: float) -> float:
    """Of a queue. Pods that no scrape shows at work yet take their part, or each scrape would order them again."""
    ordered = sum(c.amount for c in memory.changes if c.amount > 0 and c.at > since - GROWTH_SECONDS / 2)
    return max(1.0 - ordered / max(target.replicas, 1), 0.0)


def _mean_running(work: tuple[Sample, ...], running: float) -> float:
    """Over the minute that rates tell of. What was above the runs of now has waited; what nobody saw counts nothing."""
    area = sum(min(before.value, running) * (after.at - before.at) for before, after in pairwise(work))
    return area / max(work[-1].at - work[0].at, RATE_SECONDS)


def _growth(work: tuple[Sample, ...], seconds: float) -> float:
    """Runs per second by which the work has grown over about so long."""
    last = work[-1]
    first = min(work, key=lambda s: abs(last.at - s.at - seconds))
    return (last.value - first.value) / (last.at - first.at) if first.at < last.at else 0.0


def _refused(seen: Observation) -> float:
    """Runs that a full service turned away within the time of a run: they are work, too, and come again."""
    refused, ending = seen.value(SignalName.REJECTED_RATE) or 0.0, seen.value(SignalName.REQUEST_RATE_60)
    return min(refused, ending or 0.0) * (seen.value(SignalName.SERVICE_TIME) or 0.0)
