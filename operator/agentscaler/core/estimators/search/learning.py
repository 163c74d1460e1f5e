"""What does the search do in each decision?

It first discards what no longer applies. It then counts the latest runs, and acts on a harm or on a complete period.

A *disturbance* is an event after which the signals say nothing about the current pod rate for a while: added pods, a
burst, or a problem that other rules handle.

Invariant: a problem that pods cannot cure, such as a provider outage, is no evidence for or against a pod rate.

For example, a harm raises 4 pods to 6 at 12:00. They are ready at 12:01, and runs take a minute. The runs from before
have ended at 12:02, and have left the metrics window at 12:04. The search counts runs again from then on.
"""

from __future__ import annotations

from agentscaler.core.estimators import provider, scrapes
from agentscaler.core.estimators.bottleneck import bounds as bottleneck
from agentscaler.core.estimators.search import episodes, evidence, periods
from agentscaler.core.estimators.search.harm import find_harm
from agentscaler.core.estimators.slo.means import run_rate, run_seconds
from agentscaler.core.estimators.slo.measurement import targets
from agentscaler.core.estimators.startup import starting_pods
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.load import Work
from agentscaler.core.model.misses import Objective
from agentscaler.core.model.observation import Health, SignalName
from agentscaler.core.model.search import Search, Sign, Tally, Verdict
from agentscaler.core.model.values import replace

SHARE_KEPT_AFTER_RELEASE = 2 / 3
"""The share of the good rate that still counts for a new version of the agent, which may serve fewer runs."""


def learn_search(ctx: DecisionContext) -> Search:
    """Add the latest observation to the evidence, and move the good rate or the limit if that suffices."""
    search = _without_outdated_results(ctx, ctx.state.search)
    work = ctx.work
    if work is None or not _are_runs_known(ctx):
        # The state of an idle service must not change with time, because each change costs a status write.
        return replace(_restart(search, search.settled_at), period=None)
    if search.period is None or _is_disturbed(ctx, search, work):
        return _restart(search, max(search.settled_at, ctx.now + run_seconds(ctx)))
    if ctx.now < search.settled_at + ctx.policy.window_seconds:  # The signals still show the disturbance.
        return search
    if search.may_step and _has_just_scaled_in(ctx):
        search = replace(search, period=Tally(), may_step=False)

    window = evidence.last_window(ctx)
    search = evidence.add_runs(ctx, search, window)
    sign = find_harm(ctx, search, window)
    if sign is not None:
        ends_of_old_runs = ctx.now + ctx.state.startup.seconds + run_seconds(ctx)
        return _restart(episodes.after_harm(ctx, search, window, sign), ends_of_old_runs)
    period = search.period or Tally()
    return periods.after_period(ctx, search, period, window) if periods.is_complete(ctx, period) else search


def _without_outdated_results(ctx: DecisionContext, search: Search) -> Search:
    """Forget the verdicts and pauses after a release or an edit of the objectives.

    The limit stays until it is tested again, unless the user has removed its objective.
    """
    tolerated = search.tolerated
    if tolerated and tolerated.verdict is Verdict.MAXIMUM and ctx.policy.replicas.max > tolerated.max_replicas:
        search = replace(search, tolerated=None)

    version = ctx.target.version or search.version  # An empty version is unknown, and shows no change.
    error_target = targets(ctx).get(Objective.ERROR_RATE, 0.0)
    latency_target = targets(ctx).get(Objective.LATENCY, 0.0)
    subject = f"{error_target:g} {latency_target:g}"
    if (version, subject) == (search.version, search.targets):
        return search
    is_objective_removed = {Sign.ERRORS: error_target, Sign.LATENCY: latency_target}.get(search.sign) == 0
    return Search(
        good=search.good if version == search.version else SHARE_KEPT_AFTER_RELEASE * search.good,
        limit=0.0 if is_objective_removed else search.limit,
        sign=search.sign,
        version=version,
        targets=subject,
    )


def _are_runs_known(ctx: DecisionContext) -> bool:
    """Return whether runs complete, and the queries for their outcome work."""
    healths = {ctx.observation.signal(name).health for name in (SignalName.ERROR_RATIO, SignalName.LATENCY)}
    return run_rate(ctx) > 0 and healths.isdisjoint({Health.ERROR, Health.STALE})


def _is_disturbed(ctx: DecisionContext, search: Search, work: Work) -> bool:
    """Return whether the signals say nothing about the current pod rate."""
    pods_cannot_help = provider.is_failing(ctx) or bottleneck.is_shared(ctx) or ctx.state.routing.uneven
    # Pods that wait for a node must not count as pods that have not helped.
    awaits_pods = search.episode is not None and bool(starting_pods(ctx))
    if pods_cannot_help or awaits_pods or scrapes.may_be_unrelated(ctx):
        return True
    # The ordinary scale-out ends the miss of a burst. If the capacity is unknown, that miss is the only sign of it.
    is_burst = work.surge or work.jumped or ctx.state.backlog is not None
    return is_burst and not ctx.has_unknown_capacity


def _has_just_scaled_in(ctx: DecisionContext) -> bool:
    return any(change.amount < 0 and change.at == ctx.state.decided_at for change in ctx.state.changes)


def _restart(search: Search, settled_at: float) -> Search:
    """Discard the evidence, and count only the runs that end after a time."""
    return replace(search, period=Tally(), may_step=False, error_excess=0.0, latency_excess=0.0, settled_at=settled_at)
