"""Does a pod's memory rise and fall with its runs at all?

The operator lowers the workers, the runs that a pod admits, when memory is short. It takes the size of a run from the
*memory line*, a regression of memory on runs over about an hour (see `footprint`). That line can blame runs for memory
that ending a run does not free: a heap or a page cache that grows slowly, or memory that is never returned. That new
pods use less than old ones misleads it too. Fewer workers would then cost pods, and free no memory.

This module is a second opinion. It looks only at the changes from one scrape to the next, in which slow effects hardly
show. It compares how far the memory of the largest pod *moves*, up or down, with how far the runs of the busiest pod
move. If memory moves far less than the line predicts, it is *unresponsive*: it does not *follow* the runs.

Invariant: memory counts as unresponsive only after the runs have actually changed. A steady load is no evidence.

Example: between scrapes, the busiest pod gains or loses 4 runs, and the largest pod gains or loses 8 MiB. Memory moves
by 2 MiB per run. If the line says 40 MiB per run, that is far less than half of it, so memory does not follow the runs.
"""

from __future__ import annotations

from math import sqrt

from agentscaler.core.estimators.memory.footprint import MIN_RUN_BYTES
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.memory import MemoryResponse
from agentscaler.core.model.observation import RATE_SECONDS, SignalName

MIN_CHANGES = 3.0
"""The number of changes between scrapes that a conclusion needs, so that one coincidence gives none."""
UNRESPONSIVE_SHARE = 0.5
"""Memory does not follow the runs if it moved by less than this share of what was expected. The margin is wide, because
a wrong conclusion lets too many runs into a pod."""
HALF_LIFE_SECONDS = 180.0
"""The changes lose half of their weight in this time, so the conclusion rests on the last few minutes."""
HALF_LIFE_RISE = 0.1
"""The changes also lose half of their weight whenever memory rises by this share. The rise may mean that runs have
become larger, and what was seen of the smaller runs then no longer applies."""
COLLECTED_SHARE = 0.15
"""Memory that falls by this share between two samples, although the runs did not fall, was garbage. Smaller falls are
treated as noise."""
PEAK_RUNS_HALF_LIFE_SECONDS = 6 * 3600.0
"""The half-life of the most runs that a pod has had. `fit` returns workers up to that peak if memory does not follow
the runs, so the peak has to outlast a long time with few workers."""


def update_response(ctx: DecisionContext, runs: float, used_bytes: float) -> MemoryResponse:
    """Record how the runs of the busiest pod and the memory of the largest pod have changed since the last sample.

    The squares of both changes are added to two decaying sums, so that a rise and a fall do not cancel. The square root
    of the ratio of those sums is the bytes that move per run. For example, changes of +4 and -4 runs with +8 and -8 MiB
    give sqrt(128 / 32) = 2 MiB.
    """
    old = ctx.state.footprint.response
    sampled_at = ctx.observation.signal(SignalName.MEMORY_MAX_BYTES).observed_at or ctx.scraped_at
    sample = (sampled_at, runs, used_bytes)
    previous_sample = old.last or sample  # The first sample is compared with itself, and so adds no change.
    previous_at, previous_runs, previous_bytes = previous_sample
    run_change = runs - previous_runs
    byte_change = used_bytes - previous_bytes

    change_count = old.samples
    run_squares = old.run_squares
    byte_squares = old.byte_squares
    # Only a new memory reading adds a change. Two decisions in a row can see the same reading.
    if sampled_at > previous_at:
        seconds = sampled_at - previous_at
        risen_share = max(byte_change, 0.0) / max(used_bytes, 1.0)
        # A gap in the metrics counts as at most a minute per decision, so it does not erase the evidence.
        # `ctx.decisions` is the number of decisions that this call stands for. It and `sample_weight` are 1 unless the
        # service is unused.
        fading_seconds = min(seconds, ctx.decisions * RATE_SECONDS)
        old_weight = 0.5 ** (fading_seconds / HALF_LIFE_SECONDS + risen_share / HALF_LIFE_RISE)
        change_count = old_weight * change_count + ctx.sample_weight(old_weight)
        byte_squares = old_weight * byte_squares + byte_change * byte_change
        run_squares = old_weight * run_squares + run_change * run_change
        has_gauge = not ctx.observation.signal(SignalName.IN_FLIGHT).derived
        if not has_gauge:
            # Without a gauge, the runs in flight are computed from the rate of completed runs. That value is smooth,
            # although the real runs varied at random and moved the memory. Add an estimate of that variation. It is
            # larger the more runs there are, and the more of them have ended between the two readings.
            run_squares += runs * seconds / (seconds + ctx.amount(SignalName.SERVICE_TIME))

    collected_garbage = run_change >= 0 and -byte_change > COLLECTED_SHARE * previous_bytes
    return MemoryResponse(
        samples=change_count,
        run_squares=run_squares,
        byte_squares=byte_squares,
        # If the memory sample is the same as before, it stays paired with the runs that it was first seen with.
        last=previous_sample if sampled_at == previous_at else sample,
        peak_runs=max(old.peak_runs * 0.5 ** (ctx.elapsed / PEAK_RUNS_HALF_LIFE_SECONDS), runs),
        collected_at=ctx.now if collected_garbage else old.collected_at,
    )


def moved_bytes_per_run(response: MemoryResponse) -> float | None:
    """Return how far memory has recently moved between scrapes for each run; None if the runs have hardly changed."""
    has_enough_changes = response.samples >= MIN_CHANGES
    have_runs_changed = response.run_squares >= 1.0  # That is a recent change by at least one run.
    if has_enough_changes and have_runs_changed:
        return sqrt(response.byte_squares / response.run_squares)
    return None


def unresponsive_run_bytes(ctx: DecisionContext, expected_bytes: float) -> float | None:
    """Return the bytes that a run has been seen to move, if that is far less than expected.

    None means that memory follows the runs as expected, or that nothing is known.
    """
    moved_bytes = moved_bytes_per_run(ctx.state.footprint.response)
    if moved_bytes is not None and moved_bytes < UNRESPONSIVE_SHARE * expected_bytes:
        return max(moved_bytes, MIN_RUN_BYTES)  # Callers divide by the result.
    return None


def run_bytes_despite_leak(ctx: DecisionContext) -> float:
    """Return the size of a run in pods that leak, or 0 if it is unknown.

    A leak distorts the memory line, but hardly shows from one scrape to the next. The line is therefore only used if
    the runs have not changed enough to show their size.
    """
    footprint = ctx.state.footprint
    return moved_bytes_per_run(footprint.response) or footprint.run_bytes or 0.0
