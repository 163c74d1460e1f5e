"""At which concurrency does a pod show directly that it is full?

The operator plans a pod for no more runs than it can serve. This module finds that number from three direct signs, and
`capacity` combines it with the other evidence:

- The agent refuses runs above some concurrency. The gates report that *accepted concurrency*.
- The CPU use approaches the container's limit.
- Readiness probes have to wait, as with a blocked event loop.

The last two are a *utilization* from 0 to 1: the used share of the CPU limit, and the share of slow probes. As in the
HPA, utilization counts as proportional to the runs. The result is `full_at`, the runs per pod that would use the whole
resource. These signs need no comparison of run times, so they take effect within about a minute, however long runs are.

Terms:

- A *pass* is one decision of the operator, every 15 s by default. Each pass gives one *sample* of the runs per pod and
  their utilization. A *measurement* is the mean of several samples.
- The *hold* is the time for which the operator keeps an accepted concurrency after the gates last reported it.
- A measurement is *blamed* if it has lowered `full_at`, and so caused more pods. The operator stores it in order to
  check later whether those pods lowered the utilization.

Invariant: a utilization limits the runs only if runs cause it. It must have been clearly lower before, and it must fall
when the pods get emptier.

Example: an idle pod uses 5 % of its CPU limit, and a pod with 6 runs uses 75 %. A pod would be full at 6 / 0.75 = 8
runs, so `capacity` plans it for 70 % of that, rounded to 6. If pods with 3 runs later still use 75 %, runs are not the
cause, and the estimate is dropped.
"""

from __future__ import annotations

from math import sqrt
from statistics import fmean

from agentscaler.core.estimators.startup import blocking_pod
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS, SignalName
from agentscaler.core.model.state import Capacity, Sample, Utilization
from agentscaler.core.model.values import replace

TARGET_UTILIZATION = 0.7
"""The utilization that pods are planned for. The rest is headroom, because runs do not spread evenly over the pods."""
SATURATED_UTILIZATION = 0.9
"""From this utilization on, the resource is used up, so the measurement no longer shows how much the runs need."""
MIN_CONTRAST = 0.3
"""Runs explain a utilization only if it has been lower by this much. A busy background thread is no reason for pods."""
TOLERANCE = 1.15
"""A measurement within this factor of the estimate changes nothing, so that noise moves no pods."""
CPU_MEASUREMENT_SECONDS = 30.0
"""The time over which one measurement of the CPU is averaged, two passes by default. More would delay the reaction."""
PROBES_PER_MEASUREMENT = 15.0
"""The number of probes in one measurement. Each probe is only slow or not, so a share needs a number of them."""
FIRST_HOLD_SECONDS = 1200.0
"""The length of the first hold. During a hold, the gates admit no more than the accepted concurrency, so the operator
would never notice that the agent accepts more. The hold therefore has to expire, although finding the limit again costs
a few refused runs."""
HOLD_GROWTH = 3.0
"""Each time an accepted concurrency is found again, its hold is longer by this factor, so that fewer runs are
refused."""
MAX_HOLD_SECONDS = 6 * 3600.0
"""The longest hold. An agent whose limit was raised is noticed after at most this time."""
MIN_HOLD_RUNS = 4.0
"""A hold lasts at least this many mean run times, because a gate needs about as long to find the limit again."""


def learn_fullness(ctx: DecisionContext, capacity: Capacity, planned_runs: int) -> Capacity:
    """Return the capacity with the direct signs of this pass. Each pod is currently planned for `planned_runs`."""
    if _queues_overflow_without_remedy(ctx):
        # The limits from these signs keep runs in the queue, where they now certainly fail. The signs may have another
        # cause than a full pod, so admitting the runs is the smaller risk, and the limits are dropped.
        return replace(
            capacity,
            accepted=None,
            cpu=Utilization(lowest=capacity.cpu.lowest),
            probes=Utilization(lowest=capacity.probes.lowest),
        )
    return _with_utilizations(ctx, _with_refusals(ctx, capacity), planned_runs)


def _queues_overflow_without_remedy(ctx: DecisionContext) -> bool:
    """Return whether the gates reject runs or queue them for over a minute, and no pod can be added."""
    runs_per_minute = ctx.amount(SignalName.REQUEST_RATE_60) * RATE_SECONDS
    is_queue_long = ctx.amount(SignalName.QUEUE_DEPTH) > max(runs_per_minute, ctx.amount(SignalName.IN_FLIGHT))
    cannot_add_pods = ctx.target.ready_replicas >= ctx.policy.replicas.max or blocking_pod(ctx) is not None
    return cannot_add_pods and (is_queue_long or ctx.amount(SignalName.REJECTED_RATE) > 0)


def _with_refusals(ctx: DecisionContext, old: Capacity) -> Capacity:
    """Renew, replace or expire the concurrency above which the agent refuses runs."""
    reported = ctx.amount(SignalName.ACCEPTED_CONCURRENCY)
    # The gates repeat the known limit, so its hold starts again.
    if old.accepted is not None and reported == old.accepted.value:
        return replace(old, accepted=Sample(ctx.now, reported))
    # The gates report a new limit, and no pod contradicts it.
    if reported >= 1 and _all_pods_stay_within(ctx, reported):
        return replace(old, accepted=Sample(ctx.now, reported), accepted_seconds=_hold_seconds_for_new_report(ctx, old))
    if old.accepted is None:
        return old

    # The gates no longer report a credible limit. The known one stays until its hold ends.
    min_hold_seconds = min(MIN_HOLD_RUNS * ctx.amount(SignalName.SERVICE_TIME), MAX_HOLD_SECONDS)
    is_held = 0 <= ctx.now - old.accepted.at < max(old.accepted_seconds, min_hold_seconds)
    return old if is_held else replace(old, accepted=None)


def _all_pods_stay_within(ctx: DecisionContext, concurrency: float) -> bool:
    """Return whether the recent scrapes agree with a reported limit. A pod that serves more runs disproves it."""
    if not ctx.state.work:
        return False
    # The count of the busiest pod also includes very short requests, and runs that the agent is about to refuse. It may
    # therefore be a little above a true limit.
    return fmean(scrape.busiest for scrape in ctx.state.work) <= TOLERANCE * concurrency + 1


def _hold_seconds_for_new_report(ctx: DecisionContext, old: Capacity) -> float:
    """Return how long a newly reported accepted concurrency is kept."""
    if old.accepted is not None:  # Only the value has changed.
        return old.accepted_seconds
    if ctx.state.work[-1].pods > 1:
        return min(max(HOLD_GROWTH * old.accepted_seconds, FIRST_HOLD_SECONDS), MAX_HOLD_SECONDS)
    # With a single pod, a limit per pod looks the same as a quota per user. The hold is therefore only a minute.
    return RATE_SECONDS


def _with_utilizations(ctx: DecisionContext, capacity: Capacity, planned_runs: int) -> Capacity:
    """Add one sample for each pass to the measurements of the CPU and of the probes."""
    cpu_limit = ctx.target.cpu_limit_cores
    cpu = capacity.cpu if cpu_limit else Utilization()
    probes = capacity.probes
    scrapes = ctx.state.work
    if not (scrapes and scrapes[-1].certain and _is_free_of_startups(ctx)):
        return replace(capacity, cpu=cpu)

    pods = max(fmean(scrape.pods for scrape in scrapes), 1.0)
    runs_per_pod = fmean(scrape.running for scrape in scrapes) / pods
    # For an unused service, one observation stands for several equal passes. Otherwise `ctx.passes` is 1.
    seconds_per_pass = ctx.elapsed / ctx.passes

    cores = ctx.value(SignalName.CPU_CORES)
    if cpu_limit and cores is not None:
        weight = seconds_per_pass / CPU_MEASUREMENT_SECONDS
        for _ in range(ctx.passes):
            cpu = _with_sample(cpu, weight, runs_per_pod, cores / pods / cpu_limit, planned_runs)

    probe_rate = ctx.value(SignalName.PROBE_RATE)
    slow_probe_rate = ctx.value(SignalName.SLOW_PROBE_RATE)
    if probe_rate and slow_probe_rate is not None:
        weight = probe_rate * seconds_per_pass / PROBES_PER_MEASUREMENT
        for _ in range(ctx.passes):
            probes = _with_sample(probes, weight, runs_per_pod, slow_probe_rate / probe_rate, planned_runs)

    return replace(capacity, cpu=cpu, probes=probes)


def _is_free_of_startups(ctx: DecisionContext) -> bool:
    """Return whether no pod is starting, or has started within the time that the rates cover (about a minute).

    A starting pod uses much CPU. If that counted as the CPU use of runs, each new pod would cause more pods.
    """
    all_pods_are_ready = ctx.target.ready_replicas >= ctx.target.replicas and not ctx.target.rolling_out
    return all_pods_are_ready and ctx.now - ctx.state.startup.seen_at > ctx.observation.rate_seconds


def _with_sample(old: Utilization, weight: float, runs: float, utilization: float, planned_runs: int) -> Utilization:
    """Add a sample to the measurement in progress, which is complete once the weights add up to 1."""
    total_weight = old.weight + weight
    weighted_runs = old.runs + weight * runs
    weighted_utilization = old.busy + weight * min(utilization, 1.0)
    if total_weight < 1:
        return replace(old, weight=total_weight, runs=weighted_runs, busy=weighted_utilization)
    return _with_measurement(old, weighted_runs / total_weight, weighted_utilization / total_weight, planned_runs)


def _with_measurement(old: Utilization, runs: float, utilization: float, planned_runs: int) -> Utilization:
    """Update `full_at` with a complete measurement of the runs per pod and their utilization, and start the next one.

    The measurement gives the estimate `runs / utilization`. Utilization is not really proportional to the runs, so one
    estimate can be off, and later ones usually move `full_at` only halfway.

    For example, `full_at` is 8, and pods with 6 runs now use 50 % of their CPU limit. The estimate is 6 / 0.5 = 12, and
    `full_at` becomes the geometric mean of 8 and 12, which is 9.8.
    """
    # First check whether the pods that were added for an earlier measurement have helped. That can be judged once each
    # pod has clearly fewer runs. A resource that is still used up shows nothing, because the remaining runs may be
    # enough to fill it, unless a pod has less than one run.
    blamed = old.blamed
    if blamed is not None:
        blamed_runs, blamed_utilization = blamed
        pods_are_emptier = runs <= TARGET_UTILIZATION * blamed_runs
        would_show_relief = utilization < SATURATED_UTILIZATION or runs < 1
        if pods_are_emptier and would_show_relief:
            if utilization > blamed_utilization / TOLERANCE:
                return Utilization(lowest=utilization)  # The pods are as busy as before, so runs are not the cause.
            blamed = None

    # Then compare the new estimate with `full_at`. `lowest` is the utilization that runs do not cause.
    lowest = utilization if old.lowest is None else old.lowest
    full_at = old.full_at
    estimate = runs / max(utilization, MIN_CONTRAST / 2)
    suggests_more_room = full_at is not None and estimate > TOLERANCE * full_at
    suggests_less_room = full_at is None or estimate < full_at / TOLERANCE
    if full_at is not None and suggests_more_room:
        full_at = _raised_full_at(full_at, estimate, runs, utilization)
    elif suggests_less_room and _is_caused_by_runs(runs, utilization, lowest, planned_runs):
        full_at = _lowered_full_at(full_at, estimate, utilization)
        # Blame only a measurement that the check above can judge: a busy resource that is not used up, or a pod with
        # hardly any runs.
        can_be_tested = TARGET_UTILIZATION <= utilization < SATURATED_UTILIZATION or runs < 2
        if not blamed and can_be_tested:
            blamed = (runs, utilization)

    # One low measurement may be chance, so the lowest utilization moves only halfway to it.
    lowest = min(lowest, (lowest + utilization) / 2)
    return Utilization(lowest=lowest, blamed=blamed if full_at else None, full_at=full_at)


def _is_caused_by_runs(runs: float, utilization: float, lowest: float, planned_runs: int) -> bool:
    """Return whether a measurement may lower `full_at`.

    The estimate charges all utilization to the runs, including what an idle pod uses. It is therefore too low, and the
    more so the fewer runs the pod has. So a measurement counts only if pods have half of their planned runs. If they
    are at the target utilization already, a mean of 0.3 runs per pod is enough.
    """
    min_runs = planned_runs / 2 if utilization < TARGET_UTILIZATION else min(planned_runs / 2, MIN_CONTRAST)
    return utilization - lowest >= MIN_CONTRAST and runs >= min_runs


def _raised_full_at(full_at: float, estimate: float, runs: float, utilization: float) -> float | None:
    """Move halfway to a higher estimate, by the geometric mean. Return None if the resource is no limit after all."""
    is_idle_although_half_full = utilization < MIN_CONTRAST and runs >= full_at / 2
    return None if is_idle_although_half_full else sqrt(full_at * estimate)


def _lowered_full_at(full_at: float | None, estimate: float, utilization: float) -> float:
    """Move halfway to a lower estimate, or all the way if it is the first one or the resource is used up."""
    if full_at is None or utilization > SATURATED_UTILIZATION:
        return estimate
    return sqrt(full_at * estimate)
