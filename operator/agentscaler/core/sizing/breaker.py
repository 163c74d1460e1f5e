"""Circuit breaker tuning: tighten it while the model provider fails, and reset it after the provider recovers."""

from __future__ import annotations

from math import ceil

from agentscaler.api.conditions import Reason
from agentscaler.core.constraints.modes import clamp_to_ranges
from agentscaler.core.estimators import provider
from agentscaler.core.estimators.provider import DEGRADED_SHARE, DOWN_SHARE, MIN_CALLS, MIN_FAILURES
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS
from agentscaler.core.model.policy import BreakerPolicy, Mode
from agentscaler.core.model.settings import Breaker, SettingName
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.proposal import Proposal

RECOVERY_SECONDS = 120.0
"""Time for which the provider must be healthy before the breaker is reset, so that intermittent failures change it only
once."""
GATE_RECOVERY_SECONDS = 900.0
"""The same for a gate. Its breaker holds calls and closes on the first success, so a low threshold costs little and can
outlast the gaps between waves of errors."""
_OPENS_SOONER = "the provider is failing, so the breaker opens sooner"


def initial_breaker(policy: BreakerPolicy) -> Breaker:
    """Return the threshold and the open wait for a healthy provider."""
    threshold, wait = policy.failure_rate_threshold_percent, policy.wait_duration_in_open_state_seconds
    return Breaker(threshold.start(50) if threshold else None, wait.start(30) if wait else None)


def tune_breaker(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Make a gate's breaker open sooner while calls fail, and one that rejects calls only while most of them fail.

    Only failed calls count, not rejected ones. The initial window holds few calls, because the usual library default of
    100 calls never fills at an agent's call rate.
    """
    policy, since = ctx.policy.breaker, ctx.state.upstream_bad_since
    is_held = ctx.is_paused or proposal.is_edited(SettingName.CIRCUIT_BREAKER)
    if policy.mode is Mode.OFF or is_held or not ctx.has_setting(SettingName.CIRCUIT_BREAKER):
        return proposal
    threshold, initial = policy.failure_rate_threshold_percent, initial_breaker(policy)
    percent, seconds = initial.failure_rate_threshold_percent, initial.wait_duration_in_open_state_seconds
    first = Breaker(percent, seconds, int(RATE_SECONDS), MIN_CALLS, permitted_calls_in_half_open_state=1)
    current = replace(
        first, **{name: value for name, value in vars(proposal.settings.breaker).items() if value is not None}
    )
    proposal = proposal.set("first", SettingName.CIRCUIT_BREAKER, current, Reason.INITIAL, "initial values")
    start = replace(current, failure_rate_threshold_percent=percent, wait_duration_in_open_state_seconds=seconds)
    if since is None:
        recovery_seconds = GATE_RECOVERY_SECONDS if policy.in_sidecar else RECOVERY_SECONDS
        if start == current or ctx.now - (ctx.state.upstream_calm_since or ctx.now) < recovery_seconds:
            return proposal
        start = replace(start, permitted_calls_in_half_open_state=1)
        return _propose(
            proposal, start, Reason.UPSTREAM_RECOVERED, "the provider is healthy, so the breaker has its initial values"
        )
    if policy.in_sidecar:  # it is never raised, because the end of a wave looks like a partial outage
        early = replace(current, failure_rate_threshold_percent=threshold.min if threshold else None)
        return _propose(proposal, early, Reason.UPSTREAM_FAILING, _OPENS_SOONER)
    return _tune_rejecting(ctx, proposal, start, since)


def _tune_rejecting(ctx: DecisionContext, proposal: Proposal, start: Breaker, since: float) -> Proposal:
    """Tune the agent's own breaker in an outage. While it is open, it fails the calls that would succeed too."""
    threshold, current = ctx.policy.breaker.failure_rate_threshold_percent, proposal.settings.breaker
    failing = provider.failure_shares(ctx)[0]
    if failing >= DEGRADED_SHARE and provider.most_calls_succeed(ctx):
        # If a third of the calls fail, a window of 30 calls exceeds the usual threshold by chance.
        mild = replace(start, failure_rate_threshold_percent=threshold.max if threshold else None)
        return _propose(proposal, mild, Reason.UPSTREAM_FAILING, "most calls still succeed, so the threshold is raised")
    # Rejections by open breakers show that most calls fail sooner than the one-minute rates do.
    if failing < (
        DEGRADED_SHARE if provider.breakers_reject(ctx, ctx.now - since + ctx.policy.interval_seconds) else DOWN_SHARE
    ):
        return proposal
    return _propose(proposal, _tightened(ctx, current), Reason.UPSTREAM_FAILING, _OPENS_SOONER)


def _tightened(ctx: DecisionContext, current: Breaker) -> Breaker:
    """Return the breaker settings for an outage. It still takes several failures to open the breaker.

    One trial call is enough to detect recovery. Under rate limiting there are more, because a single lucky call would
    close the breaker.
    """
    percent = current.failure_rate_threshold_percent
    percent = percent and min(percent, ceil(100 * MIN_FAILURES / (current.minimum_number_of_calls or MIN_CALLS)))
    trials = MIN_FAILURES if provider.is_throttled(ctx) else 1
    tight = replace(current, failure_rate_threshold_percent=percent, permitted_calls_in_half_open_state=trials)
    return clamp_to_ranges(tight, ctx.policy.breaker)


def _propose(proposal: Proposal, breaker: Breaker, reason: Reason, why: str) -> Proposal:
    return proposal.set("tune-breaker", SettingName.CIRCUIT_BREAKER, breaker, reason, f"{why} ({breaker})")
