"""What do the newest metrics add to the evidence about a pod's capacity?

A pod's *capacity* is the number of runs that it serves at once at full speed. Its *ceiling* is a number of runs above
which it only gets slower. Before each decision, `learn_capacity` gives the new metrics to the modules that judge them:

1. `versions` discards what was learned about an earlier version of the pods.
2. `run_time_learning` checks whether runs take longer in fuller pods.
3. `knee` checks whether fuller pods still open more calls to their model provider.
4. `exploration_pause` stops pods from trying a higher concurrency if unusually many runs fail.
5. `fullness` looks at refused runs, CPU use and slow readiness probes.

The module `capacity` later combines that evidence into the runs that a pod is planned for.

Invariant: open calls and run times are no evidence about a pod while the provider is known to distort them. Nor are
open calls during a shared bottleneck.

Example: pods have 12 runs but only 6 open calls, which looks like a ceiling at 6. If more pods then complete no more
runs, the runs wait for something that all pods share. The ceiling is dropped.
"""

from __future__ import annotations

from agentscaler.core.estimators import provider
from agentscaler.core.estimators.concurrency import exploration_pause, fullness, run_time_learning, versions
from agentscaler.core.estimators.concurrency.capacity import is_paused, pod_capacity
from agentscaler.core.estimators.concurrency.open_calls import knee
from agentscaler.core.estimators.concurrency.run_times import curve
from agentscaler.core.estimators.concurrency.run_times.horizon import choose_horizon
from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.open_calls import WARM_UP_SECONDS, Knee
from agentscaler.core.model.values import replace


def learn_capacity(ctx: DecisionContext) -> Capacity:
    """Return the capacity with all evidence from the newest metrics."""
    capacity = versions.for_current_version(ctx)
    has_seen_load = bool(capacity.proven_concurrency)  # It is at least 1 from the first observation on.
    if not has_seen_load:
        capacity = versions.with_first_observation(ctx, capacity)

    capacity = run_time_learning.learn_from_cohort(ctx, capacity)
    if _is_step_beginning(ctx):
        capacity = _with_reopened_curves(capacity)
    capacity = _with_horizon(ctx, capacity)
    capacity = _with_open_calls(ctx, capacity)
    if exploration_pause.runs_fail_unusually(ctx) and not is_paused(capacity, ctx.now):
        capacity = _after_failures(ctx, capacity)
    return fullness.learn_fullness(ctx, capacity, pod_capacity(ctx))


def _with_horizon(ctx: DecisionContext, capacity: Capacity) -> Capacity:
    """Note whether the pods report their run times, and choose how long after a run's start they do (see `horizon`)."""
    pods_report_run_times = ctx.observation.counts_cohorts
    if pods_report_run_times is None:  # The metrics do not say, so the last answer stays.
        return capacity
    horizon_seconds = choose_horizon(ctx) if pods_report_run_times else None
    return replace(capacity, has_cohort_counters=pods_report_run_times, horizon_seconds=horizon_seconds)


def _with_open_calls(ctx: DecisionContext, old: Capacity) -> Capacity:
    """Give the newest counts of open provider calls to `knee`, unless something outside the pod distorts them."""
    if _has_shared_bottleneck(ctx):
        # Runs that wait for a shared database have no open call, which would look like a ceiling in the pod. The
        # evidence is therefore dropped, and only the runs that a pod is planned for are kept.
        return replace(old, knee=Knee(runs=old.knee.runs))
    # While the provider fails, calls wait in the gate or between retries. That says nothing about the pod.
    if provider.is_failing(ctx):
        return old

    # Usually there is nothing to learn without new counts. But if this agent's runs have had calls before, it is
    # evidence too that there are runs without any calls now.
    running = ctx.amount(SignalName.IN_FLIGHT)
    has_had_calls = bool(old.knee.runs)
    expects_calls = running and has_had_calls
    if not ctx.observation.calls and not expects_calls:
        return old

    # `mixed_until` is the time at which the last runs of an earlier version are reported. A new pod counts no calls
    # while it warms up, so the counts of old pods dominate for somewhat longer than that.
    may_be_from_old_pods = ctx.now < old.mixed_until + 2 * WARM_UP_SECONDS
    updated = knee.update(old.knee, ctx.observation.calls, ctx.elapsed, is_mixed=may_be_from_old_pods)

    # Pods whose calls are no longer seen could never disprove a ceiling, so the conclusions are dropped. The service
    # must have more runs than one pod is planned for, because the calls also fade during a quiet night.
    is_busy = running > updated.runs
    calls_have_vanished = is_busy and not may_be_from_old_pods and not knee.has_calls(updated)
    if calls_have_vanished:
        updated = replace(updated, runs=0, ceiling=None)
    return replace(old, knee=updated)


def _has_shared_bottleneck(ctx: DecisionContext) -> bool:
    """Return whether more pods have not helped, or the operator limits the runs of all pods (see `backlog`)."""
    backlog = ctx.state.backlog
    return backlog is not None and bool(backlog.is_shared or backlog.limit)


def _is_step_beginning(ctx: DecisionContext) -> bool:
    """Return whether the last decision has begun to wait for pods that were added for slow runs (see `backlog`).

    The first runs in those pods show whether each pod has lost capacity. Earlier runs do not, because the onset of a
    shared bottleneck can look like a ceiling.
    """
    backlog = ctx.state.backlog
    if backlog is None or _has_shared_bottleneck(ctx):
        return False
    has_measurement = backlog.pods > 0
    return has_measurement and backlog.at == ctx.state.decided_at


def _after_failures(ctx: DecisionContext, capacity: Capacity) -> Capacity:
    """Stop trying more runs. Unless the provider explains the failures, also make a new ceiling easier to find."""
    capacity = exploration_pause.with_pause(ctx, capacity)
    return capacity if provider.is_failing(ctx) else _with_reopened_curves(capacity)


def _with_reopened_curves(capacity: Capacity) -> Capacity:
    """Weaken the evidence against a ceiling, because the agent may have lost capacity without a new version.

    Hours of such evidence would otherwise outweigh the new run times.
    """
    return replace(capacity, curve=curve.reopened(capacity.curve), long_curve=curve.reopened(capacity.long_curve))
