"""Rate limits on the replica count: `behavior` of autoscaling/v2, computed with exact integers.

The rules follow the HPA of Kubernetes 1.36 (`horizontal.go`), with two deliberate differences. The HPA computes
percentages in floating point, so +10 % of 100 is 111 there and 110 here. The HPA also never scales up from zero.
"""

from __future__ import annotations

from agentscaler.core.model.policy import PolicyType, ScalingPolicy, ScalingRules, SelectPolicy
from agentscaler.core.model.state import Change

REPLICA_COUNT_BOUND, MAX_PERIOD_SECONDS, HPA_TOLERANCE = 1_000_000, 1800.0, 0.1
"""A replica count that bounds absurd inputs, the longest period of an HPA scaling policy, and the HPA's default
tolerance."""
HPA_SCALE_UP = ScalingRules(
    policies=(ScalingPolicy(PolicyType.PODS, 4, 15), ScalingPolicy(PolicyType.PERCENT, 100, 15))
)
"""The HPA's default rules for scale-out."""
HPA_SCALE_DOWN = ScalingRules(stabilization_window_seconds=300, policies=(ScalingPolicy(PolicyType.PERCENT, 100, 15),))
"""The HPA's default rules for scale-in."""


def allowed(current: int, rules: ScalingRules, changes: tuple[Change, ...], now: float, *, up: bool) -> int:
    """Return the maximum (`up`) or minimum replica count that the policies of one direction allow now."""
    if rules.select_policy is SelectPolicy.DISABLED:
        return current
    select = max if up == (rules.select_policy is SelectPolicy.MAX) else min
    limits = [_limit(current, policy, changes, now, up=up) for policy in rules.policies]
    return max(select(limits or [REPLICA_COUNT_BOUND]), current) if up else max(min(select(limits or [0]), current), 0)


def _limit(current: int, policy: ScalingPolicy, changes: tuple[Change, ...], now: float, *, up: bool) -> int:
    start = current - sum(c.amount for c in changes if now - c.at < policy.period_seconds)
    if policy.type is PolicyType.PODS:
        return start + policy.value if up else start - policy.value
    # A percentage of zero is zero, so an idle service could never scale up from there.
    return -(-max(start, 1) * (100 + policy.value) // 100) if up else start * (100 - policy.value) // 100
