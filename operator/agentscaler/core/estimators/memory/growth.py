"""Have runs suddenly become larger than the memory line predicts?

The *memory line* is the operator's model of a pod: a base amount, plus an amount for each run, the *slope*. It decides
how many runs a pod may admit.

The line averages over about an hour. If runs grow at once, for example because prompts got longer, pods would be
OOMKilled before it has caught up. This module compares the current memory with the line, and gives a larger size per
run for as long as the two disagree. Other modules read that size with `footprint.grown_run_bytes`.

Invariant: one large run is no growth. It fills only one pod, so the other pods have to be above the line too.

Example: the line is 490 MiB plus 40 MiB per run, so a pod with 8 runs should use 810 MiB. All pods use 1,050 MiB, which
is more than 1.25 times that. A run is now taken to need (1,050 - 490) / 8 = 70 MiB.
"""

from __future__ import annotations

from agentscaler.core.estimators.memory.footprint import (
    GROWN_FACTOR,
    Line,
    cache_bytes,
    fitted_line,
    garbage_bytes,
    grown_run_bytes,
)
from agentscaler.core.estimators.memory.response import unresponsive_run_bytes
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.sample import Sample

GROWN_HALF_LIFE_SECONDS = 20.0
"""The half-life of the larger size once the scrapes no longer show it. It does not end at once, because a scrape with
few runs cannot disprove it. It ends soon, because it costs workers."""
SUSPICION_SECONDS = 60.0
"""How long a suspected growth is remembered while the pods have too few runs to check it. It is about four scrapes."""


def watch_growth(ctx: DecisionContext) -> Sample | None:
    """Return since when runs have been larger than the line predicts, and their size in bytes; None if they are not.

    The result's `at` is the time, and its `value` is the size. The size is 0 while the growth is only suspected. Memory
    and runs may come from different scrapes, so one comparison can mislead. A growth is therefore confirmed only if the
    next decision sees it in a newer scrape, or if a pod is already above its memory objective.
    """
    line = fitted_line(ctx.state.footprint)
    if line is None:
        return None

    # A pod above its memory objective may soon be OOMKilled. The measurement then counts at once, and in full.
    is_urgent = ctx.bytes_above_objective > 0
    measured_bytes = current_run_bytes(ctx, line)
    if not is_urgent:
        measured_bytes *= _correction_for_lull(ctx)
    # A size that was confirmed earlier shrinks gradually. This is 0 if there is none.
    faded_bytes = grown_run_bytes(ctx) * 0.5 ** (ctx.elapsed / GROWN_HALF_LIFE_SECONDS)
    run_bytes = max(measured_bytes, faded_bytes)

    previous = ctx.state.grown
    since = previous.at if previous else ctx.now
    has_grown = run_bytes > line.run
    if not has_grown:
        # With less than one run per pod, a scrape cannot disprove the growth, so the suspicion stays for a while.
        has_few_runs = ctx.amount(SignalName.IN_FLIGHT) < ctx.serving_pods
        is_undecided = previous is not None and has_few_runs and ctx.now - since < SUSPICION_SECONDS
        return Sample(since, 0.0) if is_undecided else None

    is_seen_again = ctx.scraped_at > since and round(ctx.now - since) >= ctx.policy.interval_seconds
    was_confirmed = bool(faded_bytes)
    return Sample(since, run_bytes if is_urgent or is_seen_again or was_confirmed else 0.0)


def _correction_for_lull(ctx: DecisionContext) -> float:
    """Return a factor of at most 1 for the measured size of a run, in case the runs in flight have just dipped.

    The memory reading may be from before the dip. Divided by the few runs that are left, it would look like larger
    runs. For example, the service usually has 40 runs, and now has 20. Runs then seem twice as large, so the factor is
    0.5.
    """
    running = ctx.amount(SignalName.IN_FLIGHT)
    work = ctx.work
    # If runs are queued, the workers are full, so the runs in flight have not dipped.
    if not running or work is None or work.queued:
        return 1.0
    # `sustained_load` is the runs of all pods over the last few scrapes. No more than all workers can be running.
    usual_runs = min(work.sustained_load, ctx.serving_pods * ctx.applied_workers)
    return running / max(running, usual_runs)


def current_run_bytes(ctx: DecisionContext, line: Line) -> float:
    """Return the bytes per run that this scrape shows if runs have grown, and otherwise the slope of the line."""
    pods = ctx.amount(SignalName.PODS_REPORTING)
    running = ctx.amount(SignalName.IN_FLIGHT)
    cache = cache_bytes(ctx)
    # The memory of nearly idle pods says little about the size of a run.
    has_a_run_per_pod = 1 <= pods <= running
    if cache is None or not has_a_run_per_pod:
        return line.run
    if not _all_pods_exceed_line(ctx, line, cache):
        return line.run

    run_bytes = (ctx.amount(SignalName.MEMORY_MEAN_BYTES) - line.base - cache) / (running / pods)
    added_run_bytes = run_bytes - line.run
    # Larger runs are not the cause if uncollected garbage explains the extra memory, or if memory has been seen to stay
    # the same when runs start and end.
    is_more_than_garbage = added_run_bytes * running / pods > garbage_bytes(ctx, line)
    follows_runs = unresponsive_run_bytes(ctx, added_run_bytes) is None
    return run_bytes if is_more_than_garbage and follows_runs else line.run


def _all_pods_exceed_line(ctx: DecisionContext, line: Line, cache: float) -> bool:
    """Return whether the pods together are well above the line, both with and without the largest one.

    One large run raises the mean of a few pods, so the mean alone is not enough.
    """

    def exceeds_line(pod_count: float, runs: float, used_bytes: float) -> bool:
        return used_bytes > GROWN_FACTOR * ((line.base + cache) * pod_count + line.run * runs)

    pods = ctx.amount(SignalName.PODS_REPORTING)
    running = ctx.amount(SignalName.IN_FLIGHT)
    mean_bytes = ctx.amount(SignalName.MEMORY_MEAN_BYTES)
    if not exceeds_line(pods, running, mean_bytes * pods):
        return False

    # Leave out the largest pod, which is taken to be the busiest one too. If it is unknown, leave out an average pod.
    other_pods = pods - 1
    other_runs = running - (ctx.value(SignalName.IN_FLIGHT_MAX) or running / pods)
    other_bytes = mean_bytes * pods - (ctx.value(SignalName.MEMORY_MAX_BYTES) or mean_bytes)
    others_can_show_growth = other_runs >= other_pods > 0  # They need one run each on average.
    return not others_can_show_growth or exceeds_line(other_pods, other_runs, other_bytes)
