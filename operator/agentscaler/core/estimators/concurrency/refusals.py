"""Above which concurrency does the agent refuse runs?

Some agents answer with 429 or 503 when they are full. A gate notices that, and reports how many runs its agent accepts
at a time, the *accepted concurrency*. The operator then gives no pod more workers than that.

With so few workers, the agent refuses no more runs, so the reports stop. The operator keeps the number anyway for a
time, the *retention time*. It cannot keep it forever, or it would never notice that the agent's limit has been raised.

Invariant: a report counts only if no pod serves clearly more runs, because one pod may have a problem of its own.

Example: the gates report that the agent accepts 10 runs. The operator keeps that number until 20 minutes after the last
report. Pods may then admit more runs. If the agent refuses the eleventh again, the next retention time lasts an hour.
"""

from __future__ import annotations

from statistics import fmean

from agentscaler.core.model.capacity import Capacity
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS, SignalName
from agentscaler.core.model.sample import Sample
from agentscaler.core.model.values import replace

FIRST_RETENTION_SECONDS = 1200.0
"""The first retention time. A shorter one would notice a raised limit sooner, but finding an unchanged limit again
costs a few refused runs each time."""
RETENTION_GROWTH = 3.0
"""Each time an accepted concurrency is found again, its retention time is longer by this factor, so that fewer runs are
refused."""
MAX_RETENTION_SECONDS = 6 * 3600.0
"""The longest retention time. An agent whose limit was raised is noticed after at most this time."""
MIN_RETENTION_RUN_TIMES = 4.0
"""The shortest retention time, in mean run times. A gate needs about as long to find the limit again."""
BUSIEST_POD_TOLERANCE = 1.15
"""The busiest pod may show this multiple of a true limit, plus one run. Its count also includes very short requests,
and runs that the agent is about to refuse."""


def with_refusals(ctx: DecisionContext, old: Capacity) -> Capacity:
    """Renew, replace or expire the accepted concurrency. It is stored with the time of its last report."""
    reported = ctx.amount(SignalName.ACCEPTED_CONCURRENCY)
    known = old.accepted

    repeats_known_limit = known is not None and reported == known.value
    if repeats_known_limit:
        return replace(old, accepted=Sample(ctx.now, reported))  # The retention time starts again.

    is_credible_new_limit = reported >= 1 and _all_pods_stay_within(ctx, reported)
    if is_credible_new_limit:
        retention_seconds = _retention_seconds_for_new_report(ctx, old)
        return replace(old, accepted=Sample(ctx.now, reported), accepted_seconds=retention_seconds)

    if known is None or _is_retained(ctx, reported_at=known.at, retention_seconds=old.accepted_seconds):
        return old
    return replace(old, accepted=None)


def _all_pods_stay_within(ctx: DecisionContext, concurrency: float) -> bool:
    """Return whether the recent scrapes agree with a reported limit. A pod that serves more runs disproves it."""
    recent_scrapes = ctx.state.work
    if not recent_scrapes:
        return False
    runs_in_busiest_pod = fmean(scrape.busiest for scrape in recent_scrapes)
    return runs_in_busiest_pod <= BUSIEST_POD_TOLERANCE * concurrency + 1


def _retention_seconds_for_new_report(ctx: DecisionContext, old: Capacity) -> float:
    """Return how long a newly reported accepted concurrency is kept."""
    last_retention_seconds = old.accepted_seconds  # 0 if there has been none
    if old.accepted is not None:  # A retention time is running, and only the number has changed.
        return last_retention_seconds

    reporting_pods = ctx.state.work[-1].pods
    if reporting_pods > 1:
        return min(max(RETENTION_GROWTH * last_retention_seconds, FIRST_RETENTION_SECONDS), MAX_RETENTION_SECONDS)
    # With a single pod, a limit per pod looks the same as a quota per user. The retention time is thus only a minute.
    return RATE_SECONDS


def _is_retained(ctx: DecisionContext, reported_at: float, retention_seconds: float) -> bool:
    """Return whether a retention time still lasts. It ends at once if the clock has moved back to before the report."""
    min_retention_seconds = min(MIN_RETENTION_RUN_TIMES * ctx.amount(SignalName.SERVICE_TIME), MAX_RETENTION_SECONDS)
    return 0 <= ctx.now - reported_at < max(retention_seconds, min_retention_seconds)
