"""How far may the replica count change now, under the rate limits of `behavior` in autoscaling/v2?

A user can copy the field `behavior` from an HPA into the spec. Its *policies* each allow a change by some pods or some
percent within a period. The rules here follow the HPA of Kubernetes 1.36 (`horizontal.go`), with two deliberate
differences. The HPA computes percentages in floating point, so +10 % of 100 is 111 there and 110 here. The HPA also
never scales up from zero, whereas this module allows that.

Example: a policy allows 4 more pods in 60 s. The service has 10 pods, of which 3 were added 20 s ago. The period began
with 7 pods, so the service may now have 11.
"""

from __future__ import annotations

from agentscaler.core.model.policy import PolicyType, ScalingPolicy, ScalingRules, SelectPolicy
from agentscaler.core.model.state import Change

REPLICA_COUNT_BOUND = 1_000_000
"""A replica count that no real service reaches. It stands for "unlimited", and keeps absurd inputs finite."""
MAX_PERIOD_SECONDS = 1800.0
"""The longest period that an HPA's scaling policy may have, in seconds. Older changes need not be remembered."""
HPA_TOLERANCE = 0.1
"""The HPA's default tolerance: it skips a change of up to this share of the replicas."""
HPA_SCALE_UP = ScalingRules(
    policies=(ScalingPolicy(PolicyType.PODS, 4, 15), ScalingPolicy(PolicyType.PERCENT, 100, 15))
)
"""The HPA's default rules for scale-out."""
HPA_SCALE_DOWN = ScalingRules(stabilization_window_seconds=300, policies=(ScalingPolicy(PolicyType.PERCENT, 100, 15),))
"""The HPA's default rules for scale-in."""


def allowed(current: int, rules: ScalingRules, changes: tuple[Change, ...], now: float, *, up: bool) -> int:
    """Return the maximum (`up`) or minimum replica count that the policies of one direction allow now.

    Each policy gives its own bound, and `select_policy` chooses one of them. The result never forces a change: a
    maximum is at least `current`, and a minimum at most `current`.
    """
    if rules.select_policy is SelectPolicy.DISABLED:
        return current
    periods = [(policy, _replicas_at_period_start(current, policy, changes, now)) for policy in rules.policies]
    allows_largest_change = rules.select_policy is SelectPolicy.MAX
    if up:
        maximums = [_maximum(policy, start) for policy, start in periods] or [REPLICA_COUNT_BOUND]
        maximum = max(maximums) if allows_largest_change else min(maximums)
        return max(maximum, current)
    minimums = [_minimum(policy, start) for policy, start in periods] or [0]
    minimum = min(minimums) if allows_largest_change else max(minimums)
    return max(min(minimum, current), 0)


def _replicas_at_period_start(current: int, policy: ScalingPolicy, changes: tuple[Change, ...], now: float) -> int:
    return current - sum(change.amount for change in changes if now - change.at < policy.period_seconds)


def _maximum(policy: ScalingPolicy, start: int) -> int:
    """Return the most replicas that a policy allows in a period that began with `start`. A percentage rounds up."""
    if policy.type is PolicyType.PODS:
        return start + policy.value
    # A percentage of zero is zero, so a service without pods counts as having one.
    hundredths = max(start, 1) * (100 + policy.value)
    return (hundredths + 99) // 100


def _minimum(policy: ScalingPolicy, start: int) -> int:
    """Return the fewest replicas that a policy allows in a period that began with `start`. A percentage rounds down."""
    if policy.type is PolicyType.PODS:
        return start - policy.value
    return start * (100 - policy.value) // 100
