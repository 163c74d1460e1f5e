"""Circuit breaker tuning. The cost of an open breaker decides the direction.

A gate's breaker holds calls and closes on the first success, so it should open early while the provider is unreliable.
An agent's own breaker fails every run while it is open, so it should open late and try again soon.

Rates lag by a minute, so the end of a wave of errors looks like a partial outage. A breaker therefore moves only once,
until the provider has been healthy for a long time.
"""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.core.estimators.provider import MIN_CALLS
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS
from agentscaler.core.model.policy import BreakerPolicy, Mode
from agentscaler.core.model.settings import Breaker, SettingName
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.proposal import Proposal

RECOVERY_SECONDS = 900.0
"""Time for which the provider must be healthy before the breaker is reset. It outlasts the gaps between waves."""


def initial_breaker(policy: BreakerPolicy) -> Breaker:
    """Return the threshold and the open wait for a healthy provider."""
    threshold, wait = policy.failure_rate_threshold_percent, policy.wait_duration_in_open_state_seconds
    return Breaker(threshold.start(50) if threshold else None, wait.start(30) if wait else None)


def tune_breaker(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Adapt the breaker when calls begin to fail, and reset it after the provider has recovered.

    Only failed calls count, not rejected ones. The initial window holds few calls, because the usual library default of
    100 calls never fills at an agent's call rate.
    """
    policy, since = ctx.policy.breaker, ctx.state.upstream_bad_since
    is_held = ctx.is_paused or proposal.is_edited(SettingName.CIRCUIT_BREAKER)
    if policy.mode is Mode.OFF or is_held or not ctx.has_setting(SettingName.CIRCUIT_BREAKER):
        return proposal
    initial = initial_breaker(policy)
    percent, seconds = initial.failure_rate_threshold_percent, initial.wait_duration_in_open_state_seconds
    first = Breaker(percent, seconds, int(RATE_SECONDS), MIN_CALLS, permitted_calls_in_half_open_state=1)
    current = replace(
        first, **{name: value for name, value in vars(proposal.settings.breaker).items() if value is not None}
    )
    proposal = proposal.set("first", SettingName.CIRCUIT_BREAKER, current, Reason.INITIAL, "initial values")
    start = replace(current, failure_rate_threshold_percent=percent, wait_duration_in_open_state_seconds=seconds)
    if since is None:
        if start == current or ctx.now - (ctx.state.upstream_calm_since or ctx.now) < RECOVERY_SECONDS:
            return proposal
        start = replace(start, permitted_calls_in_half_open_state=1)
        return _propose(
            proposal, start, Reason.UPSTREAM_RECOVERED, "the provider is healthy, so the breaker has its initial values"
        )
    threshold, wait = policy.failure_rate_threshold_percent, policy.wait_duration_in_open_state_seconds
    if policy.in_sidecar:
        tuned = replace(current, failure_rate_threshold_percent=threshold.min if threshold else None)
        effect = "opens sooner"
    else:
        tuned = replace(
            current,
            failure_rate_threshold_percent=threshold.max if threshold else None,
            wait_duration_in_open_state_seconds=wait.min if wait else None,
        )
        effect = "rejects fewer calls that could succeed"
    return _propose(proposal, tuned, Reason.UPSTREAM_FAILING, f"provider calls have failed, so the breaker {effect}")


def _propose(proposal: Proposal, breaker: Breaker, reason: Reason, why: str) -> Proposal:
    return proposal.set("tune-breaker", SettingName.CIRCUIT_BREAKER, breaker, reason, f"{why} ({breaker})")
