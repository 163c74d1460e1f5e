"""The replacement of a leaking pod: add a replica, wait until it is ready, then scale in by removing the old pod.

Only the replica count and deletion costs are written, so the operator needs no permission to delete pods, and the old
pod drains as in any scale-in. The capacity never falls below what it was, so the constraints that delay a scale-in
because of the load do not apply. The user's bounds, pauses and modes do.
"""

from __future__ import annotations

from typing import NamedTuple

from agentscaler.api.conditions import Reason
from agentscaler.core.estimators.leak import is_due, lookback_seconds
from agentscaler.core.estimators.startup import late_pod
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.leak import Leak, PodMemory, Replacement
from agentscaler.core.model.observation import RATE_SECONDS
from agentscaler.core.model.policy import Mode, Policy
from agentscaler.core.model.settings import SettingName
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.proposal import Proposal

MIN_OWN_GROWTH = 0.3
"""A pod is replaced only if its own memory has grown by this share of what the leak predicts."""
RECOVERED_SHARE = 0.7
"""A replacement is canceled if the pod's memory falls to this share, for example because its container restarted."""
_RULE = "replace-leaking-pod"


class _Turn(NamedTuple):
    """What one decision does about the replacement."""

    replacement: Replacement | None
    proposal: Proposal


def pod_memory_lookback(policy: Policy, state: ControllerState) -> float | None:
    """Return the age of `PodMemory.earlier_bytes` if the next decision needs `Target.pod_memory`, else None."""
    leak = state.leak
    if not policy.replaces_leaking_pods or leak is None or not (leak.is_urgent or state.replacement):
        return None
    return lookback_seconds(leak)


def obstacle(ctx: DecisionContext) -> str:
    """Return the lasting reason why leaking pods are not replaced, as a sentence for the user; empty without one."""
    policy, target = ctx.policy, ctx.target
    obstacles = (
        (policy.state_in_memory, "Pods are not replaced, because they keep state in memory."),
        (target.ignores_readiness, "Pods are not replaced, because this kind of workload chooses the pods to remove."),
        (
            ctx.knowledge is Knowledge.EXTERNAL or target.worker_gate,
            "Pods are not replaced, because their running jobs are unknown.",
        ),
        (not policy.replaces_leaking_pods, "Set spec.replaceLeakingPods to true to replace pods before that."),
        (policy.replicas.mode is not Mode.AUTO, "Pods are replaced only if spec.tuning.replicas.mode is Auto."),
        (policy.paused_scale_in or policy.paused_scale_out, "Pods are not replaced while scaling is paused."),
        (target.conflict, "Pods are not replaced while another controller sets the replica count."),
        (
            ctx.state.replacement is None and target.replicas >= policy.replicas.max,
            "A replacement needs one more replica than the maximum allows. Raise spec.tuning.replicas.max.",
        ),
    )
    return next((why for applies, why in obstacles if applies), "")


def replace_leaking_pod(ctx: DecisionContext, proposal: Proposal) -> tuple[DecisionContext, Proposal]:
    """Adjust the final replica count for a replacement, and return the context with its new state."""
    leak, old = ctx.state.leak, ctx.state.replacement
    if leak is None and old is None:
        return ctx, proposal
    # A rollout replaces every pod anyway, and a count that the user has just requested comes first.
    if leak is None or obstacle(ctx) or ctx.target.old_ready_replicas or ctx.current != ctx.live:
        return replace(ctx, state=replace(ctx.state, replacement=None)), proposal
    turn = _continue(ctx, old, proposal) if old else _begin(ctx, leak, proposal)
    if turn.replacement and not old:
        # Once the pods differ in age, the largest one shows no long climb. The growth of each pod confirms the leak.
        leak = replace(leak, seen_at=ctx.now)
    return replace(ctx, state=replace(ctx.state, leak=leak, replacement=turn.replacement)), turn.proposal


def _begin(ctx: DecisionContext, leak: Leak, proposal: Proposal) -> _Turn:
    pods, wanted = ctx.target.pod_memory, proposal.settings.replicas
    if pods is None or not _is_known(ctx) or late_pod(ctx) or not 0 < wanted < ctx.policy.replicas.max:
        return _Turn(None, proposal)
    least = MIN_OWN_GROWTH * leak.bytes_per_second * lookback_seconds(leak)
    growing = sorted(((held, pod.name) for pod in pods if (held := _grown_bytes(pod, least))), reverse=True)
    if not any(is_due(ctx, leak, held, turn) for turn, (held, _) in enumerate(growing, 1)):
        return _Turn(None, proposal)
    held, name = growing[0]
    return _continue(ctx, Replacement(name, held, wanted), proposal)


def _continue(ctx: DecisionContext, replacement: Replacement, proposal: Proposal) -> _Turn:
    pods, current, wanted = ctx.target.pod_memory, ctx.target.replicas, proposal.settings.replicas
    if pods is None:
        return _Turn(replacement, _hold(ctx, replacement, proposal))
    old = next((pod for pod in pods if pod.name == replacement.pod), None)
    if old is not None and old.terminating:
        # The next replacement waits for the drain, but not for a pod that stays Terminating because its node is lost.
        since = replacement.draining_since or ctx.now
        is_stuck = ctx.now - since > ctx.target.grace_seconds + RATE_SECONDS
        return _Turn(None if is_stuck else replace(replacement, draining_since=since), proposal)
    # The load may have come to need the added pod as well. At the maximum, the old pod still has to go.
    needed = wanted if wanted > current else min(wanted, proposal.needed or 0, ctx.policy.replicas.max - 1)
    replicas = max(replacement.replicas, ctx.policy.replicas.min, needed)
    has_recovered = old is not None and 0 < (old.held_bytes or 0) < RECOVERED_SHARE * replacement.held_bytes
    if old is None or has_recovered or replicas >= ctx.policy.replicas.max:
        return _Turn(None, proposal)
    replacement = replace(replacement, replicas=replicas)
    staying = [pod for pod in pods if not pod.terminating]
    # More pods than replicas: the ReplicaSet has not carried out the last scale-in yet.
    is_known = _is_known(ctx) and old.held_bytes is not None and len(staying) <= current
    if is_known and current <= replicas and not late_pod(ctx):
        why = f"pod {old.name} leaks memory, so its replacement starts"
        return _Turn(replacement, _set(proposal, replicas + 1, why))
    # Kubernetes would remove a pod that is not ready instead of the old one.
    is_ready = sum(pod.ready or pod is old for pod in staying) == current > replicas
    if is_known and is_ready and not (ctx.target.workers_pending or ctx.target.pod_runs_unknown):
        why = f"pod {old.name} leaks memory and the other pods are ready, so it is drained"
        return _Turn(replacement, replace(_set(proposal, current - 1, why), leaving_pod=old.name))
    return _Turn(replacement, _hold(ctx, replacement, proposal))


def _hold(ctx: DecisionContext, replacement: Replacement, proposal: Proposal) -> Proposal:
    """Keep an ordinary scale-in from removing the new pod."""
    least = min(ctx.target.replicas, replacement.replicas + 1, ctx.policy.replicas.max)
    if proposal.settings.replicas >= least:
        return proposal
    return _set(proposal, least, f"pod {replacement.pod} leaks memory and is being replaced")


def _set(proposal: Proposal, replicas: int, why: str) -> Proposal:
    """Set the replicas. The earlier steps and constraints for them no longer explain the count, so they are dropped."""
    steps = tuple(each for each in proposal.steps if each.knob is not SettingName.REPLICAS)
    kept = tuple(each for each in proposal.kept if each.knob is not SettingName.REPLICAS)
    before = next((each.before for each in proposal.steps if each.knob is SettingName.REPLICAS), None)
    settings = replace(proposal.settings, replicas=before) if isinstance(before, int) else proposal.settings
    undone = replace(proposal, settings=settings, steps=steps, kept=kept)
    return undone.set(_RULE, SettingName.REPLICAS, replicas, Reason.MEMORY_LEAK, why)


def _is_known(ctx: DecisionContext) -> bool:
    return ctx.knowledge is Knowledge.KNOWN and not (ctx.target.remembered or ctx.target.rolling_out)


def _grown_bytes(pod: PodMemory, least: float) -> float | None:
    """Return the memory of a serving pod if it has grown by at least this much, else None."""
    if not pod.ready or pod.terminating or pod.held_bytes is None or pod.earlier_bytes is None:
        return None
    return pod.held_bytes if pod.held_bytes - pod.earlier_bytes >= least else None
