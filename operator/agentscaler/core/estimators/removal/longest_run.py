"""How long is the longest run that a release or an eviction could meet?

Each gate reports its longest successful run of about the last hour. The operator remembers the highest value, because
the pods that saw it may be gone by the next release. The remembered length halves each week, so that one unusual run
does not count for ever.

No replica count depends on it. It sets the default grace period of `spec.template`, and GracePeriodTooShort.

Example: a run of 40 minutes succeeds, and no later one takes over 5 minutes. The longest run is 40 minutes for a week,
20 minutes in the second week, and 10 minutes in the third.
"""

from __future__ import annotations

from math import ldexp

from agentscaler.api.conditions import Condition, ConditionType, Reason
from agentscaler.api.grace import period_for_measured
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import SignalName
from agentscaler.core.model.sample import Sample

HALF_LIFE_SECONDS = 7 * 24 * 3600.0
"""The longest runs of many services come once a week, such as those of a report."""
NO_RUN = Sample(0.0, 0.0)


def track(ctx: DecisionContext) -> Sample | None:
    """Return the run to remember: when it was seen, and its length in seconds."""
    seconds = round(ctx.amount(SignalName.LONGEST_RUN))
    remembered = ctx.state.longest_run
    return Sample(ctx.now, seconds) if seconds > known_seconds(remembered, ctx.now) else remembered


def known_seconds(remembered: Sample | None, now: float) -> float:
    """Return the length that a remembered run still counts with, or 0 if there is none."""
    run = remembered or NO_RUN
    halvings = max(int((now - run.at) // HALF_LIFE_SECONDS), 0)
    return ldexp(run.value, -halvings)


def outlasts_grace_period(ctx: DecisionContext) -> Condition | None:
    """Return the GracePeriodTooShort condition if the template's period would have cut that run."""
    seconds = known_seconds(ctx.state.longest_run, ctx.now)
    grace_seconds = ctx.target.grace_seconds
    if seconds <= grace_seconds:
        return None
    message = (
        f"Runs take up to {seconds:.0f} s, and Kubernetes kills a terminating pod after {grace_seconds:.0f} s. "
        "Rollouts and evictions therefore abort runs. Set terminationGracePeriodSeconds in the pod template to "
        f"{max(period_for_measured(seconds), round(seconds))}. Do that at a quiet time, because the pods that "
        "this replaces still have the old period."
    )
    return Condition(ConditionType.GRACE_PERIOD_TOO_SHORT, True, Reason.RUNS_OUTLAST_GRACE_PERIOD, message)
