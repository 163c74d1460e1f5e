"""How much load did a pod serve when the service last met its objectives, and is the service like that again?

When the service misses its latency or error objective, the *experiment* (`slo.experiment`) adds pods to test whether
they help. If the cause was a slow model provider that recovers just then, the pods seem to have helped, and would stay.
This module remembers the *usual load*: the runs per second per pod, and the run time, while the objectives were met.
When the run time is back to usual, the operator returns to that load, and removes all added pods at once.

Invariant: an incident does not change what counts as usual, as long as the service has pods that the incident added.

For example, 4 pods serve 2 runs per second that take 10 s. The provider slows down, and the experiment adds pods. When
runs take 10 s again and meet the objectives, 4 pods are known to suffice for that rate, whatever the experiment found.
"""

from __future__ import annotations

from agentscaler.core.estimators.slo import misses
from agentscaler.core.estimators.slo.means import is_slower_than, run_rate
from agentscaler.core.estimators.slo.measurement import targets
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Objective, UsualLoad
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.state import RECENT_SECONDS

ESTABLISHED_WINDOWS = 2
"""A usual load is *established* once the objectives were met for this many metrics windows plus one run time.

A metrics window is the time that latency and error metrics cover, 2 minutes by default. If the load were too high,
those metrics would have shown it by then.
"""


def learn_usual(ctx: DecisionContext, previous: UsualLoad | None) -> UsualLoad | None:
    """Average the current signals into the usual load, if the objectives are met.

    The result is a mean over up to 15 minutes (`RECENT_SECONDS`). An incident takes a few minutes to show as a missed
    objective, and the long mean gives those minutes little weight.

    For example, after 15 minutes of met objectives, a decision 15 s after the last one has a weight of 15 / 900. A run
    time of 40 s then moves a usual run time of 10 s to only 10.5 s.
    """
    runs_per_second = run_rate(ctx)
    run_seconds = ctx.value(SignalName.SERVICE_TIME)
    if not runs_per_second or not run_seconds or not _meets_objectives(ctx):
        return previous
    rate_per_pod = runs_per_second / ctx.serving_pods
    if previous is None:
        return UsualLoad(rate_per_pod=rate_per_pod, run_seconds=run_seconds, met_seconds=ctx.elapsed)
    met_seconds = min(previous.met_seconds + ctx.elapsed, RECENT_SECONDS)
    # The new values count with their share of the time for which the objectives have been met.
    weight = min(ctx.elapsed / max(met_seconds, 1.0), 1.0)
    return UsualLoad(
        rate_per_pod=previous.rate_per_pod + weight * (rate_per_pod - previous.rate_per_pod),
        run_seconds=previous.run_seconds + weight * (run_seconds - previous.run_seconds),
        met_seconds=met_seconds,
    )


def is_established(ctx: DecisionContext, usual: UsualLoad) -> bool:
    """Return whether the objectives were met for longer than an overload needs to show in the signals."""
    required_seconds = ESTABLISHED_WINDOWS * ctx.policy.window_seconds + usual.run_seconds
    return usual.rate_per_pod > 0 and usual.met_seconds >= required_seconds


def has_returned(ctx: DecisionContext, usual: UsualLoad) -> bool:
    """Return whether runs are as fast as usual again, and the latency and error objectives are met."""
    is_run_time_known = bool(ctx.value(SignalName.SERVICE_TIME))
    return is_run_time_known and not is_slower_than(ctx, usual.run_seconds) and _meets_objectives(ctx)


def _meets_objectives(ctx: DecisionContext) -> bool:
    """Return whether the latency and error objectives are met.

    An objective is not met if its signal is above the target right now (`seen_at`), or if a recent miss was too large
    for chance (`is_clear`) and has not ended yet.
    """
    target_of = targets(ctx)
    for objective in (Objective.ERROR_RATE, Objective.LATENCY):
        if objective not in target_of:
            continue
        miss = misses.find(ctx, objective)
        if miss is not None and (miss.is_clear or miss.seen_at == ctx.now):
            return False
    return True
