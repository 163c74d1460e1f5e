"""Direct signs that a pod is full: its agent refuses runs, its CPU is near the limit, or its probes have to wait.

They need no comparison of run times, so they take effect within about a minute, however long the runs are.
"""

from __future__ import annotations

from math import sqrt
from statistics import fmean

from agentscaler.core.estimators.startup import late_pod
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS, SignalName
from agentscaler.core.model.state import Capacity, Sample, Utilization
from agentscaler.core.model.values import replace

TARGET, SATURATED = 0.7, 0.9
"""Pods are planned for the first utilization. From the second, the true demand is unknown."""
CONTRAST = 0.3
"""Runs explain a utilization only if it has been this much lower. A busy background thread is no reason for pods."""
TOLERANCE = 1.15
"""A measurement within this factor of the estimate changes nothing."""
CPU_SECONDS, PROBES = 30.0, 15.0
"""One measurement covers this much time, or this many probes."""
FIRST_HOLD_SECONDS, HOLD_GROWTH, MAX_HOLD_SECONDS = 1200.0, 3.0, 6 * 3600.0
"""How long the concurrency that an agent accepts outlasts its report. No run exceeds it meanwhile, so only its end can
disprove it. Finding it again costs a few refused runs, so it is then held longer."""
HOLD_RUNS = 4.0
"""It also lasts this many run times, because a gate needs about as long to find it again."""


def learn_fullness(ctx: DecisionContext, capacity: Capacity, planned: int) -> Capacity:
    """Take in the direct signs. `planned` is the number of runs that a pod is planned for."""
    if _overflows(ctx):  # runs fail in the queue for certain, whereas these signs may have another cause
        cpu, probes = (Utilization(lowest=each.lowest) for each in (capacity.cpu, capacity.probes))
        return replace(capacity, accepted=None, cpu=cpu, probes=probes)
    capacity = _with_refusals(ctx, capacity)
    limit, work = ctx.target.cpu_limit_cores, ctx.state.work
    cpu, probes = capacity.cpu if limit else Utilization(), capacity.probes
    if work and work[-1].certain and _is_settled(ctx):
        pods = max(fmean(each.pods for each in work), 1.0)
        runs = fmean(each.running for each in work) / pods
        cores = ctx.value(SignalName.CPU_CORES)
        probed, slow = ctx.value(SignalName.PROBE_RATE), ctx.value(SignalName.SLOW_PROBE_RATE)
        seconds = ctx.elapsed / ctx.passes
        for _ in range(ctx.passes):
            if limit and cores is not None:
                cpu = _measured(cpu, seconds / CPU_SECONDS, runs, cores / pods / limit, planned)
            if probed and slow is not None:
                probes = _measured(probes, probed * seconds / PROBES, runs, slow / probed, planned)
    return replace(capacity, cpu=cpu, probes=probes)


def _with_refusals(ctx: DecisionContext, old: Capacity) -> Capacity:
    """Follow the limit that the gates report, unless other pods exceed it."""
    reported, work = ctx.amount(SignalName.ACCEPTED_CONCURRENCY), ctx.state.work
    if old.accepted is not None and reported == old.accepted.value:
        return replace(old, accepted=Sample(ctx.now, reported))
    # Quick calls and runs that are about to be refused add a few to the busiest pod.
    if reported >= 1 and work and fmean(each.busiest for each in work) <= TOLERANCE * reported + 1:
        hold = min(max(HOLD_GROWTH * old.accepted_seconds, FIRST_HOLD_SECONDS), MAX_HOLD_SECONDS)
        # A single pod cannot tell its own limit from one user's quota.
        hold = old.accepted_seconds if old.accepted else hold if work[-1].pods > 1 else RATE_SECONDS
        return replace(old, accepted=Sample(ctx.now, reported), accepted_seconds=hold)
    seconds = max(old.accepted_seconds, min(HOLD_RUNS * ctx.amount(SignalName.SERVICE_TIME), MAX_HOLD_SECONDS))
    is_held = old.accepted is None or 0 <= ctx.now - old.accepted.at < seconds
    return old if is_held else replace(old, accepted=None)


def _overflows(ctx: DecisionContext) -> bool:
    """Return whether the gates reject runs or queue them for over a minute, and no pod can be added."""
    queued, ending = ctx.amount(SignalName.QUEUE_DEPTH), ctx.amount(SignalName.REQUEST_RATE_60)
    is_long = queued > max(ending * RATE_SECONDS, ctx.amount(SignalName.IN_FLIGHT))
    is_stuck = ctx.target.ready_replicas >= ctx.policy.replicas.max or late_pod(ctx) is not None
    return is_stuck and (is_long or ctx.amount(SignalName.REJECTED_RATE) > 0)


def _is_settled(ctx: DecisionContext) -> bool:
    """Return whether the rates are free of pod startups, whose CPU use would otherwise cause more startups."""
    is_ready = ctx.target.ready_replicas >= ctx.target.replicas and not ctx.target.rolling_out
    return is_ready and ctx.now - ctx.state.startup.seen_at > ctx.observation.rate_seconds


def _measured(old: Utilization, weight: float, runs: float, busy: float, planned: int) -> Utilization:
    """Add a sample. As in the HPA, utilization counts as proportional to the load, and repetition corrects that."""
    weight, runs, busy = old.weight + weight, old.runs + weight * runs, old.busy + weight * min(busy, 1.0)
    if weight < 1:
        return replace(old, weight=weight, runs=runs, busy=busy)
    runs, busy = runs / weight, busy / weight
    lowest, full_at, blamed = busy if old.lowest is None else old.lowest, old.full_at, old.blamed
    if blamed is not None and runs <= TARGET * blamed[0] and (busy < SATURATED or runs < 1):
        if busy > blamed[1] / TOLERANCE:  # emptier pods are as busy, so something else is the cause
            return Utilization(lowest=busy)
        blamed = None
    estimate = runs / max(busy, CONTRAST / 2)
    # What an idle pod uses makes the estimate too low, so nearly empty pods can only raise it.
    counts = busy - lowest >= CONTRAST and runs >= (planned / 2 if busy < TARGET else min(planned / 2, CONTRAST))
    if full_at is not None and estimate > TOLERANCE * full_at:
        full_at = None if busy < CONTRAST and runs >= full_at / 2 else sqrt(full_at * estimate)
    elif counts and (full_at is None or estimate < full_at / TOLERANCE):
        full_at = estimate if full_at is None or busy > SATURATED else sqrt(full_at * estimate)
        blamed = blamed or ((runs, busy) if TARGET <= busy < SATURATED or runs < 2 else None)
    # One low measurement may be chance.
    return Utilization(lowest=min(lowest, (lowest + busy) / 2), blamed=blamed if full_at else None, full_at=full_at)
