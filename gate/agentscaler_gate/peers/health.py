"""Outlier detection for the shared queue. Pure: the caller supplies the time.

With the shared queue, a gate whose pod is full *offers* its waiting runs (agent requests) to the gates of other pods.

Question: should this pod get the runs of other pods? An agent that fails its runs quickly always has a free worker, so
it would attract every queued run. The gates therefore *eject* such a pod: for a while, they offer it no runs.

Invariant: an ejection stops only the offers. If all pods are ejected, each works alone, as without a shared queue.

Example: three runs in a row fail, which ejects the pod for 10 s. If the next run after that fails too, the pod is
ejected for 20 s. One success ends an ejection, and resets its duration.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import Final

MAX_FAILURES: Final = 3
"""Failed runs in a row that eject a pod. After an ejection, one failure is enough until a run has succeeded."""
EJECTION_SECONDS: Final = 10.0
"""The duration of the first ejection, which doubles with each further one. It is short, as failures can be a blip."""
MAX_EJECTION_SECONDS: Final = 300.0
"""The longest ejection. A longer one would fail fewer runs, but leave a repaired pod unused for longer."""
_OVERDUE_FACTOR: Final = 2.0
"""A run without a response is overdue after this multiple of the longest recent run. The pod may then be hanging."""
_MIN_OVERDUE_SECONDS: Final = 2.0
"""No run is overdue sooner than this, so that a short delay does not count against a service with very short runs."""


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
    """The number of failed runs since the last success."""
    _ejection_seconds: float = EJECTION_SECONDS
    """The duration of the next ejection."""
    _ejected_until: float = -math.inf
    _succeeded_at: float = -math.inf
    """When a run last succeeded, or its response began well."""

    def record(self, *, succeeded: bool, now: float) -> bool:
        """Record the result of a run, and return whether it has ejected the pod."""
        if succeeded:
            self._failures = 0
            self._succeeded_at = now
            self._ejection_seconds = EJECTION_SECONDS
            self._ejected_until = -math.inf
            return False
        self._failures += 1
        # Runs that were sent before an ejection can still fail during it. They must not extend it.
        if self._failures < MAX_FAILURES or now < self._ejected_until:
            return False
        self._ejected_until = now + self._ejection_seconds
        self._ejection_seconds = min(2 * self._ejection_seconds, MAX_EJECTION_SECONDS)
        return True

    def responded(self, now: float) -> None:
        """Record that a response has begun well. The pod does not hang, although the run can still fail."""
        self._succeeded_at = now

    def takes_runs(self, now: float, longest_run_seconds: float = math.inf) -> bool:
        """Return whether the pod is neither ejected nor hanging.

        It counts as hanging if a run is overdue, and the pod has answered no other run since it got that one.
        """
        if now < self._ejected_until:
            return False
        overdue_if_sent_before = now - max(_OVERDUE_FACTOR * longest_run_seconds, _MIN_OVERDUE_SECONDS)
        seems_to_hang = any(self._succeeded_at < sent_at < overdue_if_sent_before for sent_at in self.unanswered)
        return not seems_to_hang
