"""How many pods: they come when the work no longer fits, and every change leaves room for chance.

    needed  = the work that will be there when a new pod is ready and one standard deviation, over the runs of a pod
    to stay = for the largest need of the last minutes and one standard deviation more

Runs that come by chance deviate by the root of their number, so a large service runs fuller than a small one. Between
work that just fits and the size to stay nothing moves. With `behavior` its windows and tolerances stand for that gap.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from math import ceil, exp, inf, sqrt
from statistics import fmean

from agentscaler.api.conditions import Reason
from agentscaler.core import provider
from agentscaler.core.behavior import HPA_TOLERANCE, MOST_REPLICAS
from agentscaler.core.capacity import latency_concurrency
from agentscaler.core.context import DecisionContext, Knowledge
from agentscaler.core.footprint import GROWN_FACTOR, grown_run_bytes
from agentscaler.core.limits import Cause, Limit
from agentscaler.core.memory import RECENT_SECONDS, ControllerState, Sample, Work
from agentscaler.core.objectives import CAUTION, caution
from agentscaler.core.observation import NOISE_SIGMAS, RATE_SECONDS, SignalName
from agentscaler.core.policy import Mode
from agentscaler.core.proposal import Proposal
from agentscaler.core.routing import safe_concurrency
from agentscaler.core.settings import Knob
from agentscaler.core.values import replace
from agentscaler.core.workers import effective_workers, planned_runs

RESERVE, RESERVE_WITHOUT_QUEUE = 0.03, 0.12
"""Pods come when less than this share of the work is free. Where no queue is told, a full service has nothing but the
second to grow by: it is more than the HPA's tolerance."""
SPARE, MAX_SPARE = 1.0, 0.25
"""Standard deviations of the work that are kept free, and the most that this is of the work: one run is no crowd."""
MAX_RISE = 0.25
"""Work that rises is taken to go on, by up to this share."""
HOLD_SECONDS, HOLD_START_UPS = 180.0, 4.0
"""For so long the largest work counts. What takes long to come back is given up later."""
BAND, MAX_BAND = 0.05, 0.25
"""With each change of the last half hour a larger share of the pods has to go for it to be worth another one."""
REVERSAL_BAND, REVERSAL_SECONDS = 0.5, 300.0
"""So soon after pods came, they go only where this share of them may."""


def compute_replicas(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Replicas for the work that is ahead, and the weak limits that keep them from following each need at once."""
    policy, work, current, external = ctx.policy.replicas, ctx.work, ctx.current.replicas, _external_replicas(ctx)
    proposal = proposal.set(
        "restart-from-size", Knob.REPLICAS, current, Reason.RESTARTED_FROM_SIZE, "spec.replicas was changed"
    )
    idle = work is not None and work.certain and work.running + work.queued == 0
    if policy.min == 0 and external == 0 and (current == 0 or (idle and ctx.value(SignalName.REQUEST_RATE_600) == 0)):
        why = "the service is idle, and a schedule allows zero replicas"
        return replace(proposal, needed=0).set("rest", Knob.REPLICAS, 0, Reason.SCHEDULED, why)
    external = external or 0
    why = f"external demand needs {external} replicas at {policy.external_target or 0:g} each"
    if work is None:
        proposal = proposal.set("plan", Knob.REPLICAS, max(current, external), Reason.EXTERNAL_DEMAND, why)
        return replace(proposal, needed=external or None)
    workers, each = effective_workers(ctx, proposal.settings.workers), planned_runs(ctx, proposal.settings.workers)
    # Runs that have grown may do so again: fewer may fit when the pods are ready.
    growth = _rise(ctx) * (GROWN_FACTOR if grown_run_bytes(ctx) and ctx.policy.workers.mode is Mode.AUTO else 1.0)
    asked = slots(ctx, work) * growth
    need, with_headroom = max(_replicas_for(max(asked, work.ahead), workers), external), _replicas_for(asked, each)
    if need > external or need == 1:
        why = _explain_need(work, need, workers, max(asked, work.ahead))
    reason = Reason.BURST if work.surge else Reason.EXTERNAL_DEMAND if need == external else Reason.DEMAND
    if (for_latency := _latency_replicas(ctx)) > need:
        need, reason = for_latency, Reason.LATENCY_OBJECTIVE
        concurrency = latency_concurrency(ctx)
        why = f"the latency objective needs {need} replicas with about {concurrency:.2g} concurrent runs each"
    limits = [
        Limit(Cause.RARE_RUN, min=with_headroom, numbers={"runs": each}),
        *_stabilization_limits(ctx, max(need, with_headroom), each, work),
    ]
    min_slots = max(_with_reserve(ctx, work), _for_separate_queues(ctx, work) / (1.0 + HPA_TOLERANCE))
    fits = (
        min_slots * growth <= each * current
        and work.ahead <= workers * current
        and max(external, for_latency) <= current
    )
    if fits and current and policy.behavior is None:
        limits.append(Limit(Cause.STILL_FITS, max=current))
    return replace(proposal, needed=need, limits=tuple(limits)).set("plan", Knob.REPLICAS, need, reason, why)


def _explain_need(work: Work, replicas: int, workers: int, slots_needed: float) -> str:
    load = f"{work.running:.0f} running and {work.queued:.0f} queued runs"
    total = f"{min(slots_needed, MOST_REPLICAS):.0f} with forecast and headroom"
    return f"{load} ({total}) need {replicas} replicas with {workers} workers each"


def _replicas_for(runs: float, each: float, minimum: int = 1) -> int:
    return max(ceil(min(runs / each, MOST_REPLICAS) - 1e-9), minimum)


def _external_replicas(ctx: DecisionContext) -> int | None:
    """For demand that stands elsewhere than in the agent; 0 where there is none by the user's word."""
    each, demand = ctx.policy.replicas.external_target, ctx.observation.at_least(SignalName.EXTERNAL_DEMAND)
    return 0 if each is None else None if demand is None else _replicas_for(demand, each, minimum=0)


def slots(ctx: DecisionContext, work: Work) -> float:
    """Slots that the work of now asks for."""
    return max(_with_spare(ctx, _with_reserve(ctx, work)), _for_separate_queues(ctx, work))


def _for_separate_queues(ctx: DecisionContext, work: Work) -> float:
    """Return the slots at which each pod keeps the queue-wait objective on its own, or 0 if the pods share a queue."""
    concurrency = safe_concurrency(ctx, effective_workers(ctx, ctx.current.workers))
    return 0.0 if concurrency is None else work.lasting / concurrency * planned_runs(ctx, ctx.current.workers)


def _latency_replicas(ctx: DecisionContext) -> int:
    """Return the replicas that the latency objective was seen to need for the current load, or 0."""
    concurrency = latency_concurrency(ctx)
    return _replicas_for(fmean(each.running for each in ctx.memory.work), concurrency) if concurrency else 0


def _with_reserve(ctx: DecisionContext, work: Work) -> float:
    has_queue = SignalName.QUEUE_DEPTH in ctx.observation.signals
    return work.lasting * (1.0 + (RESERVE * _headroom_factor(ctx) if has_queue else RESERVE_WITHOUT_QUEUE))


def _with_spare(ctx: DecisionContext, runs: float) -> float:
    return runs + min(SPARE * _headroom_factor(ctx) * sqrt(runs), MAX_SPARE * runs)


def _headroom_factor(ctx: DecisionContext) -> float:
    """So many times the usual room is kept: more after late runs, less for long ones. Against bursts the hold helps."""
    return min(caution(ctx), CAUTION) * _turnover(ctx)


def _turnover(ctx: DecisionContext) -> float:
    """Share of the runs that end before a new pod is there: what runs long cannot have multiplied by then."""
    service, lead = (
        ctx.value(SignalName.SERVICE_TIME),
        ctx.memory.learned.start_up_seconds + ctx.policy.interval_seconds,
    )
    return 1.0 - exp(-lead / service) if service else 1.0


def _rise(ctx: DecisionContext) -> float:
    """Runs of the last minute over those of the last five, less what chance explains; 1 where work does not rise."""
    minute, usual = ctx.value(SignalName.REQUEST_RATE_60), ctx.value(SignalName.REQUEST_RATE_300)
    age = ctx.now - (ctx.memory.recalled_since or ctx.memory.known_since or ctx.now)
    if not minute or not usual or age < 300:  # the rate of a young series is too low
        return 1.0
    return 1.0 + _turnover(ctx) * min(
        max(0.0, minute / usual - 1.0 - NOISE_SIGMAS / sqrt(RATE_SECONDS * usual)), MAX_RISE
    )


def _stabilization_limits(ctx: DecisionContext, need: int, each: int, work: Work) -> Iterator[Limit]:
    """What keeps replicas from following each need at once; `each`: runs of a pod."""
    current, (down, up) = ctx.current.replicas, _windows(ctx)
    peak = max((sample.value for sample in _peaks_within(ctx, down)), default=0.0)
    maximum = max(
        need, _replicas_for(peak, each), *(int(size.value) for size in ctx.memory.needs if ctx.now - size.at < down)
    )
    minimum = min(need, _replicas_for(min((sample.value for sample in _peaks_within(ctx, up)), default=inf), each))
    # In a surge those that were ordered for it are on their way.
    cause = Cause.WAITING_RUNS if maximum < current and work.surge else Cause.RECENT_WORK
    wanted = maximum if maximum < current and not work.surge else max(minimum, current)
    if wanted != need:
        yield Limit(cause, wanted, wanted, numbers={"seconds": down if need < current else up})
    if wanted < current and (with_headroom := _replicas_to_keep(ctx, peak, each)) > wanted:
        yield Limit(Cause.SPARE_SLOTS, min=(wanted := with_headroom))
    if 0 < abs(wanted - current) <= _tolerance(ctx, up=wanted > current) * current + 1e-9:
        yield Limit(Cause.SMALL_CHANGE, current, current)


def _replicas_to_keep(ctx: DecisionContext, peak: float, each: int) -> int:
    """Of the pods that there are, those that so much work keeps."""
    return min(
        _replicas_for(peak if ctx.policy.replicas.behavior else _with_spare(ctx, peak), each), ctx.current.replicas
    )


def _tolerance(ctx: DecisionContext, *, up: bool) -> float:
    """Share of the pods up to which a change is not worth it."""
    behavior, changes = ctx.policy.replicas.behavior, ctx.memory.changes
    if behavior is not None:
        tolerance = (behavior.scale_up if up else behavior.scale_down).tolerance
        return HPA_TOLERANCE if tolerance is None else tolerance
    reverses = any(change.amount > 0 and ctx.now - change.at < REVERSAL_SECONDS for change in changes)
    return 0.0 if up else REVERSAL_BAND if reverses else min(BAND * len(changes), MAX_BAND)


def _windows(ctx: DecisionContext) -> tuple[float, float]:
    """Seconds for which the largest need holds pods, and the smallest one holds them back."""
    behavior, unseen = ctx.policy.replicas.behavior, 0.0
    if ctx.observation.signal(SignalName.IN_FLIGHT).derived:  # a run shows when it has ended: so long it goes on unseen
        bounds = (bound for bound, share in ctx.observation.service_buckets if share >= 0.99 and bound < inf)
        longest = next(bounds, 5.0 * ctx.amount(SignalName.SERVICE_TIME) or RECENT_SECONDS)
        unseen = min(longest + RATE_SECONDS, 2.0 * RECENT_SECONDS)
    if behavior is None:
        hold = min(HOLD_SECONDS * caution(ctx), RECENT_SECONDS)
        return max(hold, HOLD_START_UPS * ctx.memory.learned.start_up_seconds, unseen), 0.0
    return max(behavior.scale_down.stabilization_window_seconds, unseen), behavior.scale_up.stabilization_window_seconds


def _peaks_within(ctx: DecisionContext, seconds: float) -> tuple[Sample, ...]:
    """The peaks that held at some time of so many last seconds."""
    older = bisect_right(ctx.memory.peaks, ctx.now - seconds, key=lambda sample: sample.at)
    return ctx.memory.peaks[max(older - 1, 0) :] if seconds else ()


def note_outage(ctx: DecisionContext) -> ControllerState:
    """Note the pods that work kept before a failing provider began to hide it. Unknown is not over."""
    memory, hidden = ctx.memory, provider.hides_demand(ctx)
    if memory.replicas_before_outage and not hidden and not provider.is_unobservable(ctx):
        return replace(memory, replicas_before_outage=0, work=())  # calls that hung in the last minute are no demand
    if memory.replicas_before_outage or not hidden:
        return memory
    peak = max((sample.value for sample in _peaks_within(ctx, RECENT_SECONDS)), default=0.0)
    kept, external = _replicas_to_keep(ctx, peak, planned_runs(ctx, ctx.current.workers)), _external_replicas(ctx) or 0
    return replace(memory, replicas_before_outage=max(kept, min(external, ctx.current.replicas), 1))


def note_needs(ctx: DecisionContext) -> ControllerState:
    """Keep what the work of the last minutes needed; equal amounts in a row are one."""
    memory, work, longest = ctx.memory, ctx.work, max(RECENT_SECONDS, *_windows(ctx))
    if work is None:
        return memory
    asked, size, peaks = (
        slots(ctx, work),
        max(_external_replicas(ctx) or 0, _latency_replicas(ctx)),
        _peaks_within(ctx, longest),
    )
    if ctx.knowledge is Knowledge.PARTIAL and peaks and asked < peaks[-1].value:
        return memory  # a lower bound is no smaller need
    if ctx.policy.replicas.behavior is not None:
        # Its windows hold all that was asked for. Without them, pods for a rise go when it has not come.
        asked = max(asked * _rise(ctx), float(size * planned_runs(ctx, ctx.current.workers)))
    if memory.replicas_before_outage and peaks and provider.hides_demand(ctx):
        # Calls that hang keep their pods while a part succeeds. They are no work for the next outage to start from.
        if provider.most_calls_succeed(ctx):
            size = max(size, _replicas_for(asked, planned_runs(ctx, ctx.current.workers)))
        asked = min(asked, peaks[-1].value)
    needs = tuple(each for each in memory.needs if ctx.now - each.at < longest) or memory.needs[-1:]
    if size:  # it counts in pods, however many workers they get meanwhile
        needs = (*(each for each in needs if each.value > size), Sample(ctx.now, float(size)))
    peaks = peaks if peaks and peaks[-1].value == asked else (*peaks, Sample(ctx.now, asked))
    return replace(memory, peaks=peaks, needs=needs)
