"""The replacement of leaking pods: add replicas, wait until they are ready, then scale in by removing the old pods.

Only the replica count and deletion costs are written, so the operator needs no permission to delete pods, and the old
pod drains as in any scale-in. The capacity never falls below what it was, so the constraints that delay a scale-in
because of the load do not apply. The user's bounds, pauses and modes do.

Memory that levels off looks like a leak until it does. So the first old pod stays for a while after its successor is
ready. Its removal is then a plain scale-in, which needs no node, no room below the maximum, and no metrics.
"""

from __future__ import annotations

from math import ceil
from typing import NamedTuple

from agentscaler.api.conditions import Reason
from agentscaler.core.estimators.memory.leak import (
    is_near_ceiling,
    lookback_seconds,
    needs_witness,
    rounds_left,
    seconds_to_keep,
)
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
    """Return the age of `PodMemory.earlier_bytes` if the next decision needs `Target.pod_memory`, else None.

    With 0, it needs only the current memory of each pod.
    """
    leak = state.leak
    if not policy.replaces_leaking_pods:
        return None
    if leak is None or not (leak.is_urgent or leak.kept_pod or state.replacement):
        return None if state.climb.pods is None else 0.0
    return lookback_seconds(leak)


def obstacle(ctx: DecisionContext) -> str:
    """Return the lasting reason why leaking pods are not replaced, as a sentence for the user; empty without one."""
    policy, target = ctx.policy, ctx.target
    has_successor = ctx.state.replacement is not None or bool(ctx.state.leak and ctx.state.leak.kept_pod)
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
            not has_successor and target.replicas >= policy.replicas.max,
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
    leak = _watch_kept_pod(ctx, leak)
    turn = _remove_kept_pod(ctx, leak, proposal)
    if turn is not None:
        is_proven = ctx.now >= leak.kept_until and _is_known(ctx)
        leak = replace(leak, seen_at=ctx.now, is_proven=is_proven, kept_pod="", kept_until=0.0)
    else:
        proposal = _hold_successor(ctx, leak, proposal)
        if old is None:
            leak, old = _begin(ctx, leak, proposal)
        turn = _continue(ctx, old, proposal) if old else _Turn(None, proposal)
        leak, turn = _keep_instead(ctx, leak, turn, proposal)
    return replace(ctx, state=replace(ctx.state, leak=leak, replacement=turn.replacement)), turn.proposal


def is_blocked(ctx: DecisionContext) -> bool:
    """Return whether requested pods do not start."""
    return ctx.target.cannot_create_pods or late_pod(ctx) is not None


def _begin(ctx: DecisionContext, leak: Leak, proposal: Proposal) -> tuple[Leak, Replacement | None]:
    """Choose the fewest pods to replace at once with which every pod is gone in time."""
    pods, wanted = ctx.target.pod_memory, proposal.settings.replicas
    if pods is None or not _is_known(ctx) or late_pod(ctx) or not 0 < wanted < ctx.policy.replicas.max:
        return leak, None
    others = (pod for pod in pods if pod.name != leak.kept_pod)
    growing = [(held, pod.name) for pod in others if (held := _leaking_bytes(ctx, leak, pod))]
    line = sorted((rounds_left(ctx, leak, held), name, held) for held, name in growing)
    due = [ceil(place / ceil(max(rounds, 1))) for place, (rounds, _, _) in enumerate(line, 1) if rounds <= place]
    if not due:
        return leak, None
    names = [name for _, name, _ in line[: min(max(due), ctx.policy.replicas.max - wanted)]]
    if not leak.kept_pod:
        # Once the pods differ in age, the largest one shows no long climb. The growth of each pod confirms the leak.
        leak = replace(leak, seen_at=ctx.now)
    return leak, Replacement(names[0], line[0][2], wanted, others=tuple(names[1:]))


def _continue(ctx: DecisionContext, replacement: Replacement, proposal: Proposal) -> _Turn:
    pods, current, wanted = ctx.target.pod_memory, ctx.target.replicas, proposal.settings.replicas
    if pods is None:
        return _Turn(replacement, _hold(ctx, replacement, proposal))
    by_name = {pod.name: pod for pod in pods}
    olds = [by_name[name] for name in (replacement.pod, *replacement.others) if name in by_name]
    if any(pod.terminating for pod in olds):
        # The next replacement waits for the drain, but not for a pod that stays Terminating because its node is lost.
        since = replacement.draining_since or ctx.now
        is_stuck = ctx.now - since > ctx.target.grace_seconds + RATE_SECONDS
        return _Turn(None if is_stuck else replace(replacement, draining_since=since), proposal)
    # The load may have come to need the added pods as well. At the maximum, an old pod still has to go.
    needed = wanted if wanted > current else min(wanted, proposal.needed or 0, ctx.policy.replicas.max - 1)
    replicas, first = max(replacement.replicas, ctx.policy.replicas.min, needed), by_name.get(replacement.pod)
    has_recovered = first is not None and 0 < (first.held_bytes or 0) < RECOVERED_SHARE * replacement.held_bytes
    if first is None or has_recovered or replicas >= ctx.policy.replicas.max:
        return _Turn(None, proposal)
    staying = [pod for pod in pods if not pod.terminating]
    ready = sum(pod.ready or pod in olds for pod in staying)
    # If only some of the new pods start, as many old ones go. The others wait for the next round.
    is_short = is_blocked(ctx) and replicas < ready < current
    olds = olds[: (ready if is_short else ctx.policy.replicas.max) - replicas]
    replacement = replace(replacement, replicas=replicas, others=tuple(pod.name for pod in olds[1:]))
    # More pods than replicas: the ReplicaSet has not carried out the last scale-in yet.
    is_known = _is_known(ctx) and first.held_bytes is not None and len(staying) <= current
    if is_known and (is_short or (current < replicas + len(olds) and not is_blocked(ctx))):
        why = f"{_leak_of(replacement)}, so {'their' if replacement.others else 'its'} replacement starts"
        return _Turn(replacement, _set(proposal, replicas + len(olds), why))
    # Kubernetes would remove a pod that is not ready instead of an old one.
    if is_known and ready == current > replicas and not (ctx.target.workers_pending or ctx.target.pod_runs_unknown):
        replacement = replace(replacement, others=replacement.others[: current - replicas - 1])
        others = replacement.others
        why = f"{_leak_of(replacement)} and the other pods are ready, so {'they are' if others else 'it is'} drained"
        drained = _set(proposal, current - 1 - len(others), why)
        return _Turn(replacement, replace(drained, leaving_pod=first.name))
    return _Turn(replacement, _hold(ctx, replacement, proposal))


def _keep_instead(ctx: DecisionContext, leak: Leak, turn: _Turn, proposal: Proposal) -> tuple[Leak, _Turn]:
    """Keep the first pod of a replacement that is about to drain it, if the growth has not been tested yet."""
    old = turn.replacement
    if old is None or not turn.proposal.leaving_pod or leak.kept_pod or not needs_witness(ctx, leak):
        return leak, turn
    kept = _watch_kept_pod(ctx, replace(leak, kept_pod=old.pod))
    if kept.kept_until <= ctx.now:
        return replace(leak, is_proven=True), turn
    rest = Replacement(old.others[0], 0.0, old.replicas + 1, others=old.others[1:]) if old.others else None
    return kept, _Turn(rest, _hold(ctx, old, proposal))


def _watch_kept_pod(ctx: DecisionContext, leak: Leak) -> Leak:
    """Update the deadline of the kept pod, or forget a pod that has gone."""
    if not leak.kept_pod or ctx.target.pod_memory is None:
        return leak
    pod = next((each for each in ctx.target.pod_memory if each.name == leak.kept_pod and not each.terminating), None)
    if pod is None:
        return replace(leak, kept_pod="", kept_until=0.0)
    if pod.held_bytes is None:
        return leak
    return replace(leak, kept_until=ctx.now + seconds_to_keep(ctx, leak, pod.held_bytes))


def _remove_kept_pod(ctx: DecisionContext, leak: Leak, proposal: Proposal) -> _Turn | None:
    """Drain the kept pod whatever the load, at its deadline or if it takes the replica that other replacements need."""
    target, ready, bounds = ctx.target, ctx.target.ready_replicas, ctx.policy.replicas
    # With one other pod, that pod is its young successor.
    is_in_the_way = ctx.state.replacement is None and target.replicas >= bounds.max > max(proposal.needed or 0, 2)
    is_due = leak.kept_pod and (ctx.now >= leak.kept_until or is_in_the_way)
    # Kubernetes removes the pods that are not ready first. So those that do start are waited for.
    is_settled = ready == target.replicas or (ready < target.replicas and is_blocked(ctx))
    if not is_due or not is_settled or target.pod_memory is None or ready <= max(bounds.min, 1):
        return None
    replacement = Replacement(leak.kept_pod, 0.0, ready - 1)
    why = f"{_leak_of(replacement)} and the other pods are ready, so it is drained"
    return _Turn(replacement, replace(_set(proposal, ready - 1, why), leaving_pod=leak.kept_pod))


def _hold_successor(ctx: DecisionContext, leak: Leak, proposal: Proposal) -> Proposal:
    """Keep one more pod than the load needs while a pod is kept."""
    replicas, wanted = ctx.policy.replicas, proposal.settings.replicas
    least = min(max(replicas.min, proposal.needed or 0, 1) + 1, replicas.max)
    if not leak.kept_pod or not 0 < wanted < least or wanted > ctx.target.replicas:
        return proposal
    least = least if replicas.min >= ctx.target.replicas else min(least, ctx.target.replicas)
    why = f"pod {leak.kept_pod} stays beside its successor, to show whether its memory levels off"
    return _set(proposal, least, why)


def _hold(ctx: DecisionContext, replacement: Replacement, proposal: Proposal) -> Proposal:
    """Keep an ordinary scale-in from removing the new pods."""
    least = min(ctx.target.replicas, replacement.replicas + 1 + len(replacement.others), ctx.policy.replicas.max)
    if proposal.settings.replicas >= least:
        return proposal
    return _set(proposal, least, f"{_leak_of(replacement)} and {'are' if replacement.others else 'is'} being replaced")


def _leak_of(replacement: Replacement) -> str:
    if replacement.others:
        return f"pod {replacement.pod} and {len(replacement.others)} more leak memory"
    return f"pod {replacement.pod} leaks memory"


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


def _leaking_bytes(ctx: DecisionContext, leak: Leak, pod: PodMemory) -> float | None:
    """Return the memory of a serving pod if it has grown as the leak predicts or can grow no more, else None."""
    if not pod.ready or pod.terminating or pod.held_bytes is None:
        return None
    least = MIN_OWN_GROWTH * leak.bytes_per_second * lookback_seconds(leak)
    has_grown = pod.earlier_bytes is not None and pod.held_bytes - pod.earlier_bytes >= least
    return pod.held_bytes if has_grown or is_near_ceiling(ctx, leak, pod.held_bytes) else None
