"""The current load, and the forecast for the time when pods requested now are ready."""

from __future__ import annotations

from itertools import pairwise
from math import inf, sqrt

from agentscaler.core.estimators.concurrency.capacity import ceiling
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.observation import NOISE_SIGMAS, RATE_SECONDS, SignalName
from agentscaler.core.model.state import Sample, Work

MEAN_SECONDS, GROWTH_SECONDS = 35.0, 15.0
"""The load is averaged over the first time, which covers three scrapes. About a third of a single scrape is noise, and
stabilization would hold its peaks. A surge is extrapolated from its growth over the second time."""
QUEUE_DRAIN_SECONDS = 8.0
"""Time within which new pods should start all queued runs. A worker serves several shorter runs in that time, so a
queue of short runs does not get one worker per run."""
SURGE_GROWTH = 3.0
"""A surge is extrapolated to at most this multiple of its current runs. Short bursts end before new pods are ready, and
the next scrape shows whether this one continues."""
JUMP_SIGMAS, JUMP_MARGIN = 3.0, 1.5
"""Arrivals have jumped if the load grows between two scrapes by the first number of standard deviations of its usual
change. The additional arrivals count with the second factor."""


def measure_work(ctx: DecisionContext) -> tuple[Work, ...]:
    """Record the load of this scrape."""
    observation, at = ctx.observation, ctx.scraped_at
    running, ending = observation.at_least(SignalName.IN_FLIGHT), ctx.amount(SignalName.REQUEST_RATE_60)
    if running is None:
        return ctx.state.work
    # Runs that a full service rejected within one run time are load too, because clients retry them.
    rejected = min(ctx.amount(SignalName.REJECTED_RATE), ending) * ctx.amount(SignalName.SERVICE_TIME)
    queued = (observation.at_least(SignalName.QUEUE_DEPTH) or 0.0) + rejected
    service = ctx.value(SignalName.SERVICE_TIME) or inf
    load, in_time = running + queued, ctx.wait_target_seconds * ending
    past = [each for each in ctx.state.work if at - RATE_SECONDS - GROWTH_SECONDS < each.at < at]
    counts = [*(Sample(each.at, each.load) for each in past), Sample(at, load)]
    recent = [each.value for each in counts[:-1] if at - each.at < MEAN_SECONDS]
    lasting, surge = _lasting(recent, load), queued > in_time
    ahead = min(lasting, running)
    if surge:
        lead = max(ctx.now - at, 0.0) + ctx.state.startup.seconds
        waiting = queued + max(_growth(counts, GROWTH_SECONDS), 0.0) * lead
        # Hanging calls take longer than the 10-minute mean shows, so apply Little's law to the last minute.
        run_seconds = max(service, _mean_running(counts, running) / ending) if ending else inf
        slots = waiting * min(run_seconds / QUEUE_DRAIN_SECONDS, 1.0) * _share_without_pods(ctx, lead)
        ahead = min(running + slots, SURGE_GROWTH * load)
    if (surged := any(each.surge and at - each.at < RATE_SECONDS for each in past)) or surge:
        # The backlog of a surge is temporary, so only arrivals count as sustained load. At the start of a surge, the
        # load that would just avoid one is the minimum.
        lasting = min(lasting, max(ending + _growth(counts, RATE_SECONDS), 0.0) * service)
        lasting = lasting if surged else max(lasting, _lasting(recent, running + in_time))
    elif service < inf and any(each.running > (ceiling(ctx) or inf) * each.pods for each in past[-2:]):
        # The same holds for the runs that wait inside the agent.
        ahead = lasting = min(lasting, max(ending + _growth(counts, RATE_SECONDS), 0.0) * service + queued)
    coming = _coming(ctx, past[-1], Sample(at, load)) if past and past[-1].certain else 0.0
    jumped, lasting = coming > lasting, max(lasting, coming)
    ahead = max(lasting, ahead)  # in this order, because absurd inputs can make `ahead` NaN
    pods = ctx.value(SignalName.PODS_REPORTING) or float(ctx.serving_pods)
    certain, busiest = ctx.knowledge is Knowledge.KNOWN, ctx.amount(SignalName.IN_FLIGHT_MAX)
    work = Work(running, queued, lasting, ahead, surge, certain, at, pods, busiest, jumped)
    return (*past, work)


def _coming(ctx: DecisionContext, before: Work, load: Sample) -> float:
    """Return the load that a jump in arrivals will cause, or 0. Runs in flight lag arrivals by one run time."""
    seconds, growth = load.at - before.at, load.value - before.load
    ending, run_seconds = ctx.amount(SignalName.REQUEST_RATE_60), ctx.amount(SignalName.SERVICE_TIME)
    # Between two scrapes, each run that arrives and each that ends moves the load by one.
    noise = sqrt(2.0 * min(ending * seconds, before.load) + 1.0)
    # Pods that keep state in memory are never removed, so they are not added on a forecast.
    if ctx.policy.state_in_memory or growth <= (0.0 if before.jumped else JUMP_SIGMAS * noise):
        return 0.0
    lead = max(ctx.now - load.at, 0.0) + ctx.state.startup.seconds
    # A jump usually begins between two scrapes, and the runs that arrive before new pods do leave a backlog.
    added = JUMP_MARGIN * growth / seconds
    return min((ending + added) * run_seconds, load.value + added * lead, SURGE_GROWTH * load.value)


def _lasting(before: list[float], load: float) -> float:
    """Return the mean of the last scrapes, or the current load less noise if that is higher."""
    return max(sum([*before, load]) / (len(before) + 1), load - NOISE_SIGMAS * sqrt(load))


def _share_without_pods(ctx: DecisionContext, lead: float) -> float:
    """Return the share of the queue that starting pods will not take, so that they are not requested again."""
    requested = sum(
        change.amount
        for change in ctx.state.changes
        if change.amount > 0 and change.at > ctx.now - lead - GROWTH_SECONDS / 2
    )
    return max(1.0 - requested / max(ctx.target.replicas, 1), 0.0)


def _mean_running(counts: list[Sample], running: float) -> float:
    """Return the mean of the running runs over the rate window.

    Load above the current runs counts as queued, and time without samples counts as zero.
    """
    area = sum(min(before.value, running) * (after.at - before.at) for before, after in pairwise(counts))
    return area / max(counts[-1].at - counts[0].at, RATE_SECONDS)


def _growth(counts: list[Sample], seconds: float) -> float:
    """Return the growth of the load, in runs per second, over about the last `seconds`."""
    last = counts[-1]
    first = min(counts, key=lambda each: abs(last.at - each.at - seconds))
    return (last.value - first.value) / (last.at - first.at) if first.at < last.at else 0.0
