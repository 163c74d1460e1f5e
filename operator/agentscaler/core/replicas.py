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
from agentscaler.core.draft import Draft
from agentscaler.core.footprint import GROWN, grown_run
from agentscaler.core.limits import Cause, Limit
from agentscaler.core.memory import RECENT_SECONDS, Memory, Sample, Work
from agentscaler.core.objectives import CAUTION, caution
from agentscaler.core.observation import BY_CHANCE, RATE_SECONDS, SignalName
from agentscaler.core.policy import Mode
from agentscaler.core.routing import safe_concurrency
from agentscaler.core.scene import Knowledge, Scene
from agentscaler.core.settings import Knob
from agentscaler.core.values import replace
from agentscaler.core.workers import sized_for, usual_runs

RESERVE, RESERVE_WITHOUT_QUEUE = 0.03, 0.12
"""Pods come when less than this share of the work is free. Where no queue is told, a full service has nothing but the
second to grow by: it is more than the HPA's tolerance."""
SPARE, MOST_SPARE = 1.0, 0.25
"""Standard deviations of the work that are kept free, and the most that this is of the work: one run is no crowd."""
MOST_RISE = 0.25
"""Work that rises is taken to go on, by up to this share."""
HOLD_SECONDS, HOLD_START_UPS = 180.0, 4.0
"""For so long the largest work counts. What takes long to come back is given up later."""
BAND, WIDEST_BAND = 0.05, 0.25
"""With each change of the last half hour a larger share of the pods has to go for it to be worth another one."""
TURN_BAND, TURN_SECONDS = 0.5, 300.0
"""So soon after pods came, they go only where this share of them may."""


def size_fleet(s: Scene, d: Draft) -> Draft:
    """Replicas for the work that is ahead, and the weak limits that keep them from following each need at once."""
    p, work, now, outside = s.policy.replicas, s.work, s.current.replicas, _external_replicas(s)
    d = d.set("restart-from-size", Knob.REPLICAS, now, Reason.RESTARTED_FROM_SIZE, "spec.replicas was changed")
    idle = work is not None and work.certain and work.running + work.queued == 0
    if p.min == 0 and outside == 0 and (now == 0 or (idle and s.value(SignalName.REQUEST_RATE_600) == 0)):
        why = "the service is idle, and a schedule allows zero replicas"
        return replace(d, needed=0).set("rest", Knob.REPLICAS, 0, Reason.SCHEDULED, why)
    outside = outside or 0
    why = f"external demand needs {outside} replicas at {p.external_target or 0:g} each"
    if work is None:
        d = d.set("plan", Knob.REPLICAS, max(now, outside), Reason.EXTERNAL_DEMAND, why)
        return replace(d, needed=outside or None)
    workers, each = sized_for(s, d.settings.workers), usual_runs(s, d.settings.workers)
    # Runs that have grown may do so again: fewer may fit when the pods are ready.
    growth = _rise(s) * (GROWN if grown_run(s) and s.policy.workers.mode is Mode.AUTO else 1.0)
    asked = slots(s, work) * growth
    need, roomy = max(_replicas_for(max(asked, work.ahead), workers), outside), _replicas_for(asked, each)
    if need > outside or need == 1:
        why = _explain_need(work, need, workers, max(asked, work.ahead))
    reason = Reason.BURST if work.surge else Reason.EXTERNAL_DEMAND if need == outside else Reason.DEMAND
    if (for_latency := _latency_replicas(s)) > need:
        need, reason = for_latency, Reason.LATENCY_OBJECTIVE
        why = (
            f"the latency objective needs {need} replicas with about {latency_concurrency(s):.2g} concurrent runs each"
        )
    limits = [Limit(Cause.RARE_RUN, least=roomy, numbers={"runs": each}), *_steadied(s, max(need, roomy), each, work)]
    least_slots = max(_with_reserve(s, work), _for_separate_queues(s, work) / (1.0 + HPA_TOLERANCE))
    fits = least_slots * growth <= each * now and work.ahead <= workers * now and max(outside, for_latency) <= now
    if fits and now and p.behavior is None:
        limits.append(Limit(Cause.STILL_FITS, most=now))
    return replace(d, needed=need, limits=tuple(limits)).set("plan", Knob.REPLICAS, need, reason, why)


def _explain_need(work: Work, replicas: int, workers: int, slots_needed: float) -> str:
    load = f"{work.running:.0f} running and {work.queued:.0f} queued runs"
    total = f"{min(slots_needed, MOST_REPLICAS):.0f} with forecast and headroom"
    return f"{load} ({total}) need {replicas} replicas with {workers} workers each"


def _replicas_for(runs: float, each: float, least: int = 1) -> int:
    return max(ceil(min(runs / each, MOST_REPLICAS) - 1e-9), least)


def _external_replicas(s: Scene) -> int | None:
    """For demand that stands elsewhere than in the agent; 0 where there is none by the user's word."""
    each, demand = s.policy.replicas.external_target, s.observation.at_least(SignalName.EXTERNAL_DEMAND)
    return 0 if each is None else None if demand is None else _replicas_for(demand, each, least=0)


def slots(s: Scene, work: Work) -> float:
    """Slots that the work of now asks for."""
    return max(_with_spare(s, _with_reserve(s, work)), _for_separate_queues(s, work))


def _for_separate_queues(s: Scene, work: Work) -> float:
    """Return the slots at which each pod keeps the queue-wait objective on its own, or 0 if the pods share a queue."""
    concurrency = safe_concurrency(s, sized_for(s, s.current.workers))
    return 0.0 if concurrency is None else work.lasting / concurrency * usual_runs(s, s.current.workers)


def _latency_replicas(s: Scene) -> int:
    """Return the replicas that the latency objective was seen to need for the current load, or 0."""
    concurrency = latency_concurrency(s)
    return _replicas_for(fmean(each.running for each in s.memory.work), concurrency) if concurrency else 0


def _with_reserve(s: Scene, work: Work) -> float:
    has_queue = SignalName.QUEUE_DEPTH in s.observation.signals
    return work.lasting * (1.0 + (RESERVE * _room(s) if has_queue else RESERVE_WITHOUT_QUEUE))


def _with_spare(s: Scene, runs: float) -> float:
    return runs + min(SPARE * _room(s) * sqrt(runs), MOST_SPARE * runs)


def _room(s: Scene) -> float:
    """So many times the usual room is kept: more after late runs, less for long ones. Against bursts the hold helps."""
    return min(caution(s), CAUTION) * _turnover(s)


def _turnover(s: Scene) -> float:
    """Share of the runs that end before a new pod is there: what runs long cannot have multiplied by then."""
    service, lead = s.value(SignalName.SERVICE_TIME), s.memory.learned.start_up_seconds + s.policy.interval_seconds
    return 1.0 - exp(-lead / service) if service else 1.0


def _rise(s: Scene) -> float:
    """Runs of the last minute over those of the last five, less what chance explains; 1 where work does not rise."""
    minute, usual = s.value(SignalName.REQUEST_RATE_60), s.value(SignalName.REQUEST_RATE_300)
    age = s.now - (s.memory.recalled_since or s.memory.known_since or s.now)
    if not minute or not usual or age < 300:  # the rate of a young series is too low
        return 1.0
    return 1.0 + _turnover(s) * min(max(0.0, minute / usual - 1.0 - BY_CHANCE / sqrt(RATE_SECONDS * usual)), MOST_RISE)


def _steadied(s: Scene, need: int, each: int, work: Work) -> Iterator[Limit]:
    """What keeps replicas from following each need at once; `each`: runs of a pod."""
    now, (down, up) = s.current.replicas, _windows(s)
    peak = max((p.value for p in _held(s, down)), default=0.0)
    most = max(need, _replicas_for(peak, each), *(int(size.value) for size in s.memory.needs if s.now - size.at < down))
    least = min(need, _replicas_for(min((p.value for p in _held(s, up)), default=inf), each))
    # In a surge those that were ordered for it are on their way.
    cause = Cause.WAITING_RUNS if most < now and work.surge else Cause.RECENT_WORK
    wanted = most if most < now and not work.surge else max(least, now)
    if wanted != need:
        yield Limit(cause, wanted, wanted, numbers={"seconds": down if need < now else up})
    if wanted < now and (roomy := _to_stay(s, peak, each)) > wanted:
        yield Limit(Cause.SPARE_SLOTS, least=(wanted := roomy))
    if 0 < abs(wanted - now) <= _tolerance(s, up=wanted > now) * now + 1e-9:
        yield Limit(Cause.SMALL_CHANGE, now, now)


def _to_stay(s: Scene, peak: float, each: int) -> int:
    """Of the pods that there are, those that so much work keeps."""
    return min(_replicas_for(peak if s.policy.replicas.behavior else _with_spare(s, peak), each), s.current.replicas)


def _tolerance(s: Scene, *, up: bool) -> float:
    """Share of the pods up to which a change is not worth it."""
    behavior, changes = s.policy.replicas.behavior, s.memory.changes
    if behavior is not None:
        tolerance = (behavior.scale_up if up else behavior.scale_down).tolerance
        return HPA_TOLERANCE if tolerance is None else tolerance
    turns = any(change.amount > 0 and s.now - change.at < TURN_SECONDS for change in changes)
    return 0.0 if up else TURN_BAND if turns else min(BAND * len(changes), WIDEST_BAND)


def _windows(s: Scene) -> tuple[float, float]:
    """Seconds for which the largest need holds pods, and the smallest one holds them back."""
    behavior, unseen = s.policy.replicas.behavior, 0.0
    if s.observation.signal(SignalName.IN_FLIGHT).derived:  # a run shows when it has ended: so long it goes on unseen
        bounds = (bound for bound, share in s.observation.service_buckets if share >= 0.99 and bound < inf)
        longest = next(bounds, 5.0 * s.amount(SignalName.SERVICE_TIME) or RECENT_SECONDS)
        unseen = min(longest + RATE_SECONDS, 2.0 * RECENT_SECONDS)
    if behavior is None:
        hold = min(HOLD_SECONDS * caution(s), RECENT_SECONDS)
        return max(hold, HOLD_START_UPS * s.memory.learned.start_up_seconds, unseen), 0.0
    return max(behavior.scale_down.stabilization_window_seconds, unseen), behavior.scale_up.stabilization_window_seconds


def _held(s: Scene, seconds: float) -> tuple[Sample, ...]:
    """The peaks that held at some time of so many last seconds."""
    older = bisect_right(s.memory.peaks, s.now - seconds, key=lambda sample: sample.at)
    return s.memory.peaks[max(older - 1, 0) :] if seconds else ()


def note_outage(s: Scene) -> Memory:
    """Note the pods that work kept before a failing provider began to hide it. Unknown is not over."""
    memory, hidden = s.memory, provider.hides_demand(s)
    if memory.replicas_before_outage and not hidden and not provider.is_unseen(s):
        return replace(memory, replicas_before_outage=0, work=())  # calls that hung in the last minute are no demand
    if memory.replicas_before_outage or not hidden:
        return memory
    peak = max((p.value for p in _held(s, RECENT_SECONDS)), default=0.0)
    kept, outside = _to_stay(s, peak, usual_runs(s, s.current.workers)), _external_replicas(s) or 0
    return replace(memory, replicas_before_outage=max(kept, min(outside, s.current.replicas), 1))


def note_needs(s: Scene) -> Memory:
    """Keep what the work of the last minutes needed; equal amounts in a row are one."""
    memory, work, longest = s.memory, s.work, max(RECENT_SECONDS, *_windows(s))
    if work is None:
        return memory
    asked, size, peaks = slots(s, work), max(_external_replicas(s) or 0, _latency_replicas(s)), _held(s, longest)
    if s.knowledge is Knowledge.PARTIAL and peaks and asked < peaks[-1].value:
        return memory  # a lower bound is no smaller need
    if s.policy.replicas.behavior is not None:
        # Its windows hold all that was asked for. Without them, pods for a rise go when it has not come.
        asked = max(asked * _rise(s), float(size * usual_runs(s, s.current.workers)))
    if memory.replicas_before_outage and peaks and provider.hides_demand(s):
        # Calls that hang keep their pods while a part succeeds. They are no work for the next outage to start from.
        if provider.most_calls_succeed(s):
            size = max(size, _replicas_for(asked, usual_runs(s, s.current.workers)))
        asked = min(asked, peaks[-1].value)
    needs = tuple(each for each in memory.needs if s.now - each.at < longest) or memory.needs[-1:]
    if size:  # it counts in pods, however many workers they get meanwhile
        needs = (*(each for each in needs if each.value > size), Sample(s.now, float(size)))
    peaks = peaks if peaks and peaks[-1].value == asked else (*peaks, Sample(s.now, asked))
    return replace(memory, peaks=peaks, needs=needs)
