"""How many replicas and workers does a backlog justify, if its cause may be a bottleneck that all pods share?

A *backlog* means that runs are slow and pile up. If the cause is a database or a self-hosted model, scaling on the load
alone would add pods without end. The module `backlog` therefore tests whether added pods complete more runs, and
whether a limit on the total concurrency does. This module turns the *phase* of that test into bounds:

- MEASURING and ADDING_PODS: the pods may grow by one *step*, which doubles them.
- SHARED: the last step did not help, so the pods return to their number before it.
- LIMITING: all pods together admit only `backlog.limit` runs, and the gates queue the others.
- RESTORING: that limit has just ended, and pods get their earlier workers back.

Terms:

- The *load* is the running and queued runs of all pods together. `work` has it for the newest scrape.
- *Usual* means before the backlog. The *usual load* is what the current arrivals would cause at the usual run time.
- The *goodput* is the number of successful runs per second. The *measured pods* are those at its last measurement.
- A pod's *capacity* is the number of runs that it is known or assumed to serve at full speed.

Invariant: while a backlog lasts, pods grow in steps, and each step has to raise the throughput before the next one. The
exception is a provider that is merely slow: until runs time out, the service may have the pods that admit its runs.

Example: 4 pods have a backlog, and runs time out. The replicas are capped at 8. If 8 pods complete no more runs, the
cap returns to 4. If `backlog` then limits the total concurrency to 25 runs, each of the 4 pods gets 7 workers.
"""

from __future__ import annotations

from math import ceil

from agentscaler.core.estimators.bottleneck.backlog import Phase, phase_of
from agentscaler.core.estimators.bottleneck.throughput import arrival_rate, own_ceiling, runs_time_out
from agentscaler.core.estimators.bottleneck.total_limit import HEADROOM
from agentscaler.core.estimators.concurrency.capacity import pod_capacity
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.load import Backlog, Work
from agentscaler.core.model.policy import DEFAULT_QUEUE_SIZE

POD_STEP = 2.0
"""Pods may grow by this factor before they have to complete more runs. A smaller step would be hard to judge and slow
to end a real shortage. A larger one would waste more pods on a shared bottleneck."""
MAX_SLOWDOWN = 10.0
"""A provider that slows down gradually looks like a bottleneck. Until runs time out, pods are therefore allowed for
runs that take up to this multiple of their usual time."""
PILE_UP_SLOWDOWN = 3.0
"""Runs pile up if they take this multiple of their usual time. That is more than a backlog needs to begin, because it
adds pods that the load does not require yet."""
PILE_UP_PODS = 3.0
"""The pods for a pile-up are at most this multiple of those that the runs in flight need at the capacity of a pod.
That bounds the cost if the pods were not the cause."""


def is_shared(ctx: DecisionContext) -> bool:
    """Return whether more pods were seen to complete no more runs."""
    return ctx.state.backlog is not None and ctx.state.backlog.is_shared


def replica_cap(ctx: DecisionContext) -> int | None:
    """Return the most replicas that the backlog justifies, or None if it sets no cap."""
    backlog = ctx.state.backlog
    work = ctx.work
    if backlog is None or work is None:
        return None

    phase = phase_of(backlog)
    # `backlog.workers` is the workers from before a limit, and 0 if there is no limit.
    applied_workers = pod_capacity(ctx) if ctx.is_unlimited else ctx.applied_workers
    workers_without_limit = max(backlog.workers or applied_workers, 1)
    if phase is Phase.LIMITING:
        # A limit that started because no pod could be added says nothing against more pods.
        return _cap_while_limiting(ctx, work, backlog, workers_without_limit) if backlog.is_shared else None
    has_limit_failed = not backlog.usual_seconds  # `total_limit` forgets that time if a limit has not helped.
    if phase is Phase.RESTORING and not has_limit_failed:
        # The pods still report the few workers that the limit gave them. The load would seem to need more pods,
        # although the earlier workers are about to return. The count therefore stays as it is for this decision.
        return ctx.current.replicas

    # A pod takes runs without a queue up to its workers, or up to a ceiling above which it is known to get slower. A
    # part of that is left as headroom.
    admitted_per_pod = min(workers_without_limit, own_ceiling(ctx) or workers_without_limit) / HEADROOM
    if phase is Phase.MEASURING:
        return _cap_while_measuring(ctx, work, backlog, admitted_per_pod)
    return _cap_while_testing_pods(ctx, work, backlog, admitted_per_pod)


def _cap_while_measuring(ctx: DecisionContext, work: Work, backlog: Backlog, admitted_per_pod: float) -> int:
    """Return the larger of two counts: twice the usual pods, and the pods that admit the whole load without a queue."""
    # The arrivals may have risen too, and then need more than the earlier pods even at the usual run time.
    usual_need = max(_usual_load(ctx, work, backlog) / pod_capacity(ctx), backlog.usual_pods)
    pods = max(POD_STEP * usual_need, work.forecast_load / admitted_per_pod, work.load / admitted_per_pod)
    # Nothing speaks against the current pods yet, so the cap removes none.
    return max(ceil(pods), ctx.current.replicas)


def _cap_while_testing_pods(ctx: DecisionContext, work: Work, backlog: Backlog, admitted_per_pod: float) -> int:
    """Return a cap of one step above the measured pods, or of only the measured pods if that step did not help."""
    measured_pods = backlog.pods
    one_step = ceil(POD_STEP * measured_pods)
    # The cap removes pods only once they have been shown not to help.
    has_step_failed = phase_of(backlog) is Phase.SHARED
    cap = ceil(measured_pods) if has_step_failed else max(one_step, ctx.current.replicas)
    if runs_time_out(ctx, backlog):
        return cap

    # No run times out, so the provider may be merely slow, and more pods would then keep runs out of the queue. The cap
    # rises to the pods that admit the load, but to no more than two steps above the measured pods.
    load_of_slow_provider = min(work.load, MAX_SLOWDOWN * _usual_load(ctx, work, backlog))
    admitting_pods = min(load_of_slow_provider / admitted_per_pod, POD_STEP * one_step)
    return max(cap, ceil(admitting_pods))


def _cap_while_limiting(ctx: DecisionContext, work: Work, backlog: Backlog, workers_without_limit: int) -> int:
    """Return enough pods to serve the runs within the limit, and to keep the other runs in the queues of their gates.

    For example, the limit is 25 runs and a pod has a capacity of 8, so 4 pods serve them. The load is 600 runs and a
    gate queues 100, so the load with headroom would need 8 gates. But if 2 runs succeed per second and clients wait for
    300 s, only 600 queued runs can be served in time. The cap is therefore 6 pods.
    """
    pods_for_runs = backlog.limit / min(pod_capacity(ctx), workers_without_limit)
    # A few more pods may stay, so that the noise of the limit moves none.
    pods_to_keep = min(ctx.current.replicas, ceil(HEADROOM * pods_for_runs))

    # In a queue that is longer than clients wait, runs time out after they have started, which wastes the workers.
    # While the patience of the clients is unknown, the queues of one step of pods are allowed.
    runs_served_in_time = backlog.usual_goodput * backlog.patience_seconds
    longest_useful_queue = runs_served_in_time or ceil(POD_STEP * backlog.pods) * DEFAULT_QUEUE_SIZE
    pods_for_whole_load = ceil(HEADROOM * work.load / DEFAULT_QUEUE_SIZE)
    pods_for_queue = min(pods_for_whole_load, int(longest_useful_queue / DEFAULT_QUEUE_SIZE))

    return max(ceil(pods_for_runs), pods_to_keep, pods_for_queue)


def pile_up_replicas(ctx: DecisionContext) -> int:
    """Return the replicas to try while runs pile up inside the agent, or 0.

    An agent can lose capacity without a new image. Its runs then time out before they fill all workers, so the load
    alone would add no pods. Comparing the run times of fuller and emptier pods cannot find the new ceiling either,
    because all pods are far too full. This function therefore asks for more pods. They either end the backlog, or show
    that the bottleneck is shared.
    """
    backlog = ctx.state.backlog
    work = ctx.work
    if backlog is None or work is None:
        return 0
    is_whole_load_known = work.certain
    if not is_whole_load_known:
        return 0
    is_limiting_or_restoring = bool(backlog.workers)
    cause_is_known = backlog.is_shared or is_limiting_or_restoring or own_ceiling(ctx)
    if cause_is_known or not _runs_pile_up(ctx, work, backlog):
        return 0

    # By Little's law, the goodput times the usual run time is the number of runs that make progress. Even the smallest
    # pod makes progress on one run. If fewer runs than pods make progress, a lack of capacity cannot explain that. The
    # step then doubles only as many pods as there are such runs, or the usual pods if those are more.
    progressing_runs = backlog.goodput * backlog.usual_seconds
    measured_pods = backlog.pods
    working_pods = min(measured_pods, progressing_runs)
    one_step = POD_STEP * max(working_pods, backlog.usual_pods)
    return ceil(min(one_step, PILE_UP_PODS * work.running / pod_capacity(ctx)))


def _runs_pile_up(ctx: DecisionContext, work: Work, backlog: Backlog) -> bool:
    """Return whether far more runs are in flight than the arrivals explain, and the load is not falling."""
    usual_load = _usual_load(ctx, work, backlog)
    is_far_above_usual = 0 < PILE_UP_SLOWDOWN * usual_load < work.running
    last_minute = ctx.state.work  # the load at each scrape, oldest first
    is_falling = work.load < last_minute[0].load
    if not is_far_above_usual or is_falling:
        return False
    # The arrivals are a mean over a minute, so they understate a load that began within it.
    began_recently = min(scrape.running for scrape in last_minute) <= usual_load
    return not began_recently


def worker_share(ctx: DecisionContext) -> int | None:
    """Return a pod's share of the limit, or the earlier workers if the limit has just ended; otherwise None."""
    backlog = ctx.state.backlog
    if backlog is None:
        return None
    workers_before_limit = backlog.workers
    if workers_before_limit <= 0:  # There is no limit, and none has just ended.
        return None
    if phase_of(backlog) is Phase.RESTORING:
        return workers_before_limit
    work = ctx.work
    if work is None:  # Without metrics, the number of pods that share the limit is unknown, so nothing changes.
        return ctx.current.workers
    # `work.pods` includes terminating pods. They count, because they still start the runs in their queues.
    return min(ceil(backlog.limit / max(work.pods, 1.0)), workers_before_limit)


def _usual_load(ctx: DecisionContext, work: Work, backlog: Backlog) -> float:
    """Return the runs in flight that the current arrivals would cause at the run time before the backlog."""
    return arrival_rate(ctx, work) * backlog.usual_seconds
