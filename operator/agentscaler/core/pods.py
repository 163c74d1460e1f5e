"""How long pods take to start, and whether those that were ordered come."""

from __future__ import annotations

from agentscaler.core.memory import Learned
from agentscaler.core.scene import Scene
from agentscaler.core.target import Pod, Target
from agentscaler.core.values import replace

LONGEST_START_UP_SECONDS = 900.0
"""A pod that took longer has lost readiness and found it again: its Ready time is not that of its start."""
PATIENCE, LEAST_PATIENCE_SECONDS = 3.0, 120.0
"""So many start-ups, and so long at least, a pod is waited for."""


def learn_start_up(learned: Learned, target: Target) -> Learned:
    """A high estimate: it rises half-way to a slower start at once, and falls a fifth of the way to a faster one."""
    estimate, seen = learned.start_up_seconds, learned.start_up_seen_at
    new = ((p.ready_at, p.created_at) for p in target.pods if p.ready_at is not None and not p.restarted)
    for ready_at, created_at in sorted(new):
        if ready_at <= seen:
            continue
        seen, took = ready_at, max(1.0, ready_at - created_at)
        if took <= LONGEST_START_UP_SECONDS:
            estimate += (took - estimate) * (0.5 if took > estimate else 0.2)
    return replace(learned, start_up_seconds=estimate, start_up_seen_at=seen)


def late_pods(s: Scene) -> str:
    """Why pods on their way are given up; empty while they may still come.

    A pod that is older than one that did become ready is a broken pod, and no sign that pods do not come; so is one
    of a batch of which most came. One that was ready and restarts has come.
    """
    if s.target.ready_replicas >= s.target.replicas:
        return ""
    came = max((pod.created_at for pod in s.target.pods if _came(pod)), default=0.0)
    young = [pod for pod in s.target.pods if pod.created_at >= came]
    missing = [pod for pod in young if not _came(pod)]
    if 2 * len(missing) < len(young):
        return ""
    patience = max(LEAST_PATIENCE_SECONDS, PATIENCE * s.memory.learned.start_up_seconds)
    for pod in missing:
        if pod.problem:
            return pod.problem
        if s.now - pod.created_at > patience:
            return "pods have not become ready for far longer than others took"
    return ""


def _came(pod: Pod) -> bool:
    return pod.ready_at is not None or pod.was_ready
