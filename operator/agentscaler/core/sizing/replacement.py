"""The replacement of leaking pods: add replicas, wait until they are ready, then scale in by removing the old pods.

A pod that leaks memory is OOMKilled sooner or later, which aborts its runs. If the user allows it, the operator
replaces such a pod in time. It writes only the replica count and the pods' *deletion cost*, the annotation that tells a
ReplicaSet which pod to remove first. The operator therefore needs no permission to delete pods, and the old pod
finishes its runs as in any scale-in.

This module decides whether a replacement may proceed. Two others carry it out:

- `replacement_round` replaces one or several pods together, which is a *round*.
- `kept_pod` lets the first old pod stay beside its replacement, to see whether its memory levels off after all. That
  old pod is the *kept pod*.

Invariant: the service never has fewer ready pods than before the round. Removing the old pods therefore need not wait
for the stabilization window, or for other rules that keep pods for the load. The user's bounds, pauses and modes still
apply.

Example: one of 3 pods nears its memory limit. The count becomes 4. When the new pod is ready, the count returns to 3,
and the decision names the old pod as the one to remove.
"""

from __future__ import annotations

from agentscaler.core.estimators.memory.leak.deadline import lookback_seconds
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.leak import Leak
from agentscaler.core.model.policy import Mode, Policy
from agentscaler.core.model.state import ControllerState
from agentscaler.core.model.values import replace
from agentscaler.core.sizing import kept_pod
from agentscaler.core.sizing.proposal import Proposal
from agentscaler.core.sizing.replacement_round import Progress, begin_round, continue_round


def pod_memory_lookback(policy: Policy, state: ControllerState) -> float | None:
    """Tell the controller whether to read the memory of each pod for the next decision, which takes extra queries.

    Returns:
        None if the decision does not need `Target.pod_memory`, and 0 if it needs only the current memory. Otherwise,
        the age in seconds of the sample to read as `PodMemory.earlier_bytes`.
    """
    if not policy.replaces_leaking_pods:
        return None
    leak = state.leak
    # A pod may soon be due for replacement, is being watched, or is being replaced.
    if leak is not None and (leak.is_urgent or leak.kept_pod or state.replacement):
        return lookback_seconds(leak)
    # Leak detection usually watches only the largest pod. It watches each pod if the largest could hide another's leak.
    tracks_each_pod = state.climb.pods is not None
    return 0.0 if tracks_each_pod else None


def obstacle(ctx: DecisionContext) -> str:
    """Return the lasting reason why leaking pods are not replaced, as a sentence for the user; empty without one."""
    policy = ctx.policy
    target = ctx.target
    if policy.state_in_memory:
        return "Pods are not replaced, because they keep state in memory."
    if target.ignores_readiness:  # A StatefulSet, for example, has no deletion cost.
        return "Pods are not replaced, because this kind of workload chooses the pods to remove."
    takes_jobs_from_broker = ctx.knowledge is Knowledge.EXTERNAL or target.worker_gate
    if takes_jobs_from_broker:
        return "Pods are not replaced, because their running jobs are unknown."
    if not policy.replaces_leaking_pods:
        return "Set spec.replaceLeakingPods to true to replace pods before that."
    if policy.replicas.mode is not Mode.AUTO:
        return "Pods are replaced only if spec.tuning.replicas.mode is Auto."
    if policy.paused_scale_in or policy.paused_scale_out:
        return "Pods are not replaced while scaling is paused."
    if target.conflict:
        return "Pods are not replaced while another controller sets the replica count."
    # A round in progress or a kept pod has added a replica itself, so the maximum is no obstacle then.
    has_successor = ctx.state.replacement is not None or bool(ctx.state.leak and ctx.state.leak.kept_pod)
    if target.replicas >= policy.replicas.max and not has_successor:
        return "A replacement needs one more replica than the maximum allows. Raise spec.tuning.replicas.max."
    return ""


def replace_leaking_pod(ctx: DecisionContext, proposal: Proposal) -> tuple[DecisionContext, Proposal]:
    """Adjust the final replica count for a replacement, and return the context with the replacement's new state."""
    leak = ctx.state.leak
    if leak is None and ctx.state.replacement is None:
        return ctx, proposal
    if leak is None or _cancels_round(ctx):
        # Forget the round. The ordinary rules remove any replica that it has added.
        return replace(ctx, state=replace(ctx.state, replacement=None)), proposal
    leak, progress = _advance(ctx, leak, proposal)
    state = replace(ctx.state, leak=leak, replacement=progress.replacement)
    return replace(ctx, state=state), progress.proposal


def _cancels_round(ctx: DecisionContext) -> bool:
    """Return whether something prevents a replacement, or takes precedence over it."""
    is_rolling_out = ctx.target.old_ready_replicas > 0  # A rollout replaces every pod anyway.
    # The two differ only if the user has just edited `spec.replicas`.
    has_new_replica_request = ctx.current != ctx.live
    return bool(obstacle(ctx)) or is_rolling_out or has_new_replica_request


def _advance(ctx: DecisionContext, leak: Leak, proposal: Proposal) -> tuple[Leak, Progress]:
    """Take the next step: remove the kept pod if it is due, and otherwise begin or continue a round."""
    leak = kept_pod.update_deadline(ctx, leak)
    if kept_pod.should_be_removed(ctx, leak, proposal):
        return kept_pod.remove(ctx, leak, proposal)
    proposal = kept_pod.protect_successor(ctx, leak, proposal)

    replacement = ctx.state.replacement
    if replacement is None:
        replacement = begin_round(ctx, leak, proposal)
        if replacement is None:
            return leak, Progress(None, proposal)
        if not leak.kept_pod:
            # A leak is forgotten unless it is confirmed from time to time. The usual confirmation is a long rise in the
            # memory of the largest pod. Replacements interrupt that rise, because they keep removing the largest pod.
            # `begin_round` has just found growth in single pods, so that counts as the confirmation.
            leak = replace(leak, seen_at=ctx.now)
    progress = continue_round(ctx, replacement, proposal)
    return kept_pod.keep_instead_of_draining(ctx, leak, progress, proposal)
