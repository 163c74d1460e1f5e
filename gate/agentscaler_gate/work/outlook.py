"""The rule by which a drain waits for a piece of work. No I/O.

A *drain* is the time in which a terminating pod finishes its work before the agent gets SIGTERM. It knows these states
of work that has not ended:

- *Open* work is visibly in progress, as a run or a download is. Stopping the agent would cut it for certain, so the
  drain waits until the kubelet ends the grace period.
- *Active* work has shown a sign within the last seconds, as a job that calls its model does. The drain waits until
  only the agent's time for its own shutdown is left.
- *Owed* work is silent, but known to be unfinished: an answer during a tool call, or a job within its stated duration.
  The drain waits as for active work.
- *Unseen* work may have ended without a sign, as a job that nobody polls or a session does. The drain waits as for
  active work, but only if another pod serves meanwhile.

Invariant: if two harms conflict, a lost answer is the worst, then an outage, and then a pod that waits for nothing.

If a wait is an outage, and the agent's answers have no known end message, an answer is owed for up to 10 minutes of
silence until the pod has served several. After that, it is owed for a minute, or for twice the longest earlier pause.

Example: the grace period is 600 s, and a job that nobody polls was accepted just before the drain. The agent gets
SIGTERM after 570 s. With the strategy `Recreate`, it gets SIGTERM after 60 s, when the job is no longer active.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from agentscaler_gate.protocols.pauses import DOUBT_SECONDS

WEAK_SIGN_SECONDS: Final = DOUBT_SECONDS
"""How long a drain waits after a sign that usually means no work, such as a receipt or an idle session."""
_CLOSING_SECONDS: Final = 60.0
"""The last part of a drain, in which even a socket that should stay open is closed between two answers."""
_DEFAULT_GRACE_SECONDS: Final = 30.0
"""The default of Kubernetes. The gate relies on no more if it was not told the pod's grace period."""
_SHUTDOWN_SECONDS: Final = 30.0
"""The time that a drain leaves for the agent's own shutdown."""
_SHUTDOWN_SHARE: Final = 1 / 3
"""The share of a short grace period that a drain leaves instead."""


class Outlook(NamedTuple):
    """Until when a piece of work is in each state, unless it shows another sign."""

    active_until: float = -math.inf
    unseen_until: float = -math.inf
    owed_until: float = -math.inf
    call_until: float = -math.inf
    """A call between two turns is unseen work, but only until the drain begins to close all sockets."""


OPEN: Final = Outlook(math.inf, math.inf)
"""Work that is visibly in progress."""
FLOWING: Final = Outlook(math.inf)
"""Messages that are arriving on a socket or a stream. They are only active work, because a live feed never ends."""
ENDED: Final = Outlook()
"""No work."""


@dataclass(frozen=True, slots=True)
class DrainLimits:
    """How long after its start a drain waits for work that is not open.

    Attributes:
        grace_seconds: The pod's grace period, or None if it is unknown.
        is_outage: Whether no other pod serves until this one has stopped.
        has_own_hook: Whether the agent's own `preStop` hook decides when it stops, and not the drain.
    """

    grace_seconds: float | None = None
    is_outage: bool = False
    has_own_hook: bool = False

    @property
    def active_seconds(self) -> float:
        """The limit for active work. There is none if the grace period is unknown, because it may be long."""
        return math.inf if self.grace_seconds is None else self.silent_seconds

    @property
    def silent_seconds(self) -> float:
        """The limit for owed and unseen work."""
        grace_seconds = _DEFAULT_GRACE_SECONDS if self.grace_seconds is None else self.grace_seconds
        return grace_seconds - min(_SHUTDOWN_SECONDS, _SHUTDOWN_SHARE * grace_seconds)

    @property
    def closing_seconds(self) -> float:
        """The time after which a socket closes as soon as it awaits no answer, so that the limit cuts none."""
        return max(self.silent_seconds - _CLOSING_SECONDS, self.silent_seconds / 2)

    def extended_to(self, grace_seconds: int) -> DrainLimits:
        """Return the limits for a pod that gets at least this grace period. An unknown one stays unknown."""
        return replace(self, grace_seconds=self.grace_seconds and max(self.grace_seconds, grace_seconds))

    def session_seconds(self, stated_seconds: float | None) -> float:
        """Return how long a drain serves sessions, given the value of `--session-drain-seconds`."""
        return self.silent_seconds if stated_seconds is None else min(stated_seconds, self.active_seconds)

    def waits_for(self, work: Outlook, began_at: float, now: float) -> bool:
        """Return whether a drain that began at this time still waits for a piece of work."""
        call_until = min(work.call_until, began_at + self.closing_seconds)
        silent_until = work.owed_until if self.is_outage else max(work.owed_until, work.unseen_until, call_until)
        return (
            work == OPEN
            or now < min(work.active_until, began_at + self.active_seconds)
            or now < min(silent_until, began_at + self.silent_seconds)
        )
