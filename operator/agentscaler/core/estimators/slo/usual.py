"""How was the service when it last met its objectives, and is it like that again?

Invariant: an incident does not change what counts as usual, as long as the service has pods that the incident added.

For example, 4 pods serve 2 runs per second that take 10 s. The provider slows down, and a test adds pods. When runs
take 10 s again and no more of them fail, 2 pods per run per second are known to suffice, whatever the test concluded.
"""

from __future__ import annotations

from agentscaler.core.estimators.slo import misses
from agentscaler.core.estimators.slo.means import is_slower_than
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.experiment import Objective, UsualLoad
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.state import RECENT_SECONDS

_OF_RUNS = (Objective.ERROR_RATE, Objective.LATENCY)


def learn_usual(ctx: DecisionContext, old: UsualLoad | None) -> UsualLoad | None:
    """Average the load per pod while the objectives are met. The first minutes of an incident then count little."""
    rate, seconds = misses.run_rate(ctx), ctx.value(SignalName.SERVICE_TIME)
    if not rate or not seconds or not _meets_objectives(ctx):
        return old
    rate_per_pod = rate / ctx.serving_pods
    if old is None:
        return UsualLoad(rate_per_pod, seconds, ctx.elapsed)
    met_seconds = min(old.met_seconds + ctx.elapsed, RECENT_SECONDS)
    weight = min(ctx.elapsed / max(met_seconds, 1.0), 1.0)
    return UsualLoad(
        rate_per_pod=old.rate_per_pod + weight * (rate_per_pod - old.rate_per_pod),
        run_seconds=old.run_seconds + weight * (seconds - old.run_seconds),
        met_seconds=met_seconds,
    )


def is_established(ctx: DecisionContext, usual: UsualLoad) -> bool:
    """Return whether the objectives were met for longer than an overload needs to show in the signals."""
    return usual.rate_per_pod > 0 and usual.met_seconds >= 2 * ctx.policy.window_seconds + usual.run_seconds


def has_returned(ctx: DecisionContext, usual: UsualLoad) -> bool:
    """Return whether run times and errors are as they were."""
    is_known = bool(ctx.value(SignalName.SERVICE_TIME))
    return is_known and not is_slower_than(ctx, usual.run_seconds) and _meets_objectives(ctx)


def _meets_objectives(ctx: DecisionContext) -> bool:
    """Return whether latency and errors are known, and within their objectives."""
    targets = misses.targets(ctx)
    for name in _OF_RUNS:
        if name not in targets:
            continue
        miss = misses.find(ctx, name)
        if miss is not None and (miss.is_clear or miss.seen_at == ctx.now):
            return False
    return True
