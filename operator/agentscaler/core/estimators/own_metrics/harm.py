"""Do clients suffer from the last step of a scale-in?

If pods have no gate and their capacity is unknown, `steps` scales them in by small *steps*. Each step gives the
remaining pods more load than they have served before. This module tells `served_load` when to undo one.

The agent's own metrics can report a normal latency while runs wait for a thread, so the objectives alone would show an
overload too late, or never. This module therefore compares several signals with their values just before the step,
which `ScaleInStep` stores.

Terms:

- A *miss* is a period in which a signal, such as the latency, is above the target of its objective.
- The *experiment* (`slo.experiment`) adds pods during a miss, to test whether they help.
- The *metrics window* is the time that latency and error metrics cover, 2 minutes by default.
- A *scrape* is the request with which Prometheus fetches a pod's metrics. It waits for a thread just as a run does.

Invariant: one sign is enough to undo a step, because an overload costs more than a few spare pods.

For example, the service completed 2 runs per second before the step, and none failed. The step has done harm if the
rate falls below 1.6 runs per second, or if 2 runs fail within one metrics window.
"""

from __future__ import annotations

from enum import StrEnum
from math import sqrt

from agentscaler.core.estimators import scrapes
from agentscaler.core.estimators.slo import experiment, misses
from agentscaler.core.estimators.slo.crashes import was_killed
from agentscaler.core.estimators.slo.means import is_slower_than, mean_load, run_rate
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Miss, Objective
from agentscaler.core.model.observation import NOISE_SIGMAS, SignalName
from agentscaler.core.model.own_metrics import ScaleInStep
from agentscaler.core.model.state import RECENT_SECONDS

COMPLETION_SIGMAS = 2.5
"""The standard deviations by which the rate of completed runs has to fall. A lower number finds harm sooner, but each
false alarm pauses the scale-in for an hour."""

CURRENT_RATE_SECONDS = 120
"""The time that the current rate of completed runs covers."""

EARLIER_RATE_SECONDS = 300
"""The time that the rate from before the step usually covers."""

FAILURE_SIGMAS = 3.0
"""The standard deviations by which the failures of a metrics window may exceed the usual number by chance."""

EXTRA_FAILURES = 1.5
"""The failures that a window needs beyond the usual ones and their noise. A single failed run thus undoes no step."""

PILE_UP_FACTOR = 1.5
"""Runs pile up if the number in flight has grown by this factor, plus noise, since the step.

That number shows an overload long before the run times do, because a run's time is recorded only when it ends.
"""


class Harm(StrEnum):
    """The signs that a scale-in has left too few pods. The values appear in messages."""

    SCRAPES = "scrapes wait or time out"
    COMPLETIONS = "fewer runs complete"
    ERRORS = "more runs fail"
    SLOWER = "runs take longer"
    MISS = "latency exceeds its objective"


def find_harm(ctx: DecisionContext, step: ScaleInStep) -> Harm | None:
    """Return the first sign that clients suffer from a step, or None if there is none."""
    if scrapes.is_wait_harmful(ctx):
        return Harm.SCRAPES
    if _fewer_runs_complete(ctx, step):
        return Harm.COMPLETIONS
    if _more_runs_fail(ctx, step):
        return Harm.ERRORS
    if _runs_take_longer(ctx, step):
        return Harm.SLOWER
    if _has_missed_latency_since(ctx, step):
        return Harm.MISS
    return None


def is_tolerated(ctx: DecisionContext, miss: Miss) -> bool:
    """Return whether a miss is no reason to keep pods.

    Some services miss an objective however many pods they have. If every miss blocked scale-in, such a service would
    never shrink. A miss is therefore tolerated if the experiment has shown that more pods do not help. It is also
    tolerated if it has been unchanged for 15 minutes (`RECENT_SECONDS`), and the experiment is not testing it.
    """
    objective = miss.measured.objective
    if objective is Objective.MEMORY:
        # `memory.crowding` already keeps the pods that the memory objective needs, so only an OOM kill counts here.
        return not was_killed(ctx)
    is_old = ctx.now - miss.changed_at >= RECENT_SECONDS
    is_being_tested = ctx.state.experiment.attempt is not None
    return (is_old and not is_being_tested) or experiment.is_futile(ctx, objective)


def _fewer_runs_complete(ctx: DecisionContext, step: ScaleInStep) -> bool:
    """Return whether the rate of completed runs has fallen since the step by more than chance explains.

    A count of n random runs has a variance of n, so a rate r that is measured over t seconds has a variance of r / t.
    The variance of the difference between two rates is the sum of both. At 2 runs per second, the standard deviation is
    sqrt(2 / 120 + 2 / 300) = 0.15, and the rate has to fall below 2 - 2.5 * 0.15 = 1.6.
    """
    runs_per_second = ctx.value(SignalName.REQUEST_RATE_120)
    standard_deviation = sqrt(max(step.runs_per_second, 0.0) * (1 / CURRENT_RATE_SECONDS + 1 / EARLIER_RATE_SECONDS))
    lowest_by_chance = step.runs_per_second - COMPLETION_SIGMAS * standard_deviation
    return runs_per_second is not None and runs_per_second < lowest_by_chance


def _more_runs_fail(ctx: DecisionContext, step: ScaleInStep) -> bool:
    """Return whether a pod was OOMKilled, or more runs fail than the error rate before the step explains.

    For example, the metrics window has 400 runs, and 1 % failed before the step. Then 4 failures are usual, and up to 4
    + 3 * sqrt(4) + 1.5 = 11.5 are tolerated.
    """
    runs_in_window = run_rate(ctx) * ctx.policy.window_seconds
    usual_failures = max(step.error_ratio * runs_in_window, 0.0)
    tolerated_failures = usual_failures + FAILURE_SIGMAS * sqrt(usual_failures) + EXTRA_FAILURES
    failures = ctx.failed_share * runs_in_window
    return was_killed(ctx) or failures > tolerated_failures


def _runs_take_longer(ctx: DecisionContext, step: ScaleInStep) -> bool:
    """Return whether runs pile up in the pods, or the completed runs are clearly slower than before the step."""
    runs_pile_up = mean_load(ctx) > PILE_UP_FACTOR * step.load + NOISE_SIGMAS * sqrt(max(step.load, 0.0))
    was_run_time_known = step.run_seconds > 0
    return runs_pile_up or (was_run_time_known and is_slower_than(ctx, step.run_seconds))


def _has_missed_latency_since(ctx: DecisionContext, step: ScaleInStep) -> bool:
    """Return whether a miss of the latency objective has begun since the step, and is not tolerated."""
    miss = misses.find(ctx, Objective.LATENCY)
    return miss is not None and miss.since >= step.at and not is_tolerated(ctx, miss)
