"""How fast a replica count may move: `behavior` of autoscaling/v2, in exact integers.

Source of the rules: the HPA of Kubernetes 1.36 (`horizontal.go`). Two differences, on purpose: the HPA
computes percentages in floating point, where +10 % of 100 gives 111 and here 110, and it never leaves zero.
"""

from __future__ import annotations

from agentscaler.core.memory import Change
from agentscaler.core.policy import PolicyType, ScalingPolicy, ScalingRules, SelectPolicy

MOST_REPLICAS, LONGEST_PERIOD_SECONDS, HPA_TOLERANCE = 1_000_000, 1800.0, 0.1
HPA_SCALE_UP = ScalingRules(
    policies=(ScalingPolicy(PolicyType.PODS, 4, 15), ScalingPolicy(PolicyType.PERCENT, 100, 15))
)
HPA_SCALE_DOWN = ScalingRules(stabilization_window_seconds=300, policies=(ScalingPolicy(PolicyType.PERCENT, 100, 15),))


def allowed(current: int, rules: ScalingRules, changes: tuple[Change, ...], now: float, *, up: bool) -> int:
    """The most replicas, or the least, that the policies of one direction allow now."""
    if rules.select_policy is SelectPolicy.DISABLED:
        return current
    select = max if up == (rules.select_policy is SelectPolicy.MAX) else min
    limits = [_limit(current, policy, changes, now, up=up) for policy in rules.policies]
    return max(select(limits or [MOST_REPLICAS]), current) if up else max(min(select(limits or [0]), current), 0)


def _limit(current: int, policy: ScalingPolicy, changes: tuple[Change, ...], now: float, *, up: bool) -> int:
    start = current - sum(c.amount for c in changes if now - c.at < policy.period_seconds)
    if policy.type is PolicyType.PODS:
        return start + policy.value if up else start - policy.value
    # A percentage of nothing would keep a service that rests at zero there.
    return -(-max(start, 1) * (100 + policy.value) // 100) if up else start * (100 - policy.value) // 100
