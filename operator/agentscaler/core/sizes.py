"""How many runs in a pod, and how many pods.

    workers  = the most runs that surely fit into a pod          always open: a slot that is idle costs nothing
    replicas = the work that will be there when a new pod is ready, with a reserve, / workers

Both inside the limits of `limits.py`. Pods go when the largest work of the last minutes needs fewer: it is near the
mean where load is steady, and far above it where load comes in bursts.
"""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil, exp, inf, sqrt

from agentscaler.api.conditions import Reason
from agentscaler.core import provider
from agentscaler.core.behavior import HPA_TOLERANCE, MOST_REPLICAS
from agentscaler.core.draft import Draft
from agentscaler.core.fit import fit, fit_beside_a_rare_run
from agentscaler.core.limits import Cause, Limit
from agentscaler.core.memory import Memory, Sample
from agentscaler.core.observation import SignalName
from agentscaler.core.policy import Mode
from agentscaler.core.scene import Knowledge, Scene, held
from agentscaler.core.settings import Knob
from agentscaler.core.values import replace
from agentscaler.core.work import Work

RESERVE = 1.12
"""Slots for each run of the last minute."""
SPARE = 0.6
"""Pods go only where so many standard deviations of the work stay free: chance weighs most where runs are few."""
MOST_RISE = 1.25
"""Work that rises is taken to go on, up to so many times."""
LEAST_GAIN, MOST_GAIN = 0.2, 2.0
"""The reserve follows from how many runs were late: twice as much where twice as many were as is aimed at."""
AIM, PRIOR_SECONDS = 0.7, 3600.0
"""Share of the promised lateness that is aimed at; the begin counts as an hour in which it was so."""
HOLD_SECONDS, LEAST_HOLD_SECONDS, LONGEST_HOLD_SECONDS = 180.0, 120.0, 900.0
"""For so long the largest work counts, and longer or shorter as the reserve is larger or smaller."""
HOLD_START_UPS = 4.0
"""What takes long to come back is given up later."""
BAND, BAND_CHANGES, WIDEST_BAND = 0.05, 1.4, 0.35
"""A change by a smaller share of the pods is not worth it. For fewer pods each so many changes of half an hour add as
much, up to the third; for more they do not, since that would use up the reserve."""
TURN_BAND, TURN_UP_BAND, TURN_SECONDS = 0.5, 0.2, 600.0
"""Pods go right after others came, and come right after others went, only for such shares; it falls in this time."""
WORKER_BAND, WORTH_A_RESTART = 1.08, 1.25
"""More workers are set from so many times those of now on; the second where only a restart brings them."""
STEP, STEP_SECONDS, SURGE_STEP = 1.35, 60.0, 2.0
"""Workers grow by so much at a time, since what more runs take is seen before still more come: when a run has ended, or
after so long. They grow by the third number with each scrape where runs wait."""
AHEAD = 0.8
"""While runs grow, pods are ordered for this share of the workers: so many may fit when they are ready."""
DEFAULT_WORKERS = 8


def size_pods(s: Scene, d: Draft) -> Draft:
    """Workers grow to the most runs that fit; until that is known the start value holds. Only limits take them away."""
    p, now = s.policy.workers, d.settings.workers
    fits = fit(s) if s.work is not None and p.mode is not Mode.OFF else None  # what nobody sees is held
    if fits is None or now is None:
        return d
    worth = WORTH_A_RESTART if s.target.restart_delivery else WORKER_BAND
    fits = min(max(fits, p.min), p.max)
    surge, opened_at = s.work is not None and s.work.surge, s.last_minutes.opened_at
    scraped_at = s.observation.signal(SignalName.IN_FLIGHT).observed_at or s.now
    shows_in = s.value(SignalName.SERVICE_TIME) if sized_for(s, now) == now else None  # once pods have the last step
    pause = 0.0 if surge else min(shows_in or inf, STEP_SECONDS)
    may_grow = scraped_at > opened_at + pause
    steps = max(int((SURGE_STEP if surge else STEP) * now), now + 1) if may_grow else now
    steps = steps if p.mode is Mode.AUTO else fits  # advice does not wait for what is not done
    wanted = min(fits, steps) if fits >= worth * now else now
    return d.workers("plan", wanted, Reason.ECONOMY, f"{fits} runs fit into a pod")


def sized_for(s: Scene, workers: int | None) -> int:
    """Workers that replicas may count on: what has not reached the pods does no work."""
    mode, reported = s.policy.workers.mode, s.value(SignalName.WORKER_LIMIT)
    fixed = mode is Mode.OFF or (mode is Mode.RECOMMEND and s.policy.replicas.mode is Mode.AUTO)
    known = s.workers_in_force or s.policy.workers.initial or DEFAULT_WORKERS
    found = known if fixed else workers or known
    return max(min(found, int(reported)) if reported else found, 1)


def usual_runs(s: Scene, workers: int | None) -> int:
    """Runs of a pod that lasting work is sized for: its workers, or fewer where a rare run needs room.

    That takes nothing of `workers.initial` away: it was one pod that held so much, and kills tell what is too much.
    """
    each, p = sized_for(s, workers), s.policy.workers
    fits = fit_beside_a_rare_run(s) if p.mode is Mode.AUTO else None
    return each if fits is None else min(each, max(fits, p.initial or DEFAULT_WORKERS, p.min))


def replicas_for(runs: float, each: int) -> int:
    """Replicas that hold so many runs, one at least."""
    return max(ceil(min(runs / each, MOST_REPLICAS) - 1e-9), 1)


def reserve(s: Scene) -> float:
    """Share of the reserve that is needed: what runs long cannot have multiplied when new pods are there."""
    service, lead = s.value(SignalName.SERVICE_TIME), s.memory.learned.start_up_seconds + s.policy.interval_seconds
    learned = min(max(1.0 + off_promise(s), LEAST_GAIN), MOST_GAIN)
    return learned * (1.0 - exp(-lead / service)) if service else learned


def slots(s: Scene, work: Work) -> float:
    """Slots that the work of now asks for."""
    return max((1.0 + (RESERVE - 1.0) * reserve(s)) * work.steady, work.lasting)


def rise(s: Scene) -> float:
    """Runs of the last minute over those of the last five, less what chance explains; 1 where work does not rise."""
    minute, usual = s.value(SignalName.REQUEST_RATE_60), s.value(SignalName.REQUEST_RATE_300)
    if not minute or not usual or s.known_for_seconds < 300:  # the rate of a young series is too low
        return 1.0
    return min(max(1.0, minute / usual - 2.0 / sqrt(60.0 * usual)), MOST_RISE)


def hold_seconds(s: Scene) -> float:
    """How long the largest work counts: longer while more are late than is aimed at, shorter while none is."""
    least = max(LEAST_HOLD_SECONDS, HOLD_START_UPS * s.memory.learned.start_up_seconds)
    return min(max(HOLD_SECONDS * (1.0 + off_promise(s)), least), max(LONGEST_HOLD_SECONDS, least))


def replicas_before_outage(s: Scene) -> int:
    """The most that work has needed since shortly before a failing provider began to hide it; 0 while none does."""
    if not provider.hides_demand(s):
        return 0
    before, peaks = s.memory.replicas_before_outage, s.last_minutes.peaks
    recent = [p.value for p in peaks[-1:]] if before else held(peaks, s.now, LONGEST_HOLD_SECONDS)
    return max(before, replicas_for(max(recent, default=0.0), usual_runs(s, s.current.workers)))


def windows(s: Scene) -> tuple[float, float]:
    """Seconds for which the largest need holds pods, and the smallest one holds them back."""
    behavior, unseen = s.policy.replicas.behavior, _unseen_seconds(s)
    if behavior is None:
        return max(hold_seconds(s), unseen), 0.0
    down, up = behavior.scale_down, behavior.scale_up
    return max(down.stabilization_window_seconds, unseen), up.stabilization_window_seconds


def _unseen_seconds(s: Scene) -> float:
    """How long runs may go on that nothing shows: where running work is derived, a run counts when it has ended."""
    if not s.observation.signal(SignalName.IN_FLIGHT).derived:
        return 0.0
    service = s.value(SignalName.SERVICE_TIME)
    bounds = [bound for bound, share in s.observation.service_buckets if share >= 0.99 and bound < inf]
    longest = bounds[0] if bounds else 5.0 * service if service else LONGEST_HOLD_SECONDS
    return min(longest + 60.0, 2.0 * LONGEST_HOLD_SECONDS)  # rates look back a minute


def off_promise(s: Scene) -> float:
    """How far lateness is from what is aimed at, as a share of it: -1 where none is late, 0 at the begin."""
    wait, lateness = s.policy.objectives.queue_wait, s.memory.learned.lateness
    if wait is None or not lateness.seconds:
        return 0.0
    aim, prior = AIM * (1.0 - wait.quantile), PRIOR_SECONDS * lateness.runs / lateness.seconds
    runs = lateness.runs + prior
    return (lateness.late + aim * prior) / runs / aim - 1.0 if runs > 0 and aim > 0 else 0.0


def size_fleet(s: Scene, d: Draft) -> Draft:
    """Replicas for the largest work of the last minutes, and in a surge for what comes until new pods are ready."""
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
    lasting = slots(s, work) * rise(s) / ahead
    need = max(replicas_for(max(lasting, work.ahead), workers), outside)
    why = f"{work.running:.0f} runs and {work.queued:.0f} waiting need {need} replicas with {workers} workers each"
    why = _backlog(s, outside) if outside == need > 1 else why
    reason = Reason.BURST if work.surge else Reason.EXTERNAL_DEMAND if need == outside else Reason.DEMAND
    rare = Limit(Cause.RARE_RUN, Knob.REPLICAS, least=replicas_for(lasting, each), numbers={"runs": each})
    # Where runs wait unseen, workers that stay taken are the only sign of them.
    full = not work.queued and min(work.running, work.steady) >= workers * now
    limits = (rare, *_against_flapping(s, rare.clamped(need), each, surge=work.surge or full))
    return replace(d, needed=need, limits=limits).replicas("plan", need, reason, why)


def _against_flapping(s: Scene, need: int, each: int, *, surge: bool) -> Iterator[Limit]:
    """What keeps replicas from following each need at once; `each`: runs of a pod."""
    now, peaks, (down, up) = s.current.replicas, s.last_minutes.peaks, windows(s)
    peak = max(held(peaks, s.now, down), default=0.0)
    most = max(need, replicas_for(peak, each), *(int(size.value) for size in s.memory.needs if s.now - size.at < down))
    least = min(need, replicas_for(min(held(peaks, s.now, up), default=inf), each))
    if most < now and surge:  # those that were ordered for it are on their way
        wanted, cause = now, Cause.WAITING_RUNS
    else:
        wanted, cause = most if most < now else max(least, now), Cause.RECENT_WORK
    yield Limit(cause, Knob.REPLICAS, wanted, wanted, {"seconds": down if need < now else up, "replicas": wanted})
    if wanted < now and not s.external_replicas:  # how much of a backlog a pod takes is the user's word
        roomy = min(replicas_for(peak + SPARE * reserve(s) * sqrt(peak), each), now)
        if roomy > wanted:
            wanted = roomy
            yield Limit(Cause.SPARE_SLOTS, Knob.REPLICAS, least=roomy, numbers={"replicas": roomy})
    if wanted != now and not _is_worth_it(s, wanted, surge=surge):
        yield Limit(Cause.SMALL_CHANGE, Knob.REPLICAS, now, now)


def _backlog(s: Scene, replicas: int) -> str:
    return f"external demand needs {replicas} replicas at {s.policy.replicas.external_target or 0:g} each"


def _may_rest(s: Scene) -> bool:
    """Where a schedule's minimum is zero, a service without a run for ten minutes needs no pods."""
    idle = s.work is not None and s.work.running + s.work.queued == 0 and s.value(SignalName.REQUEST_RATE_600) == 0
    return s.current.replicas == 0 or (idle and s.knowledge is Knowledge.KNOWN)


def _is_worth_it(s: Scene, wanted: int, *, surge: bool) -> bool:
    """Whether the change is more than noise; a change back has to be more."""
    now, behavior = s.current.replicas, s.policy.replicas.behavior
    up = wanted > now
    if behavior is not None:
        tolerance = (behavior.scale_up if up else behavior.scale_down).tolerance
        return abs(wanted - now) > (HPA_TOLERANCE if tolerance is None else tolerance) * now + 1e-9
    if up and surge:
        return True
    last = max((change.at for change in s.memory.changes if (change.amount > 0) is not up), default=-TURN_SECONDS)
    young = max(1.0 - (s.now - last) / TURN_SECONDS, 0.0)
    band = BAND if up else min(BAND * (1.0 + len(s.memory.changes) / BAND_CHANGES), WIDEST_BAND)
    turn = TURN_UP_BAND if up else TURN_BAND
    return abs(wanted - now) > (band + max(turn - band, 0.0) * young) * now


def remember_work(s: Scene, memory: Memory) -> Memory:
    """Keep the work of the last minutes; equal amounts in a row are one."""
    work, last_minutes, outside = s.work, memory.last_minutes, s.external_replicas
    if work is None or s.knowledge not in {Knowledge.KNOWN, Knowledge.PARTIAL}:
        return memory
    if s.knowledge is Knowledge.PARTIAL and last_minutes.peaks and slots(s, work) < last_minutes.peaks[-1].value:
        return memory  # a lower bound is no smaller need
    # The windows of `behavior` hold all that was asked for. Without them, pods for a rise go when it has not come.
    asked = slots(s, work) * (rise(s) if s.policy.replicas.behavior is not None else 1.0)
    lasting = max(asked, float(outside * usual_runs(s, s.current.workers)) if outside else 0.0)
    if memory.replicas_before_outage and last_minutes.peaks:
        lasting = min(lasting, last_minutes.peaks[-1].value)  # calls that hang, and what they left, do not last
    peaks, now, longest = last_minutes.peaks, s.now, max(LONGEST_HOLD_SECONDS, *windows(s))
    kept = tuple(p for i, p in enumerate(peaks) if i + 1 == len(peaks) or now - peaks[i + 1].at < longest)
    needs = tuple(each for each in memory.needs if now - each.at < longest) or memory.needs[-1:]
    if outside:  # it counts in pods, however many workers they get meanwhile
        needs = (*(each for each in needs if each.value > outside), Sample(now, float(outside)))
    if not kept or kept[-1].value != lasting:
        kept = (*kept, Sample(now, lasting))
    return replace(memory, last_minutes=replace(last_minutes, peaks=kept), needs=needs)
