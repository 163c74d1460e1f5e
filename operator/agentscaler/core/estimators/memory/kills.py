"""How far do OOM kills cap the workers?

The *workers* are the runs that one pod admits at a time. The operator normally sizes them with its estimate of the
memory per run. An OOM kill shows that the estimate may be too low.

A kill aborts all runs of a pod. Rare kills cost less than fewer workers would, so the service has a *kill budget*: a
number of runs that kills may abort. Completed runs add to it. A kill that the budget does not cover lowers the *worker
cap*, an upper bound on the workers that applies whatever the estimate says.

Terms:

- The operator makes a *decision* for a service every 15 s by default.
- The *version* of the pods changes with their template, a restart or a resize.
- A *cut* is a reduction of the cap.
- In `PodLimit`, `max_workers` is the cap, and `killed_at` is the time of the last kill that was counted. `cut_at` and
  `version` describe the kill that caused the last cut.

Invariant: the cap is never below one worker, and it is never permanent. Completed runs raise it slowly, a new version
raises it quickly, and it is lifted after 6 hours without another cut.

Example: a pod with 20 workers and 20 runs is OOMKilled. If the service has completed 10,000 runs since the last kill,
its budget of 0.2 % covers those 20 runs, and nothing changes. Otherwise the cap becomes 0.85 * 20 = 17 workers.
"""

from __future__ import annotations

from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.memory import PodLimit
from agentscaler.core.model.observation import SignalName

NO_CAP = PodLimit.max_workers
"""The value of the worker cap while no kill has lowered it."""
KILL_FACTOR = 0.85
"""The factor by which each OOMKilled pod lowers the worker cap. A smaller factor would end the kills in fewer steps,
but take more workers than necessary."""
MAX_KILLS = 3
"""The most kills that lower the cap in one decision, because one burst can kill many pods. The kill budget can also
save up for only this many, so that a long calm period does not excuse a series of kills."""
KILL_BUDGET = 0.002
"""The share of all runs that OOM kills may abort before workers are reduced: a fifth of the error budget of a 99 %
SLO."""
KILL_SETTLE_SECONDS = 20.0
"""After workers are reduced, further kills in this period count as the same burst, and do not reduce them again."""
RECENT_KILL_SECONDS = 300.0
"""Kills that are older than this are ignored, because a pod reports its last kill indefinitely."""
RESTART_SETTLE_SECONDS = 300.0
"""This time replaces `KILL_SETTLE_SECONDS` if pods have to restart to get fewer workers, which takes longer."""
CAP_LIFETIME_SECONDS = 6 * 3600.0
"""The cap is lifted after this time without another cut. A service with few runs would otherwise hardly regain it."""
RETEST_SECONDS = 300.0
"""Once all pods have another version or size, the worker cap doubles in this time, until a kill lowers it again. It is
not lifted at once, because the new version may need as much memory as the old one."""


def learn_kills(ctx: DecisionContext) -> PodLimit:
    """Charge new OOM kills to the kill budget, and lower the worker cap if the budget does not cover them."""
    old = ctx.state.pod_limit
    earned_runs = KILL_BUDGET * ctx.amount(SignalName.REQUEST_RATE_60) * ctx.elapsed
    # A killed pod is assumed to have had as many runs as the busiest pod has now.
    runs_per_kill = ctx.value(SignalName.IN_FLIGHT_MAX) or 1
    # Without a stored version, the cap is taken to belong to the current one.
    version_at_cut = old.version or ctx.target.version
    cap = _recovered_cap(ctx, earned_runs, runs_per_kill, version_at_cut)

    kill_times = _new_kill_times(ctx)
    saved_runs = min(old.kill_budget_runs + earned_runs, MAX_KILLS * runs_per_kill)
    budget_runs = saved_runs - runs_per_kill * len(kill_times)
    last_kill_at = max(kill_times, default=old.killed_at)

    exceeds_budget = bool(kill_times) and budget_runs < 0
    workers_change_by_restart = ctx.target.restart_delivery
    settle_seconds = RESTART_SETTLE_SECONDS if workers_change_by_restart else KILL_SETTLE_SECONDS
    is_new_burst = last_kill_at > old.cut_at + settle_seconds
    has_workers_to_lower = bool(ctx.applied_workers)
    if exceeds_budget and is_new_burst and has_workers_to_lower:
        factor = KILL_FACTOR ** min(len(kill_times), MAX_KILLS)
        # The cap may be far above the workers that the killed pods had, and a cut from there would change nothing.
        workers_before_cut = min(cap, ctx.applied_workers)
        return PodLimit(
            max_workers=max(factor * workers_before_cut, 1.0),
            kill_budget_runs=0.0,
            killed_at=last_kill_at,
            cut_at=last_kill_at,
            version=ctx.target.version,
        )
    was_ever_cut = bool(old.cut_at)
    return PodLimit(
        max_workers=cap,
        kill_budget_runs=budget_runs,
        killed_at=last_kill_at,
        cut_at=old.cut_at,
        version=version_at_cut if was_ever_cut else "",
    )


def _recovered_cap(ctx: DecisionContext, earned_runs: float, runs_per_kill: float, version_at_cut: str) -> float:
    """Return the worker cap after it has recovered for one decision."""
    old = ctx.state.pod_limit
    if ctx.observation.evaluated_at - old.cut_at > CAP_LIFETIME_SECONDS:
        return NO_CAP

    # One kill takes 15 % from the cap, and the cap regains about 15 % in the time that earns the budget for one kill.
    # For example, a kill aborts 20 runs, and 10,000 completed runs earn that budget. Each 1,000 runs then raise the cap
    # by 1.5 %.
    recovery = (1.0 - KILL_FACTOR) * earned_runs / max(runs_per_kill, 1.0)
    cap = min(old.max_workers * (1.0 + recovery), NO_CAP)

    all_pods_have_new_version = version_at_cut != ctx.target.version and not ctx.target.rolling_out
    if all_pods_have_new_version:
        cap = min(cap * 2 ** (ctx.elapsed / RETEST_SECONDS), NO_CAP)
    return cap


def _new_kill_times(ctx: DecisionContext) -> list[float]:
    """Return the times of the recent OOM kills that have not been counted yet."""
    counted_until = max(ctx.state.pod_limit.killed_at, ctx.observation.evaluated_at - RECENT_KILL_SECONDS)
    return [pod.killed_at for pod in ctx.target.pods if pod.killed_at is not None and pod.killed_at > counted_until]
