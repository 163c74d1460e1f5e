"""How many pods: they come when the work no longer fits, and every change leaves room for chance.

    needed  = the work that will be there when a new pod is ready and one standard deviation, over the runs of a pod
    to stay = for the largest need of the last minutes and one standard deviation more

Runs that come by chance deviate by the root of their number, so a large service runs fuller than a small one. Between
work that just fits and the size to stay nothing moves. With `behavior` its windows and tolerances stand for that gap.
"""

from __future__ import annotations

from collections.abc import Iterator
from math import exp, inf, sqrt

from agentscaler.api.conditions import Reason
from agentscaler.core import provider
from agentscaler.core.behavior import HPA_TOLERANCE
from agentscaler.core.draft import Draft
from agentscaler.core.limits import Cause, Limit
from agentscaler.core.memory import Memory, Sample
from agentscaler.core.observation import RATE_SECONDS, SignalName
from agentscaler.core.policy import Mode
from agentscaler.core.scene import Knowledge, Scene, held, replicas_for
from agentscaler.core.settings import Knob
from agentscaler.core.values import replace
from agentscaler.core.work import BY_CHANCE, Work
from agentscaler.core.workers import sized_for, usual_runs

RESERVE, RESERVE_WITHOUT_QUEUE = 0.03, 0.12
"""Pods come when less than this share of the work is free. Where no queue is told, a full service has nothing but the
second to grow by: it is more than the HPA's tolerance."""
SPARE, MOST_SPARE = 1.0, 0.25
"""Standard deviations of the work that are kept free, and the most that this is of the work: one run is no crowd."""
MOST_CAUTION = 2.0
"""After late runs up to so many times the room is kept. Against bursts only the longer hold helps."""
MOST_RISE = 0.25
"""Work that rises is taken to go on, by up to this share."""
HOLD_SECONDS, HOLD_START_UPS = 180.0, 4.0
"""For so long the largest work counts. What takes long to come back is given up later."""
HISTORY_SECONDS = 900.0
"""For so long it is remembered, and counts where many runs were late."""
BAND, WIDEST_BAND = 0.05, 0.25
"""With each change of the last half hour a larger share of the pods has to go for it to be worth another one."""
TURN_BAND, TURN_SECONDS = 0.5, 300.0
"""So soon after pods came, they go only where this share of them may."""
AHEAD = 0.8
"""While runs grow, pods are ordered for this share of the workers: so many may fit when they are ready."""


def size_fleet(s: Scene, d: Draft) -> Draft:
    """Replicas for the work that is ahead, and the weak limits that keep them from following each need at once."""
    work, now, outside = s.work, s.current.replicas, s.external_replicas
    if s.policy.replicas.min == 0 and outside == 0 and _may_rest(s):
        why = "nothing runs, and the schedule allows no pods"
        return replace(d, needed=0).replicas("rest", 0, Reason.SCHEDULED, why)
    outside = outside or 0
    if work is None:
        d = d.replicas("plan", max(now, outside), Reason.EXTERNAL_DEMAND, _backlog(s, outside))
        return replace(d, needed=outside) if outside else d
    workers, each = sized_for(s, d.settings.workers), usual_runs(s, d.settings.workers)
    ahead = AHEAD if s.last_minutes.grown_run_bytes and s.policy.workers.mode is Mode.AUTO else 1.0
    growth = _rise(s) / ahead
    asked = slots(s, work) * growth
    need = max(replicas_for(max(asked, work.ahead), workers), outside)
    why = f"{work.running:.0f} runs and {work.queued:.0f} waiting need {need} replicas with {workers} workers each"
    why = _backlog(s, outside) if outside == need > 1 else why
    reason = Reason.BURST if work.surge else Reason.EXTERNAL_DEMAND if need == outside else Reason.DEMAND
    rare = Limit(Cause.RARE_RUN, Knob.REPLICAS, least=replicas_for(asked, each), numbers={"runs": each})
    limits = [rare, *_against_flapping(s, rare.clamped(need), each, surge=work.surge)]
    fits = _with_reserve(s, work) * growth <= each * now and work.ahead <= workers * now and outside <= now
    if fits and now and s.policy.replicas.behavior is None:
        limits.append(Limit(Cause.STILL_FITS, Knob.REPLICAS, most=now))
    return replace(d, needed=need, limits=tuple(limits)).replicas("plan", need, reason, why)


def slots(s: Scene, work: Work) -> float:
    """Slots that the work of now asks for."""
    return _with_spare(s, _with_reserve(s, work))


def _with_reserve(s: Scene, work: Work) -> float:
    has_queue = SignalName.QUEUE_DEPTH in s.observation.signals
    return work.lasting * (1.0 + (RESERVE * _room(s) if has_queue else RESERVE_WITHOUT_QUEUE))


def _with_spare(s: Scene, runs: float) -> float:
    return runs + min(SPARE * _room(s) * sqrt(runs), MOST_SPARE * runs)


def _room(s: Scene) -> float:
    """So many times the usual room is kept: more after late runs, less for long ones."""
    return min(s.caution, MOST_CAUTION) * _turnover(s)


def _turnover(s: Scene) -> float:
    """Share of the runs that end before a new pod is there: what runs long cannot have multiplied by then."""
    service, lead = s.value(SignalName.SERVICE_TIME), s.memory.learned.start_up_seconds + s.policy.interval_seconds
    return 1.0 - exp(-lead / service) if service else 1.0


def _rise(s: Scene) -> float:
    """Runs of the last minute over those of the last five, less what chance explains; 1 where work does not rise."""
    minute, usual = s.value(SignalName.REQUEST_RATE_60), s.value(SignalName.REQUEST_RATE_300)
    if not minute or not usual or s.known_for_seconds < 300:  # the rate of a young series is too low
        return 1.0
    sure = minute / usual - 1.0 - BY_CHANCE / sqrt(RATE_SECONDS * usual)
    return 1.0 + _turnover(s) * min(max(0.0, sure), MOST_RISE)


def _backlog(s: Scene, replicas: int) -> str:
    return f"external demand needs {replicas} replicas at {s.policy.replicas.external_target or 0:g} each"


def _may_rest(s: Scene) -> bool:
    """Where a schedule's minimum is zero, a service without a run for ten minutes needs no pods."""
    idle = s.work is not None and s.work.running + s.work.queued == 0 and s.value(SignalName.REQUEST_RATE_600) == 0
    return s.current.replicas == 0 or (idle and s.knowledge is Knowledge.KNOWN)


def _against_flapping(s: Scene, need: int, each: int, *, surge: bool) -> Iterator[Limit]:
    """What keeps replicas from following each need at once; `each`: runs of a pod."""
    now, peaks, (down, up) = s.current.replicas, s.last_minutes.peaks, _windows(s)
    peak = max((p.value for p in held(peaks, s.now, down)), default=0.0)
    most = max(need, replicas_for(peak, each), *(int(size.value) for size in s.memory.needs if s.now - size.at < down))
    least = min(need, replicas_for(min((p.value for p in held(peaks, s.now, up)), default=inf), each))
    if most < now and surge:  # those that were ordered for it are on their way
        wanted, cause = now, Cause.WAITING_RUNS
    else:
        wanted, cause = most if most < now else max(least, now), Cause.RECENT_WORK
    yield Limit(cause, Knob.REPLICAS, wanted, wanted, {"seconds": down if need < now else up, "replicas": wanted})
    if wanted < now and (roomy := _to_stay(s, peak, each)) > wanted:
        wanted = roomy
        yield Limit(Cause.SPARE_SLOTS, Knob.REPLICAS, least=roomy, numbers={"replicas": roomy})
    if 0 < abs(wanted - now) <= _tolerance(s, up=wanted > now) * now + 1e-9:
        yield Limit(Cause.SMALL_CHANGE, Knob.REPLICAS, now, now)


def _to_stay(s: Scene, peak: float, each: int) -> int:
    """Of the pods that there are, those that so much work keeps."""
    roomy = _with_spare(s, peak) if s.policy.replicas.behavior is None else peak
    return min(replicas_for(roomy, each), s.current.replicas)


def _tolerance(s: Scene, *, up: bool) -> float:
    """Share of the pods up to which a change is not worth it."""
    behavior, changes = s.policy.replicas.behavior, s.memory.changes
    if behavior is not None:
        tolerance = (behavior.scale_up if up else behavior.scale_down).tolerance
        return HPA_TOLERANCE if tolerance is None else tolerance
    if up:
        return 0.0
    turns = any(change.amount > 0 and s.now - change.at < TURN_SECONDS for change in changes)
    return TURN_BAND if turns else min(BAND * len(changes), WIDEST_BAND)


def _windows(s: Scene) -> tuple[float, float]:
    """Seconds for which the largest need holds pods, and the smallest one holds them back."""
    behavior, unseen = s.policy.replicas.behavior, _unseen_seconds(s)
    if behavior is None:
        hold = min(HOLD_SECONDS * s.caution, HISTORY_SECONDS)
        return max(hold, HOLD_START_UPS * s.memory.learned.start_up_seconds, unseen), 0.0
    down, up = behavior.scale_down, behavior.scale_up
    return max(down.stabilization_window_seconds, unseen), up.stabilization_window_seconds


def _unseen_seconds(s: Scene) -> float:
    """How long runs may go on that nothing shows: where running work is derived, a run counts when it has ended."""
    if not s.observation.signal(SignalName.IN_FLIGHT).derived:
        return 0.0
    service = s.value(SignalName.SERVICE_TIME)
    bounds = [bound for bound, share in s.observation.service_buckets if share >= 0.99 and bound < inf]
    longest = bounds[0] if bounds else 5.0 * service if service else HISTORY_SECONDS
    return min(longest + RATE_SECONDS, 2.0 * HISTORY_SECONDS)


def replicas_before_outage(s: Scene) -> int:
    """The pods that work kept before a failing provider began to hide it; 0 while none does. Unknown is not over."""
    before = s.memory.replicas_before_outage
    if not provider.hides_demand(s):
        return before if before and provider.is_unseen(s) else 0
    peak = max((p.value for p in held(s.last_minutes.peaks, s.now, HISTORY_SECONDS)), default=0.0)
    outside = min(s.external_replicas or 0, s.current.replicas)
    return before or max(_to_stay(s, peak, usual_runs(s, s.current.workers)), outside, 1)


def remember_work(s: Scene, memory: Memory) -> Memory:
    """Keep the work of the last minutes; equal amounts in a row are one."""
    if s.work is None or s.is_blind:
        return memory
    asked, size, longest = slots(s, s.work), s.external_replicas or 0, max(HISTORY_SECONDS, *_windows(s))
    peaks = held(memory.last_minutes.peaks, s.now, longest)
    if s.knowledge is Knowledge.PARTIAL and peaks and asked < peaks[-1].value:
        return memory  # a lower bound is no smaller need
    if s.policy.replicas.behavior is not None:
        # Its windows hold all that was asked for. Without them, pods for a rise go when it has not come.
        asked = max(asked * _rise(s), float(size * usual_runs(s, s.current.workers)))
    if memory.replicas_before_outage and peaks and provider.hides_demand(s):
        # Calls that hang keep their pods while a part succeeds. They are no work for the next outage to start from.
        if provider.most_calls_succeed(s):
            size = max(size, replicas_for(asked, usual_runs(s, s.current.workers)))
        asked = min(asked, peaks[-1].value)
    needs = tuple(each for each in memory.needs if s.now - each.at < longest) or memory.needs[-1:]
    if size:  # it counts in pods, however many workers they get meanwhile
        needs = (*(each for each in needs if each.value > size), Sample(s.now, float(size)))
    if not peaks or peaks[-1].value != asked:
        peaks = (*peaks, Sample(s.now, asked))
    return replace(memory, last_minutes=replace(memory.last_minutes, peaks=peaks), needs=needs)
