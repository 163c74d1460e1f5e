"""The replica count: scale out when the load no longer fits, and leave headroom after every change.

    scale out to  (load expected when a new pod is ready + one standard deviation) / runs per pod
    scale in to   (highest need of the last minutes + one more standard deviation) / runs per pod

The standard deviation of random arrivals is the square root of their number, so a large service runs at a higher
utilization than a small one. The count does not change between the load that barely fits and the scale-in target. If
`behavior` is set, its windows and tolerances replace that gap.

The proposal divides by a pod's workers. Two minimums can exceed it: one divides by the runs that leave memory for a
large run, and one by the trusted runs. The latter has no stabilization window.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from math import ceil, exp, inf, sqrt
from operator import attrgetter

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.behavior import HPA_TOLERANCE, REPLICA_COUNT_BOUND
from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.limits import Limit
from agentscaler.core.estimators import provider
from agentscaler.core.estimators.concurrency import bottleneck
from agentscaler.core.estimators.concurrency.capacity import STEP, has_no_slack, trusted_runs
from agentscaler.core.estimators.demand import background, queue, sleep
from agentscaler.core.estimators.demand.routing import safe_concurrency
from agentscaler.core.estimators.memory import crowding
from agentscaler.core.estimators.memory.footprint import GROWN_FACTOR, grown_run_bytes
from agentscaler.core.estimators.own_metrics import peak as pod_peak
from agentscaler.core.estimators.own_metrics import steps
from agentscaler.core.estimators.slo import experiment
from agentscaler.core.estimators.slo.objectives import CAUTION, caution
from agentscaler.core.estimators.startup import is_rollout_stalled, starting_pods
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.experiment import Objective
from agentscaler.core.model.observation import NOISE_SIGMAS, RATE_SECONDS, SignalName
from agentscaler.core.model.policy import Mode
from agentscaler.core.model.settings import SettingName
from agentscaler.core.model.state import RECENT_SECONDS, ControllerState, Sample, Work
from agentscaler.core.model.values import last_result, replace
from agentscaler.core.model.wording import counted
from agentscaler.core.sizing.exploration import retests_ceiling, trusted_replicas
from agentscaler.core.sizing.proposal import Proposal, apply_limits, replicas_for
from agentscaler.core.sizing.workers import background_runs_per_pod, effective_workers, lasting_workers, planned_runs

RESERVE, RESERVE_WITHOUT_QUEUE = 0.03, 0.12
"""Scale-out starts when spare capacity is less than this share of the load. The first value makes fewer runs late,
especially in outages, for slightly more pods. The second applies without a queue metric. It is then the only reason
for a full service to grow, so it exceeds the HPA's tolerance."""
RESERVE_AT_CEILING = 0.25
"""The same share if pods are planned for all the runs that they can serve, so that only spare pods absorb a burst."""
SPARE, MAX_SPARE = 1.0, 0.25
"""Headroom after a scale-out, in standard deviations of the load. Scale-in leaves twice as much, so that noise moves no
pods. Headroom is capped at the second share of the load, which keeps a service with one or two runs small."""
MAX_RISE = 0.25
"""The largest share by which a rising load is extrapolated. It adds pods ahead of a ramp, and bounds the overshoot
after a step."""
HOLD_SECONDS, HOLD_START_UPS = 180.0, 4.0
"""The scale-in stabilization window, in seconds, and its minimum in pod startup times. A burst that returns within it
finds its pods, and pods that start slowly are kept longer."""
BAND, MAX_BAND = 0.05, 0.25
"""Each change in the last half hour adds the first share to the pods that must be spare before a scale-in, up to the
second share. This keeps the number of changes low."""
_AT, _VALUE = attrgetter("at"), attrgetter("value")


def compute_replicas(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Propose the replicas that the forecast load needs, and the low-priority limits that stabilize the count."""
    policy, work, current, external = ctx.policy.replicas, ctx.work, ctx.current.replicas, _external_replicas(ctx)
    proposal = proposal.set(
        "restart-from-size", SettingName.REPLICAS, current, Reason.RESTARTED_FROM_SIZE, "spec.replicas was changed"
    )
    if policy.min == 0 and external == 0 and _needs_no_pods(ctx):
        return _rest(ctx, proposal)
    external = external or 0
    outside, why = _explain_external(ctx, external)
    if ctx.knowledge is Knowledge.EXTERNAL:
        proposal = replace(proposal, needed=external, limits=tuple(_queue_limits(ctx, external)))
        return proposal.set("plan", SettingName.REPLICAS, external, Reason.EXTERNAL_DEMAND, why)
    if work is None:
        proposal = proposal.set("plan", SettingName.REPLICAS, max(current, external), outside, why)
        return replace(proposal, needed=external or None)
    workers, each = effective_workers(ctx, proposal.settings.workers), planned_runs(ctx, proposal.settings.workers)
    # Runs that have grown may grow again, so fewer may fit by the time that new pods are ready.
    growth = _rise(ctx) * (GROWN_FACTOR if grown_run_bytes(ctx) and ctx.policy.workers.mode is Mode.AUTO else 1.0)
    required_slots = slots(ctx, work) * growth
    need, with_headroom = (
        max(replicas_for(max(required_slots, work.ahead), workers), external),
        replicas_for(required_slots, each),
    )
    if need > external or (need == 1 and outside is not Reason.WAKING):
        are_workers = proposal.settings.workers in {None, workers} and not ctx.has_unknown_capacity
        why = _explain_need(work, need, workers, max(required_slots, work.ahead), are_workers=are_workers)
    reason = Reason.BURST if work.surge or work.jumped else outside if need == external else Reason.DEMAND
    if reason is Reason.BACKGROUND_RUNS and need == 1:  # any load needs the first replica
        reason = Reason.DEMAND
    if (for_objectives := _objective_replicas(ctx)) > need:
        need, (reason, why) = for_objectives, _explain_objective(ctx, for_objectives)
    if (for_evidence := _unknown_capacity_replicas(ctx)) > need:
        need, reason, why = for_evidence, Reason.DEMAND, _explain_unknown_capacity(ctx, for_evidence)
    if (for_pile_up := bottleneck.pile_up_replicas(ctx)) > need:
        need, reason = for_pile_up, Reason.DEMAND
        why = f"runs take far longer than usual, so the operator tests whether {counted(need, 'replica')} help"
    proven, trusted = trusted_replicas(ctx, _turnover(ctx)), trusted_runs(ctx)
    unproven = Cause.CONSOLIDATION if ctx.state.capacity.counted else Cause.UNMEASURED
    limits = [
        Limit(Cause.RARE_RUN if each < trusted else unproven, min=with_headroom, numbers={"runs": each}),
        Limit(unproven, min=proven, numbers={"runs": trusted}),
        *_stabilization_limits(ctx, max(need, with_headroom, proven), each, work),
    ]
    min_slots = max(_with_reserve(ctx, work), _for_separate_queues(ctx, work) / (1.0 + HPA_TOLERANCE))
    fits = (
        min_slots * growth <= each * current
        and work.ahead <= workers * current
        and max(external, for_objectives, for_evidence, for_pile_up, proven) <= current
    )
    if fits and current and policy.behavior is None:
        limits.append(Limit(Cause.STILL_FITS, max=current))
    return replace(proposal, needed=need, limits=tuple(limits)).set("plan", SettingName.REPLICAS, need, reason, why)


def keep_unavailable(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Add the unavailable replicas of a stalled rollout, because its broken ReplicaSet shares every change."""
    if not is_rollout_stalled(ctx):
        return proposal
    missing, need = ctx.target.unavailable_replicas, max(proposal.needed or 0, ctx.policy.replicas.min)
    stable = max(apply_limits(proposal, SettingName.REPLICAS, ()).settings.replicas, need)
    # Pods that are still starting are unavailable too, so a scale-out adds at most the need again.
    least = max(min(stable + missing, ctx.current.replicas), need + min(missing, need))
    return replace(proposal, limits=(*proposal.limits, Limit(Cause.STALLED_ROLLOUT, min=least)))


def _explain_external(ctx: DecisionContext, replicas: int) -> tuple[Reason, str]:
    each, needed = ctx.policy.replicas.external_target, counted(replicas, "replica")
    if request := sleep.standby(ctx).request:
        held = sleep.standby(ctx).held_runs
        return Reason.WAKING, f"{request} woke the service" + (f", and {held} runs wait" if held > 1 else "")
    if each is None and replicas:
        runs, each = counted(round(background.runs(ctx)), "background run"), background_runs_per_pod(ctx)
        return Reason.BACKGROUND_RUNS, f"{runs} and headroom need {needed} at {each} per replica"
    return Reason.EXTERNAL_DEMAND, f"{queue.explain_demand(ctx)} needs {needed} at {each or 0:g} per replica"


def _needs_no_pods(ctx: DecisionContext) -> bool:
    if ctx.policy.replicas.sleep is not None:
        return sleep.needs_no_pods(ctx)
    return ctx.current.replicas == 0 or _is_idle(ctx)


def _is_idle(ctx: DecisionContext) -> bool:
    """Return whether the pods have nothing to do, given that the queue is empty."""
    work = ctx.work
    if work is None:
        return ctx.knowledge is Knowledge.EXTERNAL
    if not work.certain or work.load:
        return False
    if _rests_after_window(ctx):
        return not ctx.amount(SignalName.REQUEST_RATE_60)  # short runs can start and end between two scrapes
    return ctx.value(SignalName.REQUEST_RATE_600) == 0


def _rests_after_window(ctx: DecisionContext) -> bool:
    """Return whether the stabilization window delays scale to zero, instead of ten minutes without a completed run."""
    return queue.idles(ctx) or ctx.knowledge is Knowledge.EXTERNAL or ctx.has_only_gauge


def _rest(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    if (policy := ctx.policy.replicas.sleep) is not None:
        why = f"the service was unused for {policy.idle_seconds} s"
        return replace(proposal, needed=0).set("rest", SettingName.REPLICAS, 0, Reason.IDLE, why)
    proposal = replace(proposal, needed=0, limits=tuple(_queue_limits(ctx, 0)) if _rests_after_window(ctx) else ())
    if queue.idles(ctx):
        return proposal.set("rest", SettingName.REPLICAS, 0, Reason.IDLE, "the queue is empty")
    why = "the service is idle, and a schedule allows zero replicas"
    return proposal.set("rest", SettingName.REPLICAS, 0, Reason.SCHEDULED, why)


def _queue_limits(ctx: DecisionContext, need: int) -> Iterator[Limit]:
    """Yield the stabilization limits for a need that has no headroom. A service without pods starts at once."""
    current, (down, up), each = ctx.current.replicas, _windows(ctx), planned_runs(ctx, ctx.current.workers)
    if not current:
        return
    if need < current:
        wanted = min(_recent_need(ctx, need, each, down), current)
    else:
        recent = [replicas_for(peak.value, each, minimum=0) for peak in _peaks_within(ctx, up)]
        wanted = max(min([need, *recent]), current)
    if wanted != need:
        yield Limit(Cause.RECENT_WORK, wanted, wanted, numbers={"seconds": down if need < current else up})
    if wanted and 0 < abs(wanted - current) <= _tolerance(ctx, up=wanted > current) * current + 1e-9:
        yield Limit(Cause.SMALL_CHANGE, current, current)


def _explain_need(work: Work, replicas: int, workers: int, slots_needed: float, *, are_workers: bool) -> str:
    load = f"{work.running:.0f} running and {counted(round(work.queued), 'queued run')}"
    if slots_needed > work.load:  # a queue of short runs needs fewer workers than it has runs
        load += f" ({min(slots_needed, REPLICA_COUNT_BOUND):.0f} with forecast and headroom)"
    each = " each" if replicas > 1 else ""
    unit = "worker" if are_workers else "concurrent run"  # a pod can admit more than it serves
    return f"{load} need {counted(replicas, 'replica')} with {counted(workers, unit)}{each}"


def _external_replicas(ctx: DecisionContext) -> int | None:
    """Return the replicas for the queue, the standby or the background runs; None if the queue's demand is unknown."""
    each, demand = ctx.policy.replicas.external_target, queue.demand(ctx)
    if each is None and (standby := sleep.standby(ctx)).request:
        return replicas_for(standby.held_runs, planned_runs(ctx, ctx.current.workers))
    if each is None:
        return replicas_for(background.runs(ctx) * (1.0 + background.HEADROOM), background_runs_per_pod(ctx), minimum=0)
    return None if demand is None else replicas_for(demand, each, minimum=0)


@last_result
def slots(ctx: DecisionContext, work: Work) -> float:
    """Return the worker slots that the current load needs, including headroom."""
    return max(_with_spare(ctx, _with_reserve(ctx, work)), _for_separate_queues(ctx, work))


def _for_separate_queues(ctx: DecisionContext, work: Work) -> float:
    """Return the slots at which each pod keeps the queue-wait objective on its own, or 0 if the pods share a queue."""
    workers = lasting_workers(ctx, ctx.current.workers)
    if retests_ceiling(ctx):  # with full headroom, hardly any pod would ever exceed it
        workers = min(ceil(STEP * workers) + 1, ctx.applied_workers or workers)
    concurrency = safe_concurrency(ctx, workers)
    return 0.0 if concurrency is None else work.lasting / concurrency * planned_runs(ctx, ctx.current.workers)


def _objective_replicas(ctx: DecisionContext) -> int:
    """Return the replicas that the objectives for latency, errors and memory need, or 0."""
    return min(max(experiment.replicas(ctx), crowding.memory_replicas(ctx)), REPLICA_COUNT_BOUND)


def _explain_objective(ctx: DecisionContext, replicas: int) -> tuple[Reason, str]:
    state, needed = ctx.state.experiment, counted(replicas, "replica")
    if experiment.replicas(ctx) < replicas:
        return Reason.MEMORY_LIMITED, f"no worker limit protects a pod, so the memory of the runs needs {needed}"
    reason = Reason.LATENCY_OBJECTIVE if state.objective is Objective.LATENCY else Reason.ERROR_OBJECTIVE
    if state.attempt is None:
        return reason, f"the {state.objective} objective needs {needed} at this load"
    if state.attempt.adds:
        return reason, f"the {state.objective} objective was missed, so the operator tests {needed}"
    return reason, f"the operator tests whether the {state.objective} objective needs more than {needed}"


def _unknown_capacity_replicas(ctx: DecisionContext) -> int:
    """Return the replicas that keep the load per pod near what pods have shown that they can serve, or 0."""
    return min(max(pod_peak.replicas(ctx), steps.replicas_for_growth(ctx)), REPLICA_COUNT_BOUND)


def _explain_unknown_capacity(ctx: DecisionContext, replicas: int) -> str:
    needed = counted(replicas, "replica")
    if pod_peak.replicas(ctx) < replicas:
        return f"with fewer than {needed}, each would get far more load than a pod has served so far"
    held = counted(round(ctx.state.peak.runs), "concurrent run")
    planned = pod_peak.planned_runs(ctx)
    return f"pods have shown room for only {held}, so the load needs {needed} with a mean of {planned:.1f} each"


def _with_reserve(ctx: DecisionContext, work: Work) -> float:
    has_queue = SignalName.QUEUE_DEPTH in ctx.observation.signals
    reserve = RESERVE * _headroom_factor(ctx) if has_queue else RESERVE_WITHOUT_QUEUE
    if has_no_slack(ctx):
        reserve = max(reserve, RESERVE_AT_CEILING * _turnover(ctx))
    return work.lasting * (1.0 + reserve)


def _with_spare(ctx: DecisionContext, runs: float) -> float:
    return runs + min(SPARE * _headroom_factor(ctx) * sqrt(runs), MAX_SPARE * runs)


def _headroom_factor(ctx: DecisionContext) -> float:
    """Return the multiplier for headroom: higher after late runs, and lower for long runs.

    It is capped because the stabilization window handles bursts.
    """
    return min(caution(ctx), CAUTION) * _turnover(ctx)


def _turnover(ctx: DecisionContext) -> float:
    """Return the share of runs that end before a new pod is ready. The number of long runs changes slowly."""
    service = ctx.value(SignalName.SERVICE_TIME)
    lead = ctx.state.startup.seconds + ctx.policy.interval_seconds
    return 1.0 - exp(-lead / service) if service else 1.0


def _rise(ctx: DecisionContext) -> float:
    """Return the growth factor of the load: the 1-minute over the 5-minute rate, less noise, and at least 1."""
    minute, usual = ctx.value(SignalName.REQUEST_RATE_60), ctx.value(SignalName.REQUEST_RATE_300)
    age = ctx.now - (ctx.state.recalled_since or ctx.state.known_since or ctx.now)
    if not minute or not usual or age < 300:  # a series younger than its window underestimates the rate
        return 1.0
    return 1.0 + _turnover(ctx) * min(
        max(0.0, minute / usual - 1.0 - NOISE_SIGMAS / sqrt(RATE_SECONDS * usual)), MAX_RISE
    )


def _stabilization_limits(ctx: DecisionContext, need: int, each: int, work: Work) -> Iterator[Limit]:
    """Yield the limits that keep the count from following every change in load. `each` is the runs per pod."""
    current, (down, up) = ctx.current.replicas, _windows(ctx)
    peak = max(map(_VALUE, _peaks_within(ctx, down)), default=0.0)
    maximum = _recent_need(ctx, need, each, down)
    minimum = min(need, replicas_for(min((sample.value for sample in _peaks_within(ctx, up)), default=inf), each))
    # During a surge, keep the pods that were requested for it.
    cause = Cause.WAITING_RUNS if maximum < current and work.surge else Cause.RECENT_WORK
    wanted = maximum if maximum < current and not work.surge else max(minimum, current)
    if wanted != need:
        yield Limit(cause, wanted, wanted, numbers={"seconds": down if need < current else up})
    if wanted < current and (with_headroom := _replicas_to_keep(ctx, peak, each)) > wanted:
        yield Limit(Cause.SPARE_SLOTS, min=(wanted := with_headroom))
    if 0 < abs(wanted - current) <= _tolerance(ctx, up=wanted > current) * current + 1e-9:
        yield Limit(Cause.SMALL_CHANGE, current, current)
    # Stabilization keeps pods for the next burst, but a pod without a node could not serve it.
    pending = sum(pod.problem.startswith("Unschedulable") for pod in starting_pods(ctx))
    if pending and not work.surge and ctx.policy.replicas.behavior is None:
        yield Limit(Cause.PENDING_PODS, max=max(current - pending, _recent_need(ctx, need, each, RATE_SECONDS)))


def _recent_need(ctx: DecisionContext, need: int, each: int, seconds: float) -> int:
    """Return the most replicas that were needed in the last `seconds`, and at least `need`."""
    peak = replicas_for(max(map(_VALUE, _peaks_within(ctx, seconds)), default=0.0), each, minimum=0)
    return max((need, peak, *(int(size.value) for size in ctx.state.needs if ctx.now - size.at < seconds)))


def _replicas_to_keep(ctx: DecisionContext, peak: float, each: int) -> int:
    """Return how many of the current replicas this peak load keeps."""
    return min(
        replicas_for(peak if ctx.policy.replicas.behavior else _with_spare(ctx, peak), each), ctx.current.replicas
    )


def _tolerance(ctx: DecisionContext, *, up: bool) -> float:
    """Return the share of the replicas up to which a change is skipped."""
    behavior, changes = ctx.policy.replicas.behavior, ctx.state.changes
    if behavior is not None:
        tolerance = (behavior.scale_up if up else behavior.scale_down).tolerance
        return HPA_TOLERANCE if tolerance is None else tolerance
    # These scale-ins are small on purpose, and each has waited for the result of the previous one.
    is_planned_step = experiment.removes_pods(ctx) or steps.may_step(ctx)
    return 0.0 if up or is_planned_step else min(BAND * len(changes), MAX_BAND)


def _windows(ctx: DecisionContext) -> tuple[float, float]:
    """Return the stabilization windows for scale-in and for scale-out, in seconds."""
    behavior, unseen = ctx.policy.replicas.behavior, 0.0
    # A run is only visible once it ends, so the window has to cover the longest runs.
    if ctx.observation.signal(SignalName.IN_FLIGHT).derived:
        bounds = (bound for bound, share in ctx.observation.service_buckets if share >= 0.99 and bound < inf)
        longest = next(bounds, 5.0 * ctx.amount(SignalName.SERVICE_TIME) or RECENT_SECONDS)
        unseen = min(longest + RATE_SECONDS, 2.0 * RECENT_SECONDS)
    if behavior is None:
        # One burst with late runs does not show that bursts return.
        hold = min(HOLD_SECONDS * min(caution(ctx), max(ctx.state.lateness.episodes, 1.0)), RECENT_SECONDS)
        return max(hold, HOLD_START_UPS * ctx.state.startup.seconds, unseen), 0.0
    return max(behavior.scale_down.stabilization_window_seconds, unseen), behavior.scale_up.stabilization_window_seconds


def _peaks_within(ctx: DecisionContext, seconds: float) -> tuple[Sample, ...]:
    """Return the peaks that applied at any time in the last `seconds`."""
    older = bisect_right(ctx.state.peaks, ctx.now - seconds, key=_AT)
    return ctx.state.peaks[max(older - 1, 0) :] if seconds else ()


def note_outage(ctx: DecisionContext) -> ControllerState:
    """Record the replicas that the load needed before a provider outage. Missing metrics do not end the outage."""
    state, hidden = ctx.state, provider.hides_demand(ctx)
    if state.replicas_before_outage and not hidden and not provider.is_unobservable(ctx):
        return replace(state, replicas_before_outage=0, work=())  # calls that hung in the last minute are not load
    if state.replicas_before_outage or not hidden:
        return state
    peak = max((sample.value for sample in _peaks_within(ctx, RECENT_SECONDS)), default=0.0)
    kept, external = _replicas_to_keep(ctx, peak, planned_runs(ctx, ctx.current.workers)), _external_replicas(ctx) or 0
    return replace(state, replicas_before_outage=max(kept, min(external, ctx.current.replicas), 1))


def note_needs(ctx: DecisionContext) -> ControllerState:
    """Record what the load needs now, for the stabilization windows. Consecutive equal values are merged."""
    state, work, longest = ctx.state, ctx.work, max(RECENT_SECONDS, *_windows(ctx))
    if work is not None:
        size = max(_external_replicas(ctx) or 0, _objective_replicas(ctx), _unknown_capacity_replicas(ctx))
        required_slots = slots(ctx, work)
    elif ctx.knowledge is Knowledge.EXTERNAL:
        size = _external_replicas(ctx) or 0
        required_slots = float(size * planned_runs(ctx, ctx.current.workers))
    else:
        return state
    peaks = _peaks_within(ctx, longest)
    if (ctx.knowledge is Knowledge.PARTIAL or queue.is_partial(ctx)) and peaks and required_slots < peaks[-1].value:
        return state  # a lower bound does not show that the need has fallen
    if ctx.policy.replicas.behavior is not None:
        # Its windows cover the whole request. Without `behavior`, pods for a forecast rise are removed if the rise does
        # not happen.
        required_slots = max(required_slots * _rise(ctx), float(size * planned_runs(ctx, ctx.current.workers)))
    if state.replicas_before_outage and peaks and provider.hides_demand(ctx):
        # Hanging calls keep their pods while most calls succeed. They are not recorded as load, which would inflate the
        # baseline of the next outage.
        if provider.most_calls_succeed(ctx):
            size = max(size, replicas_for(required_slots, planned_runs(ctx, ctx.current.workers)))
        required_slots = min(required_slots, peaks[-1].value)
    needs = tuple(each for each in state.needs if ctx.now - each.at < longest) or state.needs[-1:]
    if size:  # this need is counted in pods, regardless of their workers
        needs = (*(each for each in needs if each.value > size), Sample(ctx.now, float(size)))
    peaks = peaks if peaks and peaks[-1].value == required_slots else (*peaks, Sample(ctx.now, required_slots))
    return replace(state, peaks=peaks, needs=needs)
