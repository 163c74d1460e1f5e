"""The termination grace periods that pods get if their template states none, and the period that a run calls for."""

from __future__ import annotations

from math import ceil
from typing import Final

KUBERNETES_GRACE_SECONDS: Final = 30
"""The period that Kubernetes gives a pod. After a job or a run of stated length, an agent keeps it for its shutdown."""
GATE_GRACE_SECONDS: Final = 600
"""The shortest default period of a pod with a gate. The Cluster Autoscaler grants no more by default."""
MAX_GRACE_SECONDS: Final = 4 * 3600
"""The longest period that follows from measurements. It bounds the time for which a hanging run keeps a pod."""
RUN_MARGIN: Final = 2
"""The factor on a measured run. A later run may be longer, and may first wait in the queue of its pod."""


def period_for_stated(seconds: int | None) -> int:
    """Return the grace period for work whose longest duration the user has stated, or 0 without a statement."""
    return seconds + KUBERNETES_GRACE_SECONDS if seconds else 0


def period_for_measured(seconds: float) -> int:
    """Return the grace period that the longest measured run calls for, in whole minutes."""
    return min(60 * ceil(RUN_MARGIN * seconds / 60), MAX_GRACE_SECONDS)
