"""Tells whether an agent that has replied to a WebSocket message at once is still preparing the answer. No I/O.

A *turn* begins with a message of the client. Many agents acknowledge that message at once, and are then silent while
the model thinks, or while the message waits for one of the agent's own slots. The *answer* is what the agent sends a
second or more after the client's message. One turn cannot show whether an immediate reply was all, so the gate learns
that for each *kind* of turn: those on one route that open a connection, or those on that route that come later.

Invariant: a turn is awaited only if enough turns of its kind were answered after a silence, and only for a limited
time.

The gate sees only the sizes and times of messages, so it misjudges these cases:

- A new pod does not count the silence until it has given its first late answers.
- A progress report after more than a second passes for the answer, so the silence after it is not counted.
- A message that needs only its immediate reply is awaited like the others of its kind, until the client's next message.
- Notifications that regularly follow an immediate reply pass for answers.
- A very short message, such as `yes`, passes for a heartbeat. Only the time in which its answer arrives is counted.

Example: a client asks at 0 s, the agent acknowledges at 0.01 s, and answers at 12 s. The next turns of that kind are
awaited for up to 30 s. The logins on the same route are of another kind, and are not awaited.
"""

from __future__ import annotations

import math
from collections import deque
from dataclasses import dataclass, field
from typing import Final

from cachetools import LRUCache

from agentscaler_runtime.kinds import QUICK_SECONDS, SAMPLES
from agentscaler_runtime.quick_lane import MAX_KINDS
from agentscaler_runtime.socket_activity import HEARTBEAT_BYTES, REPLY_SECONDS

_LONGEST_TURN_SECONDS: Final = 600.0
"""A message that comes later than this is more likely a notification than an answer."""
_PATIENCE_MARGIN: Final = 1.5
"""The factor on the longest recent wait for an answer. It lets the patience grow with an overloaded agent's queue."""
_TURNS_PER_ANSWER: Final = 5
"""One of this many turns must get an answer. With fewer, most awaited turns would be load that does not exist."""
_ANSWER_MESSAGES: Final = 3
"""Fewer short messages can be a heartbeat that happens to follow the acknowledgement."""


@dataclass(slots=True)
class TurnKind:
    """What has followed the silence in the latest turns of one kind."""

    is_opening: bool
    _were_answered: deque[bool] = field(default_factory=lambda: deque(maxlen=SAMPLES))
    _wait_seconds: deque[float] = field(default_factory=lambda: deque(maxlen=SAMPLES))

    @property
    def answers_late(self) -> bool:
        """Whether a silent turn is probably waiting for its answer."""
        return 0 < len(self._were_answered) <= _TURNS_PER_ANSWER * sum(self._were_answered)

    @property
    def patience_seconds(self) -> float:
        """How long after the client's message an answer is due."""
        longest_seconds = max(self._wait_seconds, default=0.0)
        return min(max(REPLY_SECONDS, _PATIENCE_MARGIN * longest_seconds), _LONGEST_TURN_SECONDS)

    def answered(self, wait_seconds: float) -> None:
        """Record a turn whose answer came after a silence."""
        self._were_answered.append(True)
        self._wait_seconds.append(wait_seconds)

    def unanswered(self) -> None:
        """Record a turn whose answer was not there when it was due, or when the client sent its next message."""
        self._were_answered.append(False)


class TurnKinds:
    """The kinds of turns that one gate has seen."""

    def __init__(self) -> None:
        self._kinds: LRUCache[tuple[str, bool], TurnKind] = LRUCache(MAX_KINDS)

    def of(self, route: str, *, is_opening: bool) -> TurnKind:
        """Return the kind of the opening turns on a route, or of the later ones."""
        key = (route, is_opening)
        if key not in self._kinds:
            self._kinds[key] = TurnKind(is_opening)
        return self._kinds[key]


@dataclass(slots=True)
class Turn:
    """One message of a client, and what the agent sends for it. The caller supplies the time."""

    kind: TurnKind
    asked_at: float
    acknowledged_at: float
    """When the last immediate reply arrived. Without one, it equals `asked_at`."""
    answered_at: float | None = None
    failed_at: float = -math.inf
    """When the agent last sent an error for it."""
    was_awaited: bool = False
    """Whether the turn has counted as load during its silence."""
    _late_messages: int = 0
    _is_given_up: bool = False

    @property
    def awaited_until(self) -> float:
        """The time until which the agent is assumed to prepare the answer, or minus infinity."""
        is_awaited = self.answered_at is None and self.kind.answers_late
        return self.asked_at + self.kind.patience_seconds if is_awaited else -math.inf

    def is_open(self, now: float) -> bool:
        """Return whether a message of the agent could still be the answer."""
        # Every idle tab has an opening turn without an answer, and its first notification must not pass for one.
        limit_seconds = self.kind.patience_seconds if self.kind.is_opening else _LONGEST_TURN_SECONDS
        return self.answered_at is None and now < self.asked_at + limit_seconds

    def may_continue(self, now: float) -> bool:
        """Return whether a message of the agent could be a further part of an answer that has begun."""
        return self.answered_at is not None and now < self.asked_at + _LONGEST_TURN_SECONDS

    def agent_sent(self, size: int, now: float, *, is_heartbeat: bool) -> None:
        """Record a message of the agent."""
        if now - self.asked_at < QUICK_SECONDS:
            self.acknowledged_at = now
        elif self.is_open(now):
            self._late_messages += 1
            if not is_heartbeat and (size > HEARTBEAT_BYTES or self._late_messages >= _ANSWER_MESSAGES):
                self.answered_at = now

    def give_up(self) -> None:
        """Count the turn as unanswered, once. An answer that comes nevertheless counts too."""
        if not self._is_given_up:
            self._is_given_up = True
            self.kind.unanswered()
