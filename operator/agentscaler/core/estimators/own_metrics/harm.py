"""Do clients suffer from the last step of a scale-in?

An exporter can report a normal latency while runs wait for a thread, so the objectives alone would show an overload too
late, or never. This module compares several signals with their values just before the step.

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

FAILURE_SIGMAS = 3.0
"""The standard deviations by which the failures of a metrics window may exceed the usual number by chance."""

EXTRA_FAILURES = 1.5
"""The failures that a window needs beyond the usual ones and their noise. A single failed run thus undoes no step."""

PILE_UP_FACTOR = 1.5
"""Runs pile up if their number has grown by this factor plus noise. A gauge shows that long before run times do."""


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
    """Return whether a miss is no reason to keep pods, because more did not help or because no test has started."""
    objective = miss.measured.objective
    if objective is Objective.MEMORY:
        return not was_killed(ctx)  # `memory.crowding` keeps the pods that the memory objective needs
    is_old = ctx.now - miss.changed_at >= RECENT_SECONDS
    is_being_tested = ctx.state.experiment.attempt is not None
    return (is_old and not is_being_tested) or experiment.is_futile(ctx, objective)


def _fewer_runs_complete(ctx: DecisionContext, step: ScaleInStep) -> bool:
    runs_per_second = ctx.value(SignalName.REQUEST_RATE_120)
    # The noise of both rates counts: the current one covers 120 s, and the one before the step covers 300 s.
    standard_deviation = sqrt(max(step.runs_per_second, 0.0) * (1 / 120 + 1 / 300))
    lowest_by_chance = step.runs_per_second - COMPLETION_SIGMAS * standard_deviation
    return runs_per_second is not None and runs_per_second < lowest_by_chance


def _more_runs_fail(ctx: DecisionContext, step: ScaleInStep) -> bool:
    runs_in_window = run_rate(ctx) * ctx.policy.window_seconds
    usual_failures = max(step.error_ratio * runs_in_window, 0.0)
    tolerated_failures = usual_failures + FAILURE_SIGMAS * sqrt(usual_failures) + EXTRA_FAILURES
    failures = ctx.amount(SignalName.ERROR_RATIO) * runs_in_window
    return was_killed(ctx) or failures > tolerated_failures


def _runs_take_longer(ctx: DecisionContext, step: ScaleInStep) -> bool:
    runs_pile_up = mean_load(ctx) > PILE_UP_FACTOR * step.load + NOISE_SIGMAS * sqrt(max(step.load, 0.0))
    was_run_time_known = step.run_seconds > 0
    return runs_pile_up or (was_run_time_known and is_slower_than(ctx, step.run_seconds))


def _has_missed_latency_since(ctx: DecisionContext, step: ScaleInStep) -> bool:
    miss = misses.find(ctx, Objective.LATENCY)
    return miss is not None and miss.since >= step.at and not is_tolerated(ctx, miss)
