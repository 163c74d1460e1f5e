"""When should the circuit breaker open, and for how long?

A pod's circuit breaker *opens*, and stops calling the model provider, when the share of failed calls reaches a
threshold. This module tunes that threshold and the open time. The right direction depends on what an open breaker
costs:

- A gate's breaker holds calls and closes on the first success. It should open early.
- An agent's own breaker fails every run while it is open. It should open late and try again soon.

Neither choice costs anything while the provider is healthy (see benchmarks/tuning.md), so a breaker starts with it. The
values change only if the user has stated other initial values, or ranges that go further.

Invariant: a breaker has one of only two sets of values, the initial ones or those for a failing provider. The values do
not follow the measured share of failed calls. That share is an average over the last minute, so it passes through every
intermediate value after a wave of errors, and the breaker's settings would keep changing.

Example: the threshold may be 20 to 80 %, and `initial` is 50 %. When calls fail, a gate's breaker gets 20 % and an
agent's own gets 80 %. Both return to 50 % after the provider has been healthy for 15 minutes.
"""

from __future__ import annotations

from agentscaler.api.conditions import Reason
from agentscaler.core.model.context import DecisionContext
from agentscaler.core.model.observation import RATE_SECONDS
from agentscaler.core.model.policy import BreakerPolicy, Mode
from agentscaler.core.model.settings import Breaker, SettingName
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.proposal import Proposal

RECOVERY_SECONDS = 900.0
"""The time, in seconds, for which the provider must be healthy before the breaker is reset.

It outlasts the gaps between waves of errors.
"""
MIN_CALLS = 10
"""The calls that a breaker must see before it can open. It is low, because an agent makes few calls per minute."""
GATE_START = (20, 30)
"""The threshold in percent and the open time in seconds of a gate's breaker, unless the user sets `initial`."""
AGENT_START = (80, 5)
"""The same for an agent's own breaker."""


def _initial_breaker(policy: BreakerPolicy) -> Breaker:
    """Return the threshold and the open time for a healthy provider. A value without a range stays unset."""
    threshold = policy.failure_rate_threshold_percent
    open_seconds = policy.wait_duration_in_open_state_seconds
    default_percent, default_seconds = GATE_START if policy.in_sidecar else AGENT_START
    return Breaker(
        failure_rate_threshold_percent=threshold.start(default_percent) if threshold else None,
        wait_duration_in_open_state_seconds=open_seconds.start(default_seconds) if open_seconds else None,
    )


def tune_breaker(ctx: DecisionContext, proposal: Proposal) -> Proposal:
    """Adapt the breaker when calls begin to fail, and reset it after the provider has recovered."""
    policy = ctx.policy.breaker
    if policy.mode is Mode.OFF or ctx.is_paused or proposal.is_edited(SettingName.CIRCUIT_BREAKER):
        return proposal
    if not ctx.has_setting(SettingName.CIRCUIT_BREAKER):  # Nothing shows that these pods have a breaker.
        return proposal
    initial = _initial_breaker(policy)
    breaker = _with_first_values(proposal.settings.breaker, initial)
    proposal = proposal.set("first", SettingName.CIRCUIT_BREAKER, breaker, Reason.INITIAL, "initial values")
    is_provider_failing = ctx.state.upstream_bad_since is not None
    if not is_provider_failing:
        return _reset_after_recovery(ctx, proposal, initial)
    return _adapt_to_failures(policy, proposal)


def _with_first_values(breaker: Breaker, initial: Breaker) -> Breaker:
    """Return the breaker with a first value for each field that has none yet."""
    first_values = replace(
        initial,
        sliding_window_seconds=int(RATE_SECONDS),
        # The usual default of libraries is 100 calls, which an agent's call rate never reaches within the window.
        minimum_number_of_calls=MIN_CALLS,
        # After its open time, the breaker lets one call through to see whether the provider has recovered.
        permitted_calls_in_half_open_state=1,
    )
    current_values = {name: value for name, value in vars(breaker).items() if value is not None}
    return replace(first_values, **current_values)


def _reset_after_recovery(ctx: DecisionContext, proposal: Proposal, initial: Breaker) -> Proposal:
    """Restore the initial values once the provider has been healthy for long enough."""
    breaker = proposal.settings.breaker
    restored = replace(
        breaker,
        failure_rate_threshold_percent=initial.failure_rate_threshold_percent,
        wait_duration_in_open_state_seconds=initial.wait_duration_in_open_state_seconds,
    )
    healthy_since = ctx.state.upstream_calm_since or ctx.now  # A provider of unknown health has not recovered.
    healthy_seconds = ctx.now - healthy_since
    if restored == breaker or healthy_seconds < RECOVERY_SECONDS:
        return proposal
    restored = replace(restored, permitted_calls_in_half_open_state=1)
    why = "the provider is healthy, so the breaker has its initial values"
    return _propose(proposal, restored, Reason.UPSTREAM_RECOVERED, why)


def _adapt_to_failures(policy: BreakerPolicy, proposal: Proposal) -> Proposal:
    """Move the breaker to the end of the user's ranges at which a failing provider does the least harm."""
    breaker = proposal.settings.breaker
    threshold = policy.failure_rate_threshold_percent
    open_seconds = policy.wait_duration_in_open_state_seconds
    is_breaker_of_gate = policy.in_sidecar
    if is_breaker_of_gate:
        adapted = replace(breaker, failure_rate_threshold_percent=threshold.min if threshold else None)
        effect = "opens sooner"
    else:
        adapted = replace(
            breaker,
            failure_rate_threshold_percent=threshold.max if threshold else None,
            wait_duration_in_open_state_seconds=open_seconds.min if open_seconds else None,
        )
        effect = "rejects fewer calls that could succeed"
    return _propose(proposal, adapted, Reason.UPSTREAM_FAILING, f"provider calls have failed, so the breaker {effect}")


def _propose(proposal: Proposal, breaker: Breaker, reason: Reason, why: str) -> Proposal:
    return proposal.set("tune-breaker", SettingName.CIRCUIT_BREAKER, breaker, reason, f"{why} ({breaker})")
