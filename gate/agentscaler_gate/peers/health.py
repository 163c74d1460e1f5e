"""Outlier detection: whether a pod should get the runs of other pods. Pure: the caller supplies the time.

An agent that fails its runs quickly always has a free worker, so it would attract every queued run. Ejection stops only
the offers. If all pods are ejected, each works alone, as it would without a shared queue.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import Final

MAX_FAILURES: Final = 3
"""Failed runs in a row that eject a pod. After an ejection, one failure is enough until a run has succeeded."""
EJECTION_SECONDS, MAX_EJECTION_SECONDS = 10.0, 300.0
"""Duration of the first ejection. It doubles with each further one."""
_OVERDUE_FACTOR, _MIN_OVERDUE_SECONDS = 2.0, 2.0


def is_success(status: int) -> bool | None:
    """Return what a run's outcome says about its pod. A client error says nothing, because any client can cause one."""
    return None if 400 <= status < 500 else status < 400


@dataclass(slots=True)
class Health:
    """The recent results of the runs in one pod.

    Attributes:
        unanswered: When each run was sent that has no response yet.
    """

    unanswered: list[float] = field(default_factory=list)
    _failures: int = 0
    _ejection_seconds: float = EJECTION_SECONDS
    _ejected_until: float = -math.inf
    _succeeded_at: float = -math.inf

    def record(self, *, succeeded: bool, now: float) -> bool:
        """Record the result of a run, and return whether it has ejected the pod."""
        if succeeded:
            self._failures, self._succeeded_at = 0, now
            self._ejection_seconds, self._ejected_until = EJECTION_SECONDS, -math.inf
            return False
        self._failures += 1
        if self._failures < MAX_FAILURES or now < self._ejected_until:
            return False
        self._ejected_until = now + self._ejection_seconds
        self._ejection_seconds = min(2 * self._ejection_seconds, MAX_EJECTION_SECONDS)
        return True

    def responded(self, now: float) -> None:
        """Record that a response has begun well. The pod does not hang, although the run can still fail."""
        self._succeeded_at = now

    def takes_runs(self, now: float, longest_run_seconds: float = math.inf) -> bool:
        """Return whether the pod is not ejected, and has answered a run since any that is overdue."""
        overdue_at = now - max(_OVERDUE_FACTOR * longest_run_seconds, _MIN_OVERDUE_SECONDS)
        return now >= self._ejected_until and not any(self._succeeded_at < at < overdue_at for at in self.unanswered)
