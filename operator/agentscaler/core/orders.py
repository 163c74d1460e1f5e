"""Sizes that a person names: by `spec.replicas`, or at the Deployment itself."""

from __future__ import annotations

from agentscaler.core.memory import Memory, Sample
from agentscaler.core.policy import Mode, Policy, ReplicaPolicy
from agentscaler.core.settings import Settings
from agentscaler.core.target import Target
from agentscaler.core.values import replace


def with_order(
    memory: Memory, policy: Policy, target: Target, current: Settings, now: float
) -> tuple[Memory, Settings]:
    """Heed what a person has said since the last decision; what is in force, with a size that has just been named."""
    if not memory.needs:
        # Without history the present size is the last recommendation, as for the HPA.
        memory = replace(memory, needs=(Sample(now, float(target.replicas)),))
    manual = policy.replicas.manual
    if memory.manual_replicas is not None and manual != memory.manual_replicas and policy.replicas.mode is Mode.AUTO:
        # The user named a size: start again from it, once.
        current = replace(current, replicas=manual)
        memory = replace(memory, needs=(Sample(now, float(manual)),))
    return _with_manual(_with_stop(memory, policy, target, current.replicas), policy), current


def _with_manual(memory: Memory, policy: Policy) -> Memory:
    """Take note of `spec.replicas`, and of whether it is an order where the mode is not Auto."""
    manual, auto = policy.replicas.manual, policy.replicas.mode is Mode.AUTO
    changed = memory.manual_replicas is not None and manual != memory.manual_replicas
    if changed and auto and manual and policy.paused_scale_in and policy.paused_scale_out:
        return memory  # nothing moves now: the size stands when the pause ends. Zero does not wait for that.
    if changed and auto:
        memory = replace(memory, open_order=max(manual, policy.replicas.min))
    # Of an object that is new only the schema's default may be a number that nobody wrote.
    written = changed or (memory.manual_replicas is None and manual != ReplicaPolicy.manual)
    is_law = not auto and (memory.manual_is_law or written)
    return replace(memory, manual_replicas=manual, manual_is_law=is_law)


def _with_stop(memory: Memory, policy: Policy, target: Target, replicas: int) -> Memory:
    """Note that somebody scaled the Deployment to zero: the last decision left pods there, and no schedule takes them.

    An adopted one that is found at zero stands there by somebody's will, too. A zero of our own is none, also where
    the decision was lost on its way into status. `replicas`: where the target stands, or a size that has just been
    named.
    """
    last = memory.settings if memory.decided_at else None  # without a decision they are those of a forerunner
    left_pods = last.replicas > 0 if last is not None else target.adopted
    by_hand = left_pods and policy.replicas.min > 0 and not target.conflict and not target.sized_by_us
    stopped = replicas == 0 and (memory.stopped or by_hand)
    return replace(memory, stopped=stopped)
