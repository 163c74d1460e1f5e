"""The list of all guards, in order of priority.

A *guard* is a function that yields *constraints*: lower or upper bounds on a setting, each with a cause that the user
is shown. `decide` computes what the load needs, and then applies the constraints in the order of `GUARDS`. If two
constraints contradict each other, that of the later guard wins.

Example: metrics are missing, so `missing_data` keeps the 20 workers of a pod. Only 12 runs fit into its memory, and
`memory_limits` comes later, so the pod gets 12. If the user's minimum is 15, `bounds` makes it 15.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from math import ceil

from agentscaler.core.constraints.causes import Cause
from agentscaler.core.constraints.constraint import Constraint
from agentscaler.core.constraints.guards import capacity, health, memory, scale_in, spec
from agentscaler.core.estimators.demand.admission import burst_workers
from agentscaler.core.estimators.startup import reachable_pods
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.settings import SettingName

Guard = Callable[[DecisionContext], Iterator[Constraint]]


def all_constraints(ctx: DecisionContext) -> tuple[Constraint, ...]:
    """Return the constraints of all guards, lowest priority first."""
    return tuple(constraint for guard in GUARDS for constraint in guard(ctx))


def leave_burst_for_new_pods(ctx: DecisionContext) -> Iterator[Constraint]:
    """Lower the workers in a burst, so that runs wait in the shared queue, from which new pods can take them.

    A run that a pod has admitted cannot move to a new pod, but a run in the gates' shared queue can. Keeping runs in
    that queue helps only if pods can be added. This guard therefore asks all other guards for the highest replica count
    that they allow, which is why it is in this module. Pods that a quota refuses, or that do not start, do not count.

    Example: 2 pods have 120 running and queued runs, and at most 10 replicas are allowed. Even with all 10, each pod
    will have 12 runs, so the workers are not lowered below 12.
    """
    work = ctx.work
    if work is None:
        return
    workers = burst_workers(ctx)
    if workers is None:  # There is no burst, or its runs could not move to new pods.
        return
    other_constraints = (
        constraint for guard in GUARDS if guard is not leave_burst_for_new_pods for constraint in guard(ctx)
    )
    # There is always at least one such constraint, because `spec.bounds` yields the user's maximum.
    allowed_replicas = min(
        constraint.max
        for constraint in other_constraints
        if constraint.setting is SettingName.REPLICAS and constraint.max is not None
    )
    expected_pods = min(allowed_replicas, reachable_pods(ctx))
    if expected_pods > ctx.serving_pods:
        runs_per_expected_pod = ceil(work.load / expected_pods)
        yield Constraint(Cause.NEW_PODS, max=max(workers, runs_per_expected_pod), setting=SettingName.WORKERS)


GUARDS: tuple[Guard, ...] = (
    capacity.unknown_capacity,
    health.failures,
    capacity.useless_pods,
    leave_burst_for_new_pods,
    capacity.total_concurrency,
    capacity.saturation,
    scale_in.running_runs,
    scale_in.running_jobs,
    health.missing_data,
    health.rollout,
    health.fallback,
    memory.killed_pods,
    capacity.scrape_timeouts,
    scale_in.uncounted_work,
    scale_in.found_replicas,
    health.missing_pods,
    spec.behavior,
    scale_in.state_in_memory,
    scale_in.preconditions,
    scale_in.removal_order,
    spec.pause_of_one_direction,
    memory.memory_limits,
    spec.restart_interval,
    spec.full_pause,
    spec.reachability,
    spec.unstated_maximum,
    spec.bounds,
    spec.disabled_hpa,
)
"""All guards, in order of rising priority."""
