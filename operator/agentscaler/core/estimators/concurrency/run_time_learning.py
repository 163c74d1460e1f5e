"""What do the newest run times add to the evidence about a pod's capacity?

Run times arrive in *cohorts*, groups of runs that started at about the same time (see `cohorts`). This module gives
each complete cohort to the two modules that judge it, and stores their conclusions:

- `curve` looks for a *ceiling*, a concurrency above which runs only get slower.
- `proof` finds the *proven concurrency*, up to which run times do not rise.

Many agents also get *quick runs*, such as cache hits, which take about a second or less. The others are *long runs*.
Pods count the two kinds separately, because quick runs can hide a ceiling.

Invariant: while run times show a ceiling, the proven concurrency is not above it.

Example: a concurrency of 8 is proven, and then the agent's pool shrinks to 4 threads. Once the cohorts show a ceiling
at 4, the proven concurrency falls to 4 too.
"""

from __future__ import annotations

from itertools import repeat
from typing import NamedTuple

from agentscaler.core.estimators import provider
from agentscaler.core.estimators.concurrency import exploration_pause
from agentscaler.core.estimators.concurrency.run_times import cohorts, curve, proof, proof_evidence
from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.cohort import DEFAULT_HORIZON_SECONDS, Cohort, Level
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.curve import Curve
from agentscaler.core.model.values import replace


class _CurveUpdate(NamedTuple):
    """One curve before and after a cohort."""

    before: Curve
    after: Curve


def learn_from_cohort(ctx: DecisionContext, capacity: Capacity) -> Capacity:
    """Return the capacity with the evidence of the gathered cohort, if that is complete."""
    cohort = _complete_cohort(ctx, capacity)
    if cohort is None:
        return capacity
    capacity = _with_curves(ctx, capacity, cohort)
    return _with_proof(ctx, capacity, cohort.without_quick_runs())


def _complete_cohort(ctx: DecisionContext, capacity: Capacity) -> Cohort | None:
    """Return the gathered cohort if it is complete, and its runs say something about the current pods. Else None."""
    cohort = ctx.state.cohort
    if cohort is None or not cohort.levels:
        return None
    may_have_runs_of_old_pods = cohort.start < capacity.mixed_until
    if may_have_runs_of_old_pods:
        return None
    # A failing or throttling provider does not slow all pods alike, because each pod has a breaker and retries of its
    # own. A pod that still calls the provider is both fuller and slower than the others, which looks like a ceiling.
    if provider.is_failing(ctx) or provider.is_throttled(ctx):
        return None
    return cohort if cohorts.is_complete(ctx, cohort) else None


# The ceiling


def _with_curves(ctx: DecisionContext, old: Capacity, cohort: Cohort) -> Capacity:
    """Add a cohort to the curves, and take the lowest ceiling that one of them shows.

    Suppose that the agent has a pool of 4 threads. If quick runs wait for that pool too, their delay reveals the
    ceiling. If they bypass the pool, they stay fast in a full pod, and hide the ceiling. The operator does not know
    which is the case, so it keeps two curves: the *main curve* includes the quick runs, and the *long curve* does not.
    """
    main = _update_main_curve(ctx, old, cohort)
    long = _update_long_curve(old, cohort, main.before)
    capacity = replace(old, curve=main.after, long_curve=Curve() if long is None else long.after)

    findings = []  # each ceiling, with the curve that shows it
    for update in (main, long):
        if update is None:
            continue
        shown_ceiling = curve.ceiling(update.after, previous=old.ceiling)
        if shown_ceiling:
            findings.append((shown_ceiling, update))
    if not findings:
        # If that disproves an earlier ceiling, its pause ends too, so that pods may try more runs at once.
        return replace(capacity, ceiling=None, pause=None) if old.ceiling else capacity

    ceiling, update = min(findings, key=lambda finding: finding[0])
    # More runs above a confirmed ceiling would only be slow, so pods stop trying them for a while.
    if _confirms_ceiling(cohort, update, ceiling):
        capacity = exploration_pause.with_pause(ctx, capacity)
    return replace(capacity, ceiling=ceiling)


def _update_main_curve(ctx: DecisionContext, old: Capacity, cohort: Cohort) -> _CurveUpdate:
    """Add all runs of a cohort to the main curve, or only the quick ones if the gates share their queue."""
    # A new service or version has no curve yet, so its curve starts from the earlier conclusions.
    before = old.curve if curve.is_usable(old.curve) else curve.from_results(old.proven_concurrency, old.ceiling)

    # Gates with a shared queue test a higher concurrency by moving runs to one pod, the scout. They move only long
    # runs. The fullest pod then has the smallest share of quick runs, so a curve of all runs would show a slowdown that
    # does not exist.
    compared_runs = cohort.only_quick_runs() if cohort.quick and ctx.has_shared_queue else cohort
    return _CurveUpdate(before, curve.update(before, compared_runs))


def _update_long_curve(old: Capacity, cohort: Cohort, main_curve: Curve) -> _CurveUpdate | None:
    """Add the long runs of a cohort to the long curve. Return None if there have never been quick runs."""
    if curve.is_usable(old.long_curve):
        before = old.long_curve
    elif cohort.quick:
        before = Curve(main_curve.scores)  # Until now, the main curve has had only long runs.
    else:
        return None
    return _CurveUpdate(before, curve.update(before, cohort.without_quick_runs()))


def _confirms_ceiling(cohort: Cohort, update: _CurveUpdate, ceiling: int) -> bool:
    """Return whether a cohort has tested the ceiling, and the ceiling was confirmed."""
    highest_concurrency = cohort.levels[-1].concurrency
    if highest_concurrency <= ceiling:
        return False
    # The explanation "no ceiling" must be ruled out, and must not have become more likely with this cohort.
    score_before = curve.score_of_no_ceiling(update.before)
    score_after = curve.score_of_no_ceiling(update.after)
    return score_after <= min(score_before, -curve.CERTAIN)


# The proven concurrency


def _with_proof(ctx: DecisionContext, capacity: Capacity, long_runs: Cohort) -> Capacity:
    """Add the long runs of a cohort to the proof, and update the proven concurrency."""
    if capacity.ceiling:  # Nothing above a ceiling can be proven.
        return replace(capacity, proof=(), proven_concurrency=min(capacity.proven_concurrency, float(capacity.ceiling)))

    has_quick_runs = bool(capacity.long_curve.scores)  # That curve begins with the first quick run.
    curve_of_long_runs = capacity.long_curve if has_quick_runs else capacity.curve
    variance = curve.variance(curve_of_long_runs)
    old_scores = capacity.proof
    scores = proof_evidence.update(old_scores, ctx.state.recent_runs, long_runs, variance, has_quick=has_quick_runs)

    runs_pile_up = ctx.state.backlog is not None
    if runs_pile_up:
        # They may wait for something that all pods share, and are then equally slow at every concurrency. The proof
        # would conclude that a higher concurrency does no harm. Its scores may therefore fall now, but not rise.
        scores = tuple(map(min, scores, old_scores or repeat(0.0)))

    # First take back what later run times have contradicted. Then go up as far as the scores allow.
    proven_before = max(capacity.proven_concurrency, 1.0)
    still_proven = min(proven_before, proof.lowest_contradicted_level(scores, curve_of_long_runs))
    return replace(capacity, proof=scores, proven_concurrency=proof.proven_concurrency(scores, still_proven))


def remember_runs(ctx: DecisionContext, capacity: Capacity) -> tuple[Level, ...]:
    """Return the recent runs that `proof` compares the next cohort with. `capacity` comes from `learn_capacity`."""
    previous_version = ctx.state.capacity.version
    has_new_version = bool(previous_version) and capacity.version != previous_version

    # Pods report how fast a run was relative to a fixed time, the *horizon* (see `horizon`). If that time changes, the
    # recent runs cannot be compared with new ones as they are. A shorter horizon drops them, as a new version does.
    horizon_growth = (capacity.horizon_seconds or DEFAULT_HORIZON_SECONDS) / cohorts.applied_horizon(ctx)
    if horizon_growth < 1 or has_new_version:
        return ()

    recent = ctx.state.recent_runs
    cohort = _complete_cohort(ctx, capacity)
    if cohort is not None:
        recent = proof_evidence.recent_runs_after(recent, cohort.without_quick_runs())
    # The horizon grows when an overload slows the runs. Just then the proof needs the earlier, faster runs for
    # comparison, so they are converted instead of dropped.
    return proof_evidence.for_longer_horizon(recent, horizon_growth) if horizon_growth > 1 else recent
