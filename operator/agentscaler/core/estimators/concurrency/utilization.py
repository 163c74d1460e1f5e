"""How many runs would use up a resource that all runs of a pod share, such as its CPU limit?

The *utilization* of such a resource goes from 0 to 1. As in the HPA, it counts as proportional to the runs. Each
measurement therefore gives an *estimate* of the runs at which a pod would be full: its runs divided by its utilization.
This module smooths those estimates into `full_at`. The operator plans a pod for 70 % of that number.

A resource can also be busy for another reason, such as a background thread, and more pods would then not help. Two
checks guard against that. Before `full_at` falls, the utilization must have been clearly lower at some time. And
afterwards, the measurement that lowered it is stored as *blamed*, to check whether the added pods bring relief.

Invariant: a utilization limits the runs only if runs cause it.

Example: an idle pod uses 5 % of its CPU limit, and a pod with 6 runs uses 75 %. A pod would be full at 6 / 0.75 = 8
runs, so `capacity` plans it for 70 % of that, rounded to 6. If pods with 3 runs later still use 75 %, runs are not the
cause, and `full_at` is dropped.
"""

from __future__ import annotations

from math import sqrt

from agentscaler.core.model.capacity import Utilization
from agentscaler.core.model.values import replace

TARGET_UTILIZATION = 0.7
"""The utilization that pods are planned for. The rest is headroom, because runs do not spread evenly over the pods."""
SATURATED_UTILIZATION = 0.9
"""From this utilization on, the resource is used up, so the measurement no longer shows how much the runs need."""
MIN_CONTRAST = 0.3
"""Runs explain a utilization only if it has been lower by this much. A busy background thread is no reason for pods."""
LOW_UTILIZATION = 0.3
"""Below this utilization, a resource is mostly idle."""
MIN_COUNTED_UTILIZATION = 0.15
"""A lower utilization counts as this much in an estimate, which would otherwise grow without bound for an idle pod."""
MIN_RUNS_OF_BUSY_POD = 0.3
"""A pod at the target utilization needs only this mean number of runs for its measurement to count. A single run can
fill a resource, so the number is below 1."""
TOLERANCE = 1.15
"""Two utilizations, or two estimates, count as equal within this factor, so that noise moves no pods."""


def with_sample(old: Utilization, weight: float, runs: float, utilization: float, planned_runs: int) -> Utilization:
    """Add a sample of the runs per pod and their utilization. Each pod is currently planned for `planned_runs`.

    A *measurement* is the weighted mean of several samples. It is complete once their weights add up to 1.
    """
    total_weight = old.weight + weight
    weighted_runs = old.runs + weight * runs
    weighted_utilization = old.busy + weight * min(utilization, 1.0)
    if total_weight < 1:
        return replace(old, weight=total_weight, runs=weighted_runs, busy=weighted_utilization)
    return _with_measurement(old, weighted_runs / total_weight, weighted_utilization / total_weight, planned_runs)


def _with_measurement(old: Utilization, runs: float, utilization: float, planned_runs: int) -> Utilization:
    """Update `full_at` with a complete measurement, and start the next one.

    Utilization is not really proportional to the runs, so one estimate can be off, and later ones usually move
    `full_at` only halfway. For example, `full_at` is 8, and pods with 6 runs now use 50 % of their CPU limit. The
    estimate is 6 / 0.5 = 12, and `full_at` becomes the geometric mean of 8 and 12, which is 9.8.
    """
    # First check whether the pods that were added for an earlier measurement have brought relief.
    blamed = old.blamed
    if blamed is not None:
        blamed_runs, blamed_utilization = blamed
        if _would_show_relief(runs, utilization, blamed_runs):
            is_as_busy_as_before = utilization > blamed_utilization / TOLERANCE
            if is_as_busy_as_before:
                return Utilization(lowest=utilization)  # Runs are not the cause, so `full_at` is dropped.
            blamed = None

    # Then compare the new estimate with `full_at`. The lowest utilization so far stands for that of an idle pod.
    idle_utilization = utilization if old.lowest is None else old.lowest
    full_at = old.full_at
    estimate = runs / max(utilization, MIN_COUNTED_UTILIZATION)
    suggests_more_room = full_at is not None and estimate > TOLERANCE * full_at
    suggests_less_room = full_at is None or estimate < full_at / TOLERANCE
    if full_at is not None and suggests_more_room:
        full_at = _raised_full_at(full_at, estimate, runs, utilization)
    elif suggests_less_room and _is_caused_by_runs(runs, utilization, idle_utilization, planned_runs):
        full_at = _lowered_full_at(full_at, estimate, utilization)
        if not blamed and _can_be_checked_later(runs, utilization):
            blamed = (runs, utilization)

    # One low measurement may be chance, so the idle utilization falls only halfway to it.
    idle_utilization = min(idle_utilization, (idle_utilization + utilization) / 2)
    return Utilization(lowest=idle_utilization, blamed=blamed if full_at else None, full_at=full_at)


def _would_show_relief(runs: float, utilization: float, blamed_runs: float) -> bool:
    """Return whether the utilization should have fallen by now, if runs caused the blamed one."""
    pods_are_emptier = runs <= TARGET_UTILIZATION * blamed_runs
    # A resource that is still used up shows nothing, because the remaining runs may be enough to fill it. That is
    # impossible only if a pod has less than one run on average, and so has none for a part of the time.
    is_conclusive = utilization < SATURATED_UTILIZATION or runs < 1
    return pods_are_emptier and is_conclusive


def _can_be_checked_later(runs: float, utilization: float) -> bool:
    """Return whether a later measurement with fewer runs could show that runs did not cause this utilization."""
    # Below the target, no pods are added. If the resource is used up, the runs need more than the utilization shows, so
    # it may hardly fall although they are the cause. The exception is pods that will soon have less than one run.
    is_above_target_with_room = TARGET_UTILIZATION <= utilization < SATURATED_UTILIZATION
    return is_above_target_with_room or runs < 2


def _is_caused_by_runs(runs: float, utilization: float, idle_utilization: float, planned_runs: int) -> bool:
    """Return whether a measurement may lower `full_at`."""
    # The estimate charges all utilization to the runs, including what an idle pod uses. It is therefore too low, and
    # the more so the fewer runs the pod has. So a measurement counts only if pods have half of their planned runs.
    min_runs = planned_runs / 2
    if utilization >= TARGET_UTILIZATION:  # These pods are full already, so waiting for more runs would overload them.
        min_runs = min(min_runs, MIN_RUNS_OF_BUSY_POD)
    return utilization - idle_utilization >= MIN_CONTRAST and runs >= min_runs


def _raised_full_at(full_at: float, estimate: float, runs: float, utilization: float) -> float | None:
    """Move halfway to a higher estimate, by the geometric mean. Return None if the resource is no limit after all."""
    is_idle_although_half_full = utilization < LOW_UTILIZATION and runs >= full_at / 2
    return None if is_idle_although_half_full else sqrt(full_at * estimate)


def _lowered_full_at(full_at: float | None, estimate: float, utilization: float) -> float:
    """Move halfway to a lower estimate, or all the way if it is the first one or the resource is used up.

    Runs may need more of a used-up resource than they get, so the truth is then at least as low as the estimate.
    """
    if full_at is None or utilization > SATURATED_UTILIZATION:
        return estimate
    return sqrt(full_at * estimate)
