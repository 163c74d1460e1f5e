"""One *round* of the replacement of leaking pods: the operator replaces one or several pods together.

The module `replacement` calls this one in each decision while a memory leak is known. An *old pod* is a leaking pod
that must be gone before it runs out of memory. To *drain* a pod is to remove it and let it finish its runs.

A round has four phases:

1. Choose the old pods.
2. Add one replica for each of them.
3. When all pods are ready, remove those replicas again, and name the old pods as the ones to go.
4. Wait until the old pods have drained.

The state does not say which phase is next. That follows from the live pods, so a restarted operator resumes the round.

Rounds follow one another, so a pod's remaining time is counted in rounds. Example: three pods have time left for 1.5,
1.8 and 2 rounds. With one pod per round, the third would be gone only after 3 rounds. The first round therefore
replaces two pods.
"""

from __future__ import annotations

from math import ceil
from typing import NamedTuple

from agentscaler.api.conditions import Reason
from agentscaler.core.estimators.memory.leak.deadline import is_near_ceiling, lookback_seconds, rounds_left
from agentscaler.core.estimators.startup import blocking_pod, is_blocked
from agentscaler.core.model.context import DecisionContext, Knowledge
from agentscaler.core.model.leak import Leak, PodMemory, Replacement
from agentscaler.core.model.observation import RATE_SECONDS
from agentscaler.core.model.settings import SettingName
from agentscaler.core.model.values import replace
from agentscaler.core.sizing.proposal import Proposal
from agentscaler.core.sizing.rules import Rule

MIN_OWN_GROWTH = 0.3
"""The share of the leak's predicted growth that a pod's own memory must show before the pod is replaced.

A pod that is large but no longer grows is thus not replaced. The share is well below 1, because pods leak at different
rates.
"""
RECOVERED_SHARE = 0.7
"""The share of its earlier memory below which a pod has recovered, which cancels the round.

A restart of the container has that effect. A share closer to 1 would cancel rounds for ordinary variation.
"""


class Progress(NamedTuple):
    """What one decision does about the replacement."""

    replacement: Replacement | None
    """The round that is in progress afterwards, if any."""
    proposal: Proposal


class _Candidate(NamedTuple):
    """A leaking pod. Candidates sort by urgency."""

    rounds_left: float
    """How many rounds in a row can end before the pod must be gone."""
    name: str
    held_bytes: float


def is_service_known(ctx: DecisionContext) -> bool:
    """Return whether the metrics are complete, the workload could be read, and no rollout is changing its pods."""
    is_workload_unreadable = ctx.target.remembered
    return ctx.knowledge is Knowledge.KNOWN and not is_workload_unreadable and not ctx.target.rolling_out


def begin_round(ctx: DecisionContext, leak: Leak, proposal: Proposal) -> Replacement | None:
    """Choose the old pods of a new round. Return None if no pod is due yet, or if no round can begin now."""
    pods = ctx.target.pod_memory
    # A round needs the memory of each pod, and is useless while new pods do not start.
    if pods is None or not is_service_known(ctx) or blocking_pod(ctx):
        return None
    proposed_replicas = proposal.settings.replicas
    free_replicas = ctx.policy.replicas.max - proposed_replicas
    if proposed_replicas <= 0 or free_replicas <= 0:  # All pods go anyway, or the maximum leaves no room for a new one.
        return None

    candidates = _candidates(ctx, leak, pods)
    pods_per_round = _pods_per_round(candidates)
    if not pods_per_round:
        return None
    first, *others = candidates[: min(pods_per_round, free_replicas)]
    return Replacement(first.name, first.held_bytes, proposed_replicas, others=tuple(pod.name for pod in others))


def _candidates(ctx: DecisionContext, leak: Leak, pods: tuple[PodMemory, ...]) -> list[_Candidate]:
    """Return the serving pods that have grown as the leak predicts or can grow no more, the most urgent first."""
    # `held_bytes` is a pod's memory now, and `earlier_bytes` its memory `lookback_seconds` ago.
    min_growth_bytes = MIN_OWN_GROWTH * leak.bytes_per_second * lookback_seconds(leak)
    candidates = []
    for pod in pods:
        is_serving = pod.ready and not pod.terminating
        if pod.name == leak.kept_pod or not is_serving or not pod.held_bytes:
            continue
        has_grown = pod.earlier_bytes is not None and pod.held_bytes - pod.earlier_bytes >= min_growth_bytes
        # A pod near its heap limit stops growing, but its runs are about to fail.
        if has_grown or is_near_ceiling(ctx, leak, pod.held_bytes):
            candidates.append(_Candidate(rounds_left(ctx, leak, pod.held_bytes), pod.name, pod.held_bytes))
    return sorted(candidates)


def _pods_per_round(candidates: list[_Candidate]) -> int:
    """Return the fewest pods to replace at once with which every pod is gone in time, or 0 if all can still wait.

    The candidates are replaced in order of urgency. The pod at position n is gone only when n pods have been replaced.
    If it has r rounds left, each round must therefore replace n / r pods. The result is the highest such number.

    In the module's example, the first pod can wait. The second needs 2 / 2 = 1 pod per round, because its 1.8 rounds
    are rounded up. The third needs 3 / 2, which is rounded up to 2.
    """
    pods_per_round = 0
    for position, candidate in enumerate(candidates, start=1):
        # With one pod per round, this pod would be gone after `position` rounds.
        is_due = candidate.rounds_left <= position
        if is_due:
            whole_rounds = ceil(max(candidate.rounds_left, 1))  # Even an overdue pod takes one round to replace.
            pods_per_round = max(pods_per_round, ceil(position / whole_rounds))
    return pods_per_round


def continue_round(ctx: DecisionContext, replacement: Replacement, proposal: Proposal) -> Progress:
    """Find the phase that the round has reached, and act on it. End the round if it is complete or pointless."""
    pods = ctx.target.pod_memory
    if pods is None:  # The pods could not be read, so the round waits.
        return Progress(replacement, protect_new_pods(ctx, replacement, proposal))
    pods_by_name = {pod.name: pod for pod in pods}
    old_pods = [pods_by_name[name] for name in (replacement.pod, *replacement.others) if name in pods_by_name]
    if any(pod.terminating for pod in old_pods):
        # Phase 4: the scale-in has happened.
        return Progress(_wait_for_drain(ctx, replacement), proposal)

    first_pod = pods_by_name.get(replacement.pod)
    if first_pod is None or _has_recovered(first_pod, replacement):
        # The old pod has gone or has freed its memory, so the round is over.
        return Progress(None, proposal)
    final_replicas = _replicas_after_round(ctx, replacement, proposal)
    if final_replicas >= ctx.policy.replicas.max:  # No replica is left for a new pod.
        return Progress(None, proposal)
    return _add_or_drain(ctx, replace(replacement, replicas=final_replicas), proposal, pods, old_pods)


def _wait_for_drain(ctx: DecisionContext, replacement: Replacement) -> Replacement | None:
    """Keep the round open while an old pod drains, so that the next round waits for it.

    A pod whose node is lost stays Terminating, so the wait ends soon after the grace period.
    """
    draining_since = replacement.draining_since or ctx.now
    is_stuck = ctx.now - draining_since > ctx.target.grace_seconds + RATE_SECONDS
    return None if is_stuck else replace(replacement, draining_since=draining_since)


def _has_recovered(pod: PodMemory, replacement: Replacement) -> bool:
    """Return whether the pod is known to use far less memory than when the round began."""
    return 0 < (pod.held_bytes or 0) < RECOVERED_SHARE * replacement.held_bytes


def _replicas_after_round(ctx: DecisionContext, replacement: Replacement, proposal: Proposal) -> int:
    """Return the count without the old pods. It rises if the load has come to need the added pods as well."""
    bounds = ctx.policy.replicas
    proposed_replicas = proposal.settings.replicas
    is_scale_out = proposed_replicas > ctx.target.replicas
    if is_scale_out:
        for_load = proposed_replicas
    else:
        # The result stays one below the user's maximum, which leaves room for one new pod. Otherwise a service whose
        # load needs the maximum could not finish the round.
        highest_count = bounds.max - 1
        # The proposed count may still include this round's new pods, so only the load's own need counts.
        for_load = min(proposed_replicas, proposal.needed or 0, highest_count)
    return max(replacement.replicas, bounds.min, for_load)


def _add_or_drain(
    ctx: DecisionContext,
    replacement: Replacement,
    proposal: Proposal,
    pods: tuple[PodMemory, ...],
    old_pods: list[PodMemory],
) -> Progress:
    """Add the new pods if they are missing, drain the old ones if all others are ready, and otherwise wait.

    Example: a round replaces 2 of 5 pods, so `final_replicas` is 5. The first call raises the count to 7. Later calls
    keep it there until all 7 pods are ready, and then return it to 5 and name the two old pods. If only one new pod can
    start, the count first falls to 6, and the round replaces only one old pod.
    """
    current = ctx.target.replicas
    final_replicas = replacement.replicas
    staying_pods = [pod for pod in pods if not pod.terminating]
    # An old pod counts even if it is not ready, because it is the one to be removed.
    ready_pods = sum(pod.ready or pod in old_pods for pod in staying_pods)

    # If only some of the new pods can start, the round shrinks to that number of old pods. The other old pods wait for
    # the next round.
    have_only_some_started = is_blocked(ctx) and final_replicas < ready_pods < current
    reachable_replicas = ready_pods if have_only_some_started else ctx.policy.replicas.max
    old_pods = old_pods[: reachable_replicas - final_replicas]
    replacement = replace(replacement, others=tuple(pod.name for pod in old_pods[1:]))
    replicas_with_new_pods = final_replicas + len(old_pods)

    is_scale_in_pending = len(staying_pods) > current  # The ReplicaSet has not carried out the last scale-in yet.
    is_memory_known = old_pods[0].held_bytes is not None
    if is_service_known(ctx) and is_memory_known and not is_scale_in_pending:
        # Phase 2: set the count to one additional replica for each old pod.
        can_add_missing_pods = current < replicas_with_new_pods and not is_blocked(ctx)
        if can_add_missing_pods or have_only_some_started:
            pronoun = "their" if replacement.others else "its"
            why = f"{_describe_leak(replacement)}, so {pronoun} replacement starts"
            return Progress(replacement, override_replicas(proposal, replicas_with_new_pods, why))
        # Phase 3. All pods must be ready, because Kubernetes would remove an unready pod instead of an old one.
        are_new_pods_ready = ready_pods == current and current > final_replicas
        # Like any scale-in, this one waits until the pods have reported their new workers and their runs.
        must_scale_in_wait = ctx.target.workers_pending or ctx.target.pod_runs_unknown
        if are_new_pods_ready and not must_scale_in_wait:
            return _drain_added_replicas(ctx, replacement, proposal)
    return Progress(replacement, protect_new_pods(ctx, replacement, proposal))


def _drain_added_replicas(ctx: DecisionContext, replacement: Replacement, proposal: Proposal) -> Progress:
    """Drain one old pod for each replica that has been added."""
    added_replicas = ctx.target.replicas - replacement.replicas
    replacement = replace(replacement, others=replacement.others[: added_replicas - 1])
    leaving_pods = 1 + len(replacement.others)
    return drain_old_pods(replacement, proposal, ctx.target.replicas - leaving_pods)


def drain_old_pods(replacement: Replacement, proposal: Proposal, replicas: int) -> Progress:
    """Scale in to `replicas`, and name the old pods as those to remove."""
    subject = "they are" if replacement.others else "it is"
    why = f"{_describe_leak(replacement)} and the other pods are ready, so {subject} drained"
    proposal = override_replicas(proposal, replicas, why)
    return Progress(replacement, replace(proposal, leaving_pod=replacement.pod))


def protect_new_pods(ctx: DecisionContext, replacement: Replacement, proposal: Proposal) -> Proposal:
    """Keep an ordinary scale-in from removing the new pods, which the load does not need."""
    replicas_with_new_pods = replacement.replicas + 1 + len(replacement.others)
    minimum = min(ctx.target.replicas, replicas_with_new_pods, ctx.policy.replicas.max)
    if proposal.settings.replicas >= minimum:
        return proposal
    verb = "are" if replacement.others else "is"
    return override_replicas(proposal, minimum, f"{_describe_leak(replacement)} and {verb} being replaced")


def _describe_leak(replacement: Replacement) -> str:
    """Return the clause with which the messages of a round begin."""
    if replacement.others:
        return f"pod {replacement.pod} and {len(replacement.others)} more leak memory"
    return f"pod {replacement.pod} leaks memory"


def override_replicas(proposal: Proposal, replicas: int, why: str) -> Proposal:
    """Set the replicas for a replacement, and make that the only explanation of the count.

    A proposal lists the *steps* that have changed each setting, and the constraints that have bound it. Those of the
    replicas no longer explain the count, so they are dropped. The count is first put back to its value before the first
    step, so that the user reads one change from the live count to the new one.
    """
    settings = proposal.settings
    first_step = next((step for step in proposal.steps if step.setting is SettingName.REPLICAS), None)
    if first_step is not None and isinstance(first_step.before, int):
        settings = replace(settings, replicas=first_step.before)
    without_replica_steps = replace(
        proposal,
        settings=settings,
        steps=tuple(step for step in proposal.steps if step.setting is not SettingName.REPLICAS),
        binding_constraints=tuple(
            constraint for constraint in proposal.binding_constraints if constraint.setting is not SettingName.REPLICAS
        ),
    )
    return without_replica_steps.set_replicas(
        "replace-leaking-pod", Rule.LEAK_REPLACEMENT, replicas, Reason.MEMORY_LEAK, why
    )
