"""How much work there is, and how much there will be when pods that are ordered now are ready."""

from __future__ import annotations

from itertools import pairwise
from math import inf, sqrt

from agentscaler.core.context import DecisionContext, Knowledge
from agentscaler.core.memory import ControllerState, Sample, Work
from agentscaler.core.observation import NOISE_SIGMAS, RATE_SECONDS, SignalName
from agentscaler.core.values import replace

MEAN_SECONDS, GROWTH_SECONDS = 35.0, 15.0
"""Work is the mean of three scrapes, since one alone is a third noise. A surge grows as it did since the last one."""
QUEUE_DRAIN_SECONDS = 8.0
"""New pods are to take in all that waits within so long: of shorter runs each slot takes several in turn."""
SURGE_GROWTH = 3.0
"""A surge is taken to grow to so many times its runs at most: the next scrape tells whether it goes on."""


def measure_work(ctx: DecisionContext) -> ControllerState:
    """Take in the work of this scrape."""
    observation, at = ctx.observation, ctx.scraped_at
    running, ending = observation.at_least(SignalName.IN_FLIGHT), ctx.amount(SignalName.REQUEST_RATE_60)
    if running is None:
        return ctx.memory
    # Runs that a full service turned away within the time of a run are work, too, and come again.
    rejected = min(ctx.amount(SignalName.REJECTED_RATE), ending) * ctx.amount(SignalName.SERVICE_TIME)
    queued, service = (
        (observation.at_least(SignalName.QUEUE_DEPTH) or 0.0) + rejected,
        ctx.value(SignalName.SERVICE_TIME) or inf,
    )
    load, in_time = running + queued, ctx.wait_target_seconds * ending
    past = [each for each in ctx.memory.work if at - RATE_SECONDS - GROWTH_SECONDS < each.at < at]
    counts = [*(Sample(each.at, each.running + each.queued) for each in past), Sample(at, load)]
    recent = [each.value for each in counts[:-1] if at - each.at < MEAN_SECONDS]
    lasting, surge = _lasting(recent, load), queued > in_time
    ahead = min(lasting, running)
    if surge:
        lead = max(ctx.now - at, 0.0) + ctx.memory.learned.start_up_seconds
        waiting = queued + max(_growth(counts, GROWTH_SECONDS), 0.0) * lead
        # Calls that hang take longer than the mean of ten minutes says: Little's law over the last minute tells it.
        run_seconds = max(service, _mean_running(counts, running) / ending) if ending else inf
        slots = waiting * min(run_seconds / QUEUE_DRAIN_SECONDS, 1.0) * _share_without_pods(ctx, lead)
        ahead = min(running + slots, SURGE_GROWTH * load)
    if (surged := any(each.surge and at - each.at < RATE_SECONDS for each in past)) or surge:
        # What the surge left is being worked off: only what arrives lasts, but at first no less than just short of one.
        lasting = min(lasting, max(ending + _growth(counts, RATE_SECONDS), 0.0) * service)
        lasting = lasting if surged else max(lasting, _lasting(recent, running + in_time))
    ahead = max(lasting, ahead)  # in this order: out of absurd numbers `ahead` may be none
    pods = ctx.value(SignalName.PODS_REPORTING) or float(ctx.serving_pods)
    work = Work(running, queued, lasting, ahead, surge, ctx.knowledge is Knowledge.KNOWN, at, pods)
    return replace(ctx.memory, work=(*past, work))


def _lasting(before: list[float], load: float) -> float:
    """The mean of the last scrapes, or what has jumped above it by more than chance."""
    return max(sum([*before, load]) / (len(before) + 1), load - NOISE_SIGMAS * sqrt(load))


def _share_without_pods(ctx: DecisionContext, lead: float) -> float:
    """Of a queue. Pods that no scrape shows at work yet take their part, or each scrape would order them again."""
    requested = sum(
        change.amount
        for change in ctx.memory.changes
        if change.amount > 0 and change.at > ctx.now - lead - GROWTH_SECONDS / 2
    )
    return max(1.0 - requested / max(ctx.target.replicas, 1), 0.0)


def _mean_running(counts: list[Sample], running: float) -> float:
    """Over the minute that rates tell of. What was above the runs of now has waited; what nobody saw counts nothing."""
    area = sum(min(before.value, running) * (after.at - before.at) for before, after in pairwise(counts))
    return area / max(counts[-1].at - counts[0].at, RATE_SECONDS)


def _growth(counts: list[Sample], seconds: float) -> float:
    """Runs per second by which the work has grown over about so long."""
    last = counts[-1]
    first = min(counts, key=lambda each: abs(last.at - each.at - seconds))
    return (last.value - first.value) / (last.at - first.at) if first.at < last.at else 0.0
