"""How long pods take to start, and whether those that were ordered come."""

from __future__ import annotations

from agentscaler.core.memory import RECENT_SECONDS, Learned
from agentscaler.core.scene import Scene
from agentscaler.core.target import Pod
from agentscaler.core.values import replace

PATIENCE, LEAST_PATIENCE_SECONDS = 3.0, 120.0
"""So many start-ups, and so long at least, a pod is waited for."""


def learn_start_up(s: Scene) -> Learned:
    """A high estimate: it rises half-way to a slower start at once, and falls a fifth of the way to a faster one."""
    estimate, seen = s.memory.learned.start_up_seconds, s.memory.learned.start_up_seen_at
    new = ((p.ready_at, p.created_at) for p in s.target.pods if p.ready_at is not None and not p.restarted)
    for ready_at, created_at in sorted(new):
        took = max(1.0, ready_at - created_at)
        if ready_at > seen and took <= RECENT_SECONDS:  # one that took longer has lost readiness and found it again
            estimate += (took - estimate) * (0.5 if took > estimate else 0.2)
        seen = max(seen, ready_at)
    return replace(s.memory.learned, start_up_seconds=estimate, start_up_seen_at=seen)


def late_pod(s: Scene) -> Pod | None:
    """The pod for whose problem those on their way are given up; None while they may still come.

    A pod that is older than one that did become ready is a broken pod, and no sign that pods do not come; so is one
    of a batch of which most came. One that was ready and restarts has come.
    """
    pods, patience = s.target.pods, max(LEAST_PATIENCE_SECONDS, PATIENCE * s.memory.learned.start_up_seconds)
    came = max((pod.created_at for pod in pods if pod.ready_at is not None or pod.was_ready), default=0.0)
    young = [pod for pod in pods if pod.created_at >= came]
    missing = [pod for pod in young if pod.ready_at is None and not pod.was_ready]
    if s.target.ready_replicas >= s.target.replicas or 2 * len(missing) < len(young):
        return None
    late = (pod for pod in missing if pod.problem or s.now - pod.created_at > patience)
    slow = "pods have not become ready for far longer than others took"
    return next((pod if pod.problem else replace(pod, problem=slow, problem_kind=slow) for pod in late), None)
