"""How much memory may one run need at most, and is there evidence that runs use memory at all?

`crowding` needs both answers for pods whose runs the operator cannot limit. It cannot wait for the memory line of
`footprint`, which exists only after the load has clearly varied. This module uses the same data, and also answers under
a steady load. It takes the largest size that is still plausible, so weak data give a large size.

Terms:

- A *sample* is the mean runs per pod (x) and the mean bytes per pod (y) at one scrape.
- The *moments* are sums over the samples of about the last hour: `n` is their number, and `x` and `y` are their sums.
- The *slope* of the least-squares line through the samples is the bytes that one run adds.
- The *variation* of the runs or of the memory is the sum of its squared deviations from the mean.

Invariant: a size is *confirmed* only if memory has clearly risen with the runs, or a pod was recently OOMKilled.

Example: the slope is 10 MiB with a standard error of 4 MiB. Before the corrections in `_max_run_bytes`, a run may need
10 + 2 * 4 = 18 MiB. The slope is less than three standard errors above zero, so that size is not confirmed.
"""

from __future__ import annotations

from math import sqrt
from typing import NamedTuple

from agentscaler.core.estimators.memory.footprint import (
    MEMORY_LAG_SECONDS,
    covariation,
    memory_variation,
    run_variation,
)
from agentscaler.core.estimators.memory.response import UNRESPONSIVE_SHARE, moved_bytes_per_run
from agentscaler.core.estimators.slo import crashes, misses
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.misses import Objective
from agentscaler.core.model.observation import NOISE_SIGMAS, SignalName

CONFIRMING_SIGMAS = 3.0
"""The size of a run is confirmed if the slope is this many standard errors above zero, so that chance rarely adds pods.
Half as many are enough while the memory objective is missed."""


class RunSize(NamedTuple):
    """What the samples say about the memory of a run."""

    max_bytes: float
    """The largest size of a run that is plausible, given the samples."""
    is_confirmed: bool
    """Whether there is evidence that runs use memory at all."""


def estimate_run_size(ctx: DecisionContext) -> RunSize:
    """Return the largest plausible memory of a run, and whether it is confirmed. The samples must not be empty."""
    footprint = ctx.state.footprint
    moments = footprint.moments
    # If there were no runs, or if the runs or the memory have never changed, the samples show no slope.
    if min(run_variation(moments), memory_variation(moments), moments.x) <= 0:
        return RunSize(0.0, is_confirmed=False)

    # These are the usual formulas for the slope of a least-squares line, and for its standard error.
    slope = covariation(moments) / run_variation(moments)
    squared_residuals = max(memory_variation(moments) - slope * covariation(moments), 0.0)
    standard_error = sqrt(squared_residuals / run_variation(moments) / (moments.n - 2.0))
    steepest_slope = max(slope, 0.0) + NOISE_SIGMAS * standard_error  # A negative slope can only be noise.
    max_bytes = _max_run_bytes(ctx, steepest_slope)

    # Check the size against how far memory moves from one scrape to the next when runs start and end. If it moves far
    # less, the slope comes from something slow, such as a growing heap, and more pods would not help.
    moved_bytes = moved_bytes_per_run(footprint.response)
    if moved_bytes is not None and moved_bytes < UNRESPONSIVE_SHARE * max_bytes:
        # Use the smaller size, which is all that runs were seen to cause.
        return RunSize(moved_bytes, is_confirmed=False)

    misses_memory_objective = misses.find(ctx, Objective.MEMORY) is not None
    required_sigmas = CONFIRMING_SIGMAS / 2 if misses_memory_objective else CONFIRMING_SIGMAS
    rises_with_runs = slope > required_sigmas * standard_error
    return RunSize(max_bytes, is_confirmed=rises_with_runs or crashes.was_killed(ctx))


def _max_run_bytes(ctx: DecisionContext, steepest_slope: float) -> float:
    """Return the largest plausible bytes per run, given the slope of the samples plus two standard errors.

    Even that slope can be too low. A memory reading can be about 15 s older than the count of runs with which it is
    paired. If runs are short, the reading belongs to other runs than those counted, and memory seems to depend less on
    the runs than it does. This function corrects the slope for that lag. The correction can overshoot, so two upper
    bounds apply:

    - Runs cannot cause more than all of the variation of memory. The lag does not change that variation.
    - Runs cannot use more than all of a pod's memory.

    Example: the slope is 10 MiB per run, runs take 15 s, and their number varies only by chance. A reading then misses
    15 / (15 + 15) = half of that variation, so the corrected slope is 10 / (1 - 0.5) = 20 MiB. If memory has a standard
    deviation of 36 MiB and the runs have one of 2, the first bound is 18 MiB. If pods use 560 MiB with 20 runs, the
    second bound is 28 MiB. The result is the smallest of the three, 18 MiB.
    """
    moments = ctx.state.footprint.moments
    # The runs vary for two reasons: the traffic changes slowly, and runs arrive at random. The lag hides only the
    # random variation. In one sample, its variance is the runs per pod divided by the pods. This is the sum over all
    # samples.
    random_variation = moments.x / ctx.serving_pods
    total_variation = run_variation(moments)
    # Without a gauge, the runs in flight are computed from the rate of completed runs. That value is smooth, although
    # the real runs, and with them the memory, varied at random. The random variation is therefore added.
    has_gauge = not ctx.observation.signal(SignalName.IN_FLIGHT).derived
    if not has_gauge:
        total_variation += random_variation

    # The shorter the runs are, the more of them have been replaced during the lag. The slope is too low by the share of
    # the total variation that the readings miss in this way.
    run_seconds = max(ctx.amount(SignalName.SERVICE_TIME), 1.0)
    random_share = min(random_variation / total_variation, 1.0)
    missed_share = random_share * MEMORY_LAG_SECONDS / (MEMORY_LAG_SECONDS + run_seconds)
    slope_without_lag = steepest_slope / (1.0 - missed_share)

    if_runs_cause_all_variation = sqrt(memory_variation(moments) / total_variation)
    if_runs_use_all_memory = moments.y / moments.x
    return min(slope_without_lag, if_runs_cause_all_variation, if_runs_use_all_memory)
