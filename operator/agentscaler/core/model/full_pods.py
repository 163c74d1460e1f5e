"""What the operator remembers about a queue whose running jobs it cannot count. See `estimators.demand.full_pods`."""

from __future__ import annotations

from dataclasses import dataclass

from agentscaler.core.model.sample import Sample


@dataclass(frozen=True)
class FullPods:
    """The evidence on how many pods are full while jobs wait in a broker."""

    proven: int
    """The pods that were ready when jobs began to wait, or when new pods last took some."""
    since: float
    """Since when jobs have waited without interruption."""
    tested_at: float
    """When the operator last had a reason to add pods, or last waited for them."""
    seen_at: float
    """When a job was last seen waiting."""
    waiting: float
    """The waiting jobs at the last decision."""
    most_waiting: float
    """The most jobs that have waited since the queue was last empty, or pods were last proven."""
    ready: int
    """The ready pods at the last decision."""
    starts: tuple[Sample, ...] = ()
    """How many pods became ready at each decision of the last minute."""
    usual_fall: float = 0.0
    """The most jobs by which the queue has shrunk from one decision to the next without new pods."""
    fell_at: float | None = None
    """When the queue last shrank; None if it has not done so since it stood still."""
    has_ignored_pods: bool = False
    """Whether jobs have kept waiting although pods were added, which suggests a rate limit."""
