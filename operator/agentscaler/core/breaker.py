"""The circuit breaker: tightened while the provider fails, back to its start when the provider has been well."""

from __future__ import annotations

from math import ceil

from agentscaler.api.conditions import Reason
from agentscaler.core import provider
from agentscaler.core.context import DecisionContext
from agentscaler.core.modes import clamp_to_ranges
from agentscaler.core.observation import RATE_SECONDS, SignalName
from agentscaler.core.policy import Mode
from agentscaler.core.proposal import Proposal
from agentscaler.core.provider import DEGRADED_SHARE, DOWN_SHARE, MIN_CALLS, MIN_FAILURES
from agentscaler.core.settings import Breaker, Knob
from agentscaler.core.values import replace

RECOVERY_SECONDS = 120.0
"""For so long the provider has to be well: failures that come in waves move a breaker once."""
WAIT_SHARE_OF_OUTAGE = 0.05
"""The open state may cost at most a twentieth of the outage again: the wait grows with its age."""


def tune_breaker(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """While most calls fail: trip early, wait longer the longer it lasts. Only calls that failed count, not refusals.

    It starts with a window of few calls: that of libraries, 100 calls, never fills at an agent's rates.
    """
    policy, since = ctx.policy.breaker, ctx.memory.upstream_bad_since
    if policy.mode is Mode.OFF or ctx.is_paused:
        return proposal
    threshold, wait = policy.failure_rate_threshold_percent, policy.wait_duration_in_open_state_seconds
    percent, seconds = threshold.start(50) if threshold else None, wait.start(30) if wait else None
    first = Breaker(percent, seconds, int(RATE_SECONDS), MIN_CALLS, permitted_calls_in_half_open_state=1)
    current = replace(
        first, **{name: value for name, value in vars(proposal.settings.breaker).items() if value is not None}
    )
    proposal = proposal.set("first", Knob.CIRCUIT_BREAKER, current, Reason.INITIAL, "initial values")
    start = replace(current, failure_rate_threshold_percent=percent, wait_duration_in_open_state_seconds=seconds)
    if since is None:
        if start == current or ctx.now - (ctx.memory.upstream_calm_since or ctx.now) < RECOVERY_SECONDS:
            return proposal
        start = replace(start, permitted_calls_in_half_open_state=1)
        return _propose(
            proposal, start, Reason.UPSTREAM_RECOVERED, "the model provider has been healthy for two minutes"
        )
    failing = provider.failure_shares(ctx)[0]
    if failing >= DEGRADED_SHARE and provider.most_calls_succeed(ctx):
        # A window of 30 calls passes the usual threshold by chance where a third of them fail.
        mild = replace(start, failure_rate_threshold_percent=threshold.max if threshold else None)
        return _propose(proposal, mild, Reason.UPSTREAM_FAILING, "most calls still succeed, so the threshold is raised")
    # Breakers that refuse tell that most calls fail before the rates of a minute do.
    if failing < (
        DEGRADED_SHARE if provider.breakers_reject(ctx, ctx.now - since + ctx.policy.interval_seconds) else DOWN_SHARE
    ):
        return proposal
    return _propose(
        proposal,
        _tightened(ctx, current, ctx.now - since),
        Reason.UPSTREAM_FAILING,
        "the provider is failing, so the breaker opens sooner",
    )


def _tightened(ctx: DecisionContext, current: Breaker, age: float) -> Breaker:
    """It still takes a few failures to trip. One trial hears of the end, but among 429s a lucky one would close it."""
    percent, seconds = current.failure_rate_threshold_percent, current.wait_duration_in_open_state_seconds
    percent = percent and min(percent, ceil(100 * MIN_FAILURES / (current.minimum_number_of_calls or MIN_CALLS)))
    # Rates look back a minute: a closed breaker says that it is over.
    if seconds and ctx.value(SignalName.BREAKER_STATE) != 0 and age * WAIT_SHARE_OF_OUTAGE >= 2 * seconds:
        seconds *= 2
    tight = replace(current, failure_rate_threshold_percent=percent, wait_duration_in_open_state_seconds=seconds)
    trials = MIN_FAILURES if provider.is_throttled(ctx) else 1
    return clamp_to_ranges(replace(tight, permitted_calls_in_half_open_state=trials), ctx.policy.breaker)


def _propose(proposal: Proposal, breaker: Breaker, reason: Reason, why: str) -> Proposal:
    return proposal.set("tune-breaker", Knob.CIRCUIT_BREAKER, breaker, reason, f"{why} ({breaker})")
